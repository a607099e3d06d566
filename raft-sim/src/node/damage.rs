//! Damaged bytes on a disk. Every part has a checksum, so reading notices damage, and distinguishes it from
//! missing data.

use std::collections::BTreeSet;
use std::hash::Hash;

use raft_core::id::{LogId, LogIndex};

/// The damaged parts of a disk.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Damage {
    /// Whether a host cannot even open the stores of the replica.
    pub(crate) store: bool,
    pub(crate) hard_state: bool,
    pub(crate) records: BTreeSet<LogIndex>,
    /// The last entries of the snapshots with damaged data.
    pub(crate) data: BTreeSet<LogId>,
    /// The last entries of the snapshots with damaged descriptions, which cannot be listed.
    pub(crate) descriptions: BTreeSet<LogId>,
}

/// The part that was damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rot {
    Record(LogIndex),
    HardState,
    Data(LogId),
    Description(LogId),
}

/// An error for damaged data.
#[derive(Clone, Debug)]
pub(crate) struct Damaged(pub(crate) String);

impl Damage {
    pub(crate) fn note(&mut self, rot: Rot) {
        match rot {
            Rot::Record(index) => {
                self.records.insert(index);
            }
            Rot::HardState => self.hard_state = true,
            Rot::Data(id) => {
                self.data.insert(id);
            }
            Rot::Description(id) => {
                self.descriptions.insert(id);
            }
        }
    }

    /// The entries from here on were removed, damaged or not.
    pub(crate) fn truncated(&mut self, from: LogIndex) {
        self.records.split_off(&from);
    }

    /// The entries through here were removed.
    pub(crate) fn purged(&mut self, through: LogIndex) {
        self.records = self.records.split_off(&through.next());
    }

    /// A snapshot was replaced or removed.
    pub(crate) fn without(&mut self, snapshot: LogId) {
        self.data.remove(&snapshot);
        self.descriptions.remove(&snapshot);
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.store
            && !self.hard_state
            && self.records.is_empty()
            && self.data.is_empty()
            && self.descriptions.is_empty()
    }
}
