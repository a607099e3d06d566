//! How far the state machine has applied the log.

use std::sync::Arc;

use crate::entry::{Entry, Payload};
use crate::id::{ChainLink, LogId};
use crate::membership::Membership;
use crate::snapshot::SnapshotHeader;
use crate::time::ClusterTime;

/// The position of the state machine's state. The header of its next snapshot says the same.
#[derive(Clone, Debug, Default)]
pub struct Position {
    /// The last applied entry, which may be a command or one of Raft's own entries.
    pub last: ChainLink,
    /// The time of that entry.
    pub time: ClusterTime,
    /// The version of commands that a machine must know to continue from there.
    pub command_version: u16,
    /// The membership in force at that entry, with its own entry.
    pub membership: Option<(LogId, Arc<Membership>)>,
}

impl Position {
    /// The position right after a snapshot.
    pub fn after(header: &SnapshotHeader) -> Self {
        Self {
            last: header.last,
            time: header.time,
            command_version: header.command_version,
            membership: Some((header.membership_at, Arc::clone(&header.membership))),
        }
    }

    /// Advances to the next entry.
    pub(crate) fn advance(&mut self, entry: &Entry) {
        self.last = entry.link();
        self.time = entry.time();
        self.command_version = entry.command_version();
        if let Payload::Membership { membership, .. } = entry.payload() {
            self.membership = Some((entry.id(), Arc::clone(membership)));
        }
    }

    pub(crate) fn header(&self) -> Option<SnapshotHeader> {
        let (membership_at, membership) = self.membership.clone()?;
        Some(SnapshotHeader {
            last: self.last,
            time: self.time,
            membership,
            membership_at,
            command_version: self.command_version,
        })
    }
}
