//! A key-value state machine on RocksDB, whose snapshots are [checkpoints](raft_core::checkpoint).
//! `docs/large-state.md` explains it.

use std::io::Read;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};

use raft_core::SnapshotView;
use raft_core::checkpoint::StateDirectory;
use raft_core::snapshot::SnapshotMeta;
use raft_core::typed::{Batch, DurableError, DurableStateMachine, Records};
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{DB, Direction, IteratorMode, WriteBatch};

/// The first byte of a key in the database: one of the application's, or of the library's records.
const DATA: u8 = b'd';
const RECORD: u8 = b'r';

/// The database. Give one clone to the node, and read through the others.
#[derive(Clone, Debug)]
pub struct Rocks {
    /// A restore replaces the database, while readers may still use the former one.
    database: Arc<RwLock<Arc<DB>>>,
    directory: StateDirectory,
}

impl Rocks {
    /// Opens or creates the database in the directory `path`.
    ///
    /// # Errors
    /// Those of the disk and of RocksDB.
    pub fn open(path: &Path) -> Result<Self, DurableError> {
        let directory = StateDirectory::open(path, |name| name.strip_suffix(".sst").is_some())?;
        let database = Arc::new(DB::open_default(directory.current())?);
        Ok(Self {
            database: Arc::new(RwLock::new(database)),
            directory,
        })
    }

    /// The value of `key` on this node. Await `Node::read_barrier` first for a linearizable read.
    ///
    /// # Errors
    /// Those of RocksDB.
    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DurableError> {
        Ok(self.database().get([&[DATA], key].concat())?)
    }

    fn database(&self) -> Arc<DB> {
        let database = self.database.read();
        Arc::clone(&database.unwrap_or_else(PoisonError::into_inner))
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
        Ok(self.database().write(writes)?)
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        read_records(&self.database())
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, DurableError> {
        self.database().flush_wal(true)?;
        Ok(SnapshotView::placeholder())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        let database = self.database();
        let create = |path: &Path| Checkpoint::new(&*database)?.create_checkpoint(path);
        Ok(self.directory.checkpoint(create)?.into())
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
        let database = DB::open_default(new.path())?;
        let mut writes = WriteBatch::default();
        for (key, _) in read_records(&database)? {
            set(&mut writes, RECORD, &key.to_be_bytes(), None);
        }
        set_records(&mut writes, records);
        database.write(writes)?;
        database.flush_wal(true)?;
        let shared = self.database.write();
        *shared.unwrap_or_else(PoisonError::into_inner) = Arc::new(database);
        Ok(new.commit()?)
    }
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
