//! Keeps back the messages that must not be sent before a write is durable (rules 1 and 2).
//!
//! A step stages its changes of the disk, and they become one write. The writes form one ordered
//! stream. A message that depends on the disk is deferred until the last write before it is
//! durable.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};

use crate::collections::queue::{ShortQueue, pop_front_if};
use crate::consensus::effect::Write;
use crate::consensus::event::Sequence;
use crate::entry::Entries;
use crate::hard_state::HardState;
use crate::id::{ChainLink, LogIndex, RecoveryEpoch, Term};
use crate::message::{Body, Message};
use crate::time::Timestamp;

/// The stream of writes. The changes that one step stages become one [`Write`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Pending {
    /// The last write that was issued.
    issued: Sequence,
    /// The last write that is durable.
    durable: Sequence,
    /// The changes that the current step has staged.
    draft: Write,
    /// The end of the log after the draft, if the draft changes it.
    draft_log_end: Option<LogIndex>,
    /// The writes that are not durable yet.
    writes: ShortQueue<Issued>,
    /// The actions that wait, each with the write that it waits for.
    deferred: VecDeque<(Sequence, Deferred)>,
}

/// A write that is not durable yet.
#[derive(Clone, Debug)]
struct Issued {
    sequence: Sequence,
    at: Timestamp,
    /// The index through which the log on disk equals the log in memory when this write is durable.
    /// `None` if the write does not change the log. A later truncation lowers it, because the
    /// entries that it removes are no longer in the log in memory (rule 43).
    log_end: Option<LogIndex>,
}

/// The action to take when a write is durable.
#[derive(Clone, Debug, Hash)]
pub(crate) enum Deferred {
    /// Send this message. The disk now holds what the message promises.
    Send(Message),
    /// If this node is still a candidate in this term, request votes, and count its own.
    SolicitVotes(Term),
}

/// The consequences of a report from the disk.
#[derive(Debug, Default)]
pub(crate) struct Released {
    /// The index through which the log is on disk now. `None` if this has not changed.
    pub(crate) log_end: Option<LogIndex>,
    /// The actions that may be taken now, in order.
    pub(crate) deferred: ShortQueue<Deferred>,
}

/// States that differ only in the number of past writes are equal, so each sequence is hashed by
/// its distance from the newest one. The model check relies on this.
impl Hash for Pending {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Self {
            issued,
            durable,
            draft,
            draft_log_end,
            writes,
            deferred,
        } = self;

        let behind = |sequence: &Sequence| issued.0 - sequence.0;
        (behind(durable), draft, draft_log_end).hash(state);

        writes.len().hash(state);
        for Issued {
            sequence,
            at,
            log_end,
        } in writes.iter()
        {
            (behind(sequence), at, log_end).hash(state);
        }

        deferred.len().hash(state);
        for (sequence, deferred) in deferred {
            (behind(sequence), deferred).hash(state);
        }
    }
}

impl Pending {
    pub(crate) fn stage_hard_state(&mut self, hard_state: HardState) {
        self.draft.hard_state = Some(hard_state);
    }

    /// Stages the removal of the entry at `from` and all later ones. If writes of these entries are
    /// still on their way to the disk, the entries do not count as durable later.
    pub(crate) fn stage_truncate(&mut self, from: LogIndex) {
        debug_assert!(
            self.draft.append.is_empty(),
            "a truncation comes before what replaces it"
        );
        self.draft.truncate_from = Some(from);
        self.draft_log_end = Some(from.previous());
        for write in self.writes.iter_mut() {
            write.log_end = write.log_end.map(|end| end.min(from.previous()));
        }
    }

    pub(crate) fn stage_append(&mut self, entries: Entries) {
        let Some(last) = entries.last() else { return };
        self.draft_log_end = Some(last.index());
        self.draft.append = match self.draft.append.is_empty() {
            true => entries,
            false => self.draft.append.followed_by(&entries),
        };
    }

    /// Stages a purge of entries that a snapshot replaces.
    pub(crate) fn stage_purge(&mut self, through: ChainLink) {
        self.draft.purge_through = Some(through);
    }

    /// Stages a purge of the whole log, which continues after `base`.
    pub(crate) fn stage_reset(&mut self, base: ChainLink) {
        self.draft.purge_through = Some(base);
        self.draft_log_end = Some(base.id.index);
        for write in self.writes.iter_mut() {
            write.log_end = None;
        }
    }

    /// Stages the note that the repair is over.
    pub(crate) fn stage_repaired(&mut self) {
        self.draft.repaired = true;
    }

    /// Stages the move to a later recovery epoch.
    pub(crate) fn stage_epoch(&mut self, epoch: RecoveryEpoch) {
        self.draft.epoch = Some(epoch);
    }

    /// Keeps `deferred` back until everything that was staged or issued so far is durable. Returns
    /// it at once if everything is durable already.
    pub(crate) fn defer(&mut self, deferred: Deferred) -> Option<Deferred> {
        let sequence = if self.has_draft() {
            Sequence(self.issued.0 + 1)
        } else {
            self.issued
        };
        if sequence <= self.durable {
            return Some(deferred);
        }

        self.deferred.push_back((sequence, deferred));
        None
    }

    /// Turns the staged changes into a write.
    pub(crate) fn issue(&mut self, now: Timestamp) -> Option<Write> {
        if !self.has_draft() {
            return None;
        }
        self.issued.0 += 1;
        let write = Write {
            sequence: self.issued,
            ..std::mem::take(&mut self.draft)
        };
        let log_end = self.draft_log_end.take();
        self.writes.push_back(Issued {
            sequence: self.issued,
            at: now,
            log_end,
        });
        Some(write)
    }

    /// Everything through `sequence` is durable.
    pub(crate) fn persisted(&mut self, sequence: Sequence) -> Released {
        assert!(
            sequence <= self.issued,
            "write {} was reported durable, but only {} were issued",
            sequence.0,
            self.issued.0
        );
        self.durable = self.durable.max(sequence);
        let mut released = Released::default();
        while let Some(write) = self.writes.pop_front_if(|write| write.sequence <= sequence) {
            released.log_end = write.log_end.or(released.log_end);
        }
        while let Some((_, deferred)) = pop_front_if(&mut self.deferred, |(at, _)| *at <= sequence)
        {
            if !merge(&mut released.deferred, &deferred) {
                released.deferred.push_back(deferred);
            }
        }
        released
    }

    /// Frees the buffers if nothing waits.
    pub(crate) fn shrink(&mut self) {
        if self.writes.is_empty() && self.deferred.is_empty() {
            (self.writes, self.deferred) = Default::default();
        }
    }

    /// The time since which the oldest write has been waiting.
    pub(crate) fn waiting_since(&self) -> Option<Timestamp> {
        self.writes.front().map(|write| write.at)
    }

    /// Whether a vote of this node, for itself or for a different candidate, waits for the disk.
    pub(crate) fn holds_vote(&self) -> bool {
        self.deferred.iter().any(|(_, deferred)| match deferred {
            Deferred::Send(message) => matches!(message.body, Body::VoteReply { .. }),
            Deferred::SolicitVotes(_) => true,
        })
    }

    fn has_draft(&self) -> bool {
        let Write {
            sequence: _,
            hard_state,
            truncate_from,
            purge_through,
            append,
            repaired,
            epoch,
            // The core never stages this field. The node sets it when it stops.
            protective_stop: _,
        } = &self.draft;
        hard_state.is_some()
            || truncate_from.is_some()
            || purge_through.is_some()
            || !append.is_empty()
            || *repaired
            || epoch.is_some()
    }

    /// Checks that nothing staged is left after its step.
    pub(crate) fn check(&self) {
        assert!(
            !self.has_draft(),
            "a step ended with a staged write: {:?}",
            self.draft
        );
        assert!(self.durable <= self.issued);
        let oldest = self.writes.front().map(|write| write.sequence);
        assert!(
            oldest.is_none_or(|oldest| oldest > self.durable),
            "a durable write still waits"
        );
    }
}

/// Merges `next` into the last released message, if both acknowledge entries to the same leader in
/// the same term. One acknowledgement covers all earlier ones. Returns whether it did.
fn merge(released: &mut ShortQueue<Deferred>, next: &Deferred) -> bool {
    let Some(Deferred::Send(last)) = released.back_mut() else {
        return false;
    };
    let Deferred::Send(next) = next else {
        return false;
    };
    if (last.to, last.term) != (next.to, next.term) {
        return false;
    }
    match (&mut last.body, &next.body) {
        (Body::AppendAccepted { matched: earlier }, Body::AppendAccepted { matched: later }) => {
            *earlier = (*earlier).max(*later);
            true
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{GroupId, Incarnation, NodeId};

    fn accepted(term: u64, matched: u64) -> Deferred {
        Deferred::Send(Message {
            group: GroupId::default(),
            from: NodeId::new(2),
            incarnation: Incarnation::new(2),
            founding: None,
            to: NodeId::new(1),
            term: Term::new(term),
            body: Body::AppendAccepted {
                matched: LogIndex::new(matched),
            },
        })
    }

    fn staged(pending: &mut Pending, term: u64) -> Sequence {
        pending.stage_hard_state(HardState {
            term: Term::new(term),
            vote: None,
        });
        Sequence(pending.issued.0 + 1)
    }

    #[test]
    fn what_is_deferred_waits_for_the_write_it_was_staged_with() {
        let mut pending = Pending::default();
        let first = staged(&mut pending, 1);
        assert!(pending.defer(accepted(1, 5)).is_none());
        assert_eq!(pending.issue(Timestamp::ZERO).unwrap().sequence, first);
        // Nothing is staged, so only writes on their way to the disk matter.
        assert!(pending.defer(accepted(2, 6)).is_none());
        assert_eq!(pending.persisted(first).deferred.len(), 2);
        assert!(pending.defer(accepted(2, 7)).is_some());
    }

    #[test]
    fn one_sync_acknowledges_once_to_each_leader_and_term() {
        let mut pending = Pending::default();
        let write = staged(&mut pending, 1);
        for deferred in [
            accepted(1, 5),
            accepted(1, 9),
            accepted(2, 3),
            accepted(2, 4),
        ] {
            assert!(pending.defer(deferred).is_none());
        }
        pending.issue(Timestamp::ZERO);
        let matched: Vec<u64> = pending
            .persisted(write)
            .deferred
            .iter()
            .map(|deferred| match deferred {
                Deferred::Send(Message {
                    body: Body::AppendAccepted { matched },
                    ..
                }) => matched.get(),
                other => panic!("{other:?}"),
            })
            .collect();
        assert_eq!(matched, [9, 4]);
    }

    #[test]
    fn an_overwritten_tail_never_counts_as_durable() {
        let mut pending = Pending {
            issued: Sequence(1),
            ..Pending::default()
        };
        pending.writes.push_back(Issued {
            sequence: Sequence(1),
            at: Timestamp::ZERO,
            log_end: Some(LogIndex::new(10)),
        });
        pending.stage_truncate(LogIndex::new(6));
        pending.issue(Timestamp::ZERO);
        assert_eq!(
            pending.persisted(Sequence(1)).log_end,
            Some(LogIndex::new(5))
        );
    }
}
