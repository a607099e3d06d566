//! Implements the product's `Driver` trait, through which a server's event loop reaches the
//! network, the log and its worker threads.
//!
//! The driver holds the whole cluster during a turn, so every step is checked at once. Work at
//! which a fault may strike is deferred until the turn has ended, because a crash must not happen
//! inside it.

use std::collections::BTreeMap;

use raft_core::consensus::{Effects, Event};
use raft_core::host::HostEvent;
use raft_core::id::{FoundingId, GroupId, NodeId};
use raft_core::internal::sim::{
    Completion, Delivery, Driver, LifecycleJob, Lineage, LogJob, Output, Parts, Replica, ReplicaKey,
};
use raft_core::membership::Peer;
use raft_core::message::Message;
use raft_core::node::RoleName;
use raft_core::time::Timestamp;
use raft_core::transport::Envelope;

use super::outputs::is_report;
use super::{Cluster, Deferred, ServerDriver, Task};
use crate::check::{Broken, CheckResult, broken};

impl ServerDriver {
    /// The driver of the process that is about to start on this server.
    pub(super) fn new(id: NodeId, start: u64, cluster: &Cluster) -> Self {
        Self {
            id,
            start,
            local: Timestamp::ZERO,
            cluster: Box::new(Cluster::empty(Clone::clone(&cluster.plan), Vec::new())),
            replicas: BTreeMap::new(),
            held: Ok(()),
        }
    }

    /// Runs `work` with `group` in focus (see `focus.rs`). The `Driver` methods cannot fail, so the
    /// first violation is kept until the end of the turn.
    fn check<T: Default>(
        &mut self,
        group: GroupId,
        work: impl FnOnce(&mut Cluster, NodeId) -> Result<T, Broken>,
    ) -> T {
        // Leave the group in focus afterwards, because the next call is probably for the same
        // group.
        self.cluster.focus(group);
        let done = self.cluster.within(group, |cluster| work(cluster, self.id));
        done.unwrap_or_else(|violation| {
            if self.held.is_ok() {
                self.held = Err(violation);
            }
            T::default()
        })
    }

    fn defer(&mut self, group: GroupId, task: Task) {
        self.cluster.deferred.push_back(Deferred {
            id: self.id,
            start: self.start,
            group,
            task,
        });
    }

    fn send_message(&mut self, to: &Peer, message: Message) {
        let group = message.group;
        self.check(group, |cluster, _| cluster.judge_message(&message));
        let is_found = self.cluster.finds_peer(self.id, to);
        self.defer(group, Task::Send { message, is_found });
    }
}

impl Driver for ServerDriver {
    type Workers = GroupId;

    fn attach(&mut self, key: ReplicaKey, replica: &Replica, parts: Parts) -> GroupId {
        let group = parts.identity.group;
        self.replicas.insert(key, group);
        self.check(group, |cluster, id| cluster.attach(id, key, replica, parts));
        self.defer(group, Task::Begin);
        group
    }

    fn step(
        &mut self,
        group: &mut GroupId,
        replica: &mut Replica,
        event: Event,
        effects: &mut Effects,
    ) {
        let local = self.local;
        self.check(*group, |cluster, id| {
            cluster.check_step(id, replica, local, event, effects)
        });
        for effect in effects.as_slice().iter().filter(|effect| is_report(effect)) {
            self.defer(*group, Task::Report(Box::new(effect.clone())));
        }
    }

    fn perform(&mut self, group: &mut GroupId, replica: &Replica, output: Output) {
        match output {
            Output::Send(message) => {
                replica.with_peer(message.to, |to| self.send_message(to, message));
            }
            // Not deferred, because the event loop may run the job itself within this turn.
            Output::Apply(job) => {
                self.cluster.focus(*group);
                self.cluster.give_to_machine(self.id, job);
            }
            output => {
                if let Output::SendSnapshot(delivery) = &output {
                    self.check(*group, |_, _| is_sent_by_leader(replica, delivery));
                }
                self.defer(*group, Task::Perform(output));
            }
        }
    }

    fn work(&mut self, group: &mut GroupId) -> Option<(Completion, Timestamp)> {
        if !self.cluster.hosting.applies_in_place {
            return None;
        }
        match self.check(*group, Cluster::work_in_place)? {
            Ok(progress) => Some((Completion::Applied(progress), self.local)),
            Err(reason) => {
                self.defer(*group, Task::Fail(Box::new(reason)));
                None
            }
        }
    }

    fn applied(&mut self, group: &mut GroupId) {
        self.cluster.focus(*group);
        if let Some(node) = self.cluster.group.nodes.get_mut(&self.id) {
            node.unheard_reports -= 1;
        }
    }

    fn end_turn(&mut self, group: &mut GroupId, replica: &Replica) {
        let local = self.local;
        self.check(*group, |cluster, id| cluster.judge_turn(id, replica, local));
        let node = self.cluster.group.nodes.get(&self.id);
        if node.is_some_and(|node| node.calls.are_any_open()) {
            self.defer(*group, Task::HearAnswers);
        }
    }

    fn admit_snapshots(&mut self, group: &mut GroupId, founding: Option<FoundingId>) {
        self.cluster.focus(*group);
        if let Some(node) = self.cluster.group.nodes.get(&self.id) {
            node.inbox.admit_snapshots(founding);
        }
    }

    fn set_lineage(&mut self, group: &mut GroupId, lineage: Lineage) {
        self.cluster.focus(*group);
        if let Some(node) = self.cluster.group.nodes.get(&self.id) {
            node.inbox.set_lineage(lineage);
        }
    }

    fn release(&mut self, group: GroupId) {
        self.defer(group, Task::Release);
    }

    fn send(&mut self, to: &Peer, envelope: Envelope) {
        let group = self.cluster.group.id;
        match envelope {
            Envelope::Message { message, .. } => self.send_message(to, message),
            Envelope::Host(data) => {
                let is_found = self.cluster.finds_peer(self.id, to);
                self.defer(
                    group,
                    Task::Heartbeat {
                        to: to.id,
                        data,
                        is_found,
                    },
                );
            }
            other => self.check(group, |_, _| {
                broken("the simulator sends everything", format!("{other:?}"))
            }),
        }
    }

    fn log(&mut self, job: LogJob) {
        let group = match &job {
            LogJob::Write(key, _) => self.replicas.get(key).copied(),
            LogJob::Detach(key) => self.replicas.remove(key),
            LogJob::Open(_, opening) => Some(opening.group()),
            LogJob::Lend(_, group) | LogJob::Update(group, _) | LogJob::Record { group, .. } => {
                Some(*group)
            }
            _ => None, // It changes no disk.
        };
        let group = group.unwrap_or(self.cluster.group.id);
        if let LogJob::Write(_, write) = &job {
            self.check(group, |cluster, _| cluster.judge_write(write));
        }
        self.defer(group, Task::Log(job));
    }

    fn run(&mut self, job: LifecycleJob) {
        self.defer(job.group(), Task::Run(job));
    }

    fn publish(&mut self, event: HostEvent) {
        let group = match &event {
            HostEvent::Created(group)
            | HostEvent::Started(group)
            | HostEvent::Deleted(group)
            | HostEvent::LeadershipChanged { group, .. }
            | HostEvent::Stopped { group, .. }
            | HostEvent::Failed { group, .. } => *group,
            // `Erased` only gives details of the `Deleted` event that follows it.
            HostEvent::Erased { .. } => return,
            _ => self.cluster.group.id,
        };
        self.defer(group, Task::Publish(Box::new(event)));
    }
}

/// Checks that only the current leader begins to send a snapshot. A delivery opens the newest
/// snapshot, which may be of a later term than the leadership that ordered it.
fn is_sent_by_leader(replica: &Replica, delivery: &Delivery) -> CheckResult {
    let leadership = replica.raft().leadership();
    if leadership.role == RoleName::Leader && leadership.term == delivery.term {
        return Ok(());
    }
    broken(
        "only a leader begins to send a snapshot",
        format!("{delivery:?} begins at {leadership:?}"),
    )
}
