//! The plan of a run: the size and the settings of the cluster, and the rate of each fault. A seed
//! determines it.

pub(crate) mod adversary;
pub(crate) mod bandwidth;
pub(crate) mod hosting;
pub(crate) mod mishaps;

use std::time::Duration;

use raft_core::config::Config;
use raft_core::id::NodeId;

use self::adversary::Adversary;
use self::bandwidth::Bandwidth;
use self::mishaps::Mishaps;
use crate::rng::{Chance, Stream};

/// The plan of one simulated run: the cluster's size and settings, and how often each fault occurs.
/// Start from [`Plan::from_seed`], and change the fields that you need.
///
/// Rates are probabilities in a million, for each event or, where stated, for each millisecond. A
/// seed sets many of them to zero, so that each fault also occurs without the others (swarm
/// testing).
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed of all random numbers.
    pub seed: u64,
    /// The number of voters at the start.
    pub nodes: u64,
    /// The number of nodes that may join later.
    pub spares: u64,
    /// The rate of membership changes, for each millisecond.
    pub churn: u64,
    /// The rate of leadership transfers, for each millisecond.
    pub transfer: u64,
    /// How long faults are injected. Then all faults end, and the cluster must recover.
    ///
    /// Some runs continue with one permanent fault. Others, if a node has crashed, repeat the
    /// faults for up to 12 seconds, together with corrupt and very late messages, or with reverted
    /// disks and conflicting settings.
    pub length: Duration,
    /// The configuration of every node. Its limits are small, so that they are reached.
    pub config: Config,
    /// Whether nodes may get different limits and shorter timeouts than [`config`](Self::config),
    /// at a restart or while they run, as if an operator changed the configuration node by node.
    /// Set it to false if every node must have exactly that configuration.
    pub mixes_configs: bool,
    /// The rate of lost messages.
    pub loss: u64,
    /// The rate of messages that arrive twice.
    pub duplication: u64,
    /// The rate of messages that take up to ten election timeouts.
    pub long_delay: u64,
    /// The shortest and the longest usual delay of a message.
    pub latency: (Duration, Duration),
    /// The bandwidth of the links.
    pub bandwidth: Bandwidth,
    /// The shortest and the longest usual duration of an fsync.
    pub sync: (Duration, Duration),
    /// The rate of fsyncs that take up to four seconds.
    pub disk_stall: u64,
    /// The rate of crashes, for each millisecond.
    pub crash: u64,
    /// The rate of crashes right after a vote, an election, or the start of an fsync.
    pub aimed_crash: u64,
    /// The rate of partitions, for each millisecond.
    pub partition: u64,
    /// The rate of pauses of a process, for each millisecond.
    pub pause: u64,
    /// The rate of elections that begin without a reason, for each millisecond.
    pub election_kick: u64,
    /// The rate of requested snapshots, for each millisecond.
    pub snapshot_requests: u64,
    /// The rate of snapshots whose transfer fails.
    pub snapshot_failure: u64,
    /// The greatest drift of a clock, in nanoseconds for each millisecond.
    pub drift: u64,
    /// The pause between two operations of a client.
    pub think: Duration,
    /// The number of clients.
    pub clients: u64,
    /// The targeted faults.
    pub adversary: Adversary,
    /// The faults of disks, clocks and links.
    pub mishaps: Mishaps,
    /// The rate, for each millisecond, at which a disk is replaced by an older image or by a
    /// different node's disk. Zero unless the run also loses or corrupts disks.
    pub tampering: u64,
    /// Whether those older images are copies of the whole disk, including the watermark by which a
    /// store would notice the loss. Such a node learns from its leader that it lacks acknowledged
    /// entries.
    pub restores_old_copies: bool,
}

impl Plan {
    /// The plan of a seed.
    pub fn from_seed(seed: u64) -> Self {
        let mut chance = Chance::new(seed, Stream::Plan);
        let millis = Duration::from_millis;

        // One seed in ten has no faults, so that any trouble there is a violation.
        let is_quiet = seed % 10 == 9;
        let mut rate = |high: u64| if is_quiet { 0 } else { chance.rate(high) };
        let (loss, duplication, long_delay) = (rate(200_000), rate(100_000), rate(50_000));
        let (disk_stall, crash, aimed_crash) = (rate(10_000), rate(2_000), rate(200_000));
        let (partition, pause, election_kick) = (rate(2_000), rate(1_000), rate(2_000));
        let (snapshot_failure, drift) = (rate(500_000), rate(100_000));
        let (churn, transfer) = (rate(4_000), rate(2_000));

        let nodes = *chance
            .pick(&[1, 2, 3, 3, 3, 3, 4, 5, 5, 5, 7])
            .unwrap_or(&3);
        let spares = chance.below(4);
        let slow = chance.coin();
        let lease_reads = chance.happens(300_000);
        let adversary = Adversary::from_seed(seed);

        let mut plan = Self {
            seed,
            nodes,
            spares,
            churn,
            transfer,
            length: Duration::from_secs(chance.between(5, 40)),
            config: config(&mut chance),
            mixes_configs: !adversary.lockstep && Chance::new(seed, Stream::MixedConfigs).coin(),
            loss,
            duplication,
            long_delay,
            latency: (millis(0), millis(if slow { 40 } else { 3 })),
            bandwidth: Bandwidth::default(),
            sync: (millis(0), millis(if chance.coin() { 30 } else { 2 })),
            disk_stall,
            crash,
            aimed_crash,
            partition,
            pause,
            election_kick,
            snapshot_requests: if is_quiet {
                0
            } else {
                Chance::new(seed, Stream::SnapshotRequestRate).rate(2_000)
            },
            snapshot_failure,
            drift,
            think: millis(chance.between(1, 200)),
            clients: chance.between(1, 6),
            adversary,
            mishaps: Mishaps::default(),
            tampering: 0,
            restores_old_copies: Chance::new(seed, Stream::OldCopies).coin(),
        };

        plan.config.lease_reads = lease_reads;
        plan.sharpen();
        plan.config.snapshot_interval = snapshot_interval(seed, &plan.config);
        plan.take_bandwidth(Bandwidth::from_seed(seed));
        // Draw these last, because `sharpen` may turn lease reads on, which rules out clock jumps.
        plan.mishaps = Mishaps::from_seed(seed, plan.config.lease_reads);
        if plan.mishaps.do_harm() {
            plan.tampering = Chance::new(seed, Stream::TamperingRate).rate(4_000);
        }
        plan
    }

    /// Shifts the settings toward values with which the targeted faults find more, such as frequent
    /// snapshots and slow fsyncs.
    fn sharpen(&mut self) {
        let mut chance = Chance::new(self.seed, Stream::Sharpening);
        if self.adversary.lockstep {
            let same = Duration::from_millis(1);
            self.latency = (same, same);
            self.sync = (same, same);
            self.drift = 0;
        }

        if self.adversary.is_idle() {
            return;
        }

        if chance.coin() {
            self.config.snapshot_entries = chance.between(1, 8);
            self.config.trailing_entries = chance.below(3);
        }
        if chance.coin() {
            self.config.cached_bytes_max = 1;
        }
        if chance.coin() {
            self.sync = (Duration::ZERO, Duration::from_millis(100));
            self.disk_stall = self.disk_stall.max(2_000);
        }
        if chance.coin() {
            self.long_delay = self.long_delay.max(20_000);
        }
        if chance.coin() {
            self.think = Duration::from_millis(chance.between(1, 10));
        }
        if chance.coin() {
            self.config.lease_reads = true;
            self.drift = DRIFT_MAX;
        }
        if chance.coin() {
            self.churn = self.churn.max(1_000);
            self.transfer = self.transfer.max(300);
        }
    }

    /// Sets the bandwidth of the links. A link with a bandwidth is a connection, which duplicates
    /// no messages. Only without a bandwidth may the log that is kept behind a snapshot be made
    /// small, because on a slow link a member that catches up needs that log.
    fn take_bandwidth(&mut self, bandwidth: Bandwidth) {
        self.bandwidth = bandwidth;
        if bandwidth.entries.is_some() {
            self.duplication = 0;
            return;
        }
        let mut chance = Chance::new(self.seed, Stream::BandwidthSettings);
        if chance.coin() {
            self.config.trailing_bytes = chance.below(3_000);
            self.config.catch_up_bytes = chance.below(30_000);
        }
    }

    /// Three nodes without faults, and one client that sometimes writes and reads.
    pub(crate) fn light(seed: u64) -> Self {
        let none = 0;
        Self {
            nodes: 3,
            spares: 0,
            churn: none,
            transfer: none,
            length: Duration::from_secs(600),
            config: Config::default(),
            mixes_configs: false,
            loss: none,
            duplication: none,
            long_delay: none,
            disk_stall: none,
            crash: none,
            aimed_crash: none,
            partition: none,
            pause: none,
            election_kick: none,
            snapshot_requests: none,
            snapshot_failure: none,
            drift: none,
            think: Duration::from_millis(50),
            clients: 1,
            bandwidth: Bandwidth::default(),
            adversary: Adversary::default(),
            mishaps: Mishaps::default(),
            tampering: none,
            ..Self::from_seed(seed)
        }
    }
}

impl Plan {
    /// The configuration of a node at its start number `start`. No timeout is longer than in
    /// [`Plan::config`], and all configurations are compatible with each other's heartbeats.
    pub(crate) fn config_of(&self, node: NodeId, start: u64) -> Config {
        let all = &self.config;
        if !self.mixes_configs {
            return all.clone();
        }
        // A node keeps its configuration for four starts.
        let mut chance = Chance::numbered(self.seed, Stream::Config, 100 * node.get() + start / 4);
        let mut own = match chance.below(4) {
            0 => return all.clone(),
            1 => Config::default(),
            _ => config(&mut chance),
        };
        own.lease_reads = all.lease_reads;
        own.clock_drift_max_percent = all.clock_drift_max_percent;
        own.snapshot_interval = all.snapshot_interval;
        own.trailing_bytes = all.trailing_bytes;
        own.catch_up_bytes = all.catch_up_bytes;
        own.heartbeat_interval = all.heartbeat_interval * percent(&mut chance, 50) / 100;
        own.disk_stall_timeout = all.disk_stall_timeout;
        own.election_timeout = all.election_timeout;
        // The lease of one node relies on the election timeouts of all others.
        if !all.lease_reads {
            let shorter = all.election_timeout * percent(&mut chance, 70) / 100;
            own.election_timeout = shorter.max(3 * all.heartbeat_interval);
        }
        own
    }
}

/// Returns a percentage from `least` to a hundred.
fn percent(chance: &mut Chance, least: u64) -> u32 {
    u32::try_from(chance.between(least, 100)).unwrap_or(100)
}

fn config(chance: &mut Chance) -> Config {
    let mut config = Config::default();
    if chance.coin() {
        config.snapshot_entries = chance.between(2, 50);
        config.trailing_entries = chance.below(30);
        // With two snapshots, the log reaches back to the older one, so fewer snapshots are sent.
        config.snapshots_retained = if config.trailing_entries.is_multiple_of(4) {
            2
        } else {
            1
        };
    }
    if chance.coin() {
        config.append_bytes_max = usize_between(chance, 1, 400);
        config.in_flight_messages_max = usize_between(chance, 1, 4);
        config.in_flight_bytes_max = usize_between(chance, 1, 1_000);
    }
    if chance.coin() {
        config.cached_bytes_max = usize_between(chance, 1, 1_000);
    }
    if chance.coin() {
        config.applying_bytes_max = usize_between(chance, 1, 500);
    }
    if chance.coin() {
        config.unapplied_bytes_max = usize_between(chance, 1, 500);
    }
    config
}

/// In one run in six, snapshots are also taken after a certain time.
fn snapshot_interval(seed: u64, config: &Config) -> Option<Duration> {
    let mut chance = Chance::new(seed, Stream::SnapshotInterval);
    let is_timed = chance.below(6) == 0;
    let (low, high) = (config.election_timeout, 20 * config.election_timeout);
    is_timed.then(|| chance.duration(low, high))
}

fn usize_between(chance: &mut Chance, low: u64, high: u64) -> usize {
    usize::try_from(chance.between(low, high)).unwrap_or(usize::MAX)
}

/// The largest drift that the configuration tolerates, in nanoseconds for each millisecond.
const DRIFT_MAX: u64 = 100_000;

/// The targeted faults always leave a valid configuration.
#[cfg(test)]
mod tests {
    use super::*;
    use raft_core::config::Config;

    #[test]
    fn a_sharpened_plan_has_a_valid_configuration() {
        for seed in 0..500 {
            let plan = Plan::from_seed(seed);
            assert_eq!(plan.config.validate(), Ok(()), "seed {seed}");
            for node in 1..=5 {
                let own = plan.config_of(NodeId::new(node), seed % 7);
                assert_eq!(own.validate(), Ok(()), "seed {seed}, node {node}");
            }
            let drift_max = u64::from(Config::default().clock_drift_max_percent) * 10_000;
            assert!(plan.drift <= drift_max, "seed {seed}");
        }
    }
}
