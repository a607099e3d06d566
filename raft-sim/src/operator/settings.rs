//! Changes the settings of running nodes, to test that they may differ between nodes and take
//! effect at any moment.

use std::time::Duration;

use raft_core::config::Config;
use raft_core::id::NodeId;

use crate::check::CheckResult;
use crate::plan::Plan;
use crate::report::trace::Mark;
use crate::rng::{SharedChance, Stream};
use crate::world::{Cluster, Fault};

/// Active in half of the runs in which the nodes may have different settings, with random numbers of its own.
pub(crate) struct Settings {
    chance: SharedChance,
}

/// How often a node's settings change, per million milliseconds.
const CHANGES: u64 = 1_000;

/// The number of different settings that a node may get.
const VARIANTS: u64 = 20;

impl Settings {
    pub(crate) fn new(plan: &Plan) -> Option<Self> {
        let chance = SharedChance::new(plan.seed, Stream::Settings);
        (plan.mixes_configs && chance.coin()).then_some(Self { chance })
    }
}

impl Fault for Settings {
    /// A running node may get different settings. It keeps them until it restarts.
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        let chance = &self.chance;
        if !chance.is_time_for(CHANGES) {
            return Ok(());
        }
        let ids = cluster.ids();
        let Some(id) = chance.pick(&ids).copied() else {
            return Ok(());
        };
        // `Plan::config_of` varies the settings with every fourth start, so each multiple of four
        // selects a variant.
        let config = cluster.plan.config_of(id, 4 * chance.below(VARIANTS));
        set_config(cluster, id, config)
    }
}

/// Gives running nodes a size limit that some commands exceed, and different snapshot intervals. The nodes then
/// disagree about which commands are acceptable.
pub(crate) struct OddSettings {
    chance: SharedChance,
}

impl OddSettings {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            chance: SharedChance::new(seed, Stream::OddSettings),
        }
    }
}

impl Fault for OddSettings {
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        let chance = &self.chance;
        if !chance.is_time_for(2 * CHANGES) {
            return Ok(());
        }
        let id = chance.pick(&cluster.ids()).copied();
        let Some((id, node)) = id.and_then(|id| Some((id, cluster.group.nodes.get(&id)?))) else {
            return Ok(());
        };
        let mut config = node.config.clone();
        let timeout = cluster.plan.config.election_timeout;
        let interval = chance.duration(timeout, 20 * timeout);
        config.snapshot_interval = (chance.below(4) > 0).then_some(interval);
        config.entry_bytes_max = 1 << chance.below(10);
        set_config(cluster, id, config)
    }

    fn end(&self, cluster: &mut Cluster) -> CheckResult {
        let mut ids = cluster.ids().into_iter();
        ids.try_for_each(|id| cluster.each_group(|cluster| restore_settings(cluster, id)))
    }
}

/// Undoes [`OddSettings`], as soon as the node is not paused.
fn restore_settings(cluster: &mut Cluster, id: NodeId) -> CheckResult {
    let Some(node) = cluster.group.nodes.get(&id) else {
        return Ok(());
    };
    let paused_for = cluster.servers.get(&id).map_or(Duration::ZERO, |server| {
        server.paused_until.since(cluster.now)
    });
    if paused_for > Duration::ZERO {
        cluster.after(paused_for, move |cluster| restore_settings(cluster, id));
        return Ok(());
    }
    let mut config = node.config.clone();
    config.snapshot_interval = cluster.plan.config.snapshot_interval;
    config.entry_bytes_max = cluster.plan.config.entry_bytes_max;
    set_config(cluster, id, config)
}

/// Changes the settings of a running node.
pub(crate) fn set_config(cluster: &mut Cluster, id: NodeId, mut config: Config) -> CheckResult {
    if !cluster.is_up(id) {
        return Ok(());
    }
    // Handle the waiting input first, so that the checkers judge it by the former settings.
    cluster.take_turn(id, |_| ())?;
    let Some((node, raft)) = cluster.group.nodes.get(&id).zip(cluster.raft(id)) else {
        return Ok(());
    };

    if !cluster.is_lone(id) {
        // A host rejects a change of these, because its links rely on them.
        config.heartbeat_interval = node.config.heartbeat_interval;
        config.election_timeout = node.config.election_timeout;
    }
    let changes = node.config.changes_to(&config);
    if changes.is_empty() {
        return Ok(());
    }

    let mut watched = cluster.group.watched.get(&id).cloned().unwrap_or_default();
    watched.settings_change(id, raft, node.local(cluster.now));
    cluster.group.watched.insert(id, watched);
    if let Some(node) = cluster.group.nodes.get_mut(&id) {
        node.config = config.clone();
    }

    cluster.count("settings changed");
    cluster.tell(Some(id), Mark::Fault, || {
        let changes: Vec<String> = changes.iter().map(ToString::to_string).collect();
        format!("gets other settings: {}", changes.join(", "))
    });
    cluster.turn(id, |replica| replica.configure(config))
}
