//! How a leader appends proposals, sends heartbeats, and decides whether it still leads
//! (thesis §3.5, §6.2).

use std::collections::BTreeMap;
use std::time::Duration;

use crate::consensus::effect::{Effect, Effects, Refusal};
use crate::consensus::event::IndexRange;
use crate::consensus::state::append_times::AppendTimes;
use crate::consensus::state::disk_speed::Unhashed;
use crate::consensus::state::progress::{Progress, Replication};
use crate::consensus::state::role::{Leader, PreferredLeader, ReadOrigin};
use crate::consensus::state::timer::Timer;
use crate::consensus::state::{NodeState, quorum};
use crate::entry::{Entries, Entry, Payload, Proposal};
use crate::id::{ChainLink, Incarnation, LogIndex, NodeId};
use crate::message::{Acknowledged, Body, Round};
use crate::report::{InvalidMessage, LeadershipReason};
use crate::time::{ClusterTime, Timestamp};

/// A group is idle if nothing was written for this many election timeouts.
const IDLE_AFTER_TIMEOUTS: u32 = 10;
/// The pause between the heartbeats of an idle group, in percent of the heartbeat interval. It is
/// used only if two such pauses end at least one interval before an election timeout. A leader
/// whose timer fires more than one interval late suspends its quorum check (`on_heartbeat_due`).
const IDLE_PAUSE_PERCENT: u32 = 250;

impl Leader {
    /// Makes a leader that was elected by these voters, each with its incarnation. `predecessor` is
    /// the leader that has transferred its leadership, if there is one.
    pub(crate) fn new(
        state: &NodeState,
        voters: &BTreeMap<NodeId, Incarnation>,
        predecessor: Option<NodeId>,
    ) -> Self {
        let next = state.log.last().id.index.next();
        let peers = state.peers().into_iter();

        // The membership has the incarnations of its voters, except in a new group. There the votes
        // tell them.
        let progress = |peer| {
            let recorded = state.membership().incarnation(peer);
            let incarnation = recorded.or(voters.get(&peer).copied());
            Progress::new(next, state.now).of_incarnation(incarnation, Round::default())
        };

        Self {
            term: state.term(),
            first: next,
            peers: peers.map(|peer| (peer, progress(peer))).collect(),
            elected_at: state.now,
            committed_at_election: Unhashed(state.committed),
            append_times: Unhashed(AppendTimes::since(state.now)),
            time_at_election: state.log.last_time(),
            grace_until: state.now,
            change_waits_since: state.now,
            preferred: PreferredLeader {
                caught_up_from: next.previous(),
                predecessor,
                ..PreferredLeader::default()
            },
            last_settled: state.memberships.current_at(),
            ..Self::default()
        }
    }

    /// Begins to lead: appends the first entry of the term, and sends a heartbeat at once.
    pub(crate) fn begin(&mut self, state: &mut NodeState, out: &mut Effects) {
        self.append_first_entries(state, out);
        let heartbeat = state.now + state.config.heartbeat_interval;
        state.timers.set(Timer::Heartbeat, heartbeat);
        // Reads that this node had forwarded to an earlier leader are now its own to confirm.
        let next = Round(self.round.0 + 1);
        let timed_by = state.landing().map_or(self.first, LogIndex::next);
        for reads in state.take_forwarded_reads() {
            self.unconfirmed_reads
                .push(ReadOrigin::Local(reads), self.first, next, timed_by);
        }
        self.start_full_round(state, out);
        self.replicate_to_all(state, out);
        self.confirm_reads(state, out);
    }

    /// Appends the commands that are not rejected, and answers all of them in order.
    pub(crate) fn on_proposed(
        &mut self,
        state: &mut NodeState,
        mut batch: Vec<Proposal>,
        in_order: bool,
        out: &mut Effects,
    ) {
        let next = state.log.last().id.index.next();
        // `run` has the indexes of accepted commands that are not reported yet.
        let (mut run, mut bytes) = (next..next, 0);
        let mut has_gap = false;
        batch.retain(|proposal| {
            let behind_gap = || has_gap.then_some(Refusal::Overloaded);
            if let Some(reason) = self.refusal(state, proposal, bytes).or_else(behind_gap) {
                has_gap = in_order;
                self.report_accepted(&mut run, out);
                out.push(Effect::Refused { count: 1, reason });
                return false;
            }
            run.end = run.end.next();
            bytes += proposal.len();
            true
        });
        self.report_accepted(&mut run, out);
        self.append_commands(state, batch, bytes, out);
    }

    /// Appends commands that were not rejected. `bytes` is their size.
    pub(crate) fn append_commands(
        &mut self,
        state: &mut NodeState,
        commands: Vec<Proposal>,
        bytes: usize,
        out: &mut Effects,
    ) {
        if commands.is_empty() {
            return;
        }
        Self::end_idle_pause(state);

        // The entry that ends the restore of a backup must not have an earlier time than the
        // backup.
        for time in commands.iter().filter_map(Proposal::not_before) {
            self.advance_time_to(state, time);
        }
        let time = self.cluster_time(state);

        // Each entry chains to the one before it, and needs at least the same command version.
        // Track both here, because the log gets the entries only afterwards.
        let mut last = state.log.last();
        let mut version = 0;
        let place = |proposal: Proposal| {
            let entry = self.entry(state, last, time, proposal.needing(version));
            (last, version) = (entry.link(), entry.command_version());
            entry
        };
        let entries: Entries = commands.into_iter().map(place).collect();

        self.disk_race.note_append(state.now, last.id.index);
        self.unapplied.push_back((last.id.index, bytes));
        self.unapplied_bytes += bytes;

        self.time_append(state);
        state.append(entries, out);
        self.replicate_to_all(state, out);
    }

    /// Appends an entry that no client has proposed.
    pub(crate) fn append_own(
        &mut self,
        state: &mut NodeState,
        payload: Payload,
        out: &mut Effects,
    ) {
        let time = self.cluster_time(state);
        let entry = self.entry(state, state.log.last(), time, Proposal::new(payload));
        self.time_append(state);
        state.append([entry].into(), out);
    }

    /// Makes an entry of this leader, which follows `previous`. It contains the commit index, so
    /// that every node that stores it knows after a restart what was committed (rule 45).
    fn entry(
        &self,
        state: &NodeState,
        previous: ChainLink,
        time: ClusterTime,
        proposal: Proposal,
    ) -> Entry {
        let proposal = proposal.needing(state.log.command_version());
        Entry::after_commit(previous, self.term, time, state.committed, proposal)
    }

    /// Reports the accepted commands of `run`, and empties it.
    fn report_accepted(&self, run: &mut IndexRange, out: &mut Effects) {
        if run.start < run.end {
            out.push(Effect::Accepted {
                term: self.term,
                indexes: run.clone(),
            });
            run.start = run.end;
        }
    }

    /// A follower stores this leader's log durably through `matched`.
    pub(crate) fn on_accepted(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        mut matched: LogIndex,
        out: &mut Effects,
    ) {
        let Some(progress) = self.peers.get_mut(&from) else {
            return;
        };

        if matched > state.log.last().id.index {
            if state.landing() != Some(matched) {
                let claim = "to store entries that were never sent";
                return state.drop_invalid(InvalidMessage::Impossible { from, claim }, out);
            }
            // The follower has completed the jump to a later index (`snapshot/jump.rs`) before this
            // leader, so it lacks nothing of this log.
            matched = state.log.last().id.index;
        }

        progress.last_contact = state.now;
        if progress.accepted(matched) {
            progress.note_progress(state.now);
            progress.end_catch_up(state.log.last().id.index);
            self.advance_commit(state, out);
            self.drive_change(state, out);
            self.continue_transfer(state, out);
            self.send_commit_notices(state, out);
        }

        self.replicate_to(from, state, out);
    }

    /// The state machine has applied everything through `applied`, so there is room for further
    /// proposals. Only entries on this node's disk are applied (rule 46). So this limit bounds what
    /// waits for the state machine, and also what waits for the disk.
    pub(crate) fn on_applied(&mut self, state: &mut NodeState, applied: LogIndex) {
        while let Some((_, bytes)) = self.unapplied.pop_front_if(|(last, _)| *last <= applied) {
            self.unapplied_bytes -= bytes;
            state.note_delivered(bytes);
        }
    }

    /// Sends a heartbeat, and does everything that a leader does regularly. Returns the reason
    /// instead if this node has to step down. `deadline` is the time at which the heartbeat was
    /// due.
    pub(crate) fn on_heartbeat_due(
        &mut self,
        state: &mut NodeState,
        deadline: Timestamp,
        out: &mut Effects,
    ) -> Option<LeadershipReason> {
        if self.is_stalled(state) {
            let stall = LeadershipReason::DiskStalled(state.disk_waits());
            return Some(stall); // rule 7
        }

        // After a pause of this process, replies of the followers may wait in the inbox. So the
        // check of the quorum is suspended for an election timeout. This happens again only if a
        // quorum has answered since, because a process that is always late must still notice that
        // no node answers.
        let is_late = state.now.since(deadline) > state.config.heartbeat_interval;
        if is_late && self.quorum_heard(state) >= Some(self.grace_until) {
            self.grace_until = state.now + state.config.election_timeout;
        }
        if state.now >= self.grace_until && self.has_lost_its_quorum(state) {
            return Some(LeadershipReason::QuorumLost);
        }
        if self.cannot_deliver(state) {
            state.undelivered_at.0 = Some(state.now);
            return Some(LeadershipReason::EntriesLost);
        }

        let pause = self.heartbeat_pause(state) + state.overload_allowance() / 2;
        state.timers.set(Timer::Heartbeat, state.now + pause);
        self.start_regular_round(state, out);
        for progress in self.peers.values_mut() {
            if let Replication::Probe { awaiting_reply, .. } = &mut progress.state
                && progress.heartbeats_withheld == 0
            {
                // One probe with each heartbeat, because the last one may have been lost.
                *awaiting_reply = false;
            }
        }

        self.forget_removed_peers(state);
        state.purge_unneeded(self.needed_after(state));

        self.replicate_to_all(state, out);
        self.repeat_transfer(state, out);
        self.drive_change(state, out);

        self.transfer_to_preferred(state, out);
        self.transfer_to_able(state, out);
        self.transfer_to_faster(state, out);

        self.confirm_reads(state, out);
        None
    }

    /// The time until the next heartbeat. While nothing is written it is longer, so that idle
    /// groups cost little. Two such pauses are still shorter than an election timeout, so the loss
    /// of one heartbeat makes no follower campaign.
    fn heartbeat_pause(&self, state: &NodeState) -> Duration {
        let interval = state.config.heartbeat_interval;
        let timeout = state.config.election_timeout;
        let unwritten = self.cluster_time(state).since(state.log.last_time());
        // The steps of a transfer are repeated with each heartbeat, and a stalled disk is noticed
        // then.
        let is_busy = state.transfer.is_some() || state.pending.waiting_since().is_some();
        let is_quiet = unwritten >= IDLE_AFTER_TIMEOUTS * timeout && !is_busy;
        // Without replies, keep the short interval, so that the loss of the quorum is noticed in
        // time.
        let is_answered = self.answered_round(state) == Some(self.round);
        match is_quiet && is_answered && timeout >= 6 * interval {
            true => interval * IDLE_PAUSE_PERCENT / 100,
            false => interval,
        }
    }

    /// Makes the next heartbeat come within the usual interval, also if the group was idle.
    pub(crate) fn end_idle_pause(state: &mut NodeState) {
        let heartbeat = state.now + state.config.heartbeat_interval;
        state.timers.bring_forward(Timer::Heartbeat, heartbeat);
    }

    /// Whether this leader has heard no majority of the voters for an election timeout
    /// (thesis §6.2).
    fn has_lost_its_quorum(&self, state: &NodeState) -> bool {
        self.quorum_heard(state).is_some_and(|last_contact| {
            state.now.since(last_contact)
                >= state.config.election_timeout + state.overload_allowance()
        })
    }

    /// The latest time since which a majority of the voters has been heard. This node counts as
    /// heard now.
    pub(crate) fn quorum_heard(&self, state: &NodeState) -> Option<Timestamp> {
        quorum::agreed(state.membership(), |voter| {
            if voter == state.id {
                return state.now;
            }
            self.counted_progress(state, voter)
                .map_or(Timestamp::ZERO, |progress| progress.last_contact)
        })
    }

    /// A follower has answered a round of heartbeats. `verified` is the index through which it has
    /// compared its log with this one.
    pub(crate) fn on_heartbeat_reply(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        round: Round,
        verified: LogIndex,
        out: &mut Effects,
    ) {
        let Some(progress) = self.peers.get_mut(&from) else {
            return;
        };
        let is_unsent = verified > state.log.last().id.index && state.landing() != Some(verified);
        if round > self.round || is_unsent {
            let claim = "to answer what was never sent";
            return state.drop_invalid(InvalidMessage::Impossible { from, claim }, out);
        }
        if progress.note_round(round, state.now) && state.membership().incarnation(from).is_none() {
            self.drive_change(state, out); // The incarnation is known now, and can be recorded.
        }
        self.ask_for_overdue(state, from, verified, out);
        self.replicate_to(from, state, out);
        self.confirm_reads(state, out);
    }

    /// The latest round that a majority of the voters has answered. When it began, this node was
    /// still the leader.
    pub(crate) fn answered_round(&self, state: &NodeState) -> Option<Round> {
        quorum::agreed(state.membership(), |voter| {
            if voter == state.id {
                return self.round;
            }
            self.counted_progress(state, voter)
                .map_or(Round::default(), |progress| progress.round)
        })
    }

    /// Begins a round of heartbeats to the peers that `read_quorum` has chosen, usually all.
    pub(crate) fn start_round(&mut self, state: &mut NodeState, out: &mut Effects) {
        self.start_round_to(Self::asks, state, out);
    }

    pub(super) fn start_round_to(
        &mut self,
        asks: impl Fn(&Self, NodeId) -> bool,
        state: &NodeState,
        out: &mut Effects,
    ) {
        self.round = Round(self.round.0 + 1);
        self.record_sent_round(state);
        self.note_informed(state);
        let is_asked = |peer: NodeId| asks(self, peer) && !state.is_down(peer);
        for (peer, progress) in self.peers.iter().filter(|(peer, _)| is_asked(**peer)) {
            let heartbeat = heartbeat(state, self.round, progress, state.committed);
            state.send(*peer, heartbeat, out);
        }
    }

    /// Ends the leadership. Reads that are not confirmed fail, so that every request is answered
    /// (rule 6).
    pub(crate) fn resign(self, state: &mut NodeState, out: &mut Effects) {
        out.push(Effect::LeadershipLost { term: self.term });
        self.unconfirmed_reads.fail(state, out);
    }
}

/// A heartbeat that tells a follower that everything through `through` is committed.
///
/// It names that entry with its checksum, and the follower checks whether it has the same one (rule
/// 35). The leader does not decide this from `progress`, which may be about a former incarnation of
/// the follower. If the follower lacks the entry, it learns of the commit from the next appends.
pub(crate) fn heartbeat(
    state: &NodeState,
    round: Round,
    progress: &Progress,
    through: LogIndex,
) -> Body {
    let commit = state.log.link_at(through).unwrap_or(ChainLink::ORIGIN);
    let acknowledged = progress.incarnation.map(|incarnation| Acknowledged {
        incarnation,
        through: progress.matched,
    });
    Body::Heartbeat {
        round,
        commit,
        acknowledged,
    }
}
