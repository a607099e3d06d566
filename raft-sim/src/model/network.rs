//! The model's network: the set of all messages that were ever sent.
//!
//! A message stays in the network permanently, so it can arrive late, early, never, or any number of times.
//! Loss, delay, disorder and repetition therefore need no actions of their own, and have no bound.

use raft_core::id::{LogId, NodeId, Term};
use raft_core::message::Message;
use raft_core::snapshot::SnapshotMeta;

use super::table::{Id, Table};
use crate::node::machine::Machine;

/// A message or a snapshot that one node has sent to a different one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Parcel {
    Message(Message),
    /// A whole snapshot from the leader of `term`.
    Snapshot {
        from: NodeId,
        to: NodeId,
        term: Term,
        snapshot: Box<(SnapshotMeta, Machine)>,
    },
    /// A snapshot from the leader of `term` is durable at its receiver.
    SnapshotArrived {
        from: NodeId,
        to: NodeId,
        term: Term,
        last: LogId,
    },
}

/// Interns all messages, and all sets of them, so that a network state is one number. A set is a
/// linked list with the greatest number first. Lists share their tails, so equal sets are the same
/// list.
#[derive(Debug)]
pub(super) struct Parcels {
    parcels: Table<Parcel>,
    /// The receiver of each message, by the message's number.
    addressees: Vec<NodeId>,
    /// The cells of the lists: a message's number, and the rest of its list.
    lists: Table<(Id, Id)>,
}

/// The empty set.
pub(super) const NOTHING: Id = Id::MAX;

impl Parcel {
    pub(super) fn to(&self) -> NodeId {
        match self {
            Self::Message(message) => message.to,
            Self::Snapshot { to, .. } | Self::SnapshotArrived { to, .. } => *to,
        }
    }
}

impl Parcels {
    pub(super) fn new() -> Self {
        Self {
            parcels: Table::default(),
            addressees: Vec::new(),
            lists: Table::default(),
        }
    }

    /// Interns a message, and returns its number.
    pub(super) fn number(&mut self, parcel: Parcel) -> Id {
        let to = parcel.to();
        let (id, is_new) = self.parcels.number(parcel);
        if is_new {
            self.addressees.push(to);
        }
        id
    }

    pub(super) fn get(&self, parcel: Id) -> Option<&Parcel> {
        self.parcels.get(parcel)
    }

    /// The receiver of a message.
    pub(super) fn addressee(&self, parcel: Id) -> Option<NodeId> {
        self.addressees.get(usize::try_from(parcel).ok()?).copied()
    }

    /// The set with one more message.
    pub(super) fn with(&mut self, set: Id, parcel: Id) -> Id {
        let Some((first, rest)) = self.lists.get(set).copied() else {
            return self.list(parcel, NOTHING);
        };
        if first == parcel {
            set
        } else if first < parcel {
            self.list(parcel, set)
        } else {
            let rest = self.with(rest, parcel);
            self.list(first, rest)
        }
    }

    /// The messages of a set, the greatest number first.
    pub(super) fn iter(&self, set: Id) -> impl Iterator<Item = Id> {
        let mut rest = set;
        std::iter::from_fn(move || {
            let (first, next) = self.lists.get(rest).copied()?;
            rest = next;
            Some(first)
        })
    }

    /// The number of different messages.
    pub(super) fn len(&self) -> usize {
        self.parcels.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.lists.bytes() + self.parcels.bytes()
    }

    fn list(&mut self, first: Id, rest: Id) -> Id {
        self.lists.number((first, rest)).0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_sets_are_one_whatever_the_order() {
        let mut parcels = Parcels::new();
        let mut set_of = |numbers: &[Id]| {
            numbers
                .iter()
                .fold(NOTHING, |set, number| parcels.with(set, *number))
        };
        let set = set_of(&[3, 1, 2]);
        assert_eq!(set, set_of(&[1, 2, 3, 2, 1]));
        assert_ne!(set, set_of(&[1, 2]));
        let numbers: Vec<Id> = parcels.iter(set).collect();
        assert_eq!(numbers, [3, 2, 1]);
    }
}
