//! Passes committed entries to the state machine: in order, each once, and a bounded amount at a
//! time.

use std::time::Duration;

use crate::consensus::effect::{Effect, Effects};
use crate::consensus::event::Reader;
use crate::consensus::health::verdict::SLOW_MACHINE_MILLIS;
use crate::consensus::state::disk_speed::Unhashed;
use crate::consensus::state::{ApplyQueue, Integrity, NodeState};
use crate::entry::{Entries, Entry};
use crate::id::LogIndex;
use crate::snapshot::SnapshotMeta;
use crate::time::Timestamp;

impl ApplyQueue {
    pub(crate) fn new(applied: LogIndex, integrity: Integrity) -> Self {
        Self {
            handed: applied,
            applied,
            backlog: Unhashed(Some(Box::default())),
            integrity,
            ..Self::default()
        }
    }

    /// Samples how far the state machine is behind: records `committed` with the current time, once
    /// the machine has applied the index that was recorded before. Must be called with every
    /// heartbeat, so that [`lag`](Self::lag) is right.
    pub(crate) fn check_lag(&mut self, now: Timestamp, committed: LogIndex) {
        if self
            .behind
            .is_none_or(|(_, through)| self.applied >= through)
        {
            self.behind = Some((now, committed)).filter(|_| self.applied < committed);
        }
    }

    /// How long the state machine has lacked entries that an earlier [check](Self::check_lag)
    /// noted. Zero if it keeps up.
    pub(crate) fn lag(&self, now: Timestamp) -> Duration {
        self.behind_since()
            .map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Whether the state machine is [too far](SLOW_MACHINE_MILLIS) behind.
    #[inline]
    pub(crate) fn is_slow(&self, now: Timestamp) -> bool {
        self.lag(now) >= Duration::from_millis(SLOW_MACHINE_MILLIS)
    }

    /// The time at which the [lag](Self::lag) began. A halted machine is not slow.
    pub(crate) fn behind_since(&self) -> Option<Timestamp> {
        let (since, through) = self.behind?;
        (self.applied < through && !self.is_halted()).then_some(since)
    }

    pub(crate) fn lacks_state(&self) -> bool {
        self.integrity == Integrity::Missing
    }

    pub(crate) fn is_new(&self) -> bool {
        self.integrity == Integrity::New
    }

    /// Whether the state machine needs a snapshot even if the log has all entries that the snapshot
    /// covers: its data is missing, not yet initialized, or diverged and already copied aside.
    pub(crate) fn awaits_snapshot(&self) -> bool {
        let may_be_healed = self.integrity == Integrity::Healing { has_copy: true };
        (self.lacks_state() || self.is_new() || may_be_healed) && !self.is_restoring()
    }

    /// Whether entries are held back from the state machine temporarily. Its callers wait, and do
    /// not fail.
    pub(crate) fn is_paused(&self) -> bool {
        matches!(self.integrity, Integrity::New | Integrity::Healing { .. })
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.integrity == Integrity::Outdated
    }

    /// Whether the state machine has halted, because its data is missing or its program is too old.
    /// It gets no entries, but the log still stores them.
    pub(crate) fn is_halted(&self) -> bool {
        matches!(self.integrity, Integrity::Missing | Integrity::Outdated)
    }

    /// Whether the state machine is restoring a snapshot. Meanwhile the node must not campaign,
    /// because it could not serve clients (rule 104).
    pub(crate) fn is_restoring(&self) -> bool {
        self.restoring.is_some()
    }

    /// The state machine has applied everything through `index`.
    fn applied_through(&mut self, index: LogIndex) {
        assert!(
            index <= self.handed,
            "the state machine reports {index}, but was given entries only through {}",
            self.handed
        );
        self.applied = self.applied.max(index);
        while let Some((_, bytes)) = self.outstanding.pop_front_if(|(last, _)| *last <= index) {
            self.outstanding_bytes -= bytes;
            self.bytes_since_snapshot += bytes as u64;
        }
        if self.restoring.take_if(|last| *last <= index).is_some() {
            self.integrity = Integrity::Intact;
        }
    }

    /// Gives entries to the state machine. They follow those that it was given before.
    fn hand_over(&mut self, entries: Entries, out: &mut Effects) {
        let Some(last) = entries.last().map(Entry::index) else {
            return;
        };
        let bytes = entries.iter().map(Entry::record_bytes).sum();
        self.handed = last;
        self.outstanding.push_back((last, bytes));
        self.outstanding_bytes += bytes;
        out.push(Effect::Apply(entries));
    }
}

impl NodeState {
    /// Gives the next entries to the state machine, as many as there is room for. They must be
    /// committed, and durable on this node, so that the state machine never contains an entry that
    /// the log could still lose (rule 46).
    pub(crate) fn pump_apply(&mut self, out: &mut Effects) {
        let through = self.until_jump(self.committed.min(self.log.durable()));
        while !self.apply.is_restoring() && self.apply.handed < through {
            if self.apply.is_halted() || self.apply.is_paused() {
                return;
            }

            let room = self
                .config
                .applying_bytes_max
                .saturating_sub(self.apply.outstanding_bytes);
            if room == 0 && !self.apply.outstanding.is_empty() {
                return; // Continues when the state machine reports progress.
            }

            let range = self.apply.handed.next()..through.next();
            let entries = self.log.cached(&range, room);
            if entries.is_empty() {
                if !self.apply.fetching {
                    self.apply.fetching = true;
                    out.push(Effect::Fetch {
                        reader: Reader::StateMachine,
                        range,
                        bytes_max: room.max(1),
                    });
                }
                return;
            }
            self.apply.hand_over(entries, out);
        }
    }

    /// Entries for the state machine were read from the disk. A snapshot may have replaced them
    /// meanwhile.
    pub(crate) fn on_fetched_to_apply(&mut self, mut entries: Vec<Entry>, out: &mut Effects) {
        self.apply.fetching = false;
        let next = self.apply.handed.next();
        let through = self.until_jump(self.committed.min(self.log.durable()));
        entries.retain(|entry| entry.index() <= through);
        let is_next = entries.first().is_some_and(|first| first.index() == next);
        // The replacement of a diverged state may have begun meanwhile too. The state must not
        // change then, because it is copied aside first.
        if !self.apply.is_restoring() && !self.apply.is_paused() && is_next {
            self.apply.hand_over(entries.into(), out);
        }
        self.pump_apply(out);
    }

    /// Replaces the state of the state machine by a received snapshot.
    pub(crate) fn restore(&mut self, meta: SnapshotMeta, out: &mut Effects) {
        let last = meta.id().index;
        self.apply.handed = last;
        self.apply.backlog.0 = Some(Box::default());
        // A state machine whose program is too old would never finish restoring. Do not mark it as
        // restoring, because that would permanently keep the node from campaigning.
        self.apply.restoring = Some(last).filter(|_| !self.apply.is_outdated());
        out.push(Effect::Restore(meta));
    }

    pub(crate) fn on_applied(&mut self, index: LogIndex, out: &mut Effects) {
        self.apply.applied_through(index);
        self.release_first_state(index);
        self.release_reads(out);
        self.pump_apply(out);
        // Heartbeats normally sample the lag, but an idle group on a host has none.
        if self.apply.behind.is_some() && self.hosting.is_some() {
            self.apply.check_lag(self.now, self.apply.handed);
        }
        self.consider_snapshot(out);
    }
}
