//! The state machines and the disk of a host, which a test can watch, block and break.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use raft_core::host::{GroupInfo, StateMachines};
use raft_core::id::GroupId;
use raft_core::memory::MemoryHostStores;
use raft_core::state_machine::{StateMachine, StateMachineError};
use raft_core::store::{HostStore, StoreError, Stores};

use crate::hooks::Gate;
use crate::node::altered::Altered;
use crate::node::support::Book;

/// Gives each replica a new [`Book`]. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct Books(Arc<Mutex<BooksState>>);

#[derive(Default)]
pub(super) struct BooksState {
    pub(super) may_block: bool,
    /// The groups for which `open` and `delete` fail.
    pub(super) failing: BTreeSet<u64>,
    /// The groups for which they panic.
    pub(super) panicking: BTreeSet<u64>,
    books: BTreeMap<u64, Book>,
    gates: BTreeMap<u64, Gate>,
    calls: BTreeMap<u64, Vec<&'static str>>,
}

impl Books {
    pub(super) fn state(&self) -> MutexGuard<'_, BooksState> {
        self.0.lock().unwrap()
    }

    /// The lines of the group's newest machine, unless that is deleted.
    pub(super) fn lines(&self, group: u64) -> Option<Vec<String>> {
        self.state().books.get(&group).map(Book::lines)
    }

    /// The gate that the group's machines pass before they apply commands.
    pub(super) fn gate(&self, group: u64) -> Gate {
        self.state().gates.entry(group).or_default().clone()
    }

    /// The calls of `open` and `delete` that have succeeded.
    pub(super) fn calls(&self, group: u64) -> Vec<&'static str> {
        self.state().calls.entry(group).or_default().clone()
    }

    fn call(&self, group: u64, name: &'static str) -> Result<(), StateMachineError> {
        let panics = self.state().panicking.contains(&group);
        assert!(!panics, "told to panic");
        let mut state = self.state();
        if state.failing.contains(&group) {
            return Err(StateMachineError::new("told to fail"));
        }
        state.calls.entry(group).or_default().push(name);
        Ok(())
    }
}

impl StateMachines for Books {
    fn open(&self, info: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        let group = info.id.get();
        self.call(group, "open")?;
        let book = match self.may_block() {
            true => Book::that_may_block(),
            false => Book::new(),
        };
        self.state().books.insert(group, book.clone());
        let (mut machine, gate) = (Altered::new(book), self.gate(group));
        machine.before_apply = Box::new(move |_| gate.pass());
        Ok(Box::new(machine))
    }

    fn delete(&self, info: &GroupInfo) -> Result<(), StateMachineError> {
        self.call(info.id.get(), "delete")?;
        self.state().books.remove(&info.id.get());
        Ok(())
    }

    fn may_block(&self) -> bool {
        self.state().may_block
    }
}

/// The stores of a host. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct Disk {
    pub(super) stores: MemoryHostStores,
    /// Commits pass it. Close it only if the disk may block.
    pub(super) gate: Gate,
    state: Arc<Mutex<DiskState>>,
}

#[derive(Default)]
pub(super) struct DiskState {
    pub(super) may_block: bool,
    /// The number of calls of `put` and `erase` that succeed before all of them fail.
    pub(super) changes_left: Option<usize>,
    /// The next answer of `oldest_groups`.
    pub(super) oldest: Vec<GroupId>,
}

struct Opened<S> {
    store: S,
    disk: Disk,
}

impl Disk {
    pub(super) fn state(&self) -> MutexGuard<'_, DiskState> {
        self.state.lock().unwrap()
    }

    pub(super) fn open(&self) -> impl HostStore + use<> {
        let (store, disk) = (self.stores.open(), self.clone());
        Opened { store, disk }
    }

    fn change(&self) -> Result<(), StoreError> {
        let failed = || StoreError::io("the disk", "write")(io::Error::other("told to fail"));
        if let Some(left) = &mut self.state().changes_left {
            *left = left.checked_sub(1).ok_or_else(failed)?;
        }
        Ok(())
    }
}

impl<S: HostStore> HostStore for Opened<S> {
    fn catalog(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        self.store.catalog()
    }

    fn put(&mut self, group: GroupId, record: &[u8]) -> Result<(), StoreError> {
        self.disk.change()?;
        self.store.put(group, record)
    }

    fn open(&mut self, group: GroupId) -> Result<Stores, StoreError> {
        self.store.open(group)
    }

    fn erase(&mut self, group: GroupId) -> Result<(), StoreError> {
        self.disk.change()?;
        self.store.erase(group)
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        self.disk.gate.pass();
        self.store.commit()
    }

    fn oldest_groups(&mut self, _: u64) -> Vec<GroupId> {
        std::mem::take(&mut self.disk.state().oldest)
    }

    fn may_block(&self) -> bool {
        self.disk.state().may_block
    }
}
