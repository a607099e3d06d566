//! Keeps a group from being bootstrapped twice, which would cause split brain. The danger is that
//! initial members lose their disks, and start again from their initial membership. (Public and
//! stored names call the bootstrap a *founding*.)
//!
//! Normal elections count only the votes of recorded incarnations (`incarnations`), which excludes
//! lost disks. But an initial membership records no incarnation, and neither does one that a
//! recovery forces. Votes then count by node ID. So the first election needs the vote of *every*
//! voter, and one rejection ends it. As in every election, a voter rejects the candidate if its own
//! log has more than the initial membership. So as long as one initial member still has data of the
//! group, the others cannot bootstrap it again.
//!
//! The first leader's first entry records the incarnation of every voter, and a random bootstrap ID
//! ([`FoundingId`]) that distinguishes this group from any other with the same initial members.
//! From then on a majority is enough.

use std::collections::BTreeSet;

use crate::consensus::Raft;
use crate::consensus::effect::Effects;
use crate::consensus::state::role::{Leader, Role, VoteTally};
use crate::consensus::state::{Freshness, NodeState, quorum};
use crate::entry::{Entry, Payload};
use crate::id::{ChainLink, FoundingId, LogId, LogIndex, NodeId, Term};
use crate::membership::Membership;
use crate::message::{Body, Message};
use crate::report::{InvalidMessage, Obstacle};

/// A node does not bootstrap a group if it has heard from a member of an existing one within this
/// many election timeouts.
const GROUP_HEARD_FOR: u32 = 4;

/// The term of the initial membership, which is the first entry or a backup. No leader has this
/// term.
const INITIAL_TERM: Term = Term::new(1);

impl NodeState {
    /// Whether this node is the only initial member, and no operator has told it to bootstrap the
    /// group. It does not do so by itself, because a restart after the loss of its disk would then
    /// create a second group.
    pub(crate) fn waits_to_bootstrap_alone(&self) -> bool {
        let membership = self.membership();
        // The membership of a recovery is later in the log, and was requested explicitly.
        let is_initial = self.memberships.current_at().term == INITIAL_TERM;
        let is_alone = membership.voters().len() == 1 && membership.voters().contains(&self.id);
        is_alone && is_initial && self.is_founding() && !self.may_bootstrap_alone
    }

    /// Whether the next election bootstraps or recovers the group: the log ends with a membership
    /// without recorded incarnations, so it has no entry of a leader after that.
    pub(crate) fn is_founding(&self) -> bool {
        self.memberships.current_at() == self.log.last().id && self.membership().is_founding()
    }

    /// The bootstrap ID of the group that this node's data belongs to. `None` if it has no data of
    /// a bootstrapped group.
    pub(crate) fn founding(&self) -> Option<FoundingId> {
        self.memberships.founding()
    }

    /// Whether this node must ignore `entries` until the bootstrap entry among them is committed.
    /// Until then a different bootstrap can replace that entry. A voter that the entry records may
    /// store it, because it then votes for no other bootstrap. Any other node might end up with the
    /// ID of a group that never existed, and ignore its real group. A recovery is final, so the
    /// entries before it never wait.
    pub(crate) fn awaits_bootstrap(&self, entries: &[Entry], commit: LogIndex) -> bool {
        let may_fail = |entry: &Entry| match entry.payload() {
            Payload::Membership { membership, .. } if membership.founding().is_some() => {
                let is_final = entry.index() <= commit || entry.term() <= self.epoch.first_term();
                Some(!is_final && !membership.admits(self.id, self.incarnation))
            }
            _ => None,
        };
        self.founding().is_none() && entries.iter().find_map(may_fail) == Some(true)
    }

    /// Records that `from` belongs to a bootstrapped group, if this node does not. `theirs` is the
    /// bootstrap ID in the message of `from`.
    pub(crate) fn note_existing_group(&mut self, from: NodeId, theirs: Option<FoundingId>) {
        if theirs.is_some() && self.founding().is_none() {
            self.group_heard = Some((from, self.now));
        }
    }

    /// A member that has data of the group, while this node has only the initial membership. This
    /// node must not bootstrap then. This matters if all initial members have lost their disks, and
    /// members that were added later have the data.
    ///
    /// Such a member sends a message at least once in two election timeouts. If no more come, the
    /// message may have been left over from a bootstrap that failed. So it is forgotten after
    /// [`GROUP_HEARD_FOR`].
    pub(crate) fn existing_group_member(&self) -> Option<NodeId> {
        let (member, at) = self.group_heard?;
        let is_recent = self.now.since(at) < GROUP_HEARD_FOR * self.config.election_timeout;
        let is_new = self.founding().is_none() && self.is_founding();
        (is_recent && is_new).then_some(member)
    }

    /// Lets the first election timeout after the start pass without campaigning, if this node has
    /// only the initial membership. Returns whether it did. Meanwhile the members of an existing
    /// group can be heard. They may need this long to send a message, because their leader may have
    /// been this node itself, before it lost its disk.
    pub(crate) fn listen_first(&mut self) -> bool {
        let listens = !self.has_listened && self.is_founding() && self.founding().is_none();
        self.has_listened = true;
        if listens {
            self.restart_election_timer();
        }
        listens
    }

    /// Whether this node denies its vote to a candidate whose log ends with `last`, because the
    /// candidate would bootstrap a group that this node knows to exist.
    pub(crate) fn rejects_bootstrap_by(&self, last: LogId) -> bool {
        last.term <= INITIAL_TERM && self.existing_group_member().is_some()
    }

    /// Whether this node's log has only its initial membership or backup, and the leader's entry
    /// `theirs` shows that the leader's log began with a different one.
    pub(crate) fn began_differently(&self, theirs: LogId) -> bool {
        let ours = self.log.last().id;
        let are_initial = theirs.term == INITIAL_TERM && ours.term == INITIAL_TERM;
        are_initial && theirs != ours && self.committed == ours.index && self.is_founding()
    }

    /// Reports a message as invalid if its sender's group was bootstrapped separately. Returns
    /// whether it must be dropped: such groups ignore each other, although their members have the
    /// same ids.
    pub(crate) fn drop_other_bootstrap(
        &mut self,
        from: NodeId,
        theirs: Option<FoundingId>,
        out: &mut Effects,
    ) -> bool {
        let foreign = self.founding().zip(theirs).filter(|(a, b)| a != b);
        if let Some((ours, theirs)) = foreign {
            self.drop_invalid(InvalidMessage::OtherFounding { from, ours, theirs }, out);
        }
        foreign.is_some()
    }

    /// Removes this node's initial membership if the leader's log begins with a different one. That
    /// means that this node was misconfigured, and the leader's membership wins. Does nothing if
    /// this node has data of a bootstrapped group.
    pub(crate) fn discard_conflicting_bootstrap_entry(
        &mut self,
        previous: LogId,
        entries: &[Entry],
        out: &mut Effects,
    ) {
        let last = self.log.last();
        let is_unconfirmed = last.id.index == LogIndex::FIRST
            && self.log.base() == ChainLink::ORIGIN
            && self.committed == LogIndex::ZERO
            && self.is_founding();
        if !is_unconfirmed {
            return;
        }

        let theirs = match entries.first() {
            Some(first) if first.index() == last.id.index => Some(first.link()),
            Some(first) if previous == last.id => Some(ChainLink {
                id: previous,
                checksum: first.previous_checksum(),
            }),
            Some(_) | None => None,
        };
        if theirs.is_some_and(|theirs| theirs != last) {
            self.truncate(last.id.index, out);
        }
    }

    /// Whether this node must ask `voter` for its current term (*greet* it) before it can be
    /// elected. This applies if the node started on empty stores while votes count by node ID. A
    /// vote does not say which request it answers, so the node could otherwise mistake late votes
    /// for its former incarnation as its own, and lead that term a second time.
    ///
    /// The greeting is a `ReadIndex` request, because every node answers one with its term and with
    /// the request's random ID.
    pub(crate) fn must_greet(&self, voter: NodeId) -> bool {
        let is_new = self.repair.is_some() && self.is_founding();
        is_new && voter != self.id && !self.greeted_by.contains(&voter)
    }

    /// Asks `voter` for its term, if that is necessary.
    pub(crate) fn greet(&self, voter: NodeId, out: &mut Effects) {
        if self.must_greet(voter) {
            self.send(voter, Freshness::Linearizable.question(self.greeting), out);
        }
    }
}

impl Raft {
    /// Whether this node has only its initial membership, and has recently heard a member that has
    /// data.
    pub(crate) fn has_heard_group(&self) -> bool {
        self.state.existing_group_member().is_some()
    }

    /// Called when a message from a separately bootstrapped group was dropped. A heartbeat still
    /// gets a reply, which the leader drops in turn. That tells the leader why a new member never
    /// catches up, so that it aborts the membership change (rule 381).
    #[cold]
    pub(crate) fn on_other_bootstrap(&mut self, message: &Message, out: &mut Effects) {
        let state = &mut self.state;
        if let Body::Heartbeat { .. } = message.body {
            state.send(message.from, state.empty_reply(), out);
        } else if let Body::HeartbeatReply { .. } = message.body
            && let Role::Leader(leader) = &mut self.role
        {
            leader.abort_join_of(state, message.from, out);
        }
    }

    /// `from` has answered the greeting, in this node's term.
    pub(crate) fn on_greeted(&mut self, from: NodeId, out: &mut Effects) {
        if self.state.must_greet(from) && self.state.membership().contains(from) {
            self.state.greeted_by.push(from);
            self.count_pre_vote(self.state.own(), true, out);
        }
    }
}

impl VoteTally {
    /// `Some(true)` if every voter has granted its vote, `Some(false)` if one has rejected the
    /// candidate, otherwise `None`.
    pub(crate) fn unanimity(&self, state: &NodeState) -> Option<bool> {
        let voters = state.membership().voters();
        if voters.iter().any(|voter| self.refused.contains(voter)) {
            return Some(false);
        }
        let has_granted =
            |voter: &NodeId| self.granted.contains_key(voter) && !state.must_greet(*voter);
        voters.iter().all(has_granted).then_some(true)
    }

    /// The reason why this election cannot be won, according to the answers so far. `None` if they
    /// show none.
    pub(crate) fn obstacle(&self, state: &NodeState) -> Option<Obstacle> {
        let membership = state.membership();
        if state.is_founding() {
            let has_answered =
                |voter: &NodeId| self.granted.contains_key(voter) || self.refused.contains(voter);
            let voters = membership.voters().iter().copied();
            let missing: BTreeSet<NodeId> = voters.filter(|voter| !has_answered(voter)).collect();
            return (!missing.is_empty()).then_some(Obstacle::FoundersMissing(missing));
        }
        let is_decided_without =
            quorum::has_majority(membership, |voter| !self.replaced.contains(&voter));
        (!is_decided_without).then(|| Obstacle::MajorityReplaced(self.replaced.clone()))
    }
}

impl Leader {
    /// The content of a new leader's first entry. Usually it is blank. The first leader of a group
    /// records the incarnations of the voters and the bootstrap ID.
    pub(crate) fn first_payload(&self, state: &mut NodeState) -> Payload {
        if !state.is_founding() {
            return Payload::Blank;
        }
        let incarnation_of = |node| match self.peers.get(&node) {
            Some(progress) => progress.incarnation,
            None => (node == state.id).then_some(state.incarnation),
        };
        let membership = state.membership();
        let known = membership.recording(incarnation_of);
        let known = known.unwrap_or_else(|| Membership::clone(membership));
        // A recovered group keeps its bootstrap ID. Only a new group draws one.
        let draw = || FoundingId::new(state.timers.random_number().max(1));
        let founding = known.founding().unwrap_or_else(draw);
        // The fallback is not expected: this membership has been encoded for the log before.
        Payload::membership(known.founded(founding)).unwrap_or(Payload::Blank)
    }
}
