//! The part of a plan that says what runs on the servers: lone nodes, hosts with many groups, or both.

use std::time::Duration;

use raft_core::host::HostLimits;

use super::Plan;
use crate::rng::{Chance, Stream};

/// The hosts and groups of a run. It complements a [`Plan`], in which `nodes + spares` is the
/// number of servers. Its seed also determines how often the simulated operator creates, restarts,
/// discards and destroys replicas.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Hosting {
    /// The kind of process on each server.
    pub layout: Layout,
    /// The largest number of groups that exist at once. There is always a first one, and lone nodes run only that.
    pub groups: u64,
    /// The limits of each host. They are often small, so that they are reached.
    pub limits: HostLimits,
    /// The most replicas that a host visits in one turn of its event loop, for a sweep or for
    /// deadlines.
    pub(crate) slice: usize,
    /// The most unacknowledged notices from one host to a different one.
    pub(crate) notices_max: usize,
    /// The longest time that input waits for the next turn of the event loop.
    pub(crate) turn_delay: Duration,
    /// Whether the event loop applies entries itself.
    pub(crate) applies_in_place: bool,
    /// Whether simulated application tasks use each replica's `Node` handle (see `programs`).
    pub(crate) has_programs: bool,
    /// Whether the log writes also go to real write-ahead logs.
    pub(crate) has_real_wal: bool,
    pub(crate) rates: Rates,
    /// Whether a second caller creates each group at the same time, with a different label.
    pub(crate) has_rival_creations: bool,
    /// Whether the operator calls `destroy` on former members, to remove their replicas.
    pub(crate) has_stale_destructions: bool,
}

/// The kinds of processes in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Layout {
    /// Every server runs a lone node.
    Lone,
    /// The initial voters of the first group are lone nodes, which are upgraded to hosts one by one. The spares are hosts.
    Mixed,
    /// Every server runs a host.
    Hosted,
}

/// The rates of faults and operator actions on hosts, per million milliseconds unless stated
/// otherwise.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rates {
    /// How many jobs in a million that start or delete a replica take up to ten election timeouts.
    pub(crate) slow_work: u64,
    /// How many calls in a million that open or delete a state machine fail.
    pub(crate) machine_failure: u64,
    /// Broken connections to a server that is still running.
    pub(crate) false_hint: u64,
    pub(crate) shutdown: u64,
    pub(crate) destroy: u64,
    pub(crate) discard: u64,
    pub(crate) restart: u64,
    /// Requests that a host drains, stops draining, or rebalances its leaderships.
    pub(crate) handover: u64,
    /// Upgrades of lone nodes to hosts.
    pub(crate) upgrade: u64,
    /// Restarts of a host at a different address, in the runs in which servers move.
    pub(crate) moving: u64,
    /// Corruption of a host's whole store.
    pub(crate) corruption: u64,
    /// Corruption of the store of one running replica.
    pub(crate) replica_corruption: u64,
}

impl Hosting {
    /// Hosts with up to eight groups. For one seed in four, some of the servers begin as lone nodes.
    pub fn from_seed(seed: u64) -> Self {
        let mut chance = Chance::new(seed, Stream::Hosting);
        Self {
            layout: match chance.below(4) {
                0 => Layout::Mixed,
                _ => Layout::Hosted,
            },
            groups: chance.between(1, 8),
            limits: limits(&mut chance),
            slice: low_or(&mut chance, 3, SLICE),
            notices_max: low_or(&mut chance, 3, NOTICES_MAX),
            turn_delay: match chance.coin() {
                true => Duration::ZERO,
                false => Duration::from_micros(10 << chance.below(9)),
            },
            applies_in_place: chance.coin(),
            has_programs: false,
            has_real_wal: false,
            rates: Rates::draw(&mut chance),
            has_rival_creations: chance.below(3) == 0,
            has_stale_destructions: chance.below(3) == 0,
        }
    }

    /// The lone nodes of a plan.
    pub(crate) fn lone(plan: &Plan) -> Self {
        let drawn = Self::from_seed(plan.seed);
        let mut lone = Self::plain(Layout::Lone);
        lone.applies_in_place = drawn.applies_in_place;
        if !plan.adversary.lockstep {
            lone.turn_delay = drawn.turn_delay;
        }
        // Add these faults only if the plan has crashes, because a plan without any may be meant to
        // be gentle.
        if plan.crash > 0 {
            lone.rates.false_hint = drawn.rates.false_hint;
            lone.rates.shutdown = drawn.rates.shutdown;
        }
        lone
    }

    /// One group, the default limits, and no faults.
    pub(crate) fn plain(layout: Layout) -> Self {
        Self {
            layout,
            groups: 1,
            limits: HostLimits::default(),
            slice: SLICE,
            notices_max: NOTICES_MAX,
            turn_delay: Duration::ZERO,
            applies_in_place: false,
            has_programs: false,
            has_real_wal: false,
            rates: Rates::default(),
            has_rival_creations: false,
            has_stale_destructions: false,
        }
    }

    /// Enables application tasks and real WALs, each for a share of the seeds. They test only the
    /// library, so runs of a user's state machine do not get them.
    pub(crate) fn add_real_parts(&mut self, plan: &Plan) {
        self.has_programs = plan.seed % 11 == 1 && !plan.mishaps.is_beyond_contract;
        self.has_real_wal = plan.seed % 47 == 2;
    }

    pub(crate) fn has_hosts(&self) -> bool {
        self.layout != Layout::Lone
    }
}

impl Plan {
    /// The plan of a seed for three to five hosts. Its clients are slower than those of [`Plan::from_seed`], so that groups
    /// are often idle when a fault comes.
    pub fn for_hosts(seed: u64) -> Self {
        let mut chance = Chance::new(seed, Stream::HostingOfHosts);
        let mut plan = Self::from_seed(seed);
        let servers = chance.between(3, 5);
        plan.nodes = plan.nodes.min(servers);
        plan.spares = servers - plan.nodes;
        plan.length = Duration::from_secs(chance.between(5, 25));
        plan.think = Duration::from_millis(8 << chance.below(9));
        plan.partition = plan.partition.max(chance.rate(1_000));
        plan.churn = plan.churn.max(chance.rate(4_000));
        plan.mishaps.loss = plan.mishaps.loss.max(chance.rate(2_000));
        plan
    }
}

impl Rates {
    fn draw(chance: &mut Chance) -> Self {
        Self {
            slow_work: chance.rate(50_000),
            machine_failure: chance.rate(300_000),
            false_hint: chance.rate(2_000),
            shutdown: chance.rate(500),
            destroy: chance.rate(1_000),
            discard: chance.rate(2_000),
            restart: chance.rate(4_000),
            handover: chance.rate(2_000),
            upgrade: 50 << chance.below(5),
            moving: 250 << chance.below(4),
            corruption: sometimes(chance, 125),
            replica_corruption: sometimes(chance, 250),
        }
    }
}

/// The values of real hosts.
const SLICE: usize = 256;
const NOTICES_MAX: usize = 4_096;

fn limits(chance: &mut Chance) -> HostLimits {
    let mut limits = HostLimits::default();
    for (limit, high) in [
        (&mut limits.cached_bytes_max, 2_000),
        (&mut limits.unapplied_bytes_max, 500),
        (&mut limits.in_flight_bytes_max, 500),
        (&mut limits.catch_ups_max, 2),
        (&mut limits.campaigns_max, 3),
    ] {
        *limit = low_or(chance, high, *limit);
    }
    limits.retries_per_second = *chance.pick(&[1, 10, 1_000, 1_000]).unwrap_or(&1);
    if chance.coin() {
        limits.log_bytes_max = chance.between(1, 5_000);
    }
    if chance.coin() {
        limits.groups_max = low_or(chance, 4, limits.groups_max);
    }
    limits
}

/// A rate of at least `least` in one run in four, and otherwise zero.
fn sometimes(chance: &mut Chance, least: u64) -> u64 {
    match chance.below(4) {
        0 => least << chance.below(5),
        _ => 0,
    }
}

/// A limit from 1 to `high` in half of the runs.
fn low_or(chance: &mut Chance, high: u64, usual: usize) -> usize {
    match chance.coin() {
        true => usize::try_from(chance.between(1, high)).unwrap_or(1),
        false => usual,
    }
}
