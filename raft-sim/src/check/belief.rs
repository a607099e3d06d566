//! Checks that what a core believes about disks is true. Commits rest on two such beliefs: which of
//! its own entries are durable, and, on a leader, which entries each follower has stored. The
//! simulator sees all disks, so it can compare.

use raft_core::consensus::Effect;
use raft_core::entry::Entry;
use raft_core::id::ChainLink;

use super::step::{MessageKind, Step, StepEvent};
use super::{CheckResult, Nodes, broken};
use crate::node::disk::Image;

const PROPERTY: &str = "true belief";

impl Step<'_> {
    /// Everything that the core believes to be durable is durable, and so are the entries that it passes to
    /// the state machine.
    pub(crate) fn knows_its_disk(&self, disk: &Image) -> CheckResult {
        let node = self.node;
        let (through, last) = (self.raft.durable(), self.after.last.index);
        if through > last {
            let detail = format!("node {node} takes {through} for durable, and has written {last}");
            return broken(PROPERTY, detail);
        }
        let durable = self.raft.link_at(through);
        if let Some(lacking) = durable.filter(|durable| !disk.holds(*durable)) {
            let detail = format!("node {node} takes {lacking} for durable, and its disk lacks it");
            return broken(PROPERTY, detail);
        }
        for effect in self.effects {
            if let Effect::Apply(entries) = effect
                && let Some(last) = entries.last().map(Entry::link)
                && !disk.holds(last)
            {
                let detail = format!("node {node} applies {last}, and its disk lacks it");
                return broken(PROPERTY, detail);
            }
        }
        Ok(())
    }

    /// Every entry that a leader believes to be stored on a follower is stored there.
    pub(crate) fn knows_its_followers(&self, nodes: Nodes<'_>) -> CheckResult {
        let StepEvent::Message {
            from,
            says: MessageKind::Follows | MessageKind::Rejects { .. },
            ..
        } = self.moment.took
        else {
            return Ok(());
        };
        let known = self.raft.belief(from);
        let matched = known.and_then(|known| self.raft.link_at(known.matched));
        let (Some(matched), Some(node)) = (matched, nodes(from)) else {
            return Ok(());
        };
        // What one incarnation has stored says nothing about the next one.
        let incarnation = known.and_then(|known| known.incarnation);
        let mut disks = node.disks().filter(|(of, _)| Some(*of) == incarnation);
        // A leader of a later term may have replaced the entry without this leader's knowledge.
        let has_moved_on = disks.any(|(_, disk)| disk.term() > self.after.term);
        let has_held = incarnation.is_some_and(|incarnation| node.has_held(incarnation, matched));
        if has_moved_on || has_held || matched == ChainLink::ORIGIN {
            return Ok(());
        }
        let node = self.node;
        let detail = format!("leader {node} takes {matched} for stored at {from}, which lacks it");
        broken(PROPERTY, detail)
    }
}
