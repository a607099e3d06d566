//! The states in which a loss of power may leave a directory. All synced data is there, and of the
//! unfinished commit some part of the bytes that it has added to the write-ahead log.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use raft_conformance::files::{read_files, write_files};
use rand_core::Rng;
use rand_pcg::Pcg64;
use tempfile::TempDir;

use super::directory;

/// The smallest unit that devices write.
const SECTOR: usize = 512;

/// The fate of the bytes of the unfinished commit.
#[derive(Clone, Copy, Debug)]
pub(super) enum Tear {
    /// The file ends after this many of them.
    Cut(usize),
    /// This many are there, followed by zeros.
    Zeros(usize),
    /// This many are there, followed by the device's old data.
    Garbage(usize),
    /// Some sectors are there, some are zeros.
    Sectors,
}

/// The newest write-ahead log of the database in `directory`.
pub(super) fn newest_log(directory: &Path) -> PathBuf {
    let listed = fs::read_dir(directory.join("database")).unwrap();
    let paths = listed.map(|item| item.unwrap().path());
    let logs = paths.filter(|path| path.extension().is_some_and(|end| end == "log"));
    logs.max().unwrap()
}

/// A copy in the state after the end of a process: all writes are there.
pub(super) fn copy(from: &Path) -> TempDir {
    let copy = directory();
    write_files(copy.path(), &read_files(from).unwrap()).unwrap();
    copy
}

/// A copy of `store` with the watermark of `other`.
pub(super) fn with_watermark(store: &Path, other: &Path) -> TempDir {
    let image = copy(store);
    fs::copy(other.join("floor"), image.path().join("floor")).unwrap();
    image
}

/// `after`, with these `bits` flipped in a byte of the newest write-ahead log, and with the
/// watermark of `before`.
pub(super) fn flipped(before: &Path, after: &Path, at: usize, bits: u8) -> TempDir {
    let image = with_watermark(after, before);
    let path = newest_log(image.path());
    let mut bytes = fs::read(&path).unwrap();
    bytes[at] ^= bits;
    fs::write(path, bytes).unwrap();
    image
}

/// `after`, with the newest write-ahead log torn in the bytes `unfinished`, and with the watermark
/// of `before`.
pub(super) fn torn(
    before: &Path,
    after: &Path,
    unfinished: Range<usize>,
    tear: Tear,
    chance: &mut Pcg64,
) -> TempDir {
    let image = with_watermark(after, before);
    let path = newest_log(image.path());
    let mut bytes = fs::read(&path).unwrap();
    match tear {
        Tear::Cut(kept) => bytes.truncate(unfinished.start + kept),
        Tear::Zeros(kept) => bytes[unfinished.start + kept..unfinished.end].fill(0),
        Tear::Garbage(kept) => {
            for byte in &mut bytes[unfinished.start + kept..unfinished.end] {
                *byte = chance.next_u64().to_le_bytes()[0];
            }
        }
        Tear::Sectors => {
            for sector in bytes[unfinished].chunks_mut(SECTOR) {
                if chance.next_u64().is_multiple_of(2) {
                    sector.fill(0);
                }
            }
        }
    }
    fs::write(path, bytes).unwrap();
    image
}
