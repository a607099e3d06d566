//! Starts, stops and deletes single replicas within a running process, and runs a host's jobs for
//! that. A replica that stops, or fails to start, is a violation unless a fault or the operator
//! explains it. `processes.rs` does the same for whole processes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::consensus::Event;
use raft_core::host::{GroupError, GroupInfo, HostEvent, StateMachines};
use raft_core::id::NodeId;
use raft_core::internal::sim::{
    Completion, LifecycleJob, ManualNode, Parts, Replica, ReplicaKey, Report,
};
use raft_core::node::StopReason;
use raft_core::state_machine::{StateMachine, StateMachineError};
use raft_core::transport::Inbox;

use super::group::DestroyState;
use super::server::Input;
use super::{Cluster, Failure, Occasion, ProcessEvent, Rigor};
use crate::check::{Broken, CheckResult, broken};
use crate::node::calls::Calls;
use crate::node::own_machine::OwnMachine;
use crate::node::partial_snapshot::INBOX_BYTES;
use crate::report::coverage::Situation;
use crate::report::trace::Mark;

/// The `StateMachines` factory for one lifecycle job of a host. A user's constructor need not be
/// `Send`, so the machine is created beforehand and only handed out here.
struct Machines {
    opened: Mutex<Option<Box<dyn StateMachine>>>,
    fails: bool,
    has_deleted: AtomicBool,
}

impl Cluster {
    /// Makes the state machine for the next start of a replica.
    pub(super) fn open_machine(&mut self, id: NodeId) -> Result<Box<dyn StateMachine>, Broken> {
        self.announce(Occasion::Starting(id))?;
        let has_directory = self.directories().is_some();
        let is_new = self
            .group
            .nodes
            .get(&id)
            .is_some_and(|node| !node.has_machine);
        if let Some(directories) = self.directories().filter(|_| is_new) {
            directories.lose(id);
        }
        let node = self.group.nodes.get_mut(&id).expect("every server has one");
        node.has_directory = has_directory;
        match &mut self.group.user_machines {
            Some(user_machines) => user_machines.machine(id),
            None => {
                let own = if node.waits_for_upgrades {
                    OwnMachine::of_service(node.command_version)
                } else {
                    OwnMachine::new(node.command_version)
                };
                Ok(Box::new(node.own_machine.insert(own).clone()))
            }
        }
    }

    /// Within a turn, connects a replica that has started to its simulated node.
    pub(super) fn attach(
        &mut self,
        id: NodeId,
        key: ReplicaKey,
        replica: &Replica,
        parts: Parts,
    ) -> CheckResult {
        let config = self.process(id).map(|process| process.config.clone());
        let Some((node, config)) = self.group.nodes.get_mut(&id).zip(config) else {
            return Ok(());
        };

        let handle = || Box::new(ManualNode::new(key, replica, &parts));
        node.handle = self.hosting.has_programs.then(handle);
        node.begin(replica, parts.applier, parts.reader);
        node.config = config;
        node.key = Some(key);
        node.log_key = Some(key);

        let (inbox, notices) = match &parts.gate {
            Some(gate) => {
                let (host, notices) = Inbox::for_host(INBOX_BYTES);
                let inbox = host.add_group(parts.identity, key.serial(), Arc::clone(gate) as _);
                (inbox, notices)
            }
            None => Inbox::new(INBOX_BYTES, Arc::clone(&parts.snapshots) as _),
        };
        node.inbox = inbox;
        node.notices = Some(notices);
        node.snapshots = Some(parts.snapshots);
        node.gate = parts.gate;

        if let Some(user_machines) = &mut self.group.user_machines {
            user_machines.restored(id, replica.raft().status().snapshot);
        }
        self.judge_start(id, replica.raft())
    }

    /// Finishes the start of a replica after its first turn.
    pub(super) fn begin_replica(&mut self, id: NodeId) -> CheckResult {
        self.observe_base(id);
        self.announce(Occasion::Started(id))?;
        self.observe_return(id);
        if self.group.creator.is_none() && self.plan.nodes == 1 {
            // A lone node that is the only initial voter needs a request to bootstrap, also after it has become a host.
            self.turn(id, |replica| replica.push_event(Event::CampaignRequested))?;
        }
        Ok(())
    }

    /// Cleans up after a replica that has stopped, and checks that it has answered all its callers.
    pub(super) fn release(&mut self, id: NodeId) -> CheckResult {
        self.hear_answers(id)?;
        self.group.futures.are_all_answered(id)?;
        let Some(node) = self.group.nodes.get(&id) else {
            return Ok(());
        };
        if let Some(gate) = &node.gate {
            gate.close();
        }
        if let Some(key) = node.key {
            let after = self.time_of_lifecycle_job();
            self.in_process(id, after, ProcessEvent::Released(key));
        }
        self.end_replica(id);
        Ok(())
    }

    pub(super) fn end_replica(&mut self, id: NodeId) {
        if let Some(node) = self.group.nodes.get_mut(&id) {
            node.stop();
            node.calls = Calls::default();
        }
        self.group.sent_once.is_down(id);
        self.abandon(id);
    }

    /// Handles the failure of a thread's work for a replica. Corruption is reported to the replica.
    /// Any other failure must be explained by a fault.
    pub(crate) fn work_failed(&mut self, id: NodeId, reason: StopReason) -> CheckResult {
        let is_lone = self.is_lone(id);
        if let Some(node) = self.group.nodes.get_mut(&id)
            && matches!(&reason, StopReason::Store(error) if error.is_damage())
            && node.may_be_corrupt()
        {
            node.is_given_up = !is_lone;
            self.mark(id, format_args!("reads corrupt data: {reason}"));
            self.cover(Situation::DamageFoundWhileRunning);
            return self.complete(id, Completion::Failed(reason));
        }
        let violation = Broken {
            property: match reason {
                StopReason::Fault(_) => "no fault among correct disks",
                StopReason::Store(_) => "what was stored can be read",
                _ => "the machine goes on",
            },
            detail: format!("node {id}: {reason}"),
        };
        self.fail(id, Failure::Stopped(&reason), violation)
    }

    fn time_of_lifecycle_job(&mut self) -> Duration {
        if self.strikes(self.hosting.rates.slow_work) {
            self.count("slow jobs");
            return self.random_delay(10);
        }
        self.chance
            .duration(Duration::ZERO, Duration::from_millis(2))
    }

    pub(super) fn queue_lifecycle_job(&mut self, id: NodeId, job: LifecycleJob) {
        self.calls += 1;
        let number = self.calls;
        if let Some(process) = self.process_mut(id) {
            process.lifecycle_jobs.insert(number, job);
        }
        let after = self.time_of_lifecycle_job();
        self.in_process(id, after, ProcessEvent::LifecycleJob(number));
    }

    pub(super) fn do_lifecycle_job(&mut self, id: NodeId, start: u64, number: u64) -> CheckResult {
        let Some(process) = self.process_mut(id) else {
            return Ok(());
        };
        let job = process
            .lifecycle_jobs
            .remove(&number)
            .expect("it is done once");
        let config = process.config.clone();

        let fails = self.strikes(self.hosting.rates.machine_failure);
        let opened = (job.may_open_machine() && !fails).then(|| self.open_machine(id));
        let machines = Machines {
            opened: Mutex::new(opened.transpose()?),
            fails,
            has_deleted: AtomicBool::new(false),
        };

        let report = self.lend_disks(id, &[job.group()], None, || job.perform(&machines, &config));
        if machines.has_deleted.into_inner()
            && let Some(node) = self.group.nodes.get_mut(&id)
        {
            node.has_machine = false;
        }
        if let Report::Recovered(_, Err(error)) = &report {
            self.cannot_start(id, error)?;
        }

        match self.is_in_process(id, start) {
            true => self.give(id, Input::Report(report)),
            false => Ok(()),
        }
    }

    /// Checks an event that a host has published. If it concerns a group, that group is in focus.
    pub(super) fn on_host_event(&mut self, id: NodeId, event: &HostEvent) -> CheckResult {
        if self.is_lone(id) {
            return Ok(());
        }
        self.tell_of_server(Some(id), Mark::Effect, || format!("{event:?}"));
        match event {
            HostEvent::Stopped { reason, .. } => self.judge_stop(id, reason)?,
            HostEvent::Failed { error, .. } => self.judge_failure(id, error)?,
            HostEvent::LeadershipChanged { leadership, .. }
                if leadership.leader == Some(id)
                    && self.process(id).is_some_and(|process| process.shuts_down) =>
            {
                return broken(
                    "a stopping host wins no election",
                    format!("host {id} leads {}", leadership.term),
                );
            }
            HostEvent::Created(_) => self.count("groups created"),
            HostEvent::Deleted(_) => {
                self.count("replicas deleted");
                if self.group.destroy_state == Some(DestroyState::Asked(id)) {
                    self.group.destroy_state = Some(DestroyState::Sure);
                }
            }
            HostEvent::LinkChanged { .. } => self.count("changes of links"),
            _ => {}
        }
        self.announce(Occasion::Published(id, event))
    }

    fn judge_stop(&self, id: NodeId, reason: &StopReason) -> CheckResult {
        let membership = self.group.membership();
        let is_given_up = self
            .group
            .nodes
            .get(&id)
            .is_some_and(|node| node.is_given_up);
        let is_needed = membership.is_voter(id)
            && self.group.is_recorded(id, &membership)
            && !self.group.is_to_be_destroyed()
            && !is_given_up;
        match reason {
            StopReason::Shutdown => Ok(()),
            // Below `Rigor::Run` the operator makes mistakes, and `run/mistakes` checks deletions
            // instead.
            StopReason::Deleted if !is_needed || self.group.rigor < Rigor::Run => Ok(()),
            StopReason::Fault(_) if self.group.rigor == Rigor::Forked => Ok(()),
            StopReason::Panicked { message, .. } => broken("no panic", message.clone()),
            _ if reason.is_damage() && is_given_up => Ok(()),
            _ => broken(
                "no replica stops without a cause",
                format!("host {id}, of {membership}: {reason}"),
            ),
        }
    }

    fn judge_failure(&mut self, id: NodeId, error: &GroupError) -> CheckResult {
        match error {
            // `do_lifecycle_job` has checked a failed start already. The other two errors follow
            // from a simulated failure of the state machine.
            GroupError::NotStarted { .. }
            | GroupError::NotDeleted { .. }
            | GroupError::NotSetAside { .. } => {}
            _ if self.group.rigor < Rigor::Run => {} // The operator has made a mistake.
            GroupError::Exists(_) if self.hosting.has_rival_creations => {}
            GroupError::NotAMember(_) | GroupError::Deleted(_) | GroupError::NotDestroyed(_) => {
                self.count("destructions rejected");
                self.group.doubt_destruction(id);
            }
            _ => return broken("every replica starts", format!("host {id}: {error}")),
        }
        Ok(())
    }
}

impl StateMachines for Machines {
    fn open(&self, _: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        let mut opened = self.opened.lock();
        opened.take().ok_or_else(simulated_failure)
    }

    fn delete(&self, _: &GroupInfo) -> Result<(), StateMachineError> {
        if self.fails {
            return Err(simulated_failure());
        }
        self.has_deleted.store(true, Ordering::Relaxed);
        Ok(())
    }
}

fn simulated_failure() -> StateMachineError {
    StateMachineError::new("a simulated failure")
}
