//! Checks that a name never serves two separately bootstrapped groups under one id, and that a
//! destroyed group never returns.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::id::FoundingId;

/// What clients have observed of each named group.
#[derive(Default)]
pub(super) struct Histories {
    /// The name under which callers were given each group.
    names: BTreeMap<u64, String>,
    /// The bootstrap id under which each of those groups has acknowledged a write.
    bootstraps: BTreeMap<u64, FoundingId>,
    /// The groups whose destruction was acknowledged, or whose name a later group has served.
    pub(super) ended: BTreeSet<u64>,
}

impl Histories {
    pub(super) fn note_name(&mut self, name: &str, group: u64) {
        self.names.insert(group, name.to_owned());
    }

    /// Records an acknowledged write. Returns whether the group has only ever served with this bootstrap id.
    pub(super) fn note_write(&mut self, group: u64, bootstrap: FoundingId) -> bool {
        let Some(name) = self.names.get(&group) else {
            return true;
        };

        let predecessors = self
            .names
            .range(..group)
            .filter(|(_, other)| *other == name);
        self.ended.extend(predecessors.map(|(id, _)| *id));

        *self.bootstraps.entry(group).or_insert(bootstrap) == bootstrap
    }
}
