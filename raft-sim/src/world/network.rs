//! Decides the fate of each message between two nodes: whether it is lost, duplicated or delayed,
//! and which links are cut in one direction or both. `transport.rs` carries that out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::id::NodeId;
use raft_core::time::Timestamp;

use super::lanes::Lanes;
use crate::plan::Plan;
use crate::plan::bandwidth::Bandwidth;
use crate::rng::{Chance, Stream};

/// A fault of the lane for entries and forwarded commands on one link. Heartbeats and votes pass.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum LinkFault {
    /// It loses the messages of more than this many bytes.
    LosesAbove(usize),
    /// It loses all messages.
    LaneDown,
    /// It carries this many bytes a second.
    Slow(u64),
}

/// Decides whether and when each message arrives.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    chance: Chance,
    cut: BTreeSet<(NodeId, NodeId)>,
    /// The nodes that were cut off by a targeted fault.
    victims: BTreeSet<NodeId>,
    /// The unstable links. `is_flapped` tells whether they are broken now.
    flapping: BTreeSet<(NodeId, NodeId)>,
    is_flapped: bool,
    pub(crate) lanes: Lanes,
    pub(crate) link_faults: BTreeMap<(NodeId, NodeId), LinkFault>,
    /// The latest arrival time on each link so far.
    newest: BTreeMap<(NodeId, NodeId), Timestamp>,
    /// Whether the faults have ended.
    pub(crate) is_healed: bool,
    pub(crate) lost: u64,
    pub(crate) repeated: u64,
    pub(crate) delayed: u64,
    pub(crate) reordered: u64,
}

impl Network {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            chance: Chance::new(seed, Stream::Network),
            cut: BTreeSet::new(),
            victims: BTreeSet::new(),
            flapping: BTreeSet::new(),
            is_flapped: false,
            lanes: Lanes::default(),
            link_faults: BTreeMap::new(),
            newest: BTreeMap::new(),
            is_healed: false,
            lost: 0,
            repeated: 0,
            delayed: 0,
            reordered: 0,
        }
    }

    pub(crate) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        let link = (from, to);
        self.cut.contains(&link) || (self.is_flapped && self.flapping.contains(&link))
    }

    /// Whether the fault of a link loses a message of this size, which is not a control message.
    pub(crate) fn loses(&self, from: NodeId, to: NodeId, bytes: usize) -> bool {
        match self.link_faults.get(&(from, to)) {
            Some(LinkFault::LosesAbove(bytes_max)) => bytes > *bytes_max,
            Some(LinkFault::LaneDown) => true,
            Some(LinkFault::Slow(_)) | None => false,
        }
    }

    /// The speed of one link, if `usual` is that of the others.
    pub(crate) fn bandwidth(&self, from: NodeId, to: NodeId, usual: Bandwidth) -> Bandwidth {
        match self.link_faults.get(&(from, to)) {
            Some(LinkFault::Slow(bytes)) => Bandwidth {
                entries: Some(*bytes),
                ..usual
            },
            _ => usual,
        }
    }

    /// Records that a message sent now arrives at `arrives`, which may be before an earlier message.
    pub(crate) fn note_order(&mut self, from: NodeId, to: NodeId, arrives: Timestamp) {
        let newest = self.newest.entry((from, to)).or_insert(arrives);
        if arrives < *newest {
            self.reordered += 1;
        }
        *newest = arrives.max(*newest);
    }

    /// Makes the links between `node` and the others unstable, or, with `one_way`, only the direction to
    /// `node`.
    pub(crate) fn flap(&mut self, node: NodeId, others: &[NodeId], one_way: bool) {
        for other in others.iter().filter(|other| **other != node) {
            self.flapping.insert((*other, node));
            if !one_way {
                self.flapping.insert((node, *other));
            }
        }
    }

    /// Breaks or heals the unstable links.
    pub(crate) fn turn_flapping(&mut self) {
        self.is_flapped = !self.is_flapped;
    }

    pub(crate) fn end_flapping(&mut self) {
        self.flapping.clear();
        self.is_flapped = false;
    }

    /// The number of times that the next message arrives: never, once or twice.
    pub(crate) fn copies(&mut self, plan: &Plan, from: NodeId, to: NodeId) -> usize {
        if self.is_cut(from, to) || (!self.is_healed && self.chance.happens(plan.loss)) {
            self.lost += 1;
            return 0;
        }
        if !self.is_healed && self.chance.happens(plan.duplication) {
            self.repeated += 1;
            return 2;
        }
        1
    }

    /// The delay of one transmission.
    pub(crate) fn delay(&mut self, plan: &Plan) -> Duration {
        let (low, high) = plan.latency;
        if !self.is_healed && self.chance.happens(plan.long_delay) {
            self.delayed += 1;
            return self
                .chance
                .duration(high, 10 * plan.config.election_timeout);
        }
        self.chance.duration(low, high)
    }

    /// Cuts the cluster in two, or cuts random links, in one direction or both. Returns whether it was only
    /// one direction.
    pub(crate) fn cut_some(&mut self, nodes: &[NodeId]) -> bool {
        let is_split = self.chance.coin();
        let one_way = self.chance.happens(300_000);
        let left: BTreeSet<NodeId> = nodes
            .iter()
            .copied()
            .filter(|_| self.chance.coin())
            .collect();
        for from in nodes {
            for to in nodes {
                let is_cut = if is_split {
                    left.contains(from) && !left.contains(to)
                } else {
                    self.chance.happens(250_000)
                };
                if is_cut && from != to {
                    self.cut.insert((*from, *to));
                    if !one_way {
                        self.cut.insert((*to, *from));
                    }
                }
            }
        }
        one_way
    }

    /// Drops all messages from `from` to `to`.
    pub(crate) fn cut_link(&mut self, from: NodeId, to: NodeId) {
        self.cut.insert((from, to));
    }

    /// Cuts the links between a node and these others, in both directions.
    pub(crate) fn cut_off(&mut self, victim: NodeId, others: impl Iterator<Item = NodeId>) {
        self.victims.insert(victim);
        for other in others.filter(|other| *other != victim) {
            self.cut.insert((victim, other));
            self.cut.insert((other, victim));
        }
    }

    /// Restores all links. Returns the nodes that were cut off by a targeted fault.
    pub(crate) fn heal(&mut self) -> BTreeSet<NodeId> {
        self.cut.clear();
        std::mem::take(&mut self.victims)
    }
}
