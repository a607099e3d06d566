//! A key-value engine whose file has exactly the keys and values that the library has stored.
//!
//! Its name and its file are part of the fixtures, so they must not change.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use raft_backends::{Changes, KeyValueEngine, KeyValueStore, StoreName, register_store};

/// The store on this engine.
pub(super) static PAIRS: LazyLock<StoreName> =
    LazyLock::new(|| register_store(Pairs::NAME, KeyValueStore::<Pairs>::default()).unwrap());

/// The file is a list of pairs in JSON. No test crashes this engine, so it never calls fsync.
struct Pairs {
    file: PathBuf,
    values: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl KeyValueEngine for Pairs {
    const NAME: &'static str = "pairs";

    type Settings = ();

    fn open(path: &Path, (): &()) -> io::Result<Self> {
        if !path.exists() {
            fs::write(path, "[]")?;
        }

        let pairs: Vec<_> = serde_json::from_slice(&fs::read(path)?)?;
        Ok(Self {
            file: path.to_owned(),
            values: BTreeMap::from_iter(pairs),
        })
    }

    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok(self.values.get(key).cloned())
    }

    fn commit(&mut self, changes: Changes) -> io::Result<()> {
        for range in changes.deletions {
            self.values.retain(|key, _| !range.contains(key));
        }
        self.values.extend(changes.puts);

        let pairs = Vec::from_iter(&self.values);
        fs::write(&self.file, serde_json::to_vec(&pairs)?)
    }
}
