//! The plan of a run of hosts. A seed determines it.

use std::time::Duration;

use raft_core::host::HostLimits;

use crate::plan::Plan;
use crate::rng::Chance;

/// Rates are per million, for each millisecond unless they say otherwise.
#[derive(Clone, Debug)]
pub(super) struct HostPlan {
    /// The settings of the groups, and the faults of network, disks and processes. `nodes` is the number of hosts.
    pub(super) common: Plan,
    /// The largest number of groups that exist at once.
    pub(super) groups: u64,
    pub(super) limits: HostLimits,
    pub(super) slice: usize,
    pub(super) notices_max: usize,
    /// The longest time that input waits for its turn.
    pub(super) turn_delay: Duration,
    /// Whether the event loop applies entries itself.
    pub(super) applies_in_place: bool,
    /// Whether the transport tells of a broken connection when a host is down.
    pub(super) has_hints: bool,
    /// For each job of a thread: the rate of those that take up to ten election timeouts.
    pub(super) slow_work: u64,
    /// For each call that opens or deletes a state machine: the rate of failures.
    pub(super) machine_failure: u64,
    /// For each commit: the rate of failures.
    pub(super) commit_failure: u64,
    pub(super) wipe: u64,
    pub(super) full_disk: u64,
    pub(super) false_hint: u64,
    pub(super) shutdown: u64,
    pub(super) destroy: u64,
    pub(super) discard: u64,
    pub(super) restart: u64,
    pub(super) handover: u64,
    pub(super) variant: Variant,
}

/// The circumstances that only some runs have. Without any, a run draws no random number for them.
#[derive(Clone, Debug, Default)]
pub(super) struct Variant {
    /// The machines with ids up to this one begin as the lone nodes of one group.
    pub(super) lone_nodes: u64,
    pub(super) upgrade: u64,
    /// The rate at which hosts start again at a different address.
    pub(super) moving: u64,
    /// The rates of corruption in a host's store, and in one running replica.
    pub(super) corruption: u64,
    pub(super) replica_corruption: u64,
    /// `groups_max`, if it is low.
    pub(super) groups_max: Option<usize>,
    /// Whether the lasting fault is that the state machines of one group hang.
    pub(super) hangs: bool,
    /// Whether a second caller creates each group at the same time, with a different label.
    pub(super) has_rival_creations: bool,
    /// Whether the operator clears the replicas of former members with `destroy`.
    pub(super) has_stale_destructions: bool,
}

impl Variant {
    fn from_seed(seed: u64, nodes: u64) -> Self {
        let (mut chance, mut variant) = (Chance::new(seed, 82), Self::default());
        // Two seeds in five stay plain. The first ones in `host-seeds.txt` are among them.
        if matches!(seed % 5, 0 | 3) {
            return variant;
        }
        if chance.below(5) < 2 {
            variant.lone_nodes = chance.between(1, nodes);
            variant.upgrade = 50 << chance.below(5);
        }
        if chance.below(5) < 2 {
            variant.moving = 250 << chance.below(4);
        }
        if chance.below(5) < 2 {
            variant.corruption = 125 << chance.below(5);
        }
        if chance.below(5) < 2 {
            variant.groups_max = usize::try_from(chance.between(1, 4)).ok();
        }
        variant.hangs = chance.below(4) == 0;
        // Only one seed in five, so that most seeds in `host-seeds.txt` keep their meaning.
        if seed % 5 == 4 {
            variant.replica_corruption = 250 << chance.below(5);
        }
        variant.has_rival_creations = chance.coin();
        variant.has_stale_destructions = chance.coin();
        variant
    }
}

impl HostPlan {
    pub(super) fn from_seed(seed: u64) -> Self {
        let mut chance = Chance::new(seed, 80);
        let mut common = Plan::from_seed(seed);
        common.nodes = chance.between(3, 5);
        common.length = Duration::from_secs(chance.between(5, 25));
        // Groups must often be idle when a fault comes.
        common.think = Duration::from_millis(8 << chance.below(9));
        // A timed snapshot is a deadline of an idle replica.
        common.config.snapshot_interval = None;
        common.partition = common.partition.max(chance.rate(1_000));
        common.churn = common.churn.max(chance.rate(4_000));
        // These come with every commit of every group.
        common.aimed_crash /= 16;
        let mut limits = HostLimits::default();
        for (limit, high) in [
            (&mut limits.cached_bytes_max, 2_000),
            (&mut limits.unapplied_bytes_max, 500),
            (&mut limits.in_flight_bytes_max, 500),
            (&mut limits.catch_ups_max, 2),
            (&mut limits.campaigns_max, 3),
        ] {
            *limit = low_or(&mut chance, high, *limit);
        }
        limits.retries_per_second = *chance.pick(&[1, 10, 1_000, 1_000]).unwrap_or(&1);
        if chance.coin() {
            limits.log_bytes_max = chance.between(1, 5_000);
        }
        let variant = Variant::from_seed(seed, common.nodes);
        limits.groups_max = variant.groups_max.unwrap_or(limits.groups_max);
        Self {
            variant,
            groups: chance.between(1, 8),
            limits,
            slice: low_or(&mut chance, 3, 256),
            notices_max: low_or(&mut chance, 3, 4_096),
            turn_delay: Duration::from_micros(10 << chance.below(9)),
            applies_in_place: chance.coin(),
            has_hints: chance.coin(),
            slow_work: chance.rate(50_000),
            machine_failure: chance.rate(300_000),
            commit_failure: chance.rate(2_000),
            wipe: chance.rate(2_000),
            full_disk: chance.rate(500),
            false_hint: chance.rate(2_000),
            shutdown: chance.rate(500),
            destroy: chance.rate(1_000),
            discard: chance.rate(2_000),
            restart: chance.rate(4_000),
            handover: chance.rate(2_000),
            common,
        }
    }

    pub(super) fn election_timeout(&self) -> Duration {
        self.common.config.election_timeout
    }
}

/// A limit from 1 to `high` in half of the runs.
fn low_or(chance: &mut Chance, high: u64, usual: usize) -> usize {
    match chance.coin() {
        true => usize::try_from(chance.between(1, high)).unwrap_or(1),
        false => usual,
    }
}
