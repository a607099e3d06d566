//! Builds the initial state of a model check for each [`Start`].
//!
//! Interesting situations, such as two leaders that have left conflicting entries (thesis figure
//! 3.7), lie too many actions deep for a search from an empty group. So this writes the logs and
//! votes of such a situation directly to the nodes' disks, and tells the checkers the history that
//! would have led there.

use raft_core::entry::{Entry, Payload, Proposal};
use raft_core::id::{ChainLink, Incarnation, LogIndex, NodeId, Term};
use raft_core::restoration::Restoration;
use raft_core::time::ClusterTime;
use raft_core::{FormerIncarnations, HardState};

use super::action::{members, node_at};
use super::bounds::{Bounds, Start};
use super::node::Node;
use crate::check::{Broken, Checks};
use crate::node::disk::Image;

/// What a node's disk holds when the search begins.
struct InitialDisk {
    log: Vec<Entry>,
    hard_state: HardState,
}

impl Start {
    /// Creates the nodes, and checkers that know the entries, votes and elections so far.
    pub(super) fn nodes(self, bounds: &Bounds) -> Result<(Vec<Node>, Checks), Broken> {
        let mut checks = Checks::default();
        let mut nodes = Vec::new();
        for place in 0..bounds.nodes {
            let InitialDisk { log, hard_state } = self.initial_disk(place, bounds);
            let id = node_at(place);
            checks.appended(&log)?;
            if let Some(candidate) = hard_state.vote {
                let incarnation = Incarnation::new(id.get());
                checks.voted((id, incarnation), hard_state.term, candidate)?;
            }
            let mut disk = Image::bootstrapped(log);
            disk.durable_mut().former = bounds
                .bootstraps()
                .then(FormerIncarnations::of_empty_stores);
            disk.durable_mut().hard_state = hard_state;
            nodes.push(Node::first(id, bounds, disk)?);
        }
        if let Some([(first_term, first), (last_term, last)]) = self.rivals(bounds) {
            checks.elected(first_term, first)?;
            checks.elected(last_term, last)?;
        }
        Ok((nodes, checks))
    }

    /// Whether all nodes have the same state.
    pub(super) fn is_uniform(self, bounds: &Bounds) -> bool {
        !self.has_leader() && self.rivals(bounds).is_none() && bounds.learners == 0
    }

    pub(super) fn has_leader(self) -> bool {
        matches!(self, Self::Elected | Self::Deposed)
    }

    /// The two earlier leaders with their terms, if this start has conflicting entries.
    fn rivals(self, bounds: &Bounds) -> Option<[(Term, NodeId); 2]> {
        let is_rivalry = matches!(self, Self::TwoRivals | Self::RivalJump) && bounds.voters() >= 3;
        is_rivalry.then(|| {
            let (first, last) = (node_at(0), node_at(bounds.voters() - 1));
            [(FIRST_TERM, first), (LAST_TERM, last)]
        })
    }

    fn initial_disk(self, place: u8, bounds: &Bounds) -> InitialDisk {
        let mut log = first_log(bounds);
        let Some([_, (last_term, last)]) = self.rivals(bounds) else {
            let hard_state = HardState::default();
            return InitialDisk { log, hard_state };
        };
        // The first node has heard of the later term, but was not asked for its vote in it.
        let vote = (place > 0).then_some(last);
        let led = match place {
            0 => Some(FIRST_TERM),
            _ if node_at(place) == last => Some(LAST_TERM),
            _ => None,
        };
        let before = log.last().map_or(ChainLink::ORIGIN, Entry::link);
        let payload = match self == Self::RivalJump && place == 0 {
            true => Payload::restoration(&Restoration::Jump {
                begin: LogIndex::FIRST,
                time: ClusterTime::ZERO,
                above: LogIndex::ZERO,
            }),
            false => Payload::Blank,
        };
        log.extend(
            led.map(|term| Entry::new(before, term, ClusterTime::ZERO, Proposal::new(payload))),
        );
        let term = last_term;
        let hard_state = HardState { term, vote };
        InitialDisk { log, hard_state }
    }
}

const FIRST_TERM: Term = Term::new(2);
const LAST_TERM: Term = Term::new(3);

/// The log with the first membership.
fn first_log(bounds: &Bounds) -> Vec<Entry> {
    // Recording the incarnations takes steps, which only a search of the bootstrap needs.
    let incarnations = (0..bounds.nodes).map(|place| (node_at(place), node_at(place).get()));
    let membership = match bounds.bootstraps() {
        true => members(bounds),
        false => members(bounds).with_incarnations(incarnations),
    };
    let payload = Payload::membership(membership);
    let entry = payload.map(|payload| {
        let sealed = Proposal::new(payload);
        Entry::new(ChainLink::ORIGIN, Term::new(1), ClusterTime::ZERO, sealed)
    });
    entry.into_iter().collect()
}
