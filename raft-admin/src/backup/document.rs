//! The common format of manifests, marker files and surveys: JSON that names its kind and its
//! format version, and ends with a checksum.
//!
//! The last field, `checksum`, is the CRC-32C of the bytes before its comma, as eight hexadecimal
//! digits.

use std::fs;
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

use raft_core::snapshot::ContentDigest;
use raft_core::store::publish;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
#[cfg(feature = "server")]
use {
    super::destination::Destination,
    super::stream::{BackupStream, pieces},
    crate::erased::spawn_blocking,
    futures_util::TryStreamExt as _,
};

/// More than the manifest of the largest cluster directory needs.
#[cfg(feature = "server")]
const BYTES_MAX: usize = u32::MAX as usize;

/// A struct that is stored as such a file. Readers ignore unknown fields.
pub(crate) trait Document: Serialize + DeserializeOwned {
    const KIND: &'static str;
    const FORMAT: u64;

    fn encode(&self) -> io::Result<Vec<u8>> {
        let mut bytes = serde_json::to_vec_pretty(&Versioned {
            kind: Self::KIND,
            format: Self::FORMAT,
            content: self,
        })?;
        bytes.truncate(bytes.len() - "\n}".len());
        bytes.extend(ending(&bytes).bytes());
        Ok(bytes)
    }

    /// The error is of kind `Unsupported` for a different format, and `InvalidData` for corruption.
    fn decode(bytes: &[u8]) -> io::Result<Self> {
        check(bytes, Self::KIND, Self::FORMAT)?;
        serde_json::from_slice(bytes).map_err(|error| invalid(Self::KIND, &error))
    }

    fn load(path: &Path) -> io::Result<Self> {
        Self::decode(&fs::read(path)?)
    }

    /// Replaces the file atomically and durably.
    fn save(&self, path: &Path) -> io::Result<()> {
        replace(path, &self.encode()?)
    }
}

/// Reads a document in a destination. The errors are those of the destination, and of [`Document::decode`].
#[cfg(feature = "server")]
pub(super) async fn read<T: Document + Send + 'static>(
    destination: &dyn Destination,
    name: &str,
) -> io::Result<T> {
    let mut pieces = destination.read(name).await?;
    let mut bytes = Vec::new();
    while bytes.len() < BYTES_MAX
        && let Some(piece) = pieces.try_next().await?
    {
        bytes.extend_from_slice(&piece);
    }

    spawn_blocking(move || T::decode(&bytes)).await?
}

/// Stores a document in a destination, under a name that is not in use.
#[cfg(feature = "server")]
pub(super) async fn write(
    destination: &dyn Destination,
    name: &str,
    document: impl Document + Send + 'static,
) -> io::Result<()> {
    let bytes = spawn_blocking(move || document.encode()).await??;
    let file = BackupStream {
        length: bytes.len() as u64,
        pieces: pieces(io::Cursor::new(bytes)),
    };
    destination.write(name, file, 0).await
}

#[derive(Serialize)]
struct Versioned<'a, T> {
    kind: &'static str,
    format: u64,
    #[serde(flatten)]
    content: &'a T,
}

#[derive(Deserialize)]
struct Envelope {
    kind: String,
    format: u64,
}

fn check(bytes: &[u8], kind: &str, format: u64) -> io::Result<()> {
    let found: Envelope = serde_json::from_slice(bytes).map_err(|error| invalid(kind, &error))?;
    if found.kind != kind {
        return Err(invalid(kind, &format_args!("its kind is {:?}", found.kind)));
    }
    if found.format != format {
        let text = format!(
            "the {kind} has format {}, this build reads {format}: use the build that wrote it, or a later one",
            found.format
        );
        return Err(io::Error::new(ErrorKind::Unsupported, text));
    }
    let (covered, end) = bytes.split_at(bytes.len().saturating_sub(ending(&[]).len()));
    match end == ending(covered).as_bytes() {
        true => Ok(()),
        false => Err(invalid(kind, &"it does not match its checksum")),
    }
}

fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let mut aside = path.clone().into_os_string();
    aside.push(".part");
    let mut options = fs::File::options();
    // Names of groups are often those of customers.
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let mut file = options
        .write(true)
        .create(true)
        .truncate(true)
        .open(&aside)?;
    file.write_all(bytes)?;
    publish(Path::new(&aside), &path).map_err(io::Error::other)
}

fn ending(covered: &[u8]) -> String {
    let mut digest = ContentDigest::NOTHING;
    digest.add(covered);
    format!(",\n  \"checksum\": \"{:08x}\"\n}}\n", digest.checksum)
}

fn invalid(kind: &str, fault: &dyn std::fmt::Display) -> io::Error {
    let text = format!("this is not a {kind}, or it is corrupt ({fault}): use a different copy");
    io::Error::new(ErrorKind::InvalidData, text)
}
