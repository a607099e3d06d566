//! A cache of the steps of single nodes. A step's result depends only on the node's state and the
//! action. So it is computed once, however many states of the group contain that node state.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::action::ActionKind;
use super::bounds::Bounds;
use super::facts;
use super::network::Parcels;
use super::node::{Fact, Node, Turn};
use super::table::{Id, Table};
use crate::check::{Broken, panic_text};

/// All states of nodes, and the steps between them.
#[derive(Debug, Default)]
pub(super) struct Turns {
    fingerprints: Table<u128>,
    nodes: Vec<Node>,
    /// The pairs of node state and action that were computed. `outcomes` has their results, in the
    /// same order.
    known: Table<(Id, ActionKind)>,
    outcomes: Vec<Outcome>,
    facts: Vec<Vec<Fact>>,
}

/// The result of a step.
#[derive(Clone, Debug)]
pub(super) struct Outcome {
    /// The node's next state.
    pub(super) node: Id,
    pub(super) sent: Box<[Id]>,
    /// The number of its set of facts. `None` if there are no facts.
    pub(super) facts: Option<Id>,
    /// Whether a fact must be compared with the disks of other nodes.
    pub(super) concerns_disks: bool,
}

impl Turns {
    /// The number of a node's state.
    pub(super) fn number(&mut self, node: Node) -> Id {
        let (id, is_new) = self.fingerprints.number(node.fingerprint());
        if is_new {
            self.nodes.push(node);
        }
        id
    }

    pub(super) fn node(&self, id: Id) -> Option<&Node> {
        self.nodes.get(usize::try_from(id).ok()?)
    }

    pub(super) fn facts(&self, id: Id) -> &[Fact] {
        let facts = usize::try_from(id).ok().and_then(|id| self.facts.get(id));
        facts.map_or(&[], Vec::as_slice)
    }

    /// The result of the event `what` in this state.
    ///
    /// # Errors
    /// A violated property. A panic of the core is one, too.
    pub(super) fn take(
        &mut self,
        node: Id,
        what: ActionKind,
        bounds: &Bounds,
        parcels: &mut Parcels,
    ) -> Result<Outcome, Broken> {
        if let Some(known) = self.known.find(&(node, what))
            && let Some(outcome) = self.outcomes.get(usize::try_from(known).unwrap_or(0))
        {
            return Ok(outcome.clone());
        }
        let (Some(before), Some(stimulus)) = (self.node(node), what.stimulus(parcels, bounds))
        else {
            return Ok(Outcome::nothing(node));
        };
        let turn = catch_unwind(AssertUnwindSafe(|| Turn::take(before, stimulus, bounds)));
        let turn = turn.unwrap_or_else(|panic| {
            Err(Broken {
                property: "no panic",
                detail: panic_text(&*panic),
            })
        })?;
        let outcome = self.outcome(turn, parcels);
        self.known.number((node, what));
        self.outcomes.push(outcome.clone());
        Ok(outcome)
    }

    fn outcome(&mut self, turn: Turn, parcels: &mut Parcels) -> Outcome {
        let Turn {
            node, sent, facts, ..
        } = turn;
        let concerns_disks = facts.iter().any(facts::concerns_disks);
        let facts = (!facts.is_empty()).then(|| {
            self.facts.push(facts);
            Id::try_from(self.facts.len() - 1).unwrap_or(Id::MAX)
        });
        let sent = sent.into_iter().map(|parcel| parcels.number(parcel));
        Outcome {
            node: self.number(node),
            sent: sent.collect(),
            facts,
            concerns_disks,
        }
    }

    /// The number of states of nodes, and of computed steps.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.nodes.len(), self.outcomes.len())
    }

    pub(super) fn bytes(&self) -> usize {
        self.fingerprints.bytes()
            + self.known.bytes()
            + self.outcomes.capacity() * size_of::<Outcome>()
    }
}

impl Outcome {
    fn nothing(node: Id) -> Self {
        Self {
            node,
            sent: Box::default(),
            facts: None,
            concerns_disks: false,
        }
    }
}
