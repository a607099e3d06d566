//! Marks which parts of a simulated disk are corrupt. No bytes are changed: a real store checksums
//! every part, so reading a marked part simply returns an error.

use std::collections::BTreeSet;
use std::hash::Hash;

use raft_core::id::{LogId, LogIndex};

/// The corrupt parts of a disk.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct CorruptParts {
    /// Whether a host cannot even open the stores of the replica.
    pub(crate) store: bool,
    pub(crate) hard_state: bool,
    pub(crate) records: BTreeSet<LogIndex>,
    /// The snapshots with corrupt data, by their last entries.
    pub(crate) data: BTreeSet<LogId>,
    /// The snapshots with corrupt metadata, by their last entries. They cannot be listed.
    pub(crate) descriptions: BTreeSet<LogId>,
}

/// One part of a disk that a fault corrupts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CorruptPart {
    Record(LogIndex),
    HardState,
    Data(LogId),
    Description(LogId),
}

/// The error for corrupt data, with the name of the part.
#[derive(Clone, Debug)]
pub(crate) struct CorruptionError(pub(crate) String);

impl CorruptParts {
    pub(crate) fn note(&mut self, part: CorruptPart) {
        match part {
            CorruptPart::Record(index) => {
                self.records.insert(index);
            }
            CorruptPart::HardState => self.hard_state = true,
            CorruptPart::Data(id) => {
                self.data.insert(id);
            }
            CorruptPart::Description(id) => {
                self.descriptions.insert(id);
            }
        }
    }

    /// Forgets the corruption of the entries from `from` on, which were truncated.
    pub(crate) fn truncated(&mut self, from: LogIndex) {
        self.records.split_off(&from);
    }

    /// Forgets the corruption of the entries through `through`, which were purged.
    pub(crate) fn purged(&mut self, through: LogIndex) {
        self.records = self.records.split_off(&through.next());
    }

    /// Forgets the corruption of a snapshot that was replaced or removed.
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
