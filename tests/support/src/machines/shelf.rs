//! A state machine on disk that has placeholders and checkpoints.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

use raft_core::checkpoint::StateDirectory;
use raft_core::sessions::Sessions;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::DigestView;
use raft_core::typed::{Batch, Durable, DurableError, DurableStateMachine, Records};
use raft_core::{SnapshotView, codec};
use tempfile::TempDir;

/// Counts its commands, and keeps each in a file of its own. Clones share everything.
#[derive(Clone)]
pub struct Shelf {
    pub directory: StateDirectory,
    /// Whether the node is told of the directory.
    is_known: bool,
    pub calls: Arc<Calls>,
    _root: Arc<TempDir>,
}

#[derive(Default)]
pub struct Calls {
    snapshots: AtomicU32,
    restores: AtomicU32,
    pub declines: AtomicBool,
    pub has_digest: AtomicBool,
}

impl Shelf {
    pub fn new(is_known: bool) -> Self {
        let root = TempDir::new().unwrap();
        Self {
            directory: StateDirectory::open(root.path(), |name| name != "records").unwrap(),
            is_known,
            calls: Arc::default(),
            _root: Arc::new(root),
        }
    }

    pub fn machine(&self) -> Sessions<Durable<Self>> {
        Durable::open(self.clone()).unwrap()
    }

    pub fn count(&self) -> u64 {
        let files = fs::read_dir(self.directory.current()).unwrap();
        files.count().saturating_sub(1) as u64
    }

    pub fn snapshots_and_restores(&self) -> (u32, u32) {
        let calls = &self.calls;
        (calls.snapshots.load(Relaxed), calls.restores.load(Relaxed))
    }
}

fn store(at: &Path, mut all: BTreeMap<u64, Vec<u8>>, changed: Records) -> Result<(), DurableError> {
    for (key, value) in changed {
        match value {
            Some(value) => all.insert(key, value),
            None => all.remove(&key),
        };
    }
    Ok(fs::write(
        at.join("records"),
        codec::encode("records", &all)?,
    )?)
}

impl DurableStateMachine for Shelf {
    type Command = ();
    type Response = u64;

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        let (current, mut count) = (self.directory.current(), self.count());
        let records = batch.run(|_, ()| {
            count += 1;
            fs::write(
                current.join(count.to_string()),
                count.to_string().repeat(999),
            )?;
            Ok(count)
        })?;
        store(&current, self.records()?.into_iter().collect(), records)
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        match fs::read(self.directory.current().join("records")) {
            Ok(bytes) => Ok(codec::decode("records", &bytes)?),
            Err(_) => Ok(Vec::new()),
        }
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        if self.calls.declines.swap(false, Relaxed) {
            return Ok(SnapshotView::declined("it is busy"));
        }
        self.calls.snapshots.fetch_add(1, Relaxed);
        let current = self.directory.current();
        let checkpoint = self.directory.checkpoint(|to| {
            fs::create_dir(to)?;
            let mut names = (1..=self.count()).map(|number| number.to_string());
            names.try_for_each(|name| fs::hard_link(current.join(&name), to.join(name)))
        });
        Ok(checkpoint?.into())
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, DurableError> {
        Ok(SnapshotView::placeholder())
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, DurableError> {
        let count = self.count().to_le_bytes();
        let view = DigestView::new(move |hasher| hasher.add(&[&count]));
        Ok(self.calls.has_digest.load(Relaxed).then_some(view))
    }

    fn state_directory(&self) -> Option<StateDirectory> {
        self.is_known.then(|| self.directory.clone())
    }

    fn restore(
        &mut self,
        _: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        self.calls.restores.fetch_add(1, Relaxed);
        let new = self.directory.restore(from)?;
        store(new.path(), BTreeMap::new(), records)?;
        Ok(new.commit()?)
    }
}
