//! Simulates a rolling upgrade to a program that knows more commands. Nodes get the newer program
//! one by one, when they restart. Clients use the new commands as soon as the node that they ask
//! accepts them.
//!
//! A node that was not a member when the group began to use the new commands may be added with the
//! old program. It stops at the first new command, and restarts with the newer program. No other
//! node may ever stop for that reason.
//!
//! In half of these runs the nodes keep running and wait for their upgrade instead of stopping. The
//! newer program then also accepts commands that the old one cannot decode, and that no command
//! version guards. So any number of members may wait, under all other faults. When the faults end,
//! every node gets the newer program.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::StateMachine as _;
use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogId, NodeId};
use raft_core::node::StopReason;

use crate::check::{Broken, CheckResult};
use crate::node::SimNode;
use crate::report::coverage::Situation;
use crate::rng::{SharedChance, Stream};
use crate::workload::Write;
use crate::world::{Cluster, Failure, Fault, Happening, Occasion};

/// Active in one run in three, with random numbers of its own.
pub(crate) struct Upgrades {
    chance: SharedChance,
    /// The members of the group when a leader accepted the first new command.
    members: RefCell<BTreeMap<(GroupId, LogId), BTreeSet<NodeId>>>,
    /// Whether nodes wait at an entry that they cannot understand.
    waits: bool,
    /// Whether the old program has been removed permanently.
    is_complete: Cell<bool>,
}

/// The version of the commands that only the newer program knows.
const NEWER: u16 = 1;
/// How often the operator looks for nodes that wait for an upgrade, per million milliseconds.
const LOOK_RATE: u64 = 10_000;
/// On average, the operator upgrades a waiting node once in this many looks.
const LOOKS_PER_UPGRADE: u64 = 30;

impl Upgrades {
    pub(crate) fn new(seed: u64) -> Option<Self> {
        let chance = SharedChance::new(seed, Stream::Upgrades);
        (chance.below(3) == 0).then(|| Self {
            chance,
            members: RefCell::default(),
            waits: SharedChance::new(seed, Stream::UpgradeWaits).coin(),
            is_complete: Cell::new(false),
        })
    }

    /// Records the members at the first new command among the entries that a leader appends.
    fn note_new_commands(&self, cluster: &mut Cluster, id: NodeId, entries: &[Entry]) {
        let first = entries.iter().find(|entry| entry.command_version() > 0);
        let Some((first, raft)) = first.zip(cluster.raft(id)).filter(|_| cluster.leads(id)) else {
            return;
        };
        let members = raft.membership().members().keys().copied().collect();
        cluster.cover_if(self.members.borrow().is_empty(), Situation::NewCommandsUsed);
        self.members
            .borrow_mut()
            .entry((cluster.group.id, first.id()))
            .or_insert(members);
    }

    fn prepare_start(&self, cluster: &mut Cluster, id: NodeId) {
        // Where nodes wait for upgrades, upgrade only at one start in four, so that enough old
        // programs remain to form a waiting majority.
        let is_chosen = self.chance.coin() && (!self.waits || self.chance.coin());
        if is_chosen || self.is_complete.get() {
            upgrade(cluster, id);
        }

        let has_own_machine = cluster.group.user_machines.is_none();
        if let Some(node) = cluster.group.nodes.get_mut(&id) {
            node.waits_for_upgrades = self.waits && has_own_machine;
        }
    }

    /// Whether the node was not a member when the new commands came into use, at or before this
    /// entry.
    fn has_joined_late(&self, group: GroupId, id: NodeId, entry: LogId) -> bool {
        self.members
            .borrow()
            .range((group, LogId::ORIGIN)..=(group, entry))
            .any(|(_, members)| !members.contains(&id))
    }
}

impl Fault for Upgrades {
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        if !self.waits || !self.chance.is_time_for(LOOK_RATE) {
            return Ok(());
        }

        let mut waiting = cluster.members();
        waiting.retain(|id| {
            cluster
                .group
                .nodes
                .get(id)
                .is_some_and(SimNode::is_outdated)
        });
        if 2 * waiting.len() > cluster.members().len() {
            cluster.count("majorities that wait for an upgrade");
        }
        if self.chance.below(LOOKS_PER_UPGRADE) == 0
            && let Some(id) = self.chance.with(|chance| chance.pick(&waiting).copied())
        {
            cluster.count("upgrades of waiting members");
            restart_upgraded(cluster, id);
        }
        Ok(())
    }

    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        match occasion {
            Occasion::Starting(id) => self.prepare_start(cluster, id),
            Occasion::Appending(id, entries) => self.note_new_commands(cluster, id, entries),
            // Any node may get the data of any other, so the operator upgrades them all first.
            Occasion::Disaster => {
                let ids = cluster.ids();
                for id in &ids {
                    upgrade(cluster, *id);
                }
                let mut members = self.members.borrow_mut();
                members.retain(|(group, _), _| *group != cluster.group.id);
                // The recovered data may contain new commands, so every node that is added later
                // counts as having joined late.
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
        if self.waits && is_upgraded(cluster, id) && self.chance.below(8) == 0 {
            write.use_relaxed_key();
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
        cluster.cover(Situation::ProgramTooOld);
        restart_upgraded(cluster, id);
        Ok(true)
    }

    fn end(&self, cluster: &mut Cluster) -> CheckResult {
        if !self.waits || self.is_complete.replace(true) {
            return Ok(());
        }

        for id in cluster.ids() {
            let runs_old_program = |node: &SimNode| {
                let machine = node.own_machine.as_ref();
                machine.is_some_and(|machine| machine.command_versions().latest() < NEWER)
            };
            let must_restart = cluster
                .groups()
                .filter_map(|group| group.nodes.get(&id))
                .any(runs_old_program);

            if must_restart {
                cluster.go_down(id, "gets a newer program");
            }
        }
        Ok(())
    }
}

fn restart_upgraded(cluster: &mut Cluster, id: NodeId) {
    upgrade(cluster, id);
    cluster.go_down(id, "needs a newer program");
    cluster.mark(id, "gets a newer program");
    cluster.schedule(Duration::ZERO, Happening::Restart(id));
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
