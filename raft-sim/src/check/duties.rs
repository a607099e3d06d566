//! Checks smaller rules of the protocol that a single step can break: whom a node answers and votes
//! for, what it commits, sends and applies, and when it may serve a read.

use raft_core::consensus::Effect;
use raft_core::entry::Entry;
use raft_core::message::Body;

use super::jumps::compare_logs;
use super::step::{MessageKind, Step, StepEvent};
use super::watched::ProcessHistory;
use super::{CheckResult, broken};

impl Step<'_> {
    /// A leader or candidate of an earlier term is told the current term, so that it steps down.
    pub(crate) fn tells_who_is_behind(&self, is_message: bool) -> CheckResult {
        let StepEvent::Message {
            from,
            term,
            says: MessageKind::Leads | MessageKind::Vote { .. },
        } = self.moment.took
        else {
            return Ok(());
        };

        // A vote request is rightly ignored by a leader, by a node that follows one, and possibly
        // by any node with lease reads, unless it is part of a leadership transfer.
        let is_ignored = matches!(
            self.moment.took,
            StepEvent::Message {
                says: MessageKind::Vote {
                    transfer: false,
                    ..
                },
                ..
            }
        ) && (self.moment.before.is_leader
            || self.moment.leader.is_some()
            || self.config.lease_reads);
        if !is_message || term >= self.moment.before.term || is_ignored {
            return Ok(());
        }

        // An invalid message, such as a late one from a failed bootstrap, gets no answer. The
        // driver checks whether the node was right to drop it.
        let tells = |effect: &Effect| match effect {
            Effect::Send(message) => message.to == from && message.term == self.after.term,
            Effect::Dropped(_) => true,
            _ => false,
        };
        if self.effects.iter().any(tells) {
            return Ok(());
        }

        let (node, own) = (self.node, self.after.term);
        let detail = format!("node {node} of term {own} leaves {from} in term {term}");
        broken("who is behind is told", detail)
    }

    /// A node votes only for a candidate whose log is at least as complete as its own (thesis §3.6.1).
    pub(crate) fn votes_for_complete_logs(&self) -> CheckResult {
        let StepEvent::Message {
            from,
            says: MessageKind::Vote { last, .. },
            ..
        } = self.moment.took
        else {
            return Ok(());
        };
        let own = self.moment.before.last;
        let votes = self.raft.vote() == Some(from)
            && (self.after.term > self.moment.before.term || self.moment.vote.is_none());
        if !votes || compare_logs(last, own).is_ge() {
            return Ok(());
        }
        let node = self.node;
        let detail =
            format!("node {node}, whose log ends with {own}, votes for {from} with {last}");
        broken("a vote for a complete log", detail)
    }

    /// A follower commits only as far as this leader's appends have shown the two logs to match.
    pub(crate) fn commits_what_it_verified(&self, watched: &ProcessHistory) -> CheckResult {
        let limit = watched.verified.max(self.moment.before.committed);
        if self.moment.covers.is_none() || self.after.committed <= limit {
            return Ok(());
        }
        let (node, committed) = (self.node, self.after.committed);
        let detail = format!("node {node} commits through {committed}, verified is {limit}");
        broken("commit of what is verified", detail)
    }

    /// A state machine is restored only from a newer state, and gets every entry once and in order.
    pub(crate) fn feeds_its_machine(&self, watched: &mut ProcessHistory) -> CheckResult {
        let node = self.node;
        if self.completes_jump() {
            watched.fed = self.raft.purged();
        }

        for effect in self.effects {
            match effect {
                Effect::Restore(meta) => {
                    let (to, known) = (meta.id().index, self.moment.before.committed);
                    // Healing (see `healing.rs`) may restore a snapshot at or below the commit
                    // index, because the diverged machine has stopped applying before there.
                    let is_healed = self.moment.is_healing && to >= watched.fed;
                    if to <= known && !is_healed {
                        let detail = format!("node {node} committed {known}, and restores {to}");
                        return broken("a state never moves back", detail);
                    }
                    watched.fed = to;
                }
                Effect::Apply(entries) => {
                    for index in entries.iter().map(Entry::index) {
                        if index != watched.fed.next() {
                            let fed = watched.fed;
                            let detail = format!("node {node} applies {index} after {fed}");
                            return broken("entries are applied in order", detail);
                        }
                        watched.fed = index;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// A leader sends only entries of its own log.
    pub(crate) fn sends_its_own_log(&self) -> CheckResult {
        for effect in self.effects {
            let Effect::Send(message) = effect else {
                continue;
            };
            let Body::Append { entries, .. } = &message.body else {
                continue;
            };
            let is_other = |entry: &&Entry| {
                let own = self.raft.link_at(entry.index());
                self.after.is_leader && own.is_some_and(|own| own != entry.link())
            };
            if let Some(entry) = entries.iter().find(is_other) {
                let (node, to, id) = (self.node, message.to, entry.id());
                let detail = format!("leader {node} sends {to} entry {id}, which it does not have");
                return broken("a leader sends its own log", detail);
            }
        }
        Ok(())
    }

    /// A leader confirms a follower's read only after a quorum has answered a heartbeat round that
    /// began after the request (thesis §6.4). No round is needed if the follower and the leader
    /// form a quorum.
    pub(crate) fn confirms_rightly(&self, watched: &ProcessHistory) -> CheckResult {
        let answered = watched.rounds.confirmed;
        for effect in self.effects {
            let Effect::Send(message) = effect else {
                continue;
            };
            let Body::ReadIndexReply {
                read,
                index: Some(_),
            } = &message.body
            else {
                continue;
            };
            let asked = watched.rounds.asked.get(&(message.to, *read));
            if let Some(Some(asked)) = asked
                && answered <= *asked
            {
                let (node, to) = (self.node, message.to);
                let detail = format!(
                    "node {node} confirms a read of {to}, asked in {asked:?}, answered is {answered:?}"
                );
                return broken("reads are confirmed by a later round", detail);
            }
        }
        Ok(())
    }

    /// A lease must end in time. It begins when the leader sent the newest heartbeat round that a
    /// quorum has answered, and lasts an election timeout less the possible clock drift (thesis
    /// §6.4.1).
    pub(crate) fn has_no_long_lease(&self, watched: &ProcessHistory) -> CheckResult {
        let local = self.moment.local;
        if !self.config.lease_reads || !self.raft.has_lease_at(local) {
            return Ok(());
        }
        let Some(answered) = watched.rounds.answered_by_quorum(self) else {
            return Ok(());
        };
        let Some(sent) = watched.rounds.sent.get(&answered) else {
            return Ok(());
        };
        let drift = 2 * self.config.clock_drift_max_percent;
        let length = self.config.election_timeout * 100_u32.saturating_sub(drift) / 100;
        if local < *sent + length {
            return Ok(());
        }
        let since = local.since(*sent);
        let detail = format!("node {} holds a lease {since:?} after it asked", self.node);
        broken("a lease ends in time", detail)
    }
}
