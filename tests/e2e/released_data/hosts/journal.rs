//! The state machine of the hosts' fixtures. Its encoding is part of them, so it must not change.

use std::collections::BTreeMap;
use std::fs;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use raft_core::checkpoint::StateDirectory;
use raft_core::host::{GroupInfo, StateMachines};
use raft_core::id::GroupId;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{SnapshotView, StateMachine, StateMachineError};
use raft_core::typed::{Batch, Durable, DurableError, DurableStateMachine, Records};
use serde::{Deserialize, Serialize};

const FILE: &str = "journal.json";
/// A host keeps small snapshots, such as placeholders, in its log. With this padding a snapshot gets a file.
const PADDING_BYTES: usize = 100_000;

/// The machines of one host. A group whose label begins with `disk` has a state directory.
#[derive(Clone)]
pub(super) struct Journals {
    directory: PathBuf,
    opened: Arc<Mutex<BTreeMap<GroupId, SharedState>>>,
}

/// A list of numbers. A command appends one.
struct Journal {
    state: SharedState,
    directory: Option<StateDirectory>,
}

type SharedState = Arc<Mutex<State>>;

#[derive(Default, Serialize, Deserialize)]
struct State {
    numbers: Vec<u64>,
    records: BTreeMap<u64, Vec<u8>>,
}

impl Journals {
    pub(super) fn new(directory: PathBuf) -> Self {
        let opened = Arc::default();
        Self { directory, opened }
    }

    pub(super) fn numbers(&self, group: GroupId) -> Vec<u64> {
        let opened = self.opened.lock();
        opened[&group].lock().numbers.clone()
    }
}

impl StateMachines for Journals {
    fn open(&self, group: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        let path = self.directory.join(group.id.to_string());
        let is_on_disk = group.label.starts_with("disk");
        let directory = is_on_disk.then(|| StateDirectory::open(path, |_| false).unwrap());
        let stored = directory.as_ref().map(|it| State::load(&it.current()));
        let state = Arc::new(Mutex::new(stored.unwrap_or_default()));
        let mut opened = self.opened.lock();
        opened.insert(group.id, Arc::clone(&state));
        Ok(Box::new(Durable::open(Journal { state, directory })?))
    }
}

impl DurableStateMachine for Journal {
    type Command = u64;
    type Response = ();

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        let mut state = self.state.lock();
        let records = batch.run(|_, number| {
            state.numbers.push(number);
            Ok(())
        })?;
        state.update(records);
        if let Some(directory) = &self.directory {
            state.store(&directory.current())?;
        }
        Ok(())
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        Ok(Vec::from_iter(self.state.lock().records.clone()))
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        let state = self.state.lock();
        Ok(match &self.directory {
            Some(directory) => directory.checkpoint(|path| state.store(path))?.into(),
            None => SnapshotView::of_bytes(
                serde_json::to_string(&state.numbers)? + &" ".repeat(PADDING_BYTES),
            ),
        })
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, DurableError> {
        match self.directory {
            Some(_) => Ok(SnapshotView::placeholder()),
            None => self.snapshot(),
        }
    }

    fn state_directory(&self) -> Option<StateDirectory> {
        self.directory.clone()
    }

    fn restore(
        &mut self,
        _: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        let mut state = State::default();
        state.update(records);
        if let Some(directory) = &self.directory {
            let new = directory.restore(from)?;
            state.numbers = State::load(new.path()).numbers;
            state.store(new.path())?;
            new.commit()?;
        } else {
            state.numbers = serde_json::from_reader(from)?;
        }
        *self.state.lock() = state;
        Ok(())
    }
}

impl State {
    fn load(directory: &Path) -> Self {
        match fs::read(directory.join(FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Self::default(),
            read => serde_json::from_slice(&read.unwrap()).unwrap(),
        }
    }

    /// Neither atomic nor durable, because these tests stop their hosts in order.
    fn store(&self, directory: &Path) -> Result<(), DurableError> {
        fs::create_dir_all(directory)?;
        Ok(fs::write(directory.join(FILE), serde_json::to_vec(self)?)?)
    }

    fn update(&mut self, records: Records) {
        for (key, value) in records {
            match value {
                Some(value) => self.records.insert(key, value),
                None => self.records.remove(&key),
            };
        }
    }
}
