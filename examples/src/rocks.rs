//! A key-value state machine on RocksDB, whose snapshots are [checkpoints](raft_core::checkpoint).
//! `examples/state-on-disk.md` explains it.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::RwLock;
use raft_core::checkpoint::{Checkpoint, StateDirectory};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{DigestView, RestoreCheck};
use raft_core::typed::{Batch, DurableError, DurableStateMachine, Records};
use raft_core::{SnapshotView, StateMachineError};
use rocksdb::{DB, Direction, ErrorKind, IteratorMode, Options, WriteBatch};

/// The first byte of a key in the database: one of the application's, or of the library's records.
const DATA: u8 = b'd';
const RECORD: u8 = b'r';

/// The database. Give one clone to the node, and read through the others.
#[derive(Clone, Debug)]
pub struct Rocks {
    /// A restore replaces the database, while readers may still use the former one.
    database: Arc<RwLock<Arc<DB>>>,
    options: fn() -> Options,
    directory: StateDirectory,
    health: Health,
}

/// Reports RocksDB's corruption to the node, which is then repaired from the other members.
#[derive(Clone, Debug)]
struct Health {
    /// The directory with the whole state.
    path: PathBuf,
}

impl Rocks {
    /// Opens or creates the database in the directory `path`.
    ///
    /// # Errors
    /// Those of the disk and of RocksDB.
    pub fn open(path: &Path) -> Result<Self, DurableError> {
        Self::open_with(path, Options::default)
    }

    /// As [`Rocks::open`], with your own options for RocksDB.
    ///
    /// # Errors
    /// As [`Rocks::open`].
    pub fn open_with(path: &Path, options: fn() -> Options) -> Result<Self, DurableError> {
        let directory = StateDirectory::open(path, |name| name.strip_suffix(".sst").is_some())?;
        let health = Health {
            path: path.to_owned(),
        };
        let database = Arc::new(health.check(open_database(options, &directory.current()))?);
        Ok(Self {
            database: Arc::new(RwLock::new(database)),
            options,
            directory,
            health,
        })
    }

    /// The value of `key` on this node. Await `Node::read_barrier` first for a linearizable read.
    ///
    /// # Errors
    /// Those of RocksDB. Pass corruption to `Node::report_corruption`, so that the node is repaired.
    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DurableError> {
        let value = self.database().get([&[DATA], key].concat());
        Ok(self.health.check(value)?)
    }

    /// Freezes the state. The path is that of the checkpoint's files.
    fn checkpoint(&self) -> Result<(Checkpoint, PathBuf), StateMachineError> {
        let database = self.database();
        let maker = rocksdb::checkpoint::Checkpoint::new(&*database);
        let maker = self.health.check(maker)?;
        let mut files = PathBuf::new();
        let checkpoint = self.directory.checkpoint(|path| {
            files = path.to_owned();
            self.health.check(maker.create_checkpoint(path))
        })?;
        Ok((checkpoint, files))
    }

    fn database(&self) -> Arc<DB> {
        Arc::clone(&self.database.read())
    }
}

impl DurableStateMachine for Rocks {
    /// Keys with their new values. `None` deletes a key.
    type Command = Vec<(bytes::Bytes, Option<bytes::Bytes>)>;
    type Response = ();

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        let mut writes = WriteBatch::default();
        let records = batch.run(|_, changes| {
            for (key, value) in changes {
                set(&mut writes, DATA, &key, value.as_deref());
            }
            Ok(())
        })?;
        set_records(&mut writes, records);
        // No fsync: the Raft log has every command that a power loss can take.
        Ok(self.health.check(self.database().write(writes))?)
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        Ok(self.health.check(read_records(&self.database()))?)
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, DurableError> {
        self.database().flush_wal(true)?;
        Ok(SnapshotView::placeholder())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        let (checkpoint, files) = match self.checkpoint() {
            Ok(frozen) => frozen,
            Err(error) if error.is_corruption() => return Err(error.into()),
            // The state is intact, as on a full disk, so the node keeps its log and tries again later.
            Err(error) => return Ok(SnapshotView::declined(error)),
        };

        let health = self.health.clone();
        let check = move || health.check(scan(&files, |_, _| Ok(())));
        Ok(SnapshotView::from(checkpoint).checked(check))
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, DurableError> {
        let (checkpoint, files) = self.checkpoint()?;
        let health = self.health.clone();
        Ok(Some(DigestView::new(move |hasher| {
            let scanned = scan(&files, |key, value| hasher.add(&[key, value]));
            drop(checkpoint); // This removes the files.
            health.check(scanned)
        })))
    }

    fn restore_check(&self) -> Option<RestoreCheck> {
        let directory = self.directory.clone();
        Some(RestoreCheck::new(move |_, from| {
            let trial = directory.restore(from)?;
            scan(trial.path(), |_, _| Ok(())).map_err(StateMachineError::new)?;
            // Only a writer notices some problems, such as further column families.
            DB::open_default(trial.path()).map_err(StateMachineError::new)?;
            Ok(())
        }))
    }

    fn state_directory(&self) -> Option<StateDirectory> {
        Some(self.directory.clone())
    }

    fn restore(
        &mut self,
        _: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        let new = self.directory.restore(from)?;
        let database = open_database(self.options, new.path())?;
        let mut writes = WriteBatch::default();
        for (key, _) in read_records(&database)? {
            set(&mut writes, RECORD, &key.to_be_bytes(), None);
        }
        set_records(&mut writes, records);
        database.write(writes)?;
        database.flush_wal(true)?;
        *self.database.write() = Arc::new(database);
        Ok(new.commit()?)
    }
}

impl Health {
    /// Passes on the result of an access to this node's own state.
    fn check<T>(&self, result: Result<T, impl Into<DurableError>>) -> Result<T, StateMachineError> {
        result.map_err(|error| {
            let error: DurableError = error.into();
            match error.downcast_ref::<rocksdb::Error>() {
                Some(found) if found.kind() == ErrorKind::Corruption => {
                    StateMachineError::corrupt(error, [&self.path])
                }
                _ => StateMachineError::new(error),
            }
        })
    }
}

/// Calls `visit` with each of the application's keys and values in the database at `path`, and changes no file. RocksDB
/// verifies the checksum of each block that it reads.
fn scan(
    path: &Path,
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), StateMachineError>,
) -> Result<(), DurableError> {
    let database = DB::open_for_read_only(&Options::default(), path, false)?;
    for item in database.iterator(IteratorMode::Start) {
        let (key, value) = item?;
        match &*key {
            [DATA, key @ ..] => visit(key, &value)?,
            [RECORD, number @ ..] if number.len() == size_of::<u64>() => {}
            _ => return Err("the database has keys of a different application".into()),
        }
    }
    Ok(())
}

fn set(writes: &mut WriteBatch, prefix: u8, key: &[u8], value: Option<&[u8]>) {
    let key = [&[prefix], key].concat();
    match value {
        Some(value) => writes.put(key, value),
        None => writes.delete(key),
    }
}

fn set_records(writes: &mut WriteBatch, records: Records) {
    for (key, value) in records {
        set(writes, RECORD, &key.to_be_bytes(), value.as_deref());
    }
}

/// The records sort after all data.
fn read_records(database: &DB) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
    let found = database.iterator(IteratorMode::From(&[RECORD], Direction::Forward));
    let records = found.map(|record| {
        let (key, value) = record?;
        let key = key.get(1..).unwrap_or_default().try_into()?;
        Ok((u64::from_be_bytes(key), value.into()))
    });
    records.collect()
}

fn open_database(options: fn() -> Options, path: &Path) -> Result<DB, rocksdb::Error> {
    let mut options = options();
    options.create_if_missing(true);
    DB::open(&options, path)
}
