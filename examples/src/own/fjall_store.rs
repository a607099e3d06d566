//! A complete store on [fjall], a log-structured key-value engine in pure Rust.
//!
//! ```toml
//! [raft]
//! store = "fjall"
//! fjall.cache = "64MiB"
//! ```

use std::io::{self, ErrorKind};
use std::path::Path;
use std::{fmt, fs};

use fjall::{Database, Keyspace, KeyspaceCreateOptions, LsmError, PersistMode};
use raft_core::units::ByteSize;
use raft_service::backends::{Changes, KeyValueEngine};
use serde::Deserialize;
use xxhash_rust::xxh3::xxh3_128;

/// An open database. Register it as a [`KeyValueStore`](raft_service::backends::KeyValueStore).
pub struct Fjall {
    keyspace: Keyspace,
    database: Database,
}

/// The section `[raft.fjall]`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FjallSettings {
    /// The memory for cached blocks. Default: 16 MiB.
    cache: Option<ByteSize>,
}

impl KeyValueEngine for Fjall {
    const NAME: &'static str = "fjall";
    type Settings = FjallSettings;

    fn open(path: &Path, settings: &FjallSettings) -> io::Result<Self> {
        verify_manifests(path).map_err(|error| translate(error.into()))?;

        let cache = settings.cache.map_or(16 << 20, |size| size.0);
        let builder = Database::builder(path).cache_size(cache);
        let database = builder.open().map_err(translate)?;
        let keyspace = database
            .keyspace("raft", KeyspaceCreateOptions::default)
            .map_err(translate)?;
        Ok(Self { keyspace, database })
    }

    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let value = self.keyspace.get(key).map_err(translate)?;
        Ok(value.map(|value| value.to_vec()))
    }

    fn commit(&mut self, changes: Changes) -> io::Result<()> {
        let mut batch = self.database.batch();

        for range in changes.deletions {
            for stored in self.keyspace.range(range) {
                batch.remove(&self.keyspace, stored.key().map_err(translate)?);
            }
        }
        for (key, value) in changes.puts {
            batch.insert(&self.keyspace, key, value);
        }

        let batch = batch.durability(Some(PersistMode::SyncData));
        batch.commit().map_err(translate)
    }
}

impl fmt::Debug for Fjall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fjall").finish_non_exhaustive()
    }
}

/// Keeps the errors of the system, and reports corruption as `InvalidData`.
fn translate(error: fjall::Error) -> io::Error {
    use ErrorKind::{InvalidData, InvalidInput, NotFound, UnexpectedEof};

    match error {
        fjall::Error::Io(error) | fjall::Error::Storage(LsmError::Io(error)) => {
            // A corrupt name, length or offset leads to a place that does not exist.
            if matches!(error.kind(), NotFound | UnexpectedEof | InvalidInput) {
                return io::Error::new(InvalidData, error);
            }
            error
        }
        fjall::Error::Poisoned | fjall::Error::Locked => io::Error::other(error),
        corruption => io::Error::new(InvalidData, corruption),
    }
}

/// The file `current` of each keyspace has the number and the checksum of its manifest. fjall 3.1 does not compare that checksum,
/// and aborts the process if a corrupt manifest asks for too much memory. The conformance suites show this.
fn verify_manifests(path: &Path) -> io::Result<()> {
    if !path.try_exists()? {
        return Ok(());
    }

    for keyspace in fs::read_dir(path.join("keyspaces"))? {
        let folder = keyspace?.path();
        let current = fs::read(folder.join("current"))?;
        let (number, checksum) = current.split_first_chunk().ok_or(ErrorKind::InvalidData)?;

        let manifest = folder.join(format!("v{}", u64::from_le_bytes(*number)));
        if !checksum.starts_with(&xxh3_128(&fs::read(&manifest)?).to_le_bytes()) {
            let detail = format!("{} does not match its checksum", manifest.display());
            return Err(io::Error::new(ErrorKind::InvalidData, detail));
        }
    }
    Ok(())
}
