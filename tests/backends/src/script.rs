//! A fixed script of commits, and a model of its effects, for the tests of power failures.

use raft_conformance::entries_after;
use raft_core::entry::Entry;
use raft_core::id::ChainLink;
use raft_core::store::{StableKey, StoreError, Stores};

/// The contents of a store.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoreContents {
    purged: ChainLink,
    pub entries: Vec<Entry>,
    hard_state: Option<Vec<u8>>,
}

impl StoreContents {
    pub fn of(stores: &Stores) -> Result<Self, StoreError> {
        let bounds = stores.log.bounds()?;
        let entries = match bounds.is_empty() {
            true => Vec::new(),
            false => stores.log.reader()?.read(bounds.range(), usize::MAX)?,
        };
        Ok(Self {
            purged: bounds.purged,
            entries,
            hard_state: stores.stable.get(StableKey::HardState)?,
        })
    }
}

/// One durable step of a script.
pub enum Step {
    Vote(u64),
    Append {
        term: u64,
        count: usize,
    },
    Replace {
        keep: usize,
        term: u64,
        count: usize,
    },
    Purge {
        count: usize,
    },
}

impl Step {
    /// A script that uses every operation, several times.
    pub fn script() -> Vec<Self> {
        vec![
            Self::Vote(1),
            Self::Append { term: 1, count: 5 },
            Self::Append { term: 1, count: 40 },
            Self::Vote(2),
            Self::Replace {
                keep: 30,
                term: 2,
                count: 3,
            },
            Self::Purge { count: 20 },
            Self::Append { term: 2, count: 1 },
            Self::Replace {
                keep: 0,
                term: 3,
                count: 9,
            },
            Self::Vote(3),
            Self::Purge { count: 9 },
            Self::Append { term: 3, count: 60 },
        ]
    }

    /// Takes the step. It is durable on return.
    pub fn run(&self, store: &mut Stores) -> Result<(), StoreError> {
        let bounds = store.log.bounds()?;
        match *self {
            Self::Vote(term) => {
                return store.stable.set(StableKey::HardState, &term.to_le_bytes());
            }
            Self::Append { term, count } => {
                store.log.append(&entries_after(bounds.last, term, count))?;
            }
            Self::Replace { keep, term, count } => {
                let from = bounds.purged.id.index.plus(keep as u64 + 1);
                store.log.truncate_suffix(from)?;
                let last = store.log.bounds()?.last;
                store.log.append(&entries_after(last, term, count))?;
            }
            Self::Purge { count } => {
                let through = bounds.purged.id.index.plus(count as u64);
                let read = StoreContents::of(store)?.entries;
                let entry = read.iter().find(|entry| entry.index() == through);
                store
                    .log
                    .purge_prefix(entry.expect("the script purges an entry").link())?;
            }
        }
        store.log.sync()
    }

    /// The expected contents after the step.
    pub fn apply(&self, state: &StoreContents) -> StoreContents {
        let mut state = state.clone();
        let last = |state: &StoreContents| state.entries.last().map_or(state.purged, Entry::link);
        match *self {
            Self::Vote(term) => state.hard_state = Some(term.to_le_bytes().to_vec()),
            Self::Append { term, count } => {
                let more = entries_after(last(&state), term, count);
                state.entries.extend(more);
            }
            Self::Replace { keep, term, count } => {
                state.entries.truncate(keep);
                let more = entries_after(last(&state), term, count);
                state.entries.extend(more);
            }
            Self::Purge { count } => {
                state.purged = state.entries[count - 1].link();
                state.entries.drain(..count);
            }
        }
        state
    }
}
