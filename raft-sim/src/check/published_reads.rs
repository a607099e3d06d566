//! Checks the fast path of reads. A node publishes a view from which readers answer without asking
//! the core. That view must allow no stale read, and none that the core would not answer at once.
//!
//! The published state is a function of the core and the state machine, so this checker derives it as the node does. It
//! changes nothing in the run.

use std::collections::BTreeMap;

use raft_core::consensus::{Effect, Effects, Event, Raft, Refusal};
use raft_core::id::{LogIndex, NodeId};
use raft_core::internal::sim::ReadView;
use raft_core::message::ReadId;
use raft_core::node::{ReadMode, ReadPoint};
use raft_core::time::{ClusterTime, Timestamp};

use super::step::Step;
use super::{CheckResult, Checks, Cores, broken};
use crate::node::SimNode;

/// Copying the core is costly, so [`core_agrees`] runs only once in this many steps.
const STEPS_A_PROBE: u64 = 509;

impl Checks {
    /// Checks the node's read view after a step. `steps` counts the steps of the run. Bounded
    /// staleness is measured by clocks, so it is not checked if they jump.
    pub(crate) fn publishes_safely(
        &self,
        step: &Step<'_>,
        nodes: &BTreeMap<NodeId, SimNode>,
        cores: Cores<'_>,
        (now, steps): (Timestamp, u64),
        clocks_jump: bool,
    ) -> CheckResult {
        if let Some(node) = nodes.get(&step.node) {
            self.is_fresh(node, step.raft, now, clocks_jump)?;
        }
        // A commit can make the lease of any node stale, also that of a paused one.
        if step.config.lease_reads && step.after.committed > step.moment.before.committed {
            for (node, raft) in nodes
                .values()
                .filter_map(|node| Some((node, cores(node.id)?)))
            {
                self.is_fresh(node, raft, now, clocks_jump)?;
            }
        }
        match steps.is_multiple_of(STEPS_A_PROBE) {
            true => core_agrees(step),
            false => Ok(()),
        }
    }

    fn is_fresh(
        &self,
        node: &SimNode,
        raft: &Raft,
        now: Timestamp,
        clocks_jump: bool,
    ) -> CheckResult {
        let id = node.id;
        let applied = node.machine.applied();
        if applied >= self.committed() {
            return Ok(());
        }
        let view = view_of(raft, applied);
        let mut due = LogIndex::ZERO;
        if let Some(as_of) = view.complete_as_of.filter(|_| !clocks_jump) {
            let then = node.clock.earliest(as_of);
            let later = self.progress.partition_point(|(at, _)| *at < then);
            let before = later.checked_sub(1).and_then(|at| self.progress.get(at));
            due = before.map_or(due, |(_, committed)| *committed);
        }
        if view.answer(ReadMode::Lease, || node.local(now)).is_some() {
            due = self.committed();
        }
        if applied < due {
            let detail = format!("node {id} publishes {view:?}, which must reflect {due}");
            return broken("published reads are not stale", detail);
        }
        Ok(())
    }
}

/// Checks that a clone of the core immediately answers the reads at the limits of the view: its
/// applied index, the last moment of its lease, and its tightest staleness bound.
fn core_agrees(step: &Step<'_>) -> CheckResult {
    let view = view_of(step.raft, step.raft.status().applied);
    let (now, reads) = (step.moment.local, || vec![ReadId(u64::MAX)]);
    let index = view.applied.index;
    let mut probes = vec![(now, Event::AppliedAwaited(reads(), index))];
    if let Some(end) = view.lease_end.filter(|end| now < *end) {
        let last = Timestamp::from_nanos(end.as_nanos() - 1);
        probes.push((last, Event::LeaseReadsRequested(reads())));
    }
    if let Some(as_of) = view.complete_as_of {
        let lag = now.since(as_of);
        probes.insert(0, (now, Event::BoundedReadsRequested(reads(), lag)));
    }

    let mut raft = step.raft.clone();
    for (at, event) in probes {
        let (asked, mut effects) = (format!("{event:?}"), Effects::new());
        raft.step(at, event, &mut effects);
        let is_answered = effects.drain().any(|effect| match effect {
            Effect::ReadReady { index: ready, .. } => ready == index,
            // The limit on waiting reads does not apply to the fast path, so this rejection is no
            // disagreement.
            Effect::ReadFailed { reason, .. } => reason == Refusal::Overloaded,
            _ => false,
        });
        let is_halted = step
            .effects
            .iter()
            .any(|effect| matches!(effect, Effect::Halt(_)));
        if !is_answered && !is_halted {
            let node = step.node;
            let detail = format!("node {node} publishes {view:?}, and lets {asked} wait at {at}");
            return broken("published reads are those of the core", detail);
        }
    }
    Ok(())
}

fn view_of(raft: &Raft, index: LogIndex) -> ReadView {
    let time = ClusterTime::ZERO;
    ReadView::of(raft, ReadPoint { index, time })
}
