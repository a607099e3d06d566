//! The driver of one simulated host. It checks every step of every core, and leaves all other work to the world.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use raft_core::Identity;
use raft_core::config::Config;
use raft_core::consensus::{Effects, Event};
use raft_core::host::{GroupInfo, HostEvent, StateMachines};
use raft_core::id::{FoundingId, GroupId, LogIndex, NodeId, Term};
use raft_core::internal::{
    ChangeResult, Completion, Driver, HostLog, Job, LifecycleJob, LogJob, Output, Parts,
    ProposeResult, ReadResult, Replica, ReplicaKey,
};
use raft_core::membership::Peer;
use raft_core::state_machine::{StateMachine, StateMachineError};
use raft_core::time::Timestamp;
use raft_core::transport::{Envelope, Inbox};

use super::ledger::{LONE_GROUP, Ledger, RunState};
use crate::check::{CheckResult, Moment, Step};
use crate::node::calls::Lines;
use crate::node::own_machine::OwnMachine;
use crate::report::trace::Mark;

pub(super) struct Io {
    pub(super) id: NodeId,
    pub(super) run_state: Rc<RefCell<RunState>>,
    pub(super) config: Config,
    pub(super) applies_in_place: bool,
    /// The time of the turn, by the host's clock.
    pub(super) local: Timestamp,
    pub(super) log: HostLog,
    /// Only snapshots pass through it.
    pub(super) inbox: Inbox,
    pub(super) machines: Machines,
    pub(super) callers: Callers,
    /// The messages that the group of the lone nodes has sent.
    pub(super) lone_messages: u64,
    /// The work of the turn.
    pub(super) actions: Vec<Action>,
}

pub(super) enum Action {
    Send(Destination, Envelope),
    /// A lone node connects without a message.
    Connect(Destination),
    Perform(Worker, Output),
    Release(Worker),
    Run(LifecycleJob),
    Publish(HostEvent),
    Elected(GroupId, Term),
}

#[derive(Clone, Copy)]
pub(super) struct Destination {
    pub(super) id: NodeId,
    /// Whether the sender has an address that the receiver has left.
    pub(super) is_outdated: bool,
}

/// Jobs keep their replica's parts, as threads do.
pub(super) type Worker = Rc<Workers>;

pub(super) struct Workers {
    pub(super) key: ReplicaKey,
    pub(super) identity: Identity,
    pub(super) parts: RefCell<Parts>,
    /// The time at which the reader, the applier and the snapshot worker have done their jobs.
    pub(super) busy_until: RefCell<[Timestamp; 3]>,
    inbox: Inbox,
    machine: OwnMachine,
    /// The jobs for the event loop.
    jobs: RefCell<Vec<Job>>,
}

/// The callers that wait for one process.
#[derive(Default)]
pub(super) struct Callers {
    pub(super) writes: Lines<Caller, ProposeResult>,
    pub(super) reads: Lines<Caller, ReadResult>,
    pub(super) changes: Lines<Caller, ChangeResult>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Caller {
    pub(super) group: GroupId,
    /// The value of a write.
    pub(super) value: u64,
    /// The index that the answer must reflect.
    pub(super) floor: LogIndex,
}

#[derive(Default)]
pub(super) struct Machines {
    /// The newest machine of each group.
    opened: Mutex<BTreeMap<GroupId, OwnMachine>>,
    /// The groups whose machines were deleted since the world last looked.
    deleted: Mutex<Vec<GroupId>>,
    /// Whether calls fail now.
    pub(super) fails: AtomicBool,
}

impl Driver for Io {
    type Workers = Worker;

    fn attach(&mut self, key: ReplicaKey, _: &Replica, parts: Parts) -> Worker {
        let identity = parts.identity;
        let snapshots = match &parts.gate {
            Some(gate) => Arc::clone(gate) as _,
            None => Arc::clone(&parts.snapshots) as _,
        };
        (self.run_state.borrow_mut().machines).insert((self.id, identity.group));
        let opened = self.machines.opened.get_mut();
        let opened = opened.unwrap_or_else(PoisonError::into_inner);
        Rc::new(Workers {
            key,
            identity,
            parts: RefCell::new(parts),
            busy_until: RefCell::default(),
            inbox: self.inbox.add_group(identity, key.serial(), snapshots),
            machine: opened.remove(&identity.group).expect("it was opened"),
            jobs: RefCell::default(),
        })
    }

    fn step(
        &mut self,
        worker: &mut Worker,
        replica: &mut Replica,
        event: Event,
        out: &mut Effects,
    ) {
        let (node, group) = (self.id, worker.identity.group);
        let run_state = &mut *self.run_state.borrow_mut();
        run_state.tell(Some(node), Mark::Event, || {
            format!("group {group}: {event:?}")
        });
        let moment = Moment::new(replica.raft(), group, self.local, &event);
        replica.step(event, out);
        let raft = replica.raft();
        raft.check_state();
        for effect in out.as_slice() {
            run_state.tell(Some(node), Mark::Effect, || {
                format!("group {group}: {effect:?}")
            });
        }
        let step = Step {
            node,
            raft,
            config: &self.config,
            moment: &moment,
            after: &raft.status_brief(),
            effects: out.as_slice(),
        };
        run_state.report.steps += 1;
        let held = run_state.judge(group, worker.identity.incarnation, &step);
        run_state.note(group, held);
        if step.is_elected() {
            self.actions.push(Action::Elected(group, step.after.term));
        }
    }

    fn perform(&mut self, worker: &mut Worker, replica: &Replica, output: Output) {
        let epoch = worker.identity.epoch;
        match output {
            Output::Apply(job) if self.is_in_place(worker) => worker.jobs.borrow_mut().push(job),
            // Only a lone node gives these to its driver.
            Output::Send(message) => replica.with_peer(message.to, |to| {
                self.send(to, Envelope::Message { epoch, message });
            }),
            Output::Connect(to) => {
                let to = replica.with_peer(to, |to| Destination::of(to, &self.run_state.borrow()));
                self.actions.push(Action::Connect(to));
            }
            Output::Members(_) => {}
            // No disk is full but by a fault, and nobody listens to a replica.
            Output::ClaimSpace(_) | Output::Event(_) => {}
            output => (self.actions).push(Action::Perform(Rc::clone(worker), output)),
        }
    }

    fn work(&mut self, worker: &mut Worker) -> Option<(Completion, Timestamp)> {
        let jobs = Some(worker.jobs.take()).filter(|jobs| !jobs.is_empty())?;
        Some((
            worker.apply(jobs, &mut self.run_state.borrow_mut()),
            self.local,
        ))
    }

    fn admit_snapshots(&mut self, worker: &mut Worker, founding: Option<FoundingId>) {
        worker.inbox.admit_snapshots(founding);
    }

    fn end_turn(&mut self, worker: &mut Worker, replica: &Replica) {
        replica.raft().check_state();
        let (term, committed) = replica.raft().term_and_commit();
        worker.inbox.set_term_and_commit(term, committed);
    }

    fn release(&mut self, worker: Worker) {
        self.inbox.remove_group(worker.identity.group);
        self.actions.push(Action::Release(worker));
    }

    fn send(&mut self, to: &Peer, envelope: Envelope) {
        if let Envelope::Message { message, .. } = &envelope {
            self.lone_messages += u64::from(message.group == LONE_GROUP);
        }
        let to = Destination::of(to, &self.run_state.borrow());
        self.actions.push(Action::Send(to, envelope));
    }

    fn log(&mut self, job: LogJob) {
        self.log.push(job);
    }

    fn run(&mut self, job: LifecycleJob) {
        self.actions.push(Action::Run(job));
    }

    fn publish(&mut self, event: HostEvent) {
        self.actions.push(Action::Publish(event));
    }
}

impl Io {
    /// A machine that hangs has a thread, and its later jobs wait for that.
    fn is_in_place(&self, worker: &Worker) -> bool {
        let hung = self.run_state.borrow().hung;
        self.applies_in_place && hung.is_none_or(|(group, _)| group != worker.identity.group)
    }
}

impl Destination {
    pub(super) fn of(peer: &Peer, run_state: &RunState) -> Self {
        Self {
            id: peer.id,
            is_outdated: run_state.has_left(peer.id, &peer.address),
        }
    }
}

impl Workers {
    /// Runs the applier, and checks the state machine.
    pub(super) fn apply(&self, jobs: Vec<Job>, run_state: &mut RunState) -> Completion {
        if jobs.iter().any(|job| matches!(job, Job::Restore(_))) {
            run_state.count("snapshots restored");
        }
        let done = self.parts.borrow_mut().applier.perform(jobs);
        if done.as_ref().is_ok_and(|it| it.through.is_some()) {
            let group = self.identity.group;
            let held = self.check_machine(run_state.ledger(group));
            run_state.note(group, held);
        }
        done.map_or_else(Completion::Failed, Completion::Applied)
    }

    fn check_machine(&self, Ledger { checks, .. }: &mut Ledger) -> CheckResult {
        let node = self.identity.node;
        for one in self.machine.take_executed() {
            checks.state_is(node, one.index, one.hash)?;
            checks.applied(one.value, one.index)?;
        }
        let machine = self.machine.at(&self.parts.borrow().applier.position);
        checks.applied_through(node, &machine)?;
        checks.state_is(node, machine.applied(), machine.hash)
    }
}

impl Machines {
    pub(super) fn take_deleted(&self) -> Vec<GroupId> {
        std::mem::take(&mut self.deleted.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn fail_if_told(&self) -> Result<(), StateMachineError> {
        match self.fails.load(Ordering::Relaxed) {
            true => Err(StateMachineError::new("a simulated failure")),
            false => Ok(()),
        }
    }
}

impl StateMachines for Machines {
    fn open(&self, group: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        self.fail_if_told()?;
        let machine = OwnMachine::new(0);
        let mut opened = self.opened.lock().unwrap_or_else(PoisonError::into_inner);
        opened.insert(group.id, machine.clone());
        Ok(Box::new(machine))
    }

    fn delete(&self, group: &GroupInfo) -> Result<(), StateMachineError> {
        self.fail_if_told()?;
        let mut deleted = self.deleted.lock().unwrap_or_else(PoisonError::into_inner);
        deleted.push(group.id);
        Ok(())
    }
}
