//! The state machines of a host, which a test can watch, block and break.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use raft_core::host::{GroupInfo, StateMachines};
use raft_core::state_machine::{StateMachine, StateMachineError};

use super::altered::Altered;
use super::book::Book;
use crate::hooks::Gate;

/// Gives each replica a new [`Book`]. Clones share their state.
#[derive(Clone, Default)]
pub struct Books(Arc<Mutex<BooksState>>);

#[derive(Default)]
pub struct BooksState {
    pub may_block: bool,
    /// The groups for which `open` and `delete` fail.
    pub failing: BTreeSet<u64>,
    /// The groups for which they panic.
    pub panicking: BTreeSet<u64>,
    books: BTreeMap<u64, Book>,
    gates: BTreeMap<u64, Gate>,
    opening: BTreeMap<u64, Gate>,
    calls: BTreeMap<u64, Vec<&'static str>>,
}

impl Books {
    pub fn state(&self) -> MutexGuard<'_, BooksState> {
        self.0.lock()
    }

    /// The lines of the group's newest machine, unless that is deleted.
    pub fn lines(&self, group: u64) -> Option<Vec<String>> {
        self.state().books.get(&group).map(Book::lines)
    }

    /// The gate that the group's machines pass before they apply commands.
    pub fn gate(&self, group: u64) -> Gate {
        self.state().gates.entry(group).or_default().clone()
    }

    /// The gate that `open` passes first. Close it only if the machines may block.
    pub fn opening(&self, group: u64) -> Gate {
        self.state().opening.entry(group).or_default().clone()
    }

    /// The calls of `open` and `delete` that have succeeded.
    pub fn calls(&self, group: u64) -> Vec<&'static str> {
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
        self.opening(group).pass();
        self.call(group, "open")?;
        let book = match self.may_block() {
            true => Book::that_may_block(),
            false => Book::new(),
        };
        self.state().books.insert(group, book.clone());
        let mut machine = Altered::new(book);
        let gate = self.gate(group);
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
