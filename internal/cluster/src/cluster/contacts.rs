//! A host's knowledge of the other hosts from their greetings, and of its own past from its disk.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::id::GroupId;

use super::messages::Hello;

/// No cluster has more hosts.
const HELLOS_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct Contacts {
    /// The hosts that are in this host's cluster, or may come to be.
    pub(super) hellos: BTreeMap<u64, Hello>,
    /// The hosts of different clusters with the same name, by address, because they may have the ids of this cluster's hosts.
    pub(super) foreign: BTreeMap<String, Hello>,
    /// The known hosts that have not answered, for people. `None` before the first greetings.
    pub(super) unanswered: Option<Vec<String>>,
    /// This host, and those that have answered at the URLs in its configuration.
    pub(super) listed: BTreeSet<u64>,
    /// Whether this host and those that it hears all wait to join each other, which only an operator can end.
    pub(super) awaits_operator: bool,
    pub(super) exclusion: Option<Exclusion>,
    /// `None` until the catalog was read.
    pub(super) disk: Option<DiskRecord>,
}

/// A directory ranks above this host's own, and has rejected the host or has not taken it in yet.
#[derive(Clone)]
pub(super) struct Exclusion {
    pub(super) directory: GroupId,
    /// The URL of a host that has it.
    pub(super) url: Option<String>,
    /// With the remedy, for people.
    pub(super) reason: String,
}

/// The part of a host's catalog that counts while it has no copy of a directory.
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
    /// Remembers the greeting of a different host. Returns whether it is news.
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
    /// A removed host that is a member of a group is leaving again.
    pub(super) fn is_retired(self) -> bool {
        self.was_removed && !self.is_in_use
    }
}
