//! A leader's knowledge of one follower, with the window of appends that it has not acknowledged.
//! This file decides nothing: the rules are in `replication` and `incarnations`.

use std::time::Duration;

use super::disk_speed::Unhashed;
use crate::collections::queue::ShortQueue;
use crate::id::{Incarnation, LogIndex};
use crate::message::Round;
use crate::time::Timestamp;

/// One follower, as its leader sees it.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Progress {
    /// The incarnation of the follower that the other fields describe. `None` until the follower
    /// has been heard.
    pub(crate) incarnation: Option<Incarnation>,
    /// Only a reply to a later round of heartbeats than this proves that `incarnation` is still
    /// running. Earlier replies may come from the time before the node was wiped or removed. Zero
    /// if any message proves it.
    incarnation_round: Round,
    /// Whether a message has proved that `incarnation` is running.
    pub(crate) is_alive: bool,
    /// Whether messages of the follower are ignored until a reply to a later round than
    /// `incarnation_round` comes.
    pub(crate) awaits_reply: bool,
    /// The way in which entries are sent.
    pub(crate) state: Replication,
    /// The last probe that carried entries.
    probed: Option<Sent>,
    /// The index through which the follower's log equals the leader's, durably. It never falls,
    /// unless the follower's disk loses entries.
    pub(crate) matched: LogIndex,
    /// The next entry to send.
    pub(crate) next: LogIndex,
    /// The time of the last message from the follower.
    pub(crate) last_contact: Timestamp,
    /// The latest round of heartbeats that the follower has answered.
    pub(crate) round: Round,
    /// The index through which the follower has compared its log with the leader's, according to
    /// its replies to heartbeats. The entries have arrived, but may not be on its disk yet.
    pub(crate) verified: LogIndex,
    /// The commit index in the last extra heartbeat that was sent to tell the follower of a commit.
    pub(crate) noticed: LogIndex,
    /// In a host: the first round of heartbeats that told the follower that the whole log is
    /// committed, and the log's last index then. A relayed heartbeat updates only the index
    /// (`relay`).
    pub(crate) informed: Option<(Round, LogIndex)>,
    /// The number of consecutive regular heartbeats that were skipped as unnecessary (`idle`).
    pub(crate) heartbeats_withheld: u8,
    /// The latest version of commands that the follower's state machine knows, according to its
    /// last reply to a heartbeat. `None` before the first reply.
    pub(crate) command_version: Option<u16>,
    /// Whether the follower has a backlog, according to its last reply to a heartbeat (`backlog`).
    /// `None` before the first reply, and if it may have restarted or got a snapshot since.
    pub(crate) has_backlog: Unhashed<Option<bool>>,
    /// The last time at which more entries were known to have arrived at the follower.
    pub(crate) last_progress: Timestamp,
    /// The time at which the follower was last asked how many of the entries in flight have
    /// arrived. `None` if more entries have arrived since.
    pub(crate) asked_at: Option<Timestamp>,
    /// The losses of entries since entries last arrived (`lag`).
    pub(crate) losses: Unhashed<Losses>,
    /// Whether entries for the follower are being read from disk.
    pub(crate) fetching: bool,
    /// Whether the follower is catching up by a snapshot: one was sent in this term, and the
    /// follower has not reached the end of the log since. Meanwhile the entries that it needs are
    /// not purged.
    catches_up: bool,
    /// The number of snapshots for the follower that have failed in a row.
    pub(crate) snapshot_failures: u32,
    /// The largest number of bytes of a snapshot that the follower has confirmed since the last one
    /// arrived.
    snapshot_confirmed: u64,
    /// The time from which on the next snapshot may be sent.
    snapshot_at: Timestamp,
    /// The time at which the follower was removed from the group. `None` for a member.
    pub(crate) removed_at: Option<Timestamp>,
}

/// Consecutive losses of entries on the network, with no arrival at the follower between them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Losses {
    pub(crate) first_at: Option<Timestamp>,
    /// Whether the losses have continued for at least the stall timeout.
    pub(crate) are_lasting: bool,
}

/// The way in which entries are sent to a follower.
#[derive(Clone, Debug, Hash)]
pub(crate) enum Replication {
    /// The last common entry of the logs is unknown, so one append is sent at a time, until one is
    /// accepted.
    Probe {
        /// Whether a probe is on its way. The next one is sent after the reply, or with the next
        /// heartbeat.
        awaiting_reply: bool,
        /// Whether the next probe carries no entries. This is so if the follower may already have
        /// the entries, or is about to install a snapshot. On a slow link, further copies of them
        /// would queue behind each other.
        without_entries: bool,
    },
    /// The logs agree through `matched`, so entries are sent without waiting.
    Replicate(InFlight),
    /// The entries that the follower needs are purged. It gets a snapshot, and no entries
    /// meanwhile.
    Snapshot {
        /// The last entry of the snapshot. Later entries are kept until the receiver has it.
        through: LogIndex,
    },
}

/// The appends on their way to one follower.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct InFlight {
    messages: ShortQueue<Sent>,
    bytes: usize,
}

/// One append in flight: its last entry, the size of its entries in bytes, and the time at which it
/// was sent.
#[derive(Clone, Copy, Debug, Hash)]
struct Sent {
    last: LogIndex,
    bytes: usize,
    at: Timestamp,
}

/// The pause after a failed snapshot doubles at most this often. It begins with a heartbeat
/// interval, so with the default of 50 ms it reaches 12.8 s.
const SNAPSHOT_DOUBLINGS_MAX: u32 = 8;

impl Progress {
    /// A follower about which nothing is known yet. It counts as heard now. Otherwise a new leader
    /// would step down at once, for lack of a quorum.
    pub(crate) fn new(next: LogIndex, now: Timestamp) -> Self {
        Self {
            next,
            last_contact: now,
            snapshot_at: now,
            ..Self::default()
        }
    }

    /// Whether the follower has reported that it has no backlog.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.has_backlog.0 == Some(false)
    }

    /// Frees the memory of the window if nothing is in flight.
    pub(crate) fn shrink(&mut self) {
        if let Replication::Replicate(in_flight) = &mut self.state {
            in_flight.messages.shrink();
        }
    }

    /// The same progress, for one incarnation of the follower. Only a reply to a later round than
    /// `round` proves that this incarnation is running. If `round` is zero, any message proves it.
    pub(crate) fn of_incarnation(self, incarnation: Option<Incarnation>, round: Round) -> Self {
        Self {
            incarnation,
            incarnation_round: round,
            is_alive: false,
            ..self
        }
    }

    /// The progress of a node that is added, and may have been a member before. If an incarnation
    /// of it is known, its messages are ignored until it replies to a later round than `round`,
    /// because earlier ones may still be on their way.
    pub(crate) fn returning(self, incarnation: Option<Incarnation>, round: Round) -> Self {
        Self {
            awaits_reply: incarnation.is_some(),
            ..self.of_incarnation(incarnation, round)
        }
    }

    /// A message of the follower has come that is not a reply to a heartbeat. It proves that the
    /// incarnation is running, unless only a reply to a later round can prove that.
    pub(crate) fn note_message(&mut self) {
        self.is_alive |= self.incarnation_round == Round::default();
    }

    /// Whether a reply to `round` is later than all replies so far.
    pub(crate) fn is_later(&self, round: Round) -> bool {
        round > self.incarnation_round.max(self.round)
    }

    /// Whether `round` is later than all rounds that a former incarnation of the follower has
    /// answered, so that the incarnation may already have been gone when the round began.
    pub(crate) fn was_away_at(&self, round: Round) -> bool {
        round > self.incarnation_round
    }

    /// The progress of a new incarnation of the follower, whose log may be empty.
    pub(crate) fn renewed(&self, incarnation: Incarnation, next: LogIndex, now: Timestamp) -> Self {
        Self {
            removed_at: self.removed_at,
            ..Self::new(next, now)
                .of_incarnation(Some(incarnation), self.incarnation_round.max(self.round))
        }
    }

    /// The follower has answered `round`. Returns whether this is the first proof that its
    /// incarnation is running.
    pub(crate) fn note_round(&mut self, round: Round, now: Timestamp) -> bool {
        self.last_contact = now;
        self.round = self.round.max(round);
        let is_news = !self.is_alive && round > self.incarnation_round;
        self.is_alive |= is_news;
        is_news
    }

    /// Searches for the last common entry of the logs, from the entry before `next` backwards.
    pub(crate) fn become_probe(&mut self, next: LogIndex) {
        self.next = next.max(self.matched.next());
        self.state = Replication::default();
        self.probed = None;
    }

    /// The follower has stored a snapshot that ends with `last`, and will report when it is
    /// installed. Until then the probes carry no entries, because the follower would reject them.
    pub(crate) fn follow_snapshot(&mut self, last: LogIndex) {
        self.become_probe(last.next());
        self.state = Replication::Probe {
            awaiting_reply: false,
            without_entries: true,
        };
    }

    /// The connection broke, so entries in flight may or may not have arrived. The next probe asks
    /// how many have. It is sent with the next heartbeat, because there is no connection before.
    pub(crate) fn lose_connection(&mut self) {
        self.has_backlog.0 = None;
        if let Replication::Replicate(in_flight) = &self.state {
            self.state = Replication::Probe {
                awaiting_reply: true,
                without_entries: !in_flight.messages.is_empty(),
            };
        }
    }

    /// The follower has lost acknowledged entries. Searches for the last common entry from `next`
    /// on.
    pub(crate) fn forget_acknowledged(&mut self, next: LogIndex) {
        self.matched = LogIndex::ZERO;
        self.verified = LogIndex::ZERO;
        self.become_probe(next);
    }

    /// The follower stores everything through `matched`. Returns whether this is new.
    pub(crate) fn accepted(&mut self, matched: LogIndex) -> bool {
        let is_news = matched > self.matched;
        let probed_after = self.next.previous();
        self.matched = self.matched.max(matched);
        self.next = self.next.max(self.matched.next());

        match &mut self.state {
            Replication::Replicate(in_flight) => in_flight.free_through(matched),
            // An older acknowledgement does not answer the probe.
            Replication::Probe { .. } if self.matched < self.next.previous() => {}
            Replication::Probe { .. } => {
                let mut in_flight = InFlight::default();
                // The reply to a probe without entries acknowledges exactly the entry that it asked
                // about. A higher acknowledgement answers an earlier message. The entries of the
                // last probe are then still in flight, so track them instead of resending them.
                if let Some(probe) = self.probed.take()
                    && probe.last > self.matched
                    && self.matched > probed_after
                {
                    self.next = probe.last.next();
                    in_flight.add(probe);
                }
                self.state = Replication::Replicate(in_flight);
            }
            Replication::Snapshot { through } if self.matched >= *through => {
                self.state = Replication::Replicate(InFlight::default());
            }
            Replication::Snapshot { .. } => {}
        }
        is_news
    }

    /// More entries have proved to have arrived at the follower.
    pub(crate) fn note_progress(&mut self, now: Timestamp) {
        self.last_progress = now;
        self.asked_at = None;
        self.losses.0 = Losses::default();
    }

    /// The follower needs a snapshot, which ends with the entry `through`.
    pub(crate) fn become_snapshot(&mut self, through: LogIndex) {
        self.state = Replication::Snapshot { through };
        self.catches_up = true;
    }

    /// Ends the catching up after a snapshot if the follower stores the leader's log through
    /// `last`, its end.
    pub(crate) fn end_catch_up(&mut self, last: LogIndex) {
        self.catches_up &= self.matched < last;
    }

    /// Records that entries through `last` were sent.
    pub(crate) fn sent(&mut self, last: LogIndex, bytes: usize, at: Timestamp) {
        match &mut self.state {
            Replication::Probe {
                awaiting_reply,
                without_entries,
            } => {
                *awaiting_reply = true;
                *without_entries = true;
                if bytes > 0 {
                    self.probed = Some(Sent { last, bytes, at });
                }
            }
            Replication::Replicate(in_flight) => {
                self.next = last.next();
                in_flight.add(Sent { last, bytes, at });
            }
            Replication::Snapshot { .. } => {}
        }
    }

    /// Whether it is time to ask how many entries have arrived: an append has been in flight for
    /// longer than `timeout`, without an acknowledgement since. The question is repeated after
    /// `pause`.
    pub(crate) fn is_overdue(&self, now: Timestamp, timeout: Duration, pause: Duration) -> bool {
        let Replication::Replicate(in_flight) = &self.state else {
            return false;
        };
        let Some(oldest) = in_flight.messages.front() else {
            return false;
        };
        now.since(oldest.at.max(self.last_progress)) > timeout
            && self.asked_at.is_none_or(|at| now.since(at) >= pause)
    }

    /// The index after which entries are kept for the follower, because it is receiving a snapshot,
    /// or is catching up after one. `None` if nothing is kept for it.
    pub(crate) fn needed_after(&self, is_heard: bool) -> Option<LogIndex> {
        match self.state {
            Replication::Snapshot { through } => Some(through),
            Replication::Probe { .. } | Replication::Replicate(_) => {
                (self.catches_up && is_heard).then_some(self.matched)
            }
        }
    }

    /// Whether another snapshot may be sent.
    pub(crate) fn may_have_snapshot(&self, now: Timestamp) -> bool {
        now >= self.snapshot_at
    }

    /// A snapshot did not arrive. The pause before the next one doubles, up to a limit, because
    /// sending it again and again does not help if the receiver's disk is full.
    pub(crate) fn snapshot_failed(&mut self, now: Timestamp, least: Duration) {
        let times = 1 << self.snapshot_failures.min(SNAPSHOT_DOUBLINGS_MAX);
        self.snapshot_failures = self.snapshot_failures.saturating_add(1);
        self.snapshot_at = now + least * times;
        self.become_probe(self.matched.next());
        self.state = Replication::Probe {
            awaiting_reply: true,
            without_entries: false,
        };
    }

    /// The receiver has confirmed this many bytes of a snapshot. If that is more than in any
    /// earlier attempt, the cause of the earlier failures is gone, and the next pause is short
    /// again. A receiver with a full disk, in contrast, stops at the same point each time.
    pub(crate) fn snapshot_progressed(&mut self, confirmed: u64) {
        if confirmed > self.snapshot_confirmed {
            self.snapshot_confirmed = confirmed;
            self.snapshot_failures = 0;
        }
    }

    /// A snapshot has arrived, so its failures no longer count.
    pub(crate) fn snapshot_arrived(&mut self) {
        self.snapshot_confirmed = 0;
        self.snapshot_failures = 0;
    }

    /// The number of messages and bytes in flight.
    pub(crate) fn in_flight(&self) -> (usize, usize) {
        match &self.state {
            Replication::Replicate(in_flight) => (in_flight.messages.len(), in_flight.bytes),
            Replication::Probe { .. } | Replication::Snapshot { .. } => (0, 0),
        }
    }
}

impl Default for Replication {
    /// A probe with entries can be sent at once.
    fn default() -> Self {
        Self::Probe {
            awaiting_reply: false,
            without_entries: false,
        }
    }
}

impl Replication {
    /// The name of the state, as human-readable text.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Probe { .. } => "probe",
            Self::Replicate(_) => "replicate",
            Self::Snapshot { .. } => "snapshot",
        }
    }
}

impl InFlight {
    /// Whether another append has to wait. A single one always passes, however large it is.
    pub(crate) fn is_full(&self, messages_max: usize, bytes_max: usize) -> bool {
        !self.messages.is_empty()
            && (self.messages.len() >= messages_max || self.bytes >= bytes_max)
    }

    fn add(&mut self, sent: Sent) {
        self.bytes += sent.bytes;
        self.messages.push_back(sent);
    }

    /// Removes all appends through `matched` from the window, because acknowledgements are
    /// cumulative.
    fn free_through(&mut self, matched: LogIndex) {
        while let Some(sent) = self.messages.pop_front_if(|sent| sent.last <= matched) {
            self.bytes -= sent.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index(index: u64) -> LogIndex {
        LogIndex::new(index)
    }

    #[test]
    fn entries_of_a_probe_are_on_their_way_when_earlier_ones_are_acknowledged() {
        let mut progress = Progress::new(index(1), Timestamp::ZERO);
        progress.sent(index(3), 100, Timestamp::ZERO);
        assert!(progress.accepted(index(2)));
        assert_eq!((progress.next, progress.in_flight()), (index(4), (1, 100)));
        // The reply to a probe without entries tells which of the earlier ones have arrived.
        progress.become_probe(index(3));
        progress.sent(index(4), 100, Timestamp::ZERO);
        progress.sent(index(2), 0, Timestamp::ZERO);
        progress.accepted(index(2));
        assert_eq!((progress.next, progress.in_flight()), (index(3), (0, 0)));
    }

    #[test]
    fn an_acknowledgement_frees_everything_up_to_it() {
        let mut progress = Progress::new(index(1), Timestamp::ZERO);
        assert!(progress.accepted(index(0)) || progress.matched == index(0));
        for last in [3, 6, 9] {
            progress.sent(index(last), 100, Timestamp::ZERO);
        }
        assert_eq!(progress.in_flight(), (3, 300));
        assert!(progress.accepted(index(6)));
        assert_eq!(progress.in_flight(), (1, 100));
        assert!(
            !progress.accepted(index(4)),
            "an older acknowledgement is no news"
        );
        assert_eq!((progress.matched, progress.next), (index(6), index(10)));
    }

    #[test]
    fn one_append_passes_every_limit_alone() {
        let mut in_flight = InFlight::default();
        assert!(!in_flight.is_full(1, 1));
        in_flight.add(Sent {
            last: index(1),
            bytes: 1_000,
            at: Timestamp::ZERO,
        });
        assert!(in_flight.is_full(8, 1_000));
    }

    #[test]
    fn an_append_that_nothing_follows_is_asked_for_now_and_then() {
        let (timeout, pause) = (Duration::from_millis(100), Duration::from_millis(300));
        let mut progress = Progress::new(index(1), Timestamp::ZERO);
        progress.accepted(index(0));
        progress.sent(index(3), 100, Timestamp::from_millis(10));
        let is_overdue = |progress: &Progress, millis| {
            progress.is_overdue(Timestamp::from_millis(millis), timeout, pause)
        };
        assert!(!is_overdue(&progress, 110));
        assert!(is_overdue(&progress, 111));
        progress.asked_at = Some(Timestamp::from_millis(111));
        assert!(!is_overdue(&progress, 410));
        assert!(is_overdue(&progress, 411));
        progress.note_progress(Timestamp::from_millis(420));
        assert!(!is_overdue(&progress, 520), "something has arrived");
        assert!(is_overdue(&progress, 521));
    }

    #[test]
    fn an_old_acknowledgement_ends_no_probe() {
        let mut progress = Progress::new(index(1), Timestamp::ZERO);
        progress.accepted(index(0));
        progress.sent(index(6), 100, Timestamp::ZERO);
        progress.lose_connection();
        assert!(progress.accepted(index(3)));
        assert_eq!(progress.state.name(), "probe");
        assert!(progress.accepted(index(6)));
        assert_eq!(progress.state.name(), "replicate");
    }

    #[test]
    fn a_receiver_that_has_taken_more_is_not_kept_waiting_longer_and_longer() {
        let least = Duration::from_millis(50);
        let mut progress = Progress::new(index(1), Timestamp::ZERO);
        for _ in 0..5 {
            progress.snapshot_failed(Timestamp::ZERO, least);
        }
        assert!(!progress.may_have_snapshot(Timestamp::from_millis(799)));
        progress.snapshot_progressed(1_000);
        progress.snapshot_failed(Timestamp::ZERO, least);
        assert!(progress.may_have_snapshot(Timestamp::from_millis(50)));
    }

    #[test]
    fn a_receiver_that_comes_no_further_each_time_is_kept_waiting() {
        let least = Duration::from_millis(50);
        let mut progress = Progress::new(index(1), Timestamp::ZERO);
        for _ in 0..5 {
            progress.snapshot_progressed(500);
            progress.snapshot_progressed(1_000);
            progress.snapshot_failed(Timestamp::ZERO, least);
        }
        assert!(!progress.may_have_snapshot(Timestamp::from_millis(799)));
        progress.snapshot_arrived();
        progress.snapshot_progressed(1);
        progress.snapshot_failed(Timestamp::ZERO, least);
        assert!(progress.may_have_snapshot(Timestamp::from_millis(50)));
    }
}
