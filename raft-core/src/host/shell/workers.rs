//! [`Shell`], the driver of a real host. It passes the replicas' outputs to the transport and to
//! the worker threads, and does the work that cannot block itself.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::common::{HandleState, announce_end};
use super::disk_space::DiskSpace;
use super::log_thread::Log;
use super::mailbox::{Context, Mailbox};
use super::open_files;
use super::pool::{Pool, Task};
use super::snapshots::{CopyJob, SnapshotJob, SnapshotWorker};
use super::spin::Spin;
use super::threads::Reports;
use crate::config::Config;
use crate::host::groups::{Awaited, Driver, Groups, HostAnswer, HostCallers, Parts};
use crate::host::machines::StateMachines;
use crate::host::manual::shared_of;
use crate::host::snapshot_gate::GateGuard;
use crate::host::status::{HostEvent, HostStatus};
use crate::host::work::{LifecycleJob, LifecycleStep, LogJob, Report};
use crate::id::{FoundingId, GroupId, NodeId};
use crate::membership::Peer;
use crate::node::handle::ReplicaShared;
use crate::node::{SessionMeter, StartError, Status};
use crate::replica::Replica;
use crate::replica::clock::Clock;
use crate::replica::output::Output;
use crate::replica::requests::request::ReplicaKey;
use crate::replica::workers::applier::Applier;
use crate::replica::workers::completion::Completion;
use crate::replica::workers::jobs::Job;
use crate::replica::workers::log_reader::{self, ReadJob};
use crate::snapshot::lineage::Lineage;
use crate::store::{LogReader, SnapshotStore};
use crate::time::Timestamp;
use crate::transport::{Envelope, Inbox, Transport};

/// The driver of a real host.
pub(in crate::host) struct Shell {
    pub(super) common: Arc<HandleState>,
    pub(super) clock: Clock,
    pub(super) transport: Arc<dyn Transport>,
    /// Keeps the inbox's channels open after the transport has dropped its own handle.
    pub(super) inbox: Inbox,
    /// The transport's access to a lone node's snapshot store (see `snapshot_gate`). It is held
    /// here until the replica's workers take it.
    pub(super) lone_gate: Option<GateGuard>,
    pub(super) reports: Reports,
    pub(super) log: Log,
    pub(super) pools: Pools,
    /// The factory of the groups' state machines. `None` for a lone node.
    pub(super) machines: Option<Arc<dyn StateMachines>>,
    pub(super) session_meter: Option<SessionMeter>,
    /// `None` if the free space of the disk is not watched.
    pub(super) disk: Option<DiskSpace>,
    pub(super) spin: Spin,
    /// The reports of the work that the event loop has done itself.
    pub(super) done: Vec<Report>,
    /// Empty job buffers for reuse by the state machines that run on the event loop, so that an
    /// idle replica needs no buffer of its own.
    pub(super) spare_jobs: Vec<Vec<Job>>,
    /// The callers that wait for a replica to be created, started or deleted.
    pub(super) callers: HostCallers<Arc<ReplicaShared>>,
    /// The checks of callers that wait for a condition. Each runs after every iteration of the
    /// event loop, until it returns true.
    pub(super) conditions: Vec<Condition>,
    /// The internal groups, which store the cluster directory. Their events are not published to
    /// subscribers.
    pub(super) internal: Vec<GroupId>,
}

pub(in crate::host) type Answer = HostAnswer<Arc<ReplicaShared>>;
type Condition = Box<dyn FnMut(&Groups<Shell>) -> bool + Send>;

/// The host's thread pools. A pool is `None` if its work never blocks, so that the event loop does
/// it.
pub(super) struct Pools {
    pub(super) snapshots: Pool,
    pub(super) readers: Option<Pool>,
    pub(super) appliers: Option<Pool>,
    pub(super) lifecycle: Option<Pool>,
}

/// The workers of one replica, and the jobs collected for them in the current iteration of the
/// event loop. A worker gets those jobs together.
pub(in crate::host) struct Workers {
    pub(super) shared: Arc<ReplicaShared>,
    inbox: Inbox,
    reader: Arc<Mailbox<Box<dyn LogReader>>>,
    reads: Vec<ReadJob>,
    applier: Arc<Mailbox<Applier>>,
    jobs: Vec<Job>,
    machine: MachineThread,
    snapshots: Arc<Mailbox<SnapshotWorker>>,
}

/// Where a replica's state machine runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MachineThread {
    Pool,
    EventLoop,
    /// The state machine normally runs on the event loop, but a snapshot thread is now doing one
    /// job for it that may block on the stores. Later jobs wait.
    Lent,
}

/// A step in the start or deletion of a replica, as a task for a pool.
struct LifecycleTask {
    job: Mutex<Option<LifecycleJob>>,
    machines: Arc<dyn StateMachines>,
    config: Arc<Config>,
    reports: Reports,
}

/// Enough for the replicas that are [finished together](Groups::finish_some).
const SPARE_BUFFERS_MAX: usize = 32;

impl Driver for Shell {
    type Workers = Workers;

    fn attach(&mut self, key: ReplicaKey, replica: &Replica, parts: Parts) -> Workers {
        let identity = parts.identity;
        let host = Arc::clone(&self.common.surroundings);
        let of_machine = || {
            parts
                .restore_check
                .as_ref()?
                .capabilities
                .session_meter
                .clone()
        };
        let shared = Arc::new(ReplicaShared {
            session_meter: self.session_meter.clone().or_else(of_machine),
            is_internal: self.internal.contains(&identity.group),
            ..shared_of(key, replica, &parts, host, self.clock.clone())
        });

        let hosted_inbox = parts.gate.as_ref().map(|gate| {
            let snapshots = Arc::clone(gate) as _;
            self.inbox
                .add_unidentified(identity, key.serial(), snapshots)
        });
        let inbox = hosted_inbox.as_ref().unwrap_or(&self.inbox).clone();
        self.common
            .replicas()
            .insert(identity.group, Arc::clone(&shared));

        let context = Arc::new(Context {
            shared: Arc::clone(&shared),
            reports: self.reports.clone(),
            hosted_inbox,
            gate: parts.gate.map(GateGuard).or_else(|| self.lone_gate.take()),
        });
        let snapshots = SnapshotWorker {
            transport: Arc::clone(&self.transport),
            snapshots: parts.snapshots,
        };

        Workers {
            shared,
            inbox,
            reader: Mailbox::new(parts.reader, &context),
            reads: Vec::new(),
            machine: match parts.applier.may_block() {
                true => MachineThread::Pool,
                false => MachineThread::EventLoop,
            },
            applier: Mailbox::new(parts.applier, &context),
            jobs: Vec::new(),
            snapshots: Mailbox::new(snapshots, &context),
        }
    }

    fn perform(&mut self, workers: &mut Workers, replica: &Replica, output: Output) {
        let transport = &self.transport;
        match output {
            Output::Send(message) => {
                replica.with_peer(message.to, |peer| transport.send(peer, message));
            }
            Output::Connect(to) => replica.with_peer(to, |peer| transport.connect(peer)),
            Output::Members(members) => transport.set_members(&members),
            Output::JoinEpoch(epoch) => self.inbox.join_epoch(epoch),
            Output::Write(write) => self.log.push(LogJob::Write(workers.shared.key, write)),
            Output::Fetch(fetch) => workers.reads.push(ReadJob::Core(fetch)),
            Output::ReadLog(read, through) => {
                workers.reads.push(ReadJob::Subscriber(read, through));
            }
            Output::Apply(job) => {
                if workers.jobs.capacity() == 0 {
                    workers.jobs = self.spare_jobs.pop().unwrap_or_default();
                }
                workers.jobs.push(job);
            }
            Output::WriteSnapshot(frozen) => {
                let free_min = replica.free_bytes_after_snapshot();
                self.post(workers, SnapshotJob::Write { frozen, free_min });
            }
            Output::TryBackup(trial) => self.post(workers, SnapshotJob::TryBackup(trial)),
            Output::Digest(job) => self.post(workers, SnapshotJob::Digest(job)),
            Output::KeepCopy(order) => {
                let job = CopyJob {
                    order: *order,
                    free_min: replica.raft().config().disk_reserve,
                    directory: self.common.directory.clone(),
                };
                self.post(workers, SnapshotJob::KeepCopy(Box::new(job)));
            }
            Output::SendSnapshot(delivery) => self.post(workers, SnapshotJob::Send(delivery)),
            Output::SendState(state) => self.post(workers, SnapshotJob::SendState(state)),
            Output::RetainSnapshots {
                count,
                through,
                spared,
            } => {
                self.post(
                    workers,
                    SnapshotJob::Retain {
                        count,
                        through,
                        spared,
                    },
                );
            }
            Output::ClaimSpace(bytes) => self.claim(workers, bytes),
            Output::Event(event) => workers.shared.signals.publish(*event),
            Output::Status(mut status, reply) => {
                self.complete_replica_status(&workers.shared, &mut status);
                // Fails if the caller has gone.
                let _ = reply.send(status);
            }
        }
    }

    fn work(&mut self, workers: &mut Workers) -> Option<(Completion, Timestamp)> {
        let done = self
            .read_in_place(workers)
            .or_else(|| self.apply_in_place(workers))?;
        Some((done, self.clock.now_in_turn()))
    }

    fn applied(&mut self, workers: &mut Workers) {
        if workers.machine == MachineThread::Lent {
            workers.machine = MachineThread::EventLoop;
        }
    }

    fn has_place_for_copies(&self, snapshots: &dyn SnapshotStore) -> bool {
        self.common.directory.is_some() || snapshots.data_directory().is_some()
    }

    fn free_bytes(&self) -> Option<u64> {
        self.disk.as_ref().and_then(DiskSpace::snapshot_room)
    }

    fn admit_snapshots(&mut self, workers: &mut Workers, founding: Option<FoundingId>) {
        workers.inbox.admit_snapshots(founding);

        let bootstrap = &workers.shared.bootstrap;
        *bootstrap.lock() = founding;
    }

    fn set_lineage(&mut self, workers: &mut Workers, lineage: Lineage) {
        workers.inbox.set_lineage(lineage);
    }

    fn end_turn(&mut self, workers: &mut Workers, replica: &Replica) {
        if let Some(pool) = self
            .pools
            .readers
            .as_mut()
            .filter(|_| !workers.reads.is_empty())
        {
            workers
                .reader
                .post(std::mem::take(&mut workers.reads), pool);
        }

        if workers.machine == MachineThread::Pool
            && let Some(pool) = self
                .pools
                .appliers
                .as_mut()
                .filter(|_| !workers.jobs.is_empty())
        {
            workers
                .applier
                .post(std::mem::take(&mut workers.jobs), pool);
        }

        // Tell the transport the term and the index up to which snapshots are of no use, so that it
        // can reject those.
        let (term, _) = replica.raft().term_and_commit();
        workers
            .inbox
            .set_term_and_commit(term, replica.raft().snapshot_horizon());
    }

    fn release(&mut self, workers: Workers) {
        workers.shared.is_closed.store(true, Ordering::Relaxed);
        self.inbox.remove_group(workers.shared.identity.group);
        self.claim(&workers, 0);
        let pools = &mut self.pools;
        let appliers = pools
            .appliers
            .as_mut()
            .filter(|_| workers.machine == MachineThread::Pool);
        workers
            .applier
            .close(appliers.unwrap_or(&mut pools.snapshots));
        workers
            .reader
            .close(pools.readers.as_mut().unwrap_or(&mut pools.snapshots));
        workers.snapshots.close(&mut pools.snapshots);
    }

    fn send(&mut self, to: &Peer, envelope: Envelope) {
        self.transport.send_envelope(to, envelope);
    }

    fn set_peers(&mut self, peers: &[Peer]) {
        self.transport.set_members(peers);
    }

    fn heard(&mut self, peer: NodeId, now: Timestamp) {
        self.common
            .surroundings
            .links_heard
            .lock()
            .insert(peer, now);
    }

    fn log(&mut self, job: LogJob) {
        self.log.push(job);
    }

    fn run(&mut self, job: LifecycleJob) {
        let (config, Some(machines)) = (&self.common.settings.config, &self.machines) else {
            return;
        };
        if let LifecycleStep::OpenMachine(info) | LifecycleStep::DeleteMachine(info) = &job.kind
            && info.is_internal()
            && !self.internal.contains(&info.id)
        {
            self.internal.push(info.id);
        }
        match &mut self.pools.lifecycle {
            None => self.done.push(job.perform(machines.as_ref(), config)),
            Some(pool) => pool.push(Arc::new(LifecycleTask {
                job: Mutex::new(Some(job)),
                machines: Arc::clone(machines),
                config: Arc::clone(config),
                reports: self.reports.clone(),
            })),
        }
    }

    fn publish(&mut self, event: HostEvent) {
        if let HostEvent::Stopped { group, reason } = &event {
            let shared = self.common.replicas().remove(group);
            shared
                .into_iter()
                .for_each(|shared| announce_end(shared, reason.clone()));
        }
        let handle = |group| self.common.replicas().get(&group).cloned();
        self.callers.hear(&event, handle);
        if event
            .group()
            .is_none_or(|group| !self.internal.contains(&group))
        {
            self.common.signals.publish(event);
        }
    }
}

impl Shell {
    pub(super) fn post(&mut self, workers: &Workers, job: SnapshotJob) {
        workers.snapshots.post(vec![job], &mut self.pools.snapshots);
    }

    /// Gives the jobs collected in this iteration of the event loop to the threads.
    pub(super) fn hand_off(&mut self) {
        self.log.hand_off();
        let pools = &mut self.pools;
        let others = [
            &mut pools.appliers,
            &mut pools.readers,
            &mut pools.lifecycle,
        ];
        others.into_iter().flatten().for_each(Pool::hand_off);
        pools.snapshots.hand_off();
    }

    /// Adds the facts that only the driver knows.
    pub(in crate::host) fn complete_status(&self, mut status: HostStatus) -> HostStatus {
        status.peer_connections = self.transport.connections();
        status.disk_free = self.disk.as_ref().and_then(DiskSpace::free_bytes);
        status
    }

    pub(in crate::host) fn await_change(
        &mut self,
        group: GroupId,
        awaited: Awaited,
        reply: oneshot::Sender<Answer>,
    ) {
        self.callers.add(group, awaited, reply, self.clock.now());
    }

    /// Sends `reply` the first value that `condition` returns. The condition is checked after each
    /// iteration of the event loop.
    pub(in crate::host) fn await_condition<T: Send + 'static>(
        &mut self,
        condition: impl Fn(&Groups<Self>) -> Option<T> + Send + 'static,
        reply: oneshot::Sender<T>,
    ) {
        let mut reply = Some(reply);
        self.conditions.push(Box::new(move |groups| {
            if let Some((value, reply)) =
                condition(groups).and_then(|value| Some((value, reply.take()?)))
            {
                // Fails if the caller has gone.
                let _ = reply.send(value);
            }
            reply.as_ref().is_none_or(oneshot::Sender::is_closed)
        }));
    }

    fn complete_replica_status(&self, shared: &ReplicaShared, status: &mut Status) {
        status.counters.proposals_failed = shared.proposals_failed.load(Ordering::Relaxed);
        status.peer_connections = self.transport.connections();
        status.sessions = shared.session_meter.as_ref().map(SessionMeter::usage);
        status.disk_free = self.disk.as_ref().and_then(DiskSpace::free_bytes);
    }

    fn claim(&self, workers: &Workers, bytes: u64) {
        if let Some(disk) = &self.disk {
            disk.claim(workers.shared.key, bytes);
        }
    }

    fn read_in_place(&self, workers: &mut Workers) -> Option<Completion> {
        while self.pools.readers.is_none() && !workers.reads.is_empty() {
            let job = workers.reads.remove(0);
            let done = workers
                .reader
                .in_place(|log| log_reader::perform(log.as_mut(), job));
            if let Some(completion) = done.flatten() {
                return Some(completion);
            }
        }
        None
    }

    /// Runs the state machine's jobs on the event loop, up to the first one that may block on the
    /// stores. If that job is next, a snapshot thread runs it instead.
    fn apply_in_place(&mut self, workers: &mut Workers) -> Option<Completion> {
        if workers.machine != MachineThread::EventLoop || workers.jobs.is_empty() {
            return None;
        }

        let count = workers
            .jobs
            .iter()
            .take_while(|job| !job.may_block())
            .count();
        if count == 0 {
            workers.machine = MachineThread::Lent;
            workers
                .applier
                .post(vec![workers.jobs.remove(0)], &mut self.pools.snapshots);
            return None;
        }

        let done = workers
            .applier
            .in_place(|applier| applier.perform(workers.jobs.drain(..count)))?;
        if workers.jobs.is_empty() {
            let buffer = std::mem::take(&mut workers.jobs);
            if self.spare_jobs.len() < SPARE_BUFFERS_MAX {
                self.spare_jobs.push(buffer);
            }
        }
        Some(done.map_or_else(Completion::Failed, Completion::Applied))
    }
}

impl LifecycleTask {
    fn perform(&self, job: LifecycleJob) -> Report {
        if matches!(job.kind, LifecycleStep::OpenMachine(_))
            && let Err(error) = open_files::check_room()
        {
            return Report::MachineOpened(job.key, Err(StartError::MachineNotOpened(error)));
        }
        job.perform(self.machines.as_ref(), &self.config)
    }
}

impl Task for LifecycleTask {
    fn run(&self) -> bool {
        let job = self.job.lock().take();
        // After the end of the event loop nobody needs the result, and a start would delay the
        // shutdown.
        if let Some(job) = job.filter(|_| !self.reports.is_closed()) {
            let _ = self.reports.send(self.perform(job));
        }
        false
    }
}
