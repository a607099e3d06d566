//! The model's liveness check: from every state, the group must commit again once its faults have
//! ended.
//!
//! The check runs one fair schedule. The messages in flight are lost, every later one arrives, and
//! election timeouts expire in turn until there is a leader. The safety properties are checked on the way,
//! so these runs also reach deeper than the search.

use std::collections::VecDeque;
use std::ops::Range;

use raft_core::id::LogId;
use raft_core::internal::sim::Contact;
use raft_core::membership::Membership;

use super::super::action::{Action, ActionKind, place_of};
use super::super::bounds::Start;
use super::super::network::Parcel;
use super::super::node::Node;
use super::super::table::Id;
use super::super::world::World;
use super::Search;
use crate::check::{Broken, CheckResult, broken};

const PROPERTY: &str = "liveness";
/// The number of rounds in which a group must recover. Each has one election timeout or heartbeat.
const ROUNDS_MAX: u8 = 60;
/// The number of rounds after which a leadership transfer times out.
const TRANSFER_ROUNDS: u8 = 4;
/// The number of actions after which the check concludes that the nodes never stop sending
/// messages.
const ACTIONS_MAX: usize = 10_000;
/// The command that the group must apply. The search itself numbers its commands from 0.
const COMMAND: u8 = u8::MAX;

impl Search {
    /// Checks that the group recovers from `world`, if the bounds ask for the liveness check.
    pub(super) fn recovers(&mut self, world: &World) -> CheckResult {
        if !self.bounds.liveness {
            return Ok(());
        }
        // A transport reports the end of every snapshot transfer, so snapshots and their
        // acknowledgements are delivered, unlike the other messages in flight.
        let is_transfer = |id: &Id| !matches!(self.parcels.get(*id), Some(Parcel::Message(_)));
        let transfers: Vec<Id> = self
            .parcels
            .iter(world.parcels)
            .filter(is_transfer)
            .collect();
        if !self.recovering.number((world.nodes, transfers.clone())).1 {
            return Ok(());
        }
        let mut world = *world;
        self.run_calmly(&mut world, &transfers).map_err(|broken| {
            let states: Vec<String> = self.group(&world).map(Node::describe).collect();
            let (detail, states) = (broken.detail, states.join(". "));
            Broken {
                property: broken.property,
                detail: format!("after this trace all faults end, and {detail}. {states}"),
            }
        })
    }

    /// Lets the first node win an election, and tell all nodes that its entry is committed.
    pub(super) fn elect_first(&mut self, world: &mut World) -> CheckResult {
        self.settle(world, [action(0, ActionKind::Timeout)])?;
        self.settle(world, [action(0, ActionKind::Heartbeat)])
    }

    /// Lets the smallest quorum of the last voters elect the last one, unnoticed by the other nodes.
    pub(super) fn elect_last(&mut self, world: &mut World) -> CheckResult {
        let voters = self.bounds.voters();
        let quorum = (voters - 1) / 2..voters;
        // Each voter rejects pre-votes until its own election timeout has expired, so all of them
        // must time out.
        for place in quorum.clone() {
            self.settle_among(&quorum, world, [action(place, ActionKind::Timeout)])?;
        }
        Ok(())
    }

    /// Runs the fault-free schedule from `world`, after delivering the snapshot `transfers` in
    /// flight. Fails unless the group recovers or has lost a quorum of disks.
    fn run_calmly(&mut self, world: &mut World, transfers: &[Id]) -> CheckResult {
        self.end_wrong_contacts(world)?;
        self.report_losses(world)?;
        let arrivals = transfers.iter().filter_map(|id| self.arrival(*id));
        self.settle(world, arrivals.collect::<Vec<_>>())?;

        let (mut proposed, mut turn) = (None::<LogId>, 0);
        for round in 1..=ROUNDS_MAX {
            let Some((place, leader)) = self.leader(world) else {
                if self.has_lost_quorum(world) && turn >= 2 * self.bounds.nodes {
                    return Ok(());
                }
                self.settle(
                    world,
                    [action(turn % self.bounds.nodes, ActionKind::Timeout)],
                )?;
                turn += 1;
                continue;
            };

            let before = leader.raft.status_brief();
            if proposed.is_none_or(|entry| entry.term != before.term) {
                let sent = self
                    .step(world, action(place, ActionKind::Proposes(COMMAND)))?
                    .sent;
                let last = self
                    .node(world, place)
                    .map(|node| node.raft.status_brief().last);
                proposed = last.filter(|last| *last != before.last);
                let arrivals = sent.iter().filter_map(|id| self.arrival(*id));
                self.settle(world, arrivals.collect::<Vec<_>>())?;
            }

            self.settle(world, [action(place, ActionKind::Heartbeat)])?;
            if proposed.is_some_and(|entry| self.has_recovered(world, entry)) {
                return Ok(());
            }

            // On the model's clocks an election timeout deposes any leader, and a new election would hide a
            // leader that is stuck. So only a leadership transfer gets to time out.
            let brief = self.node(world, place).map(|node| node.raft.status_brief());
            if round % TRANSFER_ROUNDS == 0 && brief.is_some_and(|brief| brief.is_transferring) {
                self.settle(world, [action(place, ActionKind::Timeout)])?;
            }
        }

        match self.has_lost_quorum(world) {
            true => Ok(()),
            false => broken(
                PROPERTY,
                format!("the group does not recover in {ROUNDS_MAX} rounds"),
            ),
        }
    }

    /// Tells the leader that its messages in flight were lost, in a search from `Start::RivalJump`.
    /// On the model's clocks no append is ever overdue, so a leader normally notices a loss only
    /// when it sends its next command. But after a jump entry (see `check/jumps.rs`) it accepts no
    /// commands.
    fn report_losses(&mut self, world: &mut World) -> CheckResult {
        let has_jump = self.bounds.start == Start::RivalJump;
        let Some((leader, _)) = self.leader(world).filter(|_| has_jump) else {
            return Ok(());
        };
        for peer in (0..self.bounds.nodes).filter(|peer| *peer != leader) {
            self.step(world, action(leader, ActionKind::LearnsOfLoss(peer)))?;
        }
        Ok(())
    }

    /// Resets every node's view of its peers to `Contact::Plain`. A real host's view may be wrong
    /// only for a limited time.
    fn end_wrong_contacts(&mut self, world: &mut World) -> CheckResult {
        if world.spent.contacts == 0 {
            return Ok(());
        }
        let nodes = self.bounds.nodes;
        for actor in 0..nodes {
            for peer in (0..nodes).filter(|peer| *peer != actor) {
                self.step(
                    world,
                    action(actor, ActionKind::LearnsContact(peer, Contact::Plain)),
                )?;
            }
        }
        Ok(())
    }

    /// Takes these actions, and then delivers messages and completes jobs until none is left.
    fn settle(
        &mut self,
        world: &mut World,
        first: impl IntoIterator<Item = Action>,
    ) -> CheckResult {
        self.settle_among(&(0..self.bounds.nodes), world, first)
    }

    /// As [`settle`](Self::settle), but messages to other nodes than those at `places` are lost.
    fn settle_among(
        &mut self,
        places: &Range<u8>,
        world: &mut World,
        first: impl IntoIterator<Item = Action>,
    ) -> CheckResult {
        let mut queue = VecDeque::from_iter(first);
        for _ in 0..ACTIONS_MAX {
            let next = queue.pop_front();
            let job = || (0..self.bounds.nodes).find_map(|place| self.job(world, place));
            let Some(next) = next.or_else(job) else {
                return Ok(());
            };
            let sent = self.step(world, next)?.sent;
            let arrivals = sent.iter().filter_map(|id| self.arrival(*id));
            queue.extend(arrivals.filter(|action| places.contains(&action.actor)));
        }
        broken(
            PROPERTY,
            "the nodes exchange messages without end".to_owned(),
        )
    }

    fn arrival(&self, parcel: Id) -> Option<Action> {
        let place = place_of(self.parcels.addressee(parcel)?, &self.bounds)?;
        Some(action(place, ActionKind::Arrives(parcel)))
    }

    /// The next job of a node's disk or state machine.
    fn job(&self, world: &World, place: u8) -> Option<Action> {
        let node = self.node(world, place)?;
        let sync = (node.unsynced() > 0).then_some(ActionKind::SyncsAll);
        let what = sync.or(node.has_tasks().then_some(ActionKind::MachineWorks))?;
        Some(action(place, what))
    }

    /// Whether no membership change is in progress, the membership records every voter's current
    /// incarnation, and every member has applied `entry`.
    fn has_recovered(&self, world: &World, entry: LogId) -> bool {
        let Some((_, leader)) = self.leader(world) else {
            return false;
        };
        let membership = leader.raft.membership();
        let mut members = self
            .group(world)
            .filter(|node| membership.contains(node.id));
        let is_settled = membership.goal().is_none() && !membership.is_joint();
        let has_recovered = |node: &Node| {
            let lacks_vote =
                membership.is_voter(node.id) && !membership.admits(node.id, node.incarnation());
            !lacks_vote && node.applied() >= entry.index
        };
        is_settled && leader.raft.status_brief().term == entry.term && members.all(has_recovered)
    }

    /// Whether lost disks excuse a group that does not recover: in some node's membership, the
    /// voters whose votes still count do not form a quorum. Only an operator can recover such a
    /// group. Without membership changes, the loss of a minority is never an excuse, whatever the
    /// memberships say.
    fn has_lost_quorum(&self, world: &World) -> bool {
        let lacks_quorum = |membership: &Membership| {
            let has_vote = |node: &Node| match membership.incarnation(node.id) {
                Some(recorded) => recorded == node.incarnation(),
                // No incarnation is recorded. The first election counts votes by node ID, and a
                // learner's incarnation is recorded when it is promoted.
                None => {
                    node.disks_lost == 0
                        && (membership.is_founding() || !membership.is_voter(node.id))
                }
            };
            let goal = membership.goal().map(|goal| &goal.voters);
            let halves = [membership.voters(), membership.outgoing()].into_iter();
            halves.chain(goal).any(|half| {
                let voters = self.group(world).filter(|node| half.contains(&node.id));
                !half.is_empty() && voters.filter(|node| has_vote(node)).count() * 2 <= half.len()
            })
        };
        let bounds = &self.bounds;
        let keeps_members = [bounds.changes, bounds.readditions, bounds.joint_changes] == [0; 3];
        match self.group(world).filter(|node| node.disks_lost > 0).count() {
            0 => false,
            lost if keeps_members && lost * 2 < usize::from(bounds.voters()) => false,
            lost if lost == usize::from(self.bounds.nodes) => true,
            _ => self
                .group(world)
                .any(|node| lacks_quorum(&node.raft.membership())),
        }
    }

    /// The leader of the latest term, with its position.
    fn leader(&self, world: &World) -> Option<(u8, &Node)> {
        let leaders = (0..self.bounds.nodes)
            .zip(self.group(world))
            .filter(|(_, node)| node.is_leader());
        leaders.max_by_key(|(_, node)| node.raft.status_brief().term)
    }

    fn group(&self, world: &World) -> impl Iterator<Item = &Node> {
        (0..self.bounds.nodes).filter_map(|place| self.node(world, place))
    }

    fn node(&self, world: &World, place: u8) -> Option<&Node> {
        self.turns.node(world.node(place))
    }
}

const fn action(actor: u8, what: ActionKind) -> Action {
    Action { actor, what }
}
