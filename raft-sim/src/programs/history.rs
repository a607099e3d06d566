//! What the [programs](super) (simulated application tasks) of one group must observe: the applied
//! commands and the restored backups, by log index. Their checks compare with this record.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_core::id::LogIndex;

#[derive(Default)]
pub(super) struct History {
    /// The commands that the state machines have received. In a run with sessions, those that any
    /// subscription has returned.
    pub(super) commands: BTreeMap<LogIndex, Bytes>,
    /// The entries at which a backup has replaced the state.
    pub(super) restores: BTreeSet<LogIndex>,
}
