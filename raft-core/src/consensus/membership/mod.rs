//! Changes of membership (thesis §4).
//!
//! A change takes one or more steps, and each is a membership in the log. While steps are left, the
//! membership contains the goal of the change. So every leader knows the goal, and a later leader
//! continues where the last one stopped. New voters first catch up as learners. A change of several
//! voters passes through a joint membership (thesis §4.3).
//!
//! A leader takes a step only when the membership in force is committed, and also an entry of its
//! own term ([`may_step`](Leader::may_step)). Otherwise two leaders could each complete a change
//! that the other does not know of (the 2015 correction to thesis §4.1). And it takes no step that
//! the running voters could not commit ([`check_quorum`](Leader::check_quorum)).

mod departure;
mod destruction;
mod epoch;
mod incarnations;
mod lost_entries;
mod removal;
mod repair;

use std::collections::BTreeSet;

use super::effect::{Effect, Effects};
use super::state::progress::Progress;
use super::state::role::{CatchUp, Leader};
use super::state::{NodeState, quorum};
use crate::change::{ChangeError, MembershipChange};
use crate::entry::Payload;
use crate::id::{LogId, LogIndex, NodeId};
use crate::membership::Membership;
use crate::report::ChangeRefusal;

/// The number of election timeouts for which a leader still sends entries to a removed member, so
/// that the member learns of its removal.
const REMOVED_PEER_GRACE: u32 = 2;
/// A leader aborts a change that has made no progress for this many election timeouts.
const CHANGE_DEADLINE: u32 = 1_000;
/// A new voter catches up in rounds, each through the log's end when the round began (thesis
/// §4.2.1). After this many rounds, its progress no longer extends `CHANGE_DEADLINE`.
const CATCH_UP_ROUNDS_MAX: u32 = 10;

impl Leader {
    /// A change of membership was requested.
    pub(super) fn on_change(
        &mut self,
        state: &mut NodeState,
        change: &MembershipChange,
        out: &mut Effects,
    ) {
        let answer = self.begin_change(state, change, out);
        out.push(Effect::ChangeAnswered(answer));
        self.drive_change(state, out);
    }

    /// Appends the first step of a change. Returns its entry.
    fn begin_change(
        &mut self,
        state: &mut NodeState,
        change: &MembershipChange,
        out: &mut Effects,
    ) -> Result<LogId, ChangeRefusal> {
        let at = state.memberships.current_at();
        let is_early = !self.may_step(state);
        if is_early || state.transfer.is_some() {
            return Err(ChangeRefusal::NotReady);
        }

        // A change that removes dead members replaces a pending change, which may be waiting for a
        // slow snapshot, or for those very members. A new learner counts as dead only after an
        // election timeout of silence, even if the host still reports it as down.
        let is_silent = |node| {
            self.peers
                .get(&node)
                .is_some_and(|progress| !state.has_heard(progress))
        };
        let is_dead_voter = |node| self.is_dead(state, node) && state.membership().is_voter(node);
        let is_repair = change.only_removes(is_silent) || change.removes_any(is_dead_voter);
        let current = match is_repair && !state.membership().is_being_destroyed() {
            true => &state.membership().without_goal(),
            false => &**state.membership(),
        };
        let step = change.first_step(current, at);
        let step = step.map_err(ChangeRefusal::Invalid)?;

        // Check only a change of the final voters. An address update must get through, whatever the
        // change in progress waits for.
        let goal = final_voters(&step);
        if goal != final_voters(current) && !step.is_being_destroyed() {
            if self.abandons_state(state, goal) && !change.accepts_loss {
                return Err(ChangeRefusal::Invalid(ChangeError::NoState));
            }
            self.accepts_loss = change.accepts_loss;
        }

        // In three cases the first step only announces the goal, and `drive_change` takes the next
        // step later: if the leader removes itself, because it first transfers its leadership; if
        // the leader is so new that voters may not have answered yet; and if a voter must stay
        // until others have caught up.
        let is_held = self.holds_departure(state, step.voters());
        let leaves = step.goal().is_none() && !step.is_voter(state.id);
        let is_new = state.now.since(self.elected_at) < state.config.election_timeout;
        let step = match self.check_quorum(state, &step) {
            Ok(()) if !leaves && !is_held => step,
            Err(refusal) if !is_new || step.is_being_destroyed() => return Err(refusal),
            Ok(()) | Err(_) => current.announcing(step),
        };
        self.append_membership(state, step, out)
    }

    /// Whether a membership entry may be appended now. That is not so while the log has a pending
    /// jump to a later index (`snapshot/jump.rs`), because the jump would skip the entry.
    pub(super) fn may_step(&self, state: &NodeState) -> bool {
        self.is_step_committed(state) && state.jump.is_none()
    }

    /// Whether the membership in force is committed, and also an entry of this leader's term (rules
    /// 83 and 84).
    fn is_step_committed(&self, state: &NodeState) -> bool {
        let at = state.memberships.current_at().index;
        at <= state.committed && self.first <= state.committed
    }

    /// Takes the next step of a change, if it is possible now.
    pub(super) fn drive_change(&mut self, state: &mut NodeState, out: &mut Effects) {
        if self.complete_at == Some(state.memberships.current_at()) {
            return; // Every acknowledgement comes here.
        }
        if state.membership().is_being_destroyed() {
            return; // It is the last step.
        }

        self.record_voters(state, out);
        if !self.is_step_committed(state) {
            return;
        }

        let membership = state.membership().clone();
        let Some(goal) = membership.goal() else {
            // This appends nothing, so a pending jump does not delay it.
            return self.settle_change(state, &membership, out);
        };
        if !self.may_step(state) {
            return;
        }

        let is_overdue = state.now.since(self.change_waits_since)
            >= CHANGE_DEADLINE * state.config.election_timeout;
        if is_overdue && !membership.is_joint() && state.transfer.is_none() {
            let _ = self.append_membership(state, membership.without_goal(), out);
            return;
        }
        if !self.have_the_log(state, &membership.joining()) {
            return;
        }
        if !self.know_commands(state, &membership.joining()) {
            return;
        }
        if self.holds_departure(state, &goal.voters) {
            // A node that is loading a snapshot reports no progress, and may take longer than any
            // deadline. So keep extending the deadline.
            if goal.voters.iter().any(|node| self.catches_up(state, *node)) {
                self.change_waits_since = state.now;
            }
            return;
        }

        // A leader that removes itself first transfers its leadership, so that the group does not
        // wait for an election.
        let leaves = !goal.voters.contains(&state.id);
        let hands_over = state.transfer.is_some();
        if leaves && !self.has_tried_transfer && self.transfer_to_best(state, &goal.voters, out) {
            self.has_tried_transfer = !hands_over;
            return;
        }

        if state.transfer.is_none()
            && let Some(step) = membership.next_step(|node| self.incarnation_of(state, node))
        {
            // A step that is rejected is tried again with the next reply or heartbeat.
            let _ = self.append_membership(state, step, out);
        }
    }

    /// Aborts the change that waits for `node`, which has the data of a different group.
    pub(super) fn abort_join_of(&mut self, state: &mut NodeState, node: NodeId, out: &mut Effects) {
        // If the node has answered as a member of this group, the message is a late one, from
        // before its data was wiped.
        let is_unheard = self
            .peers
            .get(&node)
            .is_some_and(|progress| !progress.is_alive);
        let membership = state.membership();
        let is_awaited = is_unheard && membership.joining().contains(&node);

        if is_awaited && self.may_step(state) && state.transfer.is_none() {
            // A step that is rejected is tried again with the next reply.
            let _ = self.append_membership(state, state.membership().without_goal(), out);
        }
    }

    /// Checks the precondition of every step: the voters of `step` that are running, each in its
    /// recorded incarnation, must form a quorum. Otherwise the group could commit nothing more,
    /// including its next change.
    fn check_quorum(&self, state: &NodeState, step: &Membership) -> Result<(), ChangeRefusal> {
        // If the step revokes the vote of an incarnation whose disk was lost, other voters may have
        // lost their disks at the same time. So count only the voters that have answered a round of
        // heartbeats since that incarnation was last heard.
        let is_lost = |node: NodeId, progress: &Progress| {
            let recorded = state.membership().incarnation(node);
            recorded.is_some()
                && recorded != progress.incarnation
                && recorded != step.incarnation(node)
        };
        let lost = self
            .peers
            .iter()
            .filter(|(node, progress)| is_lost(**node, progress));

        let is_running = |voter: NodeId| {
            voter == state.id
                || self.peers.get(&voter).is_some_and(|progress| {
                    let has_answered = progress.is_alive || progress.matched > LogIndex::ZERO;
                    let is_recent = lost
                        .clone()
                        .all(|(_, lost)| lost.was_away_at(progress.round));
                    let counts = progress
                        .incarnation
                        .is_some_and(|incarnation| step.admits(voter, incarnation));
                    has_answered && is_recent && counts && state.has_heard(progress)
                })
        };
        if quorum::has_majority(step, is_running) {
            return Ok(());
        }

        let voters = step.voters().union(step.outgoing()).copied();
        let missing = voters.filter(|voter| !is_running(*voter)).collect();
        Err(ChangeRefusal::Invalid(ChangeError::NoQuorum { missing }))
    }

    /// The change is complete: its last step is committed, and has no further goal.
    fn settle_change(&mut self, state: &mut NodeState, membership: &Membership, out: &mut Effects) {
        let at = state.memberships.current_at();
        if self.last_settled != at {
            self.last_settled = at;
            self.catching_up.clear();
            out.push(Effect::MembershipSettled { at });
        }
        // A leader without a vote has now committed the change that removed it (thesis §4.2.2).
        self.steps_down_when_committed = !membership.is_voter(state.id);
        let is_complete = membership.unrecorded().next().is_none();
        self.complete_at = is_complete.then_some(at);
    }

    /// Appends a membership, which is in force from now on. Returns its entry.
    pub(super) fn append_membership(
        &mut self,
        state: &mut NodeState,
        membership: Membership,
        out: &mut Effects,
    ) -> Result<LogId, ChangeRefusal> {
        // This node is running, so its incarnation can always be recorded.
        let own = |node| (node == state.id).then_some(state.incarnation);
        let membership = membership.recording(own).unwrap_or(membership);
        self.check_quorum(state, &membership)?;
        self.change_waits_since = state.now;
        let before = state.membership().clone();
        let payload = Payload::membership(membership);
        let payload = payload.map_err(|error| ChangeRefusal::TooLarge(error.to_string()))?;
        self.append_own(state, payload, out);
        let at = state.log.last().id;
        Self::end_idle_pause(state);
        self.track_members(state, &before);
        self.replicate_to_all(state, out);
        // The new membership may need fewer acknowledgements, so more may be committed already.
        self.advance_commit(state, out);
        Ok(at)
    }

    /// Updates the peers after a change from the membership `before`. New members are probed from
    /// the end of the log. Removed members stay for a while, so that they learn of their removal.
    fn track_members(&mut self, state: &NodeState, before: &Membership) {
        let next = state.log.last().id.index.next();
        for peer in state.peers() {
            // A node that was removed and is added again may have an empty disk now. So its earlier
            // acknowledgements do not count (rule 26).
            let stays = |progress: &Progress| progress.removed_at.is_none();
            if !self.peers.get(&peer).is_some_and(stays) {
                let former = self
                    .peers
                    .get(&peer)
                    .and_then(|progress| progress.incarnation);
                let new = Progress::new(next, state.now).returning(former, self.round);
                self.peers.insert(peer, new);
            }
            self.forget_incarnation(state, peer, before);
        }
        for (peer, progress) in self.peers.iter_mut() {
            if !state.membership().contains(*peer) {
                progress.removed_at = progress.removed_at.or(Some(state.now));
            }
        }
    }

    /// Forgets members that were removed long enough ago.
    pub(super) fn forget_removed_peers(&mut self, state: &NodeState) {
        let grace = REMOVED_PEER_GRACE * state.config.election_timeout;
        let stays = |progress: &Progress| {
            progress
                .removed_at
                .is_none_or(|removed_at| state.now.since(removed_at) < grace)
        };
        self.peers.retain(|_, progress| stays(progress));
    }

    /// Whether every node of `joining` has reported that its program knows the commands in the log
    /// (rule 308).
    fn know_commands(&self, state: &NodeState, joining: &[NodeId]) -> bool {
        let known = |node| self.peers.get(node)?.command_version;
        let mut others = joining.iter().filter(|node| **node != state.id);
        others.all(|node| known(node).unwrap_or(0) >= state.log.command_version())
    }

    /// Whether every node of `joining` has caught up: it has completed a round of catching up
    /// within an election timeout ([`CatchUp`]).
    pub(super) fn have_the_log(&mut self, state: &NodeState, joining: &[NodeId]) -> bool {
        let mut all = true;
        // This node itself may be among them, if it leads without a vote and is to get one.
        for node in joining.iter().filter(|node| **node != state.id) {
            let progress = self.peers.get(node);
            let matched = progress.map_or(LogIndex::ZERO, |progress| progress.matched);
            let round = self.catching_up.entry(*node).or_insert(CatchUp {
                through: state.log.last().id.index,
                since: state.now,
                rounds: 0,
            });

            if let Some(progress) = progress.filter(|_| round.rounds < CATCH_UP_ROUNDS_MAX) {
                self.change_waits_since = self.change_waits_since.max(progress.last_progress);
            }
            if matched < round.through {
                all = false;
            } else if state.now.since(round.since) > state.config.election_timeout {
                all = false;
                *round = CatchUp {
                    through: state.log.last().id.index,
                    since: state.now,
                    rounds: round.rounds.saturating_add(1),
                };
            }
        }

        all
    }
}

/// The voters when the change in `membership` is complete.
fn final_voters(membership: &Membership) -> &BTreeSet<NodeId> {
    let goal = membership.goal();
    goal.map_or(membership.voters(), |goal| &goal.voters)
}
