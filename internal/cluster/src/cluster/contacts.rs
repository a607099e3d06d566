//! What a host knows about its cluster apart from the directory's records.
//!
//! A host must find the directory before it can read it. Until then, it relies on the greetings
//! (`Hello` messages) of other hosts, and on the tombstones that earlier directories have left in
//! its catalog, the list of replicas on its own disk.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::id::GroupId;

use super::messages::Hello;

/// Bounds the memory for greetings. No cluster has more hosts.
const HELLOS_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct Contacts {
    /// The last greeting of each host that is in this host's cluster, or may join it.
    pub(super) hellos: BTreeMap<u64, Hello>,
    /// The last greeting of each host of a different cluster with the same name. Keyed by address,
    /// because their ids may collide with this cluster's.
    pub(super) foreign: BTreeMap<String, Hello>,
    /// The known hosts that did not answer the last round of greetings, worded for error messages.
    /// `None` before the first round.
    pub(super) unanswered: Option<Vec<String>>,
    /// This host, and those that have answered at the URLs in its configuration.
    pub(super) listed: BTreeSet<u64>,
    /// Whether this host and all hosts that it has exchanged greetings with are waiting to join
    /// each other. Only an operator can end that deadlock.
    pub(super) awaits_operator: bool,
    pub(super) exclusion: Option<Exclusion>,
    /// `None` until the catalog has been read.
    pub(super) disk: Option<DiskRecord>,
}

/// Records that a directory with a greater id, which supersedes this host's, has rejected this host
/// or not admitted it yet.
#[derive(Clone)]
pub(super) struct Exclusion {
    pub(super) directory: GroupId,
    /// The URL of a host that has a replica of that directory.
    pub(super) url: Option<String>,
    /// A message for operators, with the fix.
    pub(super) reason: String,
}

/// What the host's catalog says about its cluster. It matters while the host has no replica of a
/// directory.
#[derive(Clone, Copy, Default)]
pub(super) struct DiskRecord {
    /// The newest directory of which the host has deleted a replica.
    pub(super) former: Option<GroupId>,
    /// Whether that directory has removed the host.
    pub(super) was_removed: bool,
    /// Whether the host has a replica of any group but the directory.
    pub(super) has_groups: bool,
    /// Whether the host has a replica that knows a leader.
    pub(super) is_in_use: bool,
}

impl Contacts {
    /// Stores the greeting of another host. Returns whether anything has changed.
    pub(super) fn hear(&mut self, own: &Hello, hello: &Hello) -> bool {
        if self.hellos.len() + self.foreign.len() >= HELLOS_MAX {
            return false;
        }

        let address = &hello.profile.address;
        let known = if own.is_foreign_to(hello) {
            self.foreign.insert(address.clone(), hello.clone())
        } else if hello.id == own.id {
            return false;
        } else {
            self.foreign.remove(address);
            self.hellos.insert(hello.id, hello.clone())
        };
        known.as_ref() != Some(hello)
    }
}

impl DiskRecord {
    /// Whether the host was removed and is not needed any more. One that is still a member of a
    /// working group counts as leaving.
    pub(super) fn is_retired(self) -> bool {
        self.was_removed && !self.is_in_use
    }
}
