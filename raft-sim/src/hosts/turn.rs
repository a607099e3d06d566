//! The turns of a host, in the order of the real event loop, and its start and end.

use std::time::Duration;

use raft_core::host::{GroupError, GroupState, HostEvent};
use raft_core::id::{GroupId, NodeId, Term};
use raft_core::internal::{Groups, Replica, Report};
use raft_core::node::{Applied, Outcome, StartError, StopReason};
use raft_core::time::Timestamp;
use raft_core::transport::Inbound;

use super::driver::{Action, Caller, Io};
use super::ledger::DestroyState;
use super::world::{Input, World};
use crate::check::{CheckResult, Checks, broken};
use crate::report::trace::Mark;

/// No work for all replicas of a simulated host takes so many turns.
const SPINS_MAX: u32 = 500;
/// The time of a turn that follows another one at once.
const TURN: Duration = Duration::from_micros(20);

/// Gives a host input from its transport. Only a notice of a different host may create a replica (rule 197).
fn receive(groups: &mut Groups<Io>, inbound: Inbound) -> CheckResult {
    let may_create = matches!(inbound, Inbound::HostMessage { .. });
    let before = groups.counts().total();
    groups.receive(inbound);
    if !may_create && groups.counts().total() > before {
        let detail = format!("host {} has a new one", groups.driver.id);
        return broken("no message of a group creates a replica", detail);
    }
    Ok(())
}

impl World {
    pub(super) fn start(&mut self, id: NodeId) -> CheckResult {
        if self.process(id).is_some() {
            return Ok(());
        }
        (self.run_state()).tell(Some(id), Mark::Fault, || "starts".to_owned());
        self.launch(id)?;
        if self.host(id).disk_is_full {
            self.set_disk_full(id, true);
        }
        self.turn(id, |_| ())
    }

    /// Ends the process of a host, and the power of its disk.
    pub(super) fn kill(&mut self, id: NodeId) {
        self.host(id).process = None;
        (self.run_state()).tell(Some(id), Mark::Down, || "is down".to_owned());
        let store = self.run_state().store(id);
        store.crash(&mut self.chance);
        for ledger in self.run_state().ledgers.values_mut() {
            if ledger.destroy_state == Some(DestroyState::Asked(id)) {
                ledger.destroy_state = Some(DestroyState::Unsure);
            }
        }
        for other in self.ids() {
            if self.plan.has_hints && !self.network.is_cut(id, other) {
                self.give(other, Input::Inbound(Inbound::Unreachable(id)));
            }
        }
    }

    /// Kills a host, and starts it again later.
    pub(super) fn crash(&mut self, id: NodeId) {
        self.kill(id);
        let down = self.a_while(10);
        self.after(down, move |world| world.start(id));
    }

    pub(super) fn set_disk_full(&mut self, id: NodeId, is_full: bool) {
        self.host(id).disk_is_full = is_full;
        let changed = Report::DiskSpaceChanged { is_full, free: 0 };
        self.give(id, Input::Report(changed));
    }

    /// Gives a host input for its next turn. Does nothing if it is down.
    pub(super) fn give(&mut self, id: NodeId, input: Input) {
        let delay = self.chance.duration(Duration::ZERO, self.plan.turn_delay);
        if let Some(process) = self.process(id) {
            process.inputs.push(input);
            self.turn_at(id, self.now + delay);
        }
    }

    /// Makes sure that the host has a turn by this time, or at the end of its pause.
    fn turn_at(&mut self, id: NodeId, at: Timestamp) {
        let Some(process) = self.process(id) else {
            return;
        };
        let at = at.max(process.paused_until);
        if process.next_turn.is_some_and(|planned| planned <= at) {
            return;
        }
        process.next_turn = Some(at);
        self.in_process(id, at, move |world| {
            let process = world.process(id).filter(|it| it.next_turn == Some(at));
            let Some(process) = process else {
                return Ok(());
            };
            process.next_turn = None;
            if at < process.paused_until {
                world.turn_at(id, at);
                return Ok(());
            }
            world.turn(id, |_| ())
        });
    }

    /// Makes a turn now, with the waiting input and a call.
    pub(super) fn turn(&mut self, id: NodeId, call: impl FnOnce(&mut Groups<Io>)) -> CheckResult {
        let now = self.now;
        let clock = self.host(id).clock;
        let Some(process) = self.process(id) else {
            return Ok(());
        };
        let (groups, local) = (&mut process.groups, clock.local(now));
        groups.driver.local = local;
        groups.set_time(local);
        let mut inputs = std::mem::take(&mut process.inputs);
        let had_input = !inputs.is_empty();
        inputs.sort_by_key(|input| match input {
            Input::Inbound(Inbound::Envelope { message, .. } | Inbound::Message(message, _))
                if !message.body.is_control() =>
            {
                2
            }
            Input::Inbound(_) => 0,
            Input::Report(_) => 1,
        });
        for input in inputs {
            match input {
                Input::Inbound(inbound) => receive(groups, inbound)?,
                Input::Report(report) => groups.report(report),
            }
        }
        call(groups);
        groups.wake();
        groups.settle();
        groups.end_turn();
        let (deadline, stop) = (groups.deadline(), groups.stop_reason().cloned());
        let is_due = deadline.is_some_and(|due| due <= local);
        process.spins = match (is_due, had_input) {
            (false, _) => 0,
            (true, true) => process.spins,
            (true, false) => process.spins + 1,
        };
        if process.spins > SPINS_MAX {
            let detail = format!("host {id} is due at {deadline:?}: {:?}", groups.status());
            return broken("the deadline never stays in the past", detail);
        }
        for action in std::mem::take(&mut groups.driver.actions) {
            self.act(id, action)?;
        }
        self.hear_answers(id)?;
        if let Some(due) = deadline {
            self.turn_at(id, clock.world(due).max(now + TURN));
        }
        match stop {
            None => self.begin_commit(id),
            Some(reason) => self.on_stop(id, &reason)?,
        }
        Ok(())
    }

    fn on_stop(&mut self, id: NodeId, reason: &StopReason) -> CheckResult {
        if !self.process(id).is_some_and(|it| it.is_leaving) {
            return broken("no host stops without a cause", format!("{id}: {reason}"));
        }
        self.crash(id);
        Ok(())
    }

    fn act(&mut self, id: NodeId, action: Action) -> CheckResult {
        match action {
            Action::Send(to, envelope) => self.send(id, to, &envelope)?,
            Action::Connect(to) => self.connect(id, to),
            Action::Perform(worker, output) => self.perform(id, worker, output),
            Action::Release(worker) => self.release(id, worker),
            Action::Run(job) => self.run_lifecycle_job(id, job),
            Action::Publish(event) => self.on_event(id, &event)?,
            Action::Elected(group, term) => self.no_lease_excludes(id, group, term)?,
        }
        Ok(())
    }

    fn on_event(&mut self, id: NodeId, event: &HostEvent) -> CheckResult {
        (self.run_state()).tell(Some(id), Mark::Role, || format!("{event:?}"));
        match event {
            HostEvent::Stopped { group, reason } => self.on_replica_stopped(id, *group, reason)?,
            HostEvent::Failed { group, error } => self.on_failure(id, *group, error)?,
            HostEvent::Created(_) => self.run_state().count("groups created"),
            HostEvent::Deleted(group) => {
                let mut run_state = self.run_state();
                run_state.count("replicas deleted");
                let destroy_state = &mut run_state.ledger(*group).destroy_state;
                if *destroy_state == Some(DestroyState::Asked(id)) {
                    *destroy_state = Some(DestroyState::Sure);
                }
            }
            HostEvent::LinkChanged { .. } => self.run_state().count("changes of links"),
            _ => {}
        }
        Ok(())
    }

    fn on_replica_stopped(
        &mut self,
        id: NodeId,
        group: GroupId,
        reason: &StopReason,
    ) -> CheckResult {
        let is_leaving = self.process(id).is_some_and(|it| it.is_leaving);
        let mut run_state = self.run_state();
        let own = run_state.store(id).incarnation(group);
        let ledger = run_state.ledger(group);
        let membership = ledger.membership();
        let is_needed = membership.is_voter(id)
            && membership.incarnation(id) == own
            && ledger.destroy_state.is_none()
            && own.is_some_and(|own| !ledger.lost.contains(&(id, own)));
        match reason {
            StopReason::Shutdown => Ok(()),
            StopReason::Deleted if !is_needed => Ok(()),
            StopReason::Store(_) if is_leaving => Ok(()),
            _ if reason.is_damage() && run_state.store(id).is_corrupt(group) => Ok(()),
            _ => broken(
                "no replica stops without a cause",
                format!("group {group} of {membership}, on host {id}: {reason}"),
            ),
        }
    }

    /// If a state machine fails, the operator repeats the deletion. A replica that does not start is left to its host.
    fn on_failure(&mut self, id: NodeId, group: GroupId, error: &GroupError) -> CheckResult {
        match error {
            GroupError::NotStarted { source, .. }
                if source.is_damage() && self.run_state().store(id).is_corrupt(group) =>
            {
                return Ok(());
            }
            GroupError::Exists(_) if self.plan.variant.has_rival_creations => return Ok(()),
            GroupError::NotDeleted { .. } | GroupError::NotSetAside { .. } => {}
            GroupError::NotStarted { source, .. }
                if matches!(**source, StartError::MachineNotOpened(_)) =>
            {
                return Ok(());
            }
            GroupError::NotAMember(_) | GroupError::Deleted(_) | GroupError::NotDestroyed(_) => {
                let mut run_state = self.run_state();
                run_state.count("destructions rejected");
                let destroy_state = &mut run_state.ledger(group).destroy_state;
                if *destroy_state == Some(DestroyState::Asked(id)) {
                    *destroy_state = Some(DestroyState::Unsure);
                }
                return Ok(());
            }
            _ => return broken("every replica starts", format!("host {id}: {error}")),
        }
        let is_not_set_aside = matches!(error, GroupError::NotSetAside { .. });
        let at = self.now + self.a_while(10);
        self.in_process(id, at, move |world| {
            if world.state_of(id, group) != Some(GroupState::Stopped) {
                return Ok(());
            }
            // A call waits for the end of a pause, so this one ends it.
            if let Some(process) = world.process(id) {
                (process.paused_until, process.next_turn) = (Timestamp::ZERO, None);
            }
            // The error names the cause, and says to give the data up if that cannot be fixed.
            let store = world.run_state().store(id);
            if is_not_set_aside && (store.is_corrupt(group) || store.has_lost_record(group)) {
                world.announce(Some(id), "corrupt replicas given up", group);
                return world.turn(id, |groups| drop(groups.erase(group)));
            }
            world.turn(id, |groups| {
                if let Err(GroupError::Deleted(_)) = groups.restart(group) {
                    groups.discard(group).expect("it is being deleted");
                }
            })
        });
        Ok(())
    }

    fn no_lease_excludes(&self, elected: NodeId, group: GroupId, term: Term) -> CheckResult {
        for (id, host) in &self.hosts {
            if let Some(raft) = self.replica(*id, group).map(Replica::raft)
                && raft.leadership().term < term
                && raft.has_lease_at(host.clock.local(self.now))
            {
                let detail = format!("group {group}: {elected} leads {term}, {id} holds a lease");
                return broken("lease exclusivity", detail);
            }
        }
        Ok(())
    }

    /// Checks the answers that callers have got.
    fn hear_answers(&mut self, id: NodeId) -> CheckResult {
        let Some(callers) = self.process(id).map(|it| &mut it.groups.driver.callers) else {
            return Ok(());
        };
        let (writes, reads) = (callers.writes.heard(), callers.reads.heard());
        let changes = callers.changes.heard();
        for (caller, answer) in writes {
            self.run_state().report.writes += u64::from(matches!(answer, Some(Ok(_))));
            self.check_answer(caller, answer, |checks, answer| match answer {
                Ok(Applied { id, response }) => {
                    checks.answered(caller.value, id, &response)?;
                    checks.wrote(id, caller.floor)
                }
                Err(error) if error.outcome() == Outcome::NeverApplied => {
                    checks.refused(caller.value)
                }
                Err(_) => Ok(()),
            });
        }
        for (caller, answer) in reads {
            self.run_state().report.reads += u64::from(matches!(answer, Some(Ok(_))));
            self.check_answer(caller, answer, |checks, answer| {
                answer.map_or(Ok(()), |point| checks.read(point.index, caller.floor))
            });
        }
        for (caller, answer) in changes {
            if matches!(answer, Some(Ok(_))) {
                self.run_state().count("changes settled");
            }
            self.check_answer(caller, answer, |checks, answer| {
                answer.map_or(Ok(()), |at| checks.changed(at))
            });
        }
        Ok(())
    }

    fn check_answer<T>(
        &self,
        caller: Caller,
        answer: Option<T>,
        check: impl FnOnce(&mut Checks, T) -> CheckResult,
    ) {
        let mut run_state = self.run_state();
        let held = match answer {
            Some(answer) => check(&mut run_state.ledger(caller.group).checks, answer),
            None => broken("every future resolves", format!("{caller:?} is forgotten")),
        };
        run_state.note(caller.group, held);
    }
}
