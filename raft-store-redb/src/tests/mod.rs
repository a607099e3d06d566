//! Losses of power and failing devices, on a medium that loses and tears data that was not synced.

mod medium;
mod power;

use std::sync::Arc;

use raft_conformance::directory;
use raft_conformance::medium::{Medium, MediumFile};
use raft_core::store::records::StableRecords;
use raft_core::store::{DirectoryLock, StoreError, Stores, Watermark};
use raft_core::units::ByteSize;
use raft_storage_common::Layout;
use raft_test_backends::script::{Step, StoreContents};
use tempfile::TempDir;

use self::medium::OnMedium;
use crate::config::RedbConfig;
use crate::database::{self, Database};

/// Opens a store whose database is on a [`Medium`]. Its watermark is a file that loses nothing.
/// This is the strictest case, because the watermark counts every acknowledged commit.
fn open(medium: &Medium, directory: &TempDir) -> Result<Stores, StoreError> {
    let lock = DirectoryLock::acquire(directory.path())?;
    let path = directory.path().join("floor");
    let watermark = |_, lock: &DirectoryLock| match path.exists() {
        true => Watermark::open(&path),
        false => Watermark::create(&path, lock),
    };
    let config = RedbConfig {
        cache: ByteSize(1 << 20),
    };
    let place = "medium".to_owned();
    let backend = OnMedium::of(medium);
    let database = Arc::new(Database::open(
        place,
        backend,
        &config,
        Layout::Lone,
        lock,
        watermark,
    )?);
    raft_storage_common::stores(
        database,
        raft_core::memory::MemoryStores::new().open().snapshots,
    )
}

fn create(medium: &Medium) -> Result<(), StoreError> {
    let (config, stable) = (RedbConfig::default(), StableRecords::new());
    database::create("medium", OnMedium::of(medium), &config, &stable)
}

/// The conformance suites that need a medium: a loss of power at any write, and failing syncs.
mod suites {
    use std::fs;

    use raft_conformance::{Backend, CrashBackend, FaultyBackend};
    use raft_core::entry::Entry;
    use raft_core::id::{ChainLink, LogIndex};
    use raft_core::memory::MemoryStores;
    use raft_core::store::{LogBounds, LogReader, LogStore, StableKey, StableStore};

    use super::medium::DATABASE;
    use super::*;

    /// A store on a medium that loses power, and on one that fails.
    struct OnPower {
        medium: Medium,
        watermark: TempDir,
    }

    impl OnPower {
        fn new() -> Self {
            Self {
                medium: Medium::new(),
                watermark: directory(),
            }
        }
    }

    fn create_if_new(medium: &Medium) -> Result<(), StoreError> {
        match medium.has(DATABASE) {
            true => Ok(()),
            false => create(medium),
        }
    }

    /// The strictest watermark: it is durable right after each commit.
    impl CrashBackend for OnPower {
        fn open_on(&mut self, disk: &Medium) -> Result<Stores, StoreError> {
            create_if_new(disk)?;
            self.watermark = directory();
            let path = self.watermark.path().join(WATERMARK);
            if let Some(watermark) = disk.files().get(WATERMARK) {
                fs::write(&path, watermark).unwrap();
            }
            let store = open(disk, &self.watermark)?;
            let watermark = WatermarkOnMedium {
                path,
                medium: disk.file(WATERMARK),
            };
            watermark.copy()?;
            let (log, stable) = (store.log, store.stable);
            Ok(Stores {
                log: Box::new(WithWatermark(log, watermark.clone())),
                stable: Box::new(WithWatermark(stable, watermark)),
                snapshots: MemoryStores::new().open().snapshots,
            })
        }
    }

    impl Backend for OnPower {
        fn open(&mut self) -> Stores {
            self.medium = match self.medium.has(DATABASE) {
                true => Medium::holding(self.medium.synced_files()),
                false => Medium::new(),
            };
            create_if_new(&self.medium).unwrap();
            open(&self.medium, &self.watermark).unwrap()
        }
    }

    impl FaultyBackend for OnPower {
        fn fail_next_sync(&mut self) {
            self.medium.fail_next_sync();
        }
    }

    const WATERMARK: &str = "floor";

    /// Puts the watermark's file on the medium, where it can be lost and torn.
    #[derive(Clone)]
    struct WatermarkOnMedium {
        path: std::path::PathBuf,
        medium: MediumFile,
    }

    impl WatermarkOnMedium {
        fn copy(&self) -> Result<(), StoreError> {
            let watermark = fs::read(&self.path).unwrap();
            let written = self.medium.write_at(0, &watermark);
            let synced = written.and_then(|()| self.medium.sync());
            synced.map_err(StoreError::io(WATERMARK, "write"))
        }
    }

    struct WithWatermark<S>(S, WatermarkOnMedium);

    impl LogStore for WithWatermark<Box<dyn LogStore>> {
        fn bounds(&self) -> Result<LogBounds, StoreError> {
            self.0.bounds()
        }

        fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
            self.0.append(entries)
        }

        fn truncate_suffix(&mut self, from: LogIndex) -> Result<(), StoreError> {
            self.0.truncate_suffix(from)
        }

        fn purge_prefix(&mut self, through: ChainLink) -> Result<(), StoreError> {
            self.0.purge_prefix(through)
        }

        fn sync(&mut self) -> Result<(), StoreError> {
            self.0.sync()?;
            self.1.copy()
        }

        fn reader(&self) -> Result<Box<dyn LogReader>, StoreError> {
            self.0.reader()
        }
    }

    impl StableStore for WithWatermark<Box<dyn StableStore>> {
        fn get(&self, key: StableKey) -> Result<Option<Vec<u8>>, StoreError> {
            self.0.get(key)
        }

        fn set(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
            self.0.set(key, value)?;
            self.1.copy()
        }
    }

    raft_conformance::crash_conformance!(OnPower::new());
    raft_conformance::fault_conformance!(OnPower::new());
}
