//! The format of the small files that a service keeps in its data directory, with a checksum to detect corruption.
//!
//! The first line is the kind of file, the format version, and the XXH3 of the version and the rest. The rest is JSON.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use xxhash_rust::xxh3::xxh3_64_with_seed;

#[derive(Debug)]
pub(crate) enum LoadError {
    Io(io::Error),
    Corrupt,
    NewerFormat(u64),
}

/// `None` if there is no such file.
pub(crate) fn read(path: &Path) -> Result<Option<Vec<u8>>, LoadError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        Err(error) => Err(LoadError::Io(error)),
    }
}

pub(crate) fn encode(kind: &str, format: u64, json: &[u8]) -> Vec<u8> {
    [header(kind, format, json).as_bytes(), b"\n", json].concat()
}

/// The JSON of a file that is intact, and whose format is at most `format_max`.
pub(crate) fn decode<'a>(
    kind: &str,
    format_max: u64,
    bytes: &'a [u8],
) -> Result<&'a [u8], LoadError> {
    let (format, json) = verify(kind, bytes).ok_or(LoadError::Corrupt)?;
    if format > format_max {
        return Err(LoadError::NewerFormat(format));
    }
    Ok(json.as_bytes())
}

/// The format version and the JSON, if they match the checksum.
fn verify<'a>(kind: &str, bytes: &'a [u8]) -> Option<(u64, &'a str)> {
    let (first, json) = std::str::from_utf8(bytes).ok()?.split_once('\n')?;
    let format = first.split(' ').nth(1)?.parse().ok()?;
    (first == header(kind, format, json.as_bytes())).then_some((format, json))
}

fn header(kind: &str, format: u64, json: &[u8]) -> String {
    format!("{kind} {format} {:016x}", xxh3_64_with_seed(json, format))
}
