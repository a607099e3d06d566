//! How a follower handles appends, heartbeats and snapshots (thesis §3.5, §5.3).

use std::sync::Arc;

use super::admission::DISK_IS_FULL;
use super::backlog::HAS_BACKLOG;
use crate::consensus::Raft;
use crate::consensus::effect::Effects;
use crate::consensus::state::role::{Follower, Role};
use crate::consensus::state::timer::Timer;
use crate::consensus::state::{Integrity, NodeState};
use crate::entry::{Entries, Entry};
use crate::id::{ChainLink, LogId, LogIndex, NodeId, Term};
use crate::message::{Acknowledged, Body, Round};
use crate::report::{Fault, InvalidMessage, LeadershipReason};
use crate::snapshot::SnapshotMeta;
use crate::snapshot::lineage::{Lineage, Objection, OwnMembership};
use crate::time::ClusterTime;

impl Raft {
    /// Becomes a follower of the sender, which claims to lead the current term. Returns the
    /// follower role and the node's state, for handling the message. Returns `None` if the term has
    /// a different leader.
    pub(crate) fn follow(
        &mut self,
        from: NodeId,
        out: &mut Effects,
    ) -> Option<(&mut Follower, &mut NodeState)> {
        if self.leader().is_some_and(|leader| leader != from) {
            let claim = "to lead a term that has another leader";
            self.state
                .drop_invalid(InvalidMessage::Impossible { from, claim }, out);
            return None;
        }

        if !matches!(self.role, Role::Follower(_)) {
            self.become_follower(self.state.term(), Some(from), out);
        }

        self.state.removed = None;
        self.state.restart_election_timer();
        self.state.note_leader(from);
        self.state.resolve_transfer(from, out);
        self.state.report_obstacle(None, out);

        let Role::Follower(follower) = &mut self.role else {
            return None;
        };
        follower.leader = Some(from);
        follower.last_contact = Some(self.state.now);

        self.state.announce_repair(out);
        self.state.promise(from);
        Some((follower, &mut self.state))
    }

    /// The facts about this node's committed history that a received snapshot must be consistent
    /// with.
    pub(crate) fn lineage(&self) -> Lineage {
        self.state.lineage()
    }

    /// A leader's snapshot is durable in this node's store (thesis §5.3, rule 102).
    pub(crate) fn on_snapshot_received(
        &mut self,
        from: NodeId,
        term: Term,
        meta: SnapshotMeta,
        out: &mut Effects,
    ) {
        if from == self.state.id {
            let invalid = InvalidMessage::WrongAddressee { from };
            return self.state.drop_invalid(invalid, out);
        }

        let founding = meta.header.membership.founding();
        if self.state.drop_other_bootstrap(from, founding, out) {
            return;
        }
        if !self.accept_backed_term(from, term, Some(meta.id().term), out) {
            return;
        }

        if !meta.is_possible_in(term) {
            let claim = "to send a snapshot of entries that no leader can have committed yet";
            let invalid_message = InvalidMessage::Impossible { from, claim };
            return self.state.drop_invalid(invalid_message, out);
        }

        if term > self.state.term() {
            self.note_leader_lost(LeadershipReason::HigherTerm(from));
        }
        self.observe_term(term, out);
        if term < self.state.term() {
            return; // The sender no longer leads. The current leader sends what this node needs.
        }

        if let Some((follower, state)) = self.follow(from, out) {
            follower.on_snapshot(state, from, meta, out);
        }
    }
}

impl Follower {
    /// Stores entries if the log contains `previous`, the entry before them, and acknowledges them
    /// when they are durable. `commit` is the leader's commit index.
    pub(crate) fn on_append(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        previous: LogId,
        mut entries: Entries,
        commit: LogIndex,
        out: &mut Effects,
    ) {
        if !is_contiguous(previous, &entries, state.term()) {
            return state.drop_invalid(InvalidMessage::MalformedEntries { from }, out);
        }

        // Check `previous` here only for a probe. An append with entries is compared below, with
        // checksums.
        let is_probe = entries.is_empty() || state.began_differently(previous);
        if is_probe && let Some(fault) = state.conflict(previous) {
            return state.halt(fault, out);
        }

        // While the bootstrap entry is being ignored (`bootstrap`), ignore the appends that follow
        // it too. A rejection would make the leader resend them all at once, in an endless loop.
        let last = state.log.last().id.index;
        let follows_ignored =
            self.awaits_bootstrap && !entries.is_empty() && previous.index > last && commit <= last;
        self.awaits_bootstrap = follows_ignored || state.awaits_bootstrap(&entries, commit);
        if self.awaits_bootstrap {
            return; // As if the message were lost: the leader sends the entries again.
        }

        state.discard_conflicting_bootstrap_entry(previous, &entries, out);

        // The last entry that the message covers.
        let covered = entries.last().map_or(previous, Entry::id);
        // Entries that are committed here are also in the leader's log. So they need no comparison,
        // which would be impossible if they are purged (rule 36).
        let known = state.committed;

        // Every initial membership has term 1 and index 1, so only a checksum shows whether two are
        // equal. An empty probe carries none, so reject it to make the leader send the entry.
        let is_doubtful = entries.is_empty()
            && previous.index == LogIndex::FIRST
            && self.verified.max(self.acknowledged) == LogIndex::ZERO;
        let has_previous = || state.log.term_at(previous.index) == Some(previous.term);
        if previous.index > known && (is_doubtful || !has_previous()) {
            if state.awaits_landing(previous, out) {
                return; // After a rejection the leader would send the backup again, as a snapshot.
            }
            self.has_rejected_acknowledged |= previous.index <= self.acknowledged;
            let hint = if is_doubtful {
                LogId::ORIGIN
            } else {
                state.log.agreement_hint(previous.index, previous.term)
            };
            let body = Body::AppendRejected {
                previous: previous.index,
                hint,
            };
            return state.send(from, body, out);
        }

        let before = entries.first().map(|first| ChainLink {
            id: previous,
            checksum: first.previous_checksum(),
        });
        let last = state.log.last().id.index;
        let fault = before.and_then(|link| state.contradiction(from, link));
        let in_overlap = || {
            entries
                .iter()
                .take_while(|entry| entry.index() <= last)
                .find_map(|entry| state.contradiction(from, entry.link()))
        };
        if let Some(fault) = fault.or_else(in_overlap) {
            return state.halt(fault, out);
        }

        let is_new = |entry: &&Entry| {
            entry.index() > known && state.log.term_at(entry.index()) != Some(entry.term())
        };
        if let Some(first) = entries.iter().find(is_new).map(Entry::index) {
            // The log is truncated only where it differs. A late duplicate of an earlier message
            // must not remove the entries that came after it (rule 33).
            if first <= state.log.last().id.index {
                state.truncate(first, out);
            }
            entries.advance(entries.partition_point(|entry| entry.index() < first));
            state.append(entries, out);
        }

        self.verified = self.verified.max(covered.index);
        self.commit_verified(state, commit, out);

        // Not the last index of this log, which may have entries after `covered` that the leader
        // does not have (rule 34).
        let matched = covered.index.max(known);
        state.send_when_durable(from, Body::AppendAccepted { matched }, out);
    }

    /// The leader is alive, and names a committed entry with its checksum. If this log has the same
    /// entry, it equals the leader's log up to there, and the entries can be committed here too
    /// (rule 35).
    pub(crate) fn on_heartbeat(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        round: Round,
        commit: ChainLink,
        acknowledged: Option<Acknowledged>,
        out: &mut Effects,
    ) {
        let through = commit.id.index;
        if state.log.link_at(through) == Some(commit) {
            self.verified = self.verified.max(through);
        } else if through <= state.committed
            && let Some(fault) = state.contradiction(from, commit)
        {
            return state.halt(fault, out);
        }
        state.commit_through(through.min(self.verified), out);

        let acknowledged = acknowledged.filter(|acked| acked.incarnation == state.incarnation);
        self.acknowledged = acknowledged.map_or(LogIndex::ZERO, |acked| acked.through);
        let lost_after = self.note_loss(state, from, commit.id, out);
        let lost_after = lost_after.or(state.disk_is_full.then_some(DISK_IS_FULL));

        let lags = Self::lags(state);
        let may_lead = state.could_lead() && !lags && !state.disk_is_full;
        let may_lead = may_lead && !state.is_too_slow_to_replace(from);
        let may_lead = may_lead && !state.declines_for_lost_entries();
        let may_lead = may_lead && state.apply.integrity == Integrity::Intact;

        state.review_backlog(commit.id);
        // Report a halted state machine as a backlog too. A new leader learns of the halt only
        // later, and must not count on this node meanwhile.
        let is_behind = state.has_backlog() || state.apply.is_halted();
        let lost_after = lost_after.or(is_behind.then_some(HAS_BACKLOG));

        if round == Round::RELAYED && self.is_delegated {
            let has_news = lost_after.is_some()
                || state.committed < through
                || (!may_lead && state.membership().is_voter(state.id))
                || state.ended_incarnation_with_vote().is_some();
            // A relayed heartbeat gets no reply, because a reply could be lost. To report
            // something, end the delegation: the hosts reliably tell the leader, which then sends
            // an ordinary heartbeat (`relay`).
            self.is_delegated = !has_news;
            return;
        }

        let reply = Body::HeartbeatReply {
            round,
            verified: self.verified,
            may_lead,
            supersedes: state.ended_incarnation_with_vote(),
            lost_after,
            command_version: state.command_version,
        };
        state.send(from, reply, out);
    }

    /// Whether the state machine lacks entries that were committed an election timeout ago. If this
    /// node led, all clients would have to wait for its state machine. Must be called with every
    /// heartbeat.
    fn lags(state: &mut NodeState) -> bool {
        state.apply.check_lag(state.now, state.committed);
        state.apply.lag(state.now) >= state.config.election_timeout
    }

    /// Handles a leader's snapshot (rule 102). If all of it is committed here, it is ignored. If
    /// the log has its last entry, the log is committed through that entry. Otherwise the snapshot
    /// is installed. A state machine that lacks its data restores the snapshot in the first two
    /// cases too.
    fn on_snapshot(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        meta: SnapshotMeta,
        out: &mut Effects,
    ) {
        let last = meta.header.last;
        if last.id.index <= state.committed {
            if let Some(fault) = state.contradiction(from, last) {
                return state.halt(fault, out);
            }
        } else if state.log.link_at(last.id.index) == Some(last) {
            // The log has all entries that the snapshot replaces.
            self.verified = self.verified.max(last.id.index);
            state.commit_through(last.id.index, out);
        } else if let Some(Objection::Fork { ours, theirs }) =
            state.lineage().objection(&meta.header)
        {
            let term = state.term();
            return state.halt(Fault::CommittedConflict { term, ours, theirs }, out);
        } else {
            self.verified = last.id.index;
            state.install(meta.clone(), out);
        }

        if state.apply.awaits_snapshot() && last.id.index >= state.apply.applied {
            state.regain_state(meta, out);
        }

        let through = last.id.index.max(state.committed);
        state.send_when_durable(from, Body::SnapshotInstalled { through }, out);
    }
}

impl NodeState {
    fn lineage(&self) -> Lineage {
        // Stop at a pending jump (`snapshot/jump.rs`): the entries that it skips may have later
        // terms than the position at which the log continues.
        let committed = self.until_jump(self.committed);
        let Some((membership_at, membership)) = self.memberships.committed(committed) else {
            return Lineage::default();
        };

        // Ignore a membership from before the last recovery from quorum loss: the recovered group
        // needs the votes of its members, whatever earlier memberships say.
        let is_member = self.hosting.is_some()
            && membership.incarnation(self.id) == Some(self.incarnation)
            && membership_at.term >= self.epoch.first_term();
        Lineage {
            committed: self.log.id_at(committed).unwrap_or_default(),
            membership_at: *membership_at,
            own_membership: is_member.then(|| OwnMembership {
                node: self.id,
                membership: Arc::clone(membership),
                log_end: self.log.last().id.index,
            }),
        }
    }

    /// Replaces the log and the state machine's state by a snapshot.
    fn install(&mut self, meta: SnapshotMeta, out: &mut Effects) {
        let header = &meta.header;
        self.continue_after(header.last, header.time, header.command_version);
        self.memberships
            .reset(header.membership_at, Arc::clone(&header.membership));
        self.announce_membership(out);
        self.compaction.snapshot_bytes = meta.size;
        self.restore(meta, out);
    }

    /// Restores a state machine that lacks its data from a snapshot that ends within the log. The
    /// log is kept (rule 228).
    fn regain_state(&mut self, meta: SnapshotMeta, out: &mut Effects) {
        self.compaction.snapshot = Some(meta.id());
        self.compaction.snapshot_bytes = meta.size;
        self.restore(meta, out);
    }

    /// Replaces the log by a durable snapshot that ends with `base`.
    pub(crate) fn continue_after(
        &mut self,
        base: ChainLink,
        time: ClusterTime,
        command_version: u16,
    ) {
        self.log.reset(base, time);
        self.log.set_base_version(command_version);
        self.pending.stage_reset(base);
        self.jump = None;
        self.committed = base.id.index;
        self.compaction.snapshot = Some(base.id);
        self.apply.bytes_since_snapshot = 0;
        self.timers.stop(Timer::Snapshot);
    }

    /// Compares one of the leader's entries with this log. Returns a fault that Raft rules out
    /// unless a disk loses data: the same term and index with a different checksum, or a
    /// [`conflict`](Self::conflict) (rule 32).
    #[inline]
    fn contradiction(&self, leader: NodeId, theirs: ChainLink) -> Option<Fault> {
        match self.log.link_at(theirs.id.index) {
            Some(ours) if ours.id == theirs.id => (ours != theirs).then_some(Fault::Divergence {
                at: theirs.id,
                leader,
                ours: ours.checksum,
                theirs: theirs.checksum,
            }),
            _ if theirs.id.index > self.committed => None,
            _ => self.conflict(theirs.id),
        }
    }

    /// The fault, if the leader's entry `theirs` conflicts with an entry that this node has
    /// committed. If that entry is purged, only an upper bound of its term is known: the term of
    /// the last purged entry.
    pub(crate) fn conflict(&self, theirs: LogId) -> Option<Fault> {
        let is_rival = self.began_differently(theirs);
        if theirs.index > self.committed && !is_rival {
            return None;
        }
        let (term, base) = (self.term(), self.log.base().id);
        let ours = match self.log.term_at(theirs.index) {
            _ if is_rival => base,
            Some(ours) if ours != theirs.term => LogId::new(ours, theirs.index),
            None if theirs.term > base.term && !self.may_be_void(theirs) => base,
            Some(_) | None => return None,
        };
        Some(Fault::CommittedConflict { term, ours, theirs })
    }
}

/// Whether indexes rise by one after `previous`, terms never fall or exceed the leader's, and each
/// entry names the checksum of the one before it (rule 37).
fn is_contiguous(previous: LogId, entries: &[Entry], term: Term) -> bool {
    // Only the place before the first entry has index zero and term zero.
    let is_origin = previous.index == LogIndex::ZERO;
    if is_origin != (previous.term == Term::ZERO) || previous.term > term {
        return false;
    }
    let Some(first) = entries.first() else {
        return true;
    };
    let before = ChainLink {
        id: previous,
        checksum: first.previous_checksum(),
    };
    if is_origin && (before != ChainLink::ORIGIN || first.term() == Term::ZERO) {
        return false;
    }
    let links = std::iter::once(before).chain(entries.iter().map(Entry::link));
    entries.iter().zip(links).all(|(entry, before)| {
        let is_possible = entry.term() <= term && entry.committed() < entry.index();
        entry.follows(before) && is_possible
    })
}
