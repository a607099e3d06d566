//! Connects the cluster to the checkers. Every step of a core, and each write, message and report
//! that it causes, passes through here. The group's `Rigor` decides which checkers run.

use raft_core::consensus::{Effect, Effects, Event, Raft, Write};
use raft_core::id::{LogIndex, NodeId};
use raft_core::internal::cluster::EntryKind;
use raft_core::internal::sim::{Brief, Replica};
use raft_core::message::Message;
use raft_core::node::InvalidMessage;
use raft_core::time::Timestamp;

use super::queries::replica_on;
use super::{Cluster, Failure, Rigor};
use crate::check::{
    BeforeStep, Broken, CheckResult, Clocks, Cores, Nodes, ProcessHistory, Step, broken,
};
use crate::report::coverage::Situation;
use crate::report::trace::Mark;

impl Cluster {
    pub(super) fn judge_start(&mut self, id: NodeId, raft: &Raft) -> CheckResult {
        let group = &mut *self.group;
        let node = group.nodes.get(&id).expect("it has started");
        group
            .watched
            .insert(id, ProcessHistory::new(node, raft, self.now));
        group.checks.started(node, raft)
    }

    /// Gives the core of a node an event, and checks the step. `local` is the time of the node's own clock.
    pub(super) fn check_step(
        &mut self,
        id: NodeId,
        replica: &mut Replica,
        local: Timestamp,
        event: Event,
        effects: &mut Effects,
    ) -> CheckResult {
        self.tell(Some(id), Mark::Event, || describe(&event));
        self.note_contacts(id, replica.raft(), local);
        let moment = BeforeStep::new(replica.raft(), self.group.id, local, &event);
        match &event {
            Event::Received(message) if self.has_lanes() => self.group.sent_once.arrives(message),
            Event::Unreachable(peer) => self.group.sent_once.is_disturbed(id, *peer),
            _ => {}
        }
        let seen = self.observe_event(replica, &moment.before, &event);

        replica.step(event, effects);
        let raft = replica.raft();
        let effects = effects.as_slice();
        raft.check_state();
        self.report.steps += 1;
        for effect in effects {
            self.tell(Some(id), Mark::Effect, || format!("{effect:?}"));
        }

        let node = self.group.nodes.get_mut(&id).expect("it has made the step");
        let after = node.look_at_core(raft);
        self.group.watch_for_fork(id, &moment, &after, raft);
        self.judge(id, replica, (&moment, &after), effects)?;

        self.group
            .sent_once
            .meets_members(id, &moment.membership, effects);
        self.observe_step(id, raft, seen, (&moment.before, &after), effects);
        if self.group.rigor == Rigor::Run
            && effects
                .iter()
                .any(|effect| matches!(effect, Effect::Rebuilt))
        {
            self.on_repaired(id, raft)?;
        }
        Ok(())
    }

    fn judge(
        &mut self,
        id: NodeId,
        replica: &Replica,
        (moment, after): (&BeforeStep, &Brief),
        effects: &[Effect],
    ) -> CheckResult {
        let group = &mut *self.group;
        let nodes: Nodes<'_> = &|id| group.nodes.get(&id);
        let cores: Cores<'_> = &|id| Some(replica_on(&self.servers, group.nodes.get(&id)?)?.raft());
        let node = nodes(id).expect("it has made the step");
        let step = Step {
            node: id,
            replica,
            raft: replica.raft(),
            config: &node.config,
            moment,
            after,
            effects,
        };
        let watched = group.watched.entry(id).or_default();

        if group.rigor > Rigor::Node {
            group.checks.is_safe(&step, nodes, self.now)?;
        }
        step.keeps_its_promises(watched, node)?;
        step.has_copied_what_it_replaces(node)?;
        if group.rigor <= Rigor::Safety {
            return Ok(());
        }

        // Nodes that have missed a forced recovery may continue as a separate group, so compare
        // only with nodes of the same recovery epoch.
        let peers: Nodes<'_> = &|id| nodes(id).filter(|other| other.epoch == node.epoch);
        group
            .checks
            .follows_the_protocol(&step, watched, peers, cores, self.now)?;
        if group.rigor == Rigor::Protocol {
            return Ok(());
        }

        step.replaces_what_it_cannot_read(node.is_outdated())?;
        let at = (self.now, self.report.steps);
        let clocks_jump = self.plan.mishaps.clock_jump > 0;
        group
            .checks
            .publishes_safely(&step, &group.nodes, cores, at, clocks_jump)?;
        if group.calm.contains(&id) {
            step.is_calm()?;
        }
        Ok(())
    }

    /// Checks a replica at the end of its turn.
    pub(super) fn judge_turn(
        &mut self,
        id: NodeId,
        replica: &Replica,
        local: Timestamp,
    ) -> CheckResult {
        if !self.is_lone(id) {
            // A host also changes a core between its steps.
            replica.raft().check_state();
            self.note_contacts(id, replica.raft(), local);
        }
        self.follow_snapshot(id, replica);
        // Refresh the horizon here too, because healing changes it between two steps of the core.
        if let Some(node) = self.group.nodes.get_mut(&id) {
            node.snapshot_horizon = replica.raft().snapshot_horizon();
        }
        if self.group.rigor > Rigor::Node {
            self.group.healings.suspects_rightly(id, replica)?;
        }

        if let Some(late) = replica.callers_deadline().filter(|due| *due < local) {
            let detail = format!("a caller waits at node {id} until {late}, and it is {local}");
            return broken("a deadline is kept", detail);
        }
        Ok(())
    }

    fn note_contacts(&mut self, id: NodeId, raft: &Raft, local: Timestamp) {
        // A lone node has no host to report contacts, unless a scenario test acts as one.
        if self.is_lone(id) && self.scheduler.is_none() {
            return;
        }
        if let Some(watched) = self.group.watched.get_mut(&id) {
            watched.note_contacts(raft, local);
        }
        if self.has_lanes() {
            self.group.sent_once.note_contacts(id, raft);
        }
    }

    /// Whether links deliver in order with a limited bandwidth (see `lanes.rs`). Only then must a
    /// leader send each entry just once.
    fn has_lanes(&self) -> bool {
        self.plan.bandwidth.entries.is_some()
    }

    pub(super) fn judge_write(&mut self, write: &Write) -> CheckResult {
        let kinds = write.append.iter().map(EntryKind::of);
        let compares = kinds.filter(|kind| matches!(kind, EntryKind::Verification(_)));
        self.group.healings.entries_written += compares.count() as u64;
        let commands = write
            .append
            .iter()
            .map(EntryKind::of)
            .filter(|kind| matches!(kind, EntryKind::Command(_)));
        self.group.commands_written += commands.count();

        if self.group.rigor == Rigor::Forked {
            return Ok(());
        }
        self.group.checks.appended(&write.append)?;
        self.group.appended.note(&write.append);
        if self.group.rigor < Rigor::Run {
            return Ok(());
        }
        let clocks = Clocks {
            drift: self.plan.drift,
            jump: self.plan.mishaps.clock_jump > 0,
        };
        self.group
            .group_time
            .stamped(&write.append, self.now, clocks)
    }

    pub(super) fn judge_message(&mut self, message: &Message) -> CheckResult {
        if let Some(sender) = self.group.nodes.get(&message.from)
            && self.group.rigor > Rigor::Forked
        {
            self.group.checks.leaves(message, sender.disk.durable())?;
        }
        match self.has_lanes() {
            true => self.group.sent_once.leaves(message),
            false => Ok(()),
        }
    }

    /// Checks a message that a node has dropped as invalid. Correct nodes never send one, so a
    /// fault must explain it.
    pub(crate) fn on_invalid_message(
        &mut self,
        id: NodeId,
        invalid_message: &InvalidMessage,
    ) -> CheckResult {
        if self.group.checks.excuses(invalid_message) {
            return Ok(());
        }
        let violation = Broken {
            property: "no invalid messages among correct nodes",
            detail: format!("node {id} dropped {invalid_message:?}"),
        };
        self.fail(id, Failure::Dropped(invalid_message), violation)
    }

    /// Checks a report that a disk lacks acknowledged entries. Only an old copy of a disk explains
    /// that.
    pub(crate) fn on_loss(&mut self, id: NodeId, acknowledged: LogIndex) -> CheckResult {
        let node = self.group.nodes.get(&id);
        if node.is_some_and(|node| !node.overwritten.is_empty()) {
            self.count("old copies found out");
            return Ok(());
        }
        let detail = format!("node {id} is said to lack {acknowledged}, which it acknowledged");
        broken("no loss among correct disks", detail)
    }

    /// Checks a node's report that its repair is complete.
    fn on_repaired(&mut self, id: NodeId, raft: &Raft) -> CheckResult {
        let membership = raft.membership();
        let is_voter = membership.is_voter(id);
        self.count("nodes repaired");
        if is_voter {
            self.cover(Situation::DamagedVoterBack);
        }
        if is_voter && !self.group.is_recorded(id, &membership) {
            let detail =
                format!("node {id} counts as an incarnation that the membership does not record");
            return broken(
                "a node that has lost its disk is not taken for its former incarnation",
                detail,
            );
        }
        self.group
            .nodes
            .get(&id)
            .map_or(Ok(()), |node| self.group.checks.repaired(id, node, raft))
    }
}

fn describe(event: &Event) -> String {
    match event {
        Event::Received(Message {
            from, term, body, ..
        }) => format!("from {from} in term {term}: {body:?}"),
        other => format!("{other:?}"),
    }
}
