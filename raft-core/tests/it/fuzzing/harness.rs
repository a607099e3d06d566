//! Helpers that all fuzz targets share, including that of `raft-store-wal`. The function that a
//! target runs on each input is its *body*.
//!
//! A mutated input hardly ever matches its checksums, so each body repairs them before the parser
//! sees it.

use raft_core::entry::HEADER_BYTES;

/// The little-endian number in `field`, which has at most eight bytes.
pub(crate) fn number(field: &[u8]) -> u64 {
    let mut bytes = [0; 8];
    bytes[..field.len()].copy_from_slice(field);
    u64::from_le_bytes(bytes)
}

/// Writes the checksum of the range `covered` to the four bytes from `at` on, and returns it.
pub(crate) fn put_checksum(bytes: &mut [u8], at: usize, covered: std::ops::Range<usize>) -> u32 {
    let checksum = crc32c::crc32c(&bytes[covered]);
    bytes[at..at + 4].copy_from_slice(&checksum.to_le_bytes());
    checksum
}

/// The number of bytes that the length of four bytes at `at` covers, of the `left` that are there.
///
/// An odd length that is too large is corrected. An even one stays, so that the parser meets those,
/// too.
pub(crate) fn fit_length(bytes: &mut [u8], at: usize, left: usize) -> usize {
    let length = usize::try_from(number(&bytes[at..at + 4])).unwrap();
    if length > left && length % 2 == 1 {
        bytes[at..at + 4].copy_from_slice(&u32::try_from(left).unwrap().to_le_bytes());
    }
    length.min(left)
}

/// Repairs consecutive entry records. `each` gets a header before its last checksum is computed.
pub(crate) fn repair_entries(mut records: &mut [u8], mut each: impl FnMut(&mut [u8])) {
    while let Some(left) = records.len().checked_sub(HEADER_BYTES) {
        let end = HEADER_BYTES + fit_length(records, 4, left);
        put_checksum(records, 44, HEADER_BYTES..end);
        each(&mut records[..HEADER_BYTES]);
        put_checksum(records, 48, 0..48);
        records = &mut records[end..];
    }
}
