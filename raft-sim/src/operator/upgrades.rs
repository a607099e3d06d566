//! Versions of the program. In some runs there is a newer program that knows more commands. Nodes get it
//! one after another when they restart. Clients use the new commands as soon as the node that they ask
//! accepts them.
//!
//! A node that was not a member when the group began to use the new commands may be added with the old
//! program. It stops at the first new command, and restarts with the newer program. This never happens to
//! another node.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogId, NodeId};
use raft_core::node::StopReason;

use crate::check::{Broken, CheckResult};
use crate::report::coverage::Situation;
use crate::rng::SharedChance;
use crate::workload::Write;
use crate::world::{Cluster, Failure, Fault, Happening, Occasion};

/// Active in one run in three, with random numbers of its own.
pub(crate) struct Upgrades {
    chance: SharedChance,
    /// The members of the group when a leader accepted the first new command.
    members: RefCell<BTreeMap<(GroupId, LogId), BTreeSet<NodeId>>>,
}

/// The version of the commands that only the newer program knows.
const NEWER: u16 = 1;

impl Upgrades {
    pub(crate) fn new(seed: u64) -> Option<Self> {
        let chance = SharedChance::new(seed, 91);
        (chance.below(3) == 0).then(|| Self {
            chance,
            members: RefCell::default(),
        })
    }

    /// Records the members at the first new command among the entries that a leader appends.
    fn note_new_commands(&self, cluster: &mut Cluster, id: NodeId, entries: &[Entry]) {
        let first = entries.iter().find(|entry| entry.command_version() > 0);
        let Some((first, raft)) = first.zip(cluster.raft(id)).filter(|_| cluster.leads(id)) else {
            return;
        };
        let members = raft.membership().members().keys().copied().collect();
        cluster.meet_if(self.members.borrow().is_empty(), Situation::NewCommandsUsed);
        self.members
            .borrow_mut()
            .entry((cluster.group.id, first.id()))
            .or_insert(members);
    }

    /// Whether the node was not a member at some time before this entry when the new commands came into use.
    fn has_joined_late(&self, group: GroupId, id: NodeId, entry: LogId) -> bool {
        self.members
            .borrow()
            .range((group, LogId::ORIGIN)..=(group, entry))
            .any(|(_, members)| !members.contains(&id))
    }
}

impl Fault for Upgrades {
    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        match occasion {
            Occasion::Starting(id) if self.chance.coin() => upgrade(cluster, id),
            Occasion::Appending(id, entries) => self.note_new_commands(cluster, id, entries),
            // Any node may get the data of any other, so the operator upgrades them all first.
            Occasion::Disaster => {
                let ids = cluster.ids();
                for id in &ids {
                    upgrade(cluster, *id);
                }
                let mut members = self.members.borrow_mut();
                members.retain(|(group, _), _| *group != cluster.group.id);
                // The data may have new commands, so any later node joins late.
                members.insert((cluster.group.id, LogId::ORIGIN), ids.into_iter().collect());
            }
            _ => {}
        }
        Ok(())
    }

    fn prepares(&self, cluster: &Cluster, id: NodeId, write: &mut Write) {
        if is_upgraded(cluster, id) && self.chance.below(4) == 0 {
            write.version = NEWER;
        }
    }

    /// Gives a node the newer program if it has stopped for this reason, and was allowed to.
    fn explains(
        &self,
        cluster: &mut Cluster,
        id: NodeId,
        failure: Failure<'_>,
    ) -> Result<bool, Broken> {
        let Failure::Stopped(StopReason::ProgramTooOld { entry, .. }) = failure else {
            return Ok(false);
        };
        if is_upgraded(cluster, id) || !self.has_joined_late(cluster.group.id, id, *entry) {
            return Ok(false);
        }
        upgrade(cluster, id);
        cluster.meet(Situation::ProgramTooOld);
        cluster.go_down(id, "needs a newer program");
        cluster.mark(id, "gets a newer program");
        cluster.schedule(Duration::ZERO, Happening::Restart(id));
        Ok(true)
    }
}

fn is_upgraded(cluster: &Cluster, id: NodeId) -> bool {
    cluster
        .group
        .nodes
        .get(&id)
        .is_some_and(|node| node.command_version == NEWER)
}

fn upgrade(cluster: &mut Cluster, id: NodeId) {
    if let Some(node) = cluster.group.nodes.get_mut(&id) {
        node.command_version = NEWER;
    }
}
