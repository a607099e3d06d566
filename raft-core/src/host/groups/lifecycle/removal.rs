//! Finds out that this host has been removed from a group, so that it can delete its replica. It
//! learns that from the replica's own log, or by asking the members.
//!
//! A member's claim is not enough, because its host may have restarted from an old disk and forked
//! the history. So the question names entries of the replica's log, and the member compares them
//! with its own (rule 198).

use std::sync::Arc;

use crate::host::groups::deletion::{Evidence, RemovalSource};
use crate::host::groups::driver::Driver;
use crate::host::groups::links::NEIGHBORS_MAX;
use crate::host::groups::slots::Hosted;
use crate::host::groups::state::Groups;
use crate::host::link::notice::{Notice, Removal};
use crate::id::{ChainLink, GroupId, LogIndex, NodeId};
use crate::membership::{Membership, Peer};

/// The number of groups whose members a host remembers after its own removal, in order to refer
/// other removed replicas to them. It can be small, because a cluster's directory knows the members
/// of all groups.
const LEFT_MAX: usize = 1_024;
/// The number of hosts outside its own membership (*strangers*) that a replica asks at a time.
const STRANGERS_MAX: usize = 9;
/// The link with such a host stays for this many election timeouts.
const STRANGER_TIMEOUTS: u32 = 20;

impl<D: Driver> Groups<D> {
    /// Asks the members whether this replica is still one of them.
    pub(in crate::host::groups) fn ask_members(&mut self, hosted: &Hosted<D::Workers>) {
        for peer_state in &hosted.peer_states {
            self.ask_member(hosted, peer_state.peer);
        }
    }

    pub(in crate::host::groups) fn ask_member(
        &mut self,
        hosted: &Hosted<D::Workers>,
        peer: NodeId,
    ) {
        let history = hosted.replica.raft().history();
        let question = Notice::AskAfter {
            committed: history.committed,
            last: history.last,
        };
        self.notify(peer, hosted.group, question);
    }

    pub(in crate::host::groups) fn on_ask_after(
        &mut self,
        from: NodeId,
        group: GroupId,
        committed: ChainLink,
        last: ChainLink,
    ) {
        let removal = self.slots.running(group).and_then(|hosted| {
            let raft = hosted.replica.raft();
            let as_of = raft.absent_as_of(from)?;
            let may_continue = raft.holds(committed) != Some(false);
            may_continue.then(|| Notice::RemovedAfter {
                removal: Removal {
                    founding: hosted.founding(),
                    epoch: hosted.epoch,
                    as_of,
                },
                membership: raft.history().committed_membership,
                holds: (raft.holds(last) == Some(true)).then_some(last),
            })
        });
        let answer = removal.or_else(|| self.referral(from, group));
        self.answer_question(from, group, answer);
    }

    pub(super) fn remember_members(&mut self, group: GroupId, last: Option<Arc<Membership>>) {
        let left = &mut self.agenda.left;
        if left.len() == LEFT_MAX {
            left.pop_front();
        }
        left.extend(last.map(|membership| (group, membership)));
    }

    /// Refers `asker` to the group's last known voters, if this host has left the group too. It
    /// cannot answer by itself, because only a log proves a removal.
    fn referral(&self, asker: NodeId, group: GroupId) -> Option<Notice> {
        self.tombstones
            .get(&group)
            .filter(|tombstone| !tombstone.is_destruction())?;
        let (_, last) = self.agenda.left.iter().rfind(|(id, _)| *id == group)?;
        let voters = last.voters().iter().filter_map(|id| last.peer(*id));
        let voters = voters
            .take(STRANGERS_MAX)
            .map(|voter| (voter.id, voter.address));
        (!last.contains(asker)).then(|| Notice::AskThese(voters.collect()))
    }

    /// Asks the hosts that `from` has referred this replica to. Only a member's referral is
    /// followed, because those of strangers could go round in a circle.
    pub(in crate::host::groups) fn on_referral(
        &mut self,
        from: NodeId,
        group: GroupId,
        members: Vec<(NodeId, String)>,
    ) {
        let hosted = self.slots.running(group);
        if !hosted.is_some_and(|hosted| hosted.peer_states.iter().any(|state| state.peer == from)) {
            return;
        }
        let peers = members
            .into_iter()
            .map(|(id, address)| Peer { id, address });
        self.ask_strangers(group, &Vec::from_iter(peers));
    }

    /// Lets a replica without a leader ask hosts that are not in its own membership.
    pub(in crate::host) fn ask_strangers(&mut self, group: GroupId, peers: &[Peer]) {
        let hosted = self.slots.running(group);
        let Some(key) = hosted
            .filter(|hosted| hosted.counted.leader.is_none())
            .map(|hosted| hosted.key)
        else {
            return;
        };
        let until = self.now + STRANGER_TIMEOUTS * self.settings.config.election_timeout;
        self.visit(key, |groups, hosted| {
            for peer in peers.iter().take(STRANGERS_MAX) {
                let is_stranger = peer.id != groups.id() && hosted.peer_state(peer.id).is_none();
                let may_link = groups.neighbors.len() < NEIGHBORS_MAX
                    && groups.settings.address_form.check(&peer.address).is_ok();
                if !is_stranger || !may_link {
                    continue;
                }
                groups.has_new_addresses |= groups.neighbor(peer.id).learn_address(&peer.address);
                groups.neighbor(peer.id).asked_until = Some(until);
                groups.ask_member(hosted, peer.id);
            }
        });
    }

    fn answer_question(&mut self, peer: NodeId, group: GroupId, removal: Option<Notice>) {
        if let Some(notice) = removal.or_else(|| self.destruction_notice(group)) {
            self.notify(peer, group, notice);
        }
    }

    pub(in crate::host::groups) fn on_removed_after(
        &mut self,
        group: GroupId,
        removal: Removal,
        membership: LogIndex,
        holds: Option<ChainLink>,
    ) {
        if let Some(key) = self.slots.running(group).map(|hosted| hosted.key) {
            let source = RemovalSource::Member { membership, holds };
            self.delete_on(key, &Evidence::Removal(removal, source));
        }
    }

    /// At the end of an event loop iteration: deletes the replica if its leader's snapshot or its
    /// own log has its removal. In the second case it waits until the removal is applied, so that
    /// its callers get their answers first.
    pub(in crate::host::groups) fn review_removal(&mut self, hosted: &mut Hosted<D::Workers>) {
        if hosted.replica.take_left_out() {
            self.delete_running_on(hosted, &Evidence::LeftOut);
            return;
        }

        let raft = hosted.replica.raft();
        if !hosted.is_member
            && let Some(as_of) = raft.absent_as_of(self.id())
            && hosted.replica.applied() >= as_of.index
        {
            let removal = Removal {
                founding: raft.founding(),
                epoch: hosted.epoch,
                as_of,
            };
            self.delete_running_on(hosted, &Evidence::Removal(removal, RemovalSource::OwnLog));
        }
    }
}
