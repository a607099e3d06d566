//! An operator who changes the settings of running nodes.

use raft_core::config::Config;
use raft_core::consensus::Event;
use raft_core::id::NodeId;

use crate::check::Held;
use crate::plan::Plan;
use crate::report::trace::Mark;
use crate::rng::SharedChance;
use crate::world::{Cluster, Fault};

/// Active in half of the runs in which the nodes may have different settings, with random numbers of its own.
pub(crate) struct Settings {
    chance: SharedChance,
}

/// The rate at which the settings of a node change, for each millisecond, in a million.
const CHANGES: u64 = 1_000;

/// The number of different settings that a node may get.
const VARIANTS: u64 = 20;

impl Settings {
    pub(crate) fn new(plan: &Plan) -> Option<Self> {
        let chance = SharedChance::new(plan.seed, 62);
        (plan.mixes_configs && chance.coin()).then_some(Self { chance })
    }
}

impl Fault for Settings {
    /// A running node may get different settings. It keeps them until it restarts.
    fn tick(&self, cluster: &mut Cluster) -> Held {
        let chance = &self.chance;
        if !chance.happens(CHANGES) {
            return Ok(());
        }
        let ids = cluster.ids();
        let Some(id) = chance.pick(&ids).copied() else {
            return Ok(());
        };
        // The plan changes the settings of a node with every fourth start.
        let config = cluster.plan.config_of(id, 4 * chance.below(VARIANTS));
        set_config(cluster, id, config)
    }
}

/// Changes the settings of a running node.
pub(crate) fn set_config(cluster: &mut Cluster, id: NodeId, config: Config) -> Held {
    let now = cluster.now;
    let Some(node) = cluster.nodes.get_mut(&id) else {
        return Ok(());
    };
    let local = node.local(now);
    let Some(raft) = node.raft.as_ref().filter(|_| node.paused_until <= now) else {
        return Ok(());
    };
    let changes = node.config.changes_to(&config);
    if changes.is_empty() {
        return Ok(());
    }
    cluster
        .watched
        .entry(id)
        .or_default()
        .settings_change(id, raft, local);
    node.calls.own.set_patience(&config);
    node.config = config.clone();
    cluster.count("settings changed");
    cluster.tell(Some(id), Mark::Fault, || {
        let changes: Vec<String> = changes.iter().map(ToString::to_string).collect();
        format!("gets other settings: {}", changes.join(", "))
    });
    cluster.step(id, Event::ConfigChanged(Box::new(config)))
}
