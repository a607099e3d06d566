//! The part of a plan that sets the rates of targeted faults. It is drawn from its own random
//! numbers, so it does not affect the rest of a seed's plan.

use crate::rng::{Chance, Stream};

/// The faults that an adversary aims at critical moments in one run. Rates are probabilities in a
/// million. In half of the runs all are zero.
#[derive(Clone, Debug, Default)]
pub struct Adversary {
    /// The rate of crashes right after a node has voted, won an election, or begun an fsync.
    pub aimed_crash: u64,
    /// The rate of crashes right after the membership has changed.
    pub change_crash: u64,
    /// Whether a crashed node restarts within milliseconds.
    pub restarts_at_once: bool,
    /// The rate, for each millisecond, at which the newest leader or the voter with the highest ID
    /// is cut off from all others.
    pub cut: u64,
    /// The rate, for each millisecond, at which the newest leader is paused for longer than its replacement
    /// takes.
    pub leader_pause: u64,
    /// Whether a paused leader that resumes gets its pending events one by one, with clients' reads
    /// in between.
    pub asks_the_resumed: bool,
    /// Whether a node that resumes after a pause notices the elapsed time before it receives its
    /// messages.
    pub wakes_first: bool,
    /// Whether, at the end of a partition, the newest leader crashes and the nodes that were cut
    /// off campaign.
    pub strikes_at_healing: bool,
    /// The rate, for each millisecond, of elections that followers begin without a reason.
    pub kick: u64,
    /// The rate of messages that arrive a second time much later.
    pub old_copies: u64,
    /// The rate, for each millisecond, of two kinds of wrong messages: those of a different group
    /// with the same node IDs, and a `TimeoutNow` from a node that does not lead.
    pub strangers: u64,
    /// Whether a state machine takes up to seconds to restore a snapshot.
    pub slow_restore: bool,
    /// Whether reading old entries from the disk takes up to seconds.
    pub slow_fetch: bool,
    /// Whether all messages and fsyncs take the same time, no clock drifts, and nothing is lost. Then only
    /// the random numbers within the nodes differ.
    pub lockstep: bool,
}

impl Adversary {
    /// The targeted faults of a seed.
    pub(crate) fn from_seed(seed: u64) -> Self {
        let mut chance = Chance::new(seed, Stream::Adversary);
        if seed % 10 == 9 {
            // One seed in ten has no faults. Half of those run in lockstep.
            return Self {
                lockstep: chance.coin(),
                ..Self::default()
            };
        }
        if chance.coin() {
            return Self::default();
        }

        let mut rate = |high: u64| if chance.coin() { 0 } else { high };
        let (aimed_crash, cut, leader_pause) = (rate(5_000), rate(600), rate(1_000));
        let (kick, old_copies, strangers) = (rate(4_000), rate(30_000), rate(10_000));

        Self {
            aimed_crash,
            change_crash: rate(100_000),
            restarts_at_once: chance.coin(),
            cut,
            leader_pause,
            asks_the_resumed: chance.coin(),
            wakes_first: chance.coin(),
            strikes_at_healing: chance.coin(),
            kick,
            old_copies,
            strangers,
            slow_restore: chance.coin(),
            slow_fetch: chance.coin(),
            lockstep: false,
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.aimed_crash + self.cut + self.leader_pause + self.kick + self.old_copies == 0
    }
}
