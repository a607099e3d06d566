//! The model checker's main loop. It visits the group's states breadth first, so the first
//! violation that it finds has a shortest trace. States are interned, and each remembers its
//! parent, from which the counterexample is rebuilt.

mod liveness;

use raft_core::message::{Body, Message};

use super::action::{Action, ActionKind, ActionText, KINDS, place_of};
use super::bounds::{Bounds, NODES_MAX, Spent, Start};
use super::facts::{check_disks, note};
use super::network::{NOTHING, Parcel, Parcels};
use super::node::Node;
use super::report::{Progress, Report, SearchEnd, Violation};
use super::table::{Id, Table};
use super::turns::{Outcome, Turns};
use super::world::World;
use crate::check::{Broken, CheckResult, Checks};

/// All states that were found.
#[derive(Debug)]
pub(super) struct Search {
    bounds: Bounds,
    turns: Turns,
    parcels: Parcels,
    /// The distinct states of the checkers. `World::facts` is a number in this table.
    checks: Table<Checks>,
    /// A cache for `note`: the pairs of checker state and new facts that were checked already.
    noted: Table<(Id, Id)>,
    /// The checker state that each pair in `noted` led to.
    noted_to: Vec<Id>,
    worlds: Table<World>,
    /// The state from which each state was first reached. The first state refers to itself.
    parents: Vec<Id>,
    /// The states that `recovers` has checked already, reduced to what its result depends on: the
    /// nodes, and the snapshot transfers in flight.
    recovering: Table<([Id; NODES_MAX as usize], Vec<Id>)>,
    transitions: u64,
    actions: [u64; KINDS.len()],
    /// How often a leader has confirmed a read index at once, without a heartbeat round.
    reads_without_round: u64,
    elections_most: u64,
}

/// A property that an action violates in a state.
struct FailedAction {
    world: Id,
    action: Action,
    broken: Broken,
}

/// Progress is reported after this many extended states.
const PROGRESS_EVERY: u32 = 1 << 14;

impl Search {
    pub(super) fn new(bounds: &Bounds) -> Result<Self, Broken> {
        let bounds = Bounds {
            nodes: bounds.nodes.clamp(1, NODES_MAX),
            ..bounds.clone()
        };
        let mut search = Self {
            turns: Turns::default(),
            parcels: Parcels::new(),
            checks: Table::default(),
            noted: Table::default(),
            noted_to: Vec::new(),
            worlds: Table::default(),
            parents: Vec::new(),
            recovering: Table::default(),
            transitions: 0,
            actions: [0; KINDS.len()],
            reads_without_round: 0,
            elections_most: 0,
            bounds,
        };
        let first = search.first_world()?;
        search.recovers(&first)?;
        search.worlds.number(first);
        search.parents.push(0);
        Ok(search)
    }

    fn first_world(&mut self) -> Result<World, Broken> {
        let start = self.bounds.start;
        let (nodes, checks) = start.nodes(&self.bounds)?;
        let mut world = World {
            nodes: [0; NODES_MAX as usize],
            parcels: NOTHING,
            facts: self.checks.number(checks).0,
            lost: NOTHING,
            spent: Spent::default(),
            met: match start.is_uniform(&self.bounds) {
                true => 0,
                false => self.bounds.nodes,
            },
        };
        for (place, node) in (0..self.bounds.nodes).zip(nodes) {
            world.set_node(place, self.turns.number(node));
        }
        if start.has_leader() {
            self.elect_first(&mut world)?;
        }
        if start == Start::Deposed && self.bounds.voters() >= 3 {
            self.elect_last(&mut world)?;
        }
        Ok(world)
    }

    /// Searches until all states are visited or a bound is reached.
    pub(super) fn run(mut self, tell: &mut dyn FnMut(Progress)) -> Result<Report, Box<Violation>> {
        let (mut depth, mut level) = (0, 0..1);
        let end = loop {
            if depth == self.bounds.depth {
                break SearchEnd::Depth;
            }
            let states = self.worlds.len();
            for world in level.clone() {
                if let Err(failed) = self.extend(world) {
                    return Err(Box::new(self.violation(failed)));
                }
                if world % PROGRESS_EVERY == 0 {
                    let states = self.worlds.len();
                    tell(Progress { depth, states });
                }
                if self.worlds.len() > self.bounds.states_max {
                    return Ok(self.report(depth, SearchEnd::CutOff));
                }
            }
            if self.worlds.len() == states {
                break SearchEnd::Complete;
            }
            level = level.end..Id::try_from(self.worlds.len()).unwrap_or(Id::MAX);
            depth += 1;
        };
        Ok(self.report(depth, end))
    }

    /// Tries every possible action in a state.
    fn extend(&mut self, id: Id) -> Result<(), FailedAction> {
        let Some(world) = self.worlds.get(id).copied() else {
            return Ok(());
        };
        for action in self.actions_in(&world) {
            let failed = |broken| FailedAction {
                world: id,
                action,
                broken,
            };
            let Some(next) = self.after(&world, action).map_err(failed)? else {
                continue;
            };
            self.transitions += 1;
            if let Some(count) = self.actions.get_mut(action.what.kind()) {
                *count += 1;
            }
            self.reads_without_round += u64::from(self.confirms_at_once(&world, action, &next));
            if self.worlds.number(next).1 {
                self.parents.push(id);
                self.recovers(&next).map_err(failed)?;
            }
        }
        Ok(())
    }

    /// Whether the action delivers a `ReadIndex` request that the leader confirms in the same step.
    fn confirms_at_once(&self, before: &World, action: Action, after: &World) -> bool {
        let body = |parcel: Id| match self.parcels.get(parcel)? {
            Parcel::Message(message) => Some(&message.body),
            Parcel::Snapshot { .. } | Parcel::SnapshotArrived { .. } => None,
        };
        let confirms = |parcel: &Id| {
            matches!(
                body(*parcel),
                Some(Body::ReadIndexReply { index: Some(_), .. })
            )
        };
        let confirmations =
            |world: &World| self.parcels.iter(world.parcels).filter(confirms).count();

        let ActionKind::Arrives(parcel) = action.what else {
            return false;
        };
        matches!(body(parcel), Some(Body::ReadIndex { .. }))
            && confirmations(after) > confirmations(before)
    }

    fn actions_in(&self, world: &World) -> Vec<Action> {
        let mut actions = Vec::new();
        let node = |id| self.turns.node(id);
        world.actions(&self.bounds, &self.parcels, node, &mut actions);
        actions
    }

    /// The state after an action. `None` if the action changes nothing.
    fn after(&mut self, world: &World, action: Action) -> Result<Option<World>, Broken> {
        let mut next = *world;
        let outcome = self.turn(&mut next, action)?;
        if next == *world {
            return Ok(None);
        }
        let asks = |parcel: &Id| match self.parcels.get(*parcel) {
            Some(Parcel::Message(message)) => matches!(message.body, Body::PreVote { .. }),
            Some(Parcel::Snapshot { .. } | Parcel::SnapshotArrived { .. }) | None => false,
        };
        if !self.bounds.pre_votes && outcome.sent.iter().any(asks) {
            self.poll(world, &mut next, action.actor)?;
        }
        if matches!(action.what, ActionKind::LosesDisk | ActionKind::GetsOldCopy) {
            next.lost = self.parcels.with(next.lost, world.node(action.actor));
        }
        next.spend(action, &self.bounds);
        Ok(Some(next))
    }

    /// As `step`, and adds the node's messages to the network.
    fn turn(&mut self, world: &mut World, action: Action) -> Result<Outcome, Broken> {
        let outcome = self.step(world, action)?;
        for parcel in &outcome.sent {
            world.parcels = self.parcels.with(world.parcels, *parcel);
        }
        Ok(outcome)
    }

    /// One node receives an event, and the properties are checked. The caller decides what happens
    /// to the node's messages.
    fn step(&mut self, world: &mut World, action: Action) -> Result<Outcome, Broken> {
        let Action { actor, what } = action;
        let before = world.node(actor);
        let outcome = self
            .turns
            .take(before, what, &self.bounds, &mut self.parcels)?;
        world.set_node(actor, outcome.node);
        if let Some(facts) = outcome.facts {
            world.facts = self.note(world.facts, outcome.node, facts)?;
            if outcome.concerns_disks {
                self.check_disks(world, outcome.node, facts)?;
            }
        }
        Ok(outcome)
    }

    /// Checks the `facts` of a step of `node` against the checker state `checks`, and returns the
    /// next checker state.
    fn note(&mut self, checks: Id, node: Id, facts: Id) -> Result<Id, Broken> {
        if let Some(known) = self.noted.find(&(checks, facts))
            && let Some(after) = self.noted_to.get(usize::try_from(known).unwrap_or(0))
        {
            return Ok(*after);
        }
        let mut after = self.checks.get(checks).cloned().unwrap_or_default();
        if let Some(node) = self.turns.node(node) {
            note(&mut after, node, self.turns.facts(facts))?;
        }
        self.elections_most = self.elections_most.max(after.elections());
        let (after, _) = self.checks.number(after);
        self.noted.number((checks, facts));
        self.noted_to.push(after);
        Ok(after)
    }

    fn check_disks(&self, world: &World, node: Id, facts: Id) -> CheckResult {
        let Some(node) = self.turns.node(node) else {
            return Ok(());
        };
        let find = |id| self.turns.node(world.node(place_of(id, &self.bounds)?));
        let lost = self.parcels.iter(world.lost);
        let lost: Vec<&Node> = lost.filter_map(|id| self.turns.node(id)).collect();
        let mut facts = self.turns.facts(facts).iter();
        facts.try_for_each(|fact| check_disks(node, fact, find, &lost))
    }

    /// Answers the pre-votes that a node has just requested, within the same action, to keep the
    /// state space small. All nodes are asked, and then the node receives the grants. Rejections
    /// are sent like other messages.
    fn poll(&mut self, before: &World, world: &mut World, actor: u8) -> CheckResult {
        let asked = self.take_back(before, world, |body| matches!(body, Body::PreVote { .. }));
        for question in asked {
            let to = self.parcels.addressee(question);
            let Some(voter) = to.and_then(|to| place_of(to, &self.bounds)) else {
                continue;
            };
            let unasked = *world;
            let action = |actor, parcel| Action {
                actor,
                what: ActionKind::Arrives(parcel),
            };
            self.turn(world, action(voter, question))?;
            let is_grant = |body: &Body| matches!(body, Body::PreVoteReply { granted: true, .. });
            for grant in self.take_back(&unasked, world, is_grant) {
                self.turn(world, action(actor, grant))?;
            }
        }
        Ok(())
    }

    /// Removes from the network the messages that were sent since `before` and match `is_wanted`,
    /// and returns them in the order of their numbers.
    fn take_back(
        &mut self,
        before: &World,
        world: &mut World,
        is_wanted: impl Fn(&Body) -> bool,
    ) -> Vec<Id> {
        let known: Vec<Id> = self.parcels.iter(before.parcels).collect();
        let mut sent: Vec<Id> = self.parcels.iter(world.parcels).collect();
        sent.reverse();
        let is_new = |parcel: &Id| !known.contains(parcel);
        let wanted: Vec<Id> = sent
            .iter()
            .copied()
            .filter(is_new)
            .filter(|parcel| match self.parcels.get(*parcel) {
                Some(Parcel::Message(Message { body, .. })) => is_wanted(body),
                Some(Parcel::Snapshot { .. } | Parcel::SnapshotArrived { .. }) | None => false,
            })
            .collect();
        sent.retain(|parcel| !wanted.contains(parcel));
        world.parcels = sent
            .into_iter()
            .fold(NOTHING, |set, parcel| self.parcels.with(set, parcel));
        wanted
    }

    fn report(&self, depth: u32, end: SearchEnd) -> Report {
        let (node_states, turns) = self.turns.counts();
        let committed = (0..self.checks.len()).filter_map(|id| {
            let checks = self.checks.get(Id::try_from(id).ok()?)?;
            Some(checks.committed().get())
        });
        let mut actions: Vec<_> = KINDS.into_iter().zip(self.actions).collect();
        actions.push((
            "deliveries that confirm a read without a round",
            self.reads_without_round,
        ));
        Report {
            bounds: self.bounds.clone(),
            states: self.worlds.len(),
            transitions: self.transitions,
            depth,
            end,
            node_states,
            turns,
            messages: self.parcels.len(),
            elections_most: self.elections_most,
            committed_most: committed.max().unwrap_or(0),
            actions,
            bytes: self.turns.bytes()
                + self.parcels.bytes()
                + self.worlds.bytes()
                + self.noted.bytes()
                + self.parents.capacity() * size_of::<Id>(),
        }
    }

    fn violation(&mut self, failed: FailedAction) -> Violation {
        let FailedAction {
            world,
            action,
            broken,
        } = failed;
        let mut path = vec![world];
        while let Some(first) = path.last().copied()
            && let Some(parent) = self.parents.get(usize::try_from(first).unwrap_or(0))
            && *parent != first
        {
            path.push(*parent);
        }
        path.reverse();
        let pairs = path.iter().zip(path.iter().skip(1));
        let mut trace: Vec<String> = pairs.map(|(from, to)| self.told(*from, *to)).collect();
        trace.push(ActionText(action, &self.parcels).to_string());
        Violation {
            property: broken.property,
            detail: broken.detail,
            trace,
        }
    }

    /// Describes the action between two states, and the node's state after it.
    fn told(&mut self, from: Id, to: Id) -> String {
        let worlds = (self.worlds.get(from).copied(), self.worlds.get(to).copied());
        let (Some(before), Some(after)) = worlds else {
            return String::new();
        };
        let mut actions = self.actions_in(&before).into_iter();
        let leads_there = |action: &Action| matches!(self.after(&before, *action), Ok(Some(next)) if next == after);
        let Some(action) = actions.find(leads_there) else {
            return String::new();
        };
        let node = self.turns.node(after.node(action.actor));
        let state = node.map(Node::describe).unwrap_or_default();
        format!("{}. {state}", ActionText(action, &self.parcels))
    }
}
