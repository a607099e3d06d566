//! Verifies a snapshot that is imported from hashicorp/raft, using the `meta.json` that its file
//! snapshot store writes beside each `state.bin`.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read};
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use crc::{CRC_64_XZ, Crc};
use serde::Deserialize;

/// Bounds the file, which lists the members and little else.
const META_BYTES_MAX: u64 = 1 << 20;
/// Go's `crc64.ECMA`, which despite its name is not `CRC_64_ECMA_182`.
static CRC64: Crc<u64> = Crc::<u64>::new(&CRC_64_XZ);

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
    let crc = BASE64_STANDARD.encode(crc64(file)?.to_be_bytes());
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
    let mut text = Vec::new();
    file.take(META_BYTES_MAX).read_to_end(&mut text)?;
    Ok(serde_json::from_slice(&text)?)
}

fn crc64(data: impl Read) -> io::Result<u64> {
    let mut data = BufReader::new(data);
    let mut digest = CRC64.digest();
    loop {
        let bytes = data.fill_buf()?;
        let count = bytes.len();
        if count == 0 {
            return Ok(digest.finalize());
        }
        digest.update(bytes);
        data.consume(count);
    }
}
