//! Reads the `meta.json` that the file snapshot store of hashicorp/raft writes beside each `state.bin`.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read};
use std::path::Path;

use serde::Deserialize;

/// The file lists the members, and little else.
const META_BYTES_MAX: u64 = 1 << 20;
/// Go's `crc64.ECMA`.
const POLYNOMIAL: u64 = 0xC96C_5795_D787_0F42;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Meta {
    index: u64,
    size: u64,
    /// The CRC-64 of the state, big-endian, in base64.
    #[serde(rename = "CRC")]
    crc: String,
}

/// Verifies a `state.bin`, and returns its last index. `None` for a different file, or if it has no `meta.json`.
pub(super) fn verified_index(state: &Path) -> io::Result<Option<u64>> {
    if !state.ends_with("state.bin") || !state.is_file() {
        return Ok(None);
    }
    let path = state.with_file_name("meta.json");
    let name = path.display();
    let meta = match File::open(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened.and_then(read_meta),
    };
    let meta = meta.map_err(|error| {
        io::Error::other(format!(
            "cannot read {name} as the description of a snapshot of hashicorp/raft: {error}; to import the state \
             unverified, move that file away and use --above"
        ))
    })?;
    let file = File::open(state)?;
    let size = file.metadata()?.len();
    let crc = base64(crc64(file)?);
    if size != meta.size || crc != meta.crc {
        return Err(io::Error::other(format!(
            "it is corrupt: it has {size} bytes with CRC {crc:?}, and {name} says {} bytes with CRC {:?}; use the \
             snapshot of a different node",
            meta.size, meta.crc
        )));
    }
    Ok(Some(meta.index))
}

fn read_meta(file: File) -> io::Result<Meta> {
    let text = BufReader::new(file.take(META_BYTES_MAX));
    Ok(serde_json::from_reader(text)?)
}

#[expect(
    clippy::indexing_slicing,
    reason = "the table has an item for each byte"
)]
fn crc64(data: impl Read) -> io::Result<u64> {
    let shift = |crc: u64, _| (crc >> 1) ^ (POLYNOMIAL * (crc & 1));
    let table: [u64; 256] = std::array::from_fn(|byte| (0..8).fold(byte as u64, shift));
    let mut data = BufReader::new(data);
    let mut crc = u64::MAX;
    loop {
        let bytes = data.fill_buf()?;
        let count = bytes.len();
        if count == 0 {
            return Ok(!crc);
        }
        for byte in bytes {
            let [lowest, ..] = crc.to_le_bytes();
            crc = table[usize::from(lowest ^ byte)] ^ (crc >> 8);
        }
        data.consume(count);
    }
}

/// The eight bytes of `number`, as Go writes them in JSON.
fn base64(number: u64) -> String {
    const DIGITS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    // Eleven digits have 66 bits.
    let bits = u128::from(number) << 2;
    let digit = |place: u32| DIGITS.chars().nth(((bits >> (6 * place)) & 63) as usize);
    (0..11).rev().filter_map(digit).chain(['=']).collect()
}
