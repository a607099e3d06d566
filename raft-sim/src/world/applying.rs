//! Simulates the thread that applies entries to a replica's state machine.
//!
//! A real node queues *jobs* for that thread: apply these entries, restore a snapshot, take one.
//! Here each job is scheduled after a random delay, and then runs through the product's own
//! applier. So a state machine can lag behind its log, or crash with jobs pending. After each job,
//! the checkers compare the machine's state with the other replicas'.

use raft_core::entry::Entry;
use raft_core::id::{LogId, NodeId};
use raft_core::internal::sim::{Completion, Job, Progress};
use raft_core::node::StopReason;

use super::{Cluster, Happening, Occasion, ReplicaEvent, Rigor, Work};
use crate::check::{Asked, Broken, CheckResult};
use crate::node::SimNode;
use crate::node::own_machine::OwnMachine;
use crate::report::coverage::Situation;

/// The result of some jobs. `None` if there were none, or if the state machine has failed before.
type Worked = Option<Result<Progress, StopReason>>;

impl Cluster {
    /// Queues a job for a replica's state machine, and schedules it after the earlier ones. If the
    /// machine is idle and the run allows it, the event loop applies entries itself instead.
    pub(super) fn give_to_machine(&mut self, id: NodeId, job: Job) {
        let mut after = self.latency();
        if matches!(job, Job::Restore(_)) {
            self.count("snapshots restored");
            after = self.time_of(Work::Restore, after);
        }
        let pace = self.machine_paces.get(&id);
        let after = match (pace, &job) {
            (Some(pace), Job::Restore(_)) => pace.load,
            (Some(pace), Job::Apply(entries)) => entries.iter().map(|_| pace.entry).sum(),
            _ => after,
        };

        let Some(node) = self.group.nodes.get_mut(&id) else {
            return;
        };
        let is_free = node.jobs.len() == node.jobs_in_place
            && pace.is_none()
            && node.unheard_reports == 0
            && node.busy_until <= self.now;
        let is_in_place = self.hosting.applies_in_place && is_free && matches!(job, Job::Apply(_));
        node.installs += u64::from(matches!(job, Job::Restore(_)));
        node.jobs.push_back(vec![job]);
        if is_in_place {
            node.jobs_in_place += 1;
            return;
        }
        node.busy_until = node.busy_until.max(self.now) + after;
        let work = Happening::ReplicaEvent(id, node.process, ReplicaEvent::Work);
        let at = node.busy_until;
        self.schedule_at(at, work);
    }

    /// Runs the next job that the event loop does itself instead of queuing it for the thread, if
    /// there is one. Called during a turn of that loop.
    pub(super) fn work_in_place(&mut self, id: NodeId) -> Result<Worked, Broken> {
        let Some(node) = self
            .group
            .nodes
            .get_mut(&id)
            .filter(|node| node.jobs_in_place > 0)
        else {
            return Ok(None);
        };
        node.jobs_in_place -= 1;
        let jobs = node.jobs.pop_front().unwrap_or_default();
        self.do_jobs(id, jobs)
    }

    /// Runs the state machine's next job, and reports the result to the replica. In some runs it
    /// takes all waiting jobs together, as a busy thread would.
    pub(crate) fn work(&mut self, id: NodeId) -> CheckResult {
        let Some(node) = self.group.nodes.get_mut(&id) else {
            return Ok(());
        };
        // Batch jobs only for the simulator's own machine. A user's machine is checked after each
        // job, and so is one that may stop to wait for an upgrade.
        let takes_all = node.own_machine.is_some()
            && !node.waits_for_upgrades
            && !self.machine_paces.contains_key(&id)
            && matches!(self.plan.seed % 19, 0 | 3 | 13 | 15);
        let parts = if takes_all { node.jobs.len() } else { 1 };
        let parts = node.jobs.drain(..parts.min(node.jobs.len()));
        let jobs: Vec<Job> = parts.flatten().collect();
        if jobs.is_empty() {
            return Ok(()); // It was done together with the jobs before.
        }
        match self.do_jobs(id, jobs)? {
            Some(Ok(progress)) => self.complete(id, Completion::Applied(progress)),
            Some(Err(reason)) => self.work_failed(id, reason),
            None => Ok(()),
        }
    }

    fn do_jobs(&mut self, id: NodeId, jobs: Vec<Job>) -> Result<Worked, Broken> {
        let todo = JobSummary::of(&jobs);
        if todo.restored.is_some() && self.group.nodes.get(&id).is_some_and(SimNode::is_gathering) {
            self.cover(Situation::RestorationLeftToSnapshot);
        }
        self.announce(Occasion::Working(id, &todo.entries))?;
        let progress = match self.perform(id, jobs)? {
            Some(Ok(progress)) => progress,
            failed => return Ok(failed),
        };
        self.judge_work(id, &todo, &progress)?;
        if let Some(scheduler) = &self.scheduler
            && let Some(node) = self.group.nodes.get(&id)
        {
            scheduler.has_worked(node, &progress);
        }
        self.progressed(id, &progress)?;
        Ok(Some(Ok(progress)))
    }

    fn judge_work(&mut self, id: NodeId, todo: &JobSummary, progress: &Progress) -> CheckResult {
        let through = progress.through.map(|through| through.index);
        let is_applied = |entry: &&Entry| Some(entry.index()) <= through;
        let applied = todo.entries.iter().take_while(is_applied).count();
        let (applied, _) = todo.entries.split_at(applied);
        if let Some(node) = self
            .group
            .nodes
            .get_mut(&id)
            .filter(|node| node.is_outdated())
        {
            // The machine has stopped to wait for an upgrade, and the applier's position may be
            // ahead of what it reports. So advance the simulator's record by the reported entries
            // only.
            applied.iter().for_each(|entry| node.machine.apply(entry));
        }

        match (&mut self.group.user_machines, todo.restored) {
            (Some(user_machines), Some(from)) => user_machines.restored(id, Some(from)),
            (Some(user_machines), None) => {
                if let Some(replaced) = progress.replaced.last() {
                    user_machines.restored(id, Some(replaced.meta.id()));
                }
                user_machines.applied(id, applied, &progress.responses)?;
            }
            (None, _) => self.judge_commands(id)?,
        }
        for replaced in &progress.replaced {
            self.announce(Occasion::RestoredBackup(id, &replaced.meta))?;
        }
        Ok(())
    }

    /// Runs the jobs through the product's applier, and checks that the state machine was told the
    /// current membership.
    fn perform(&mut self, id: NodeId, jobs: Vec<Job>) -> Result<Worked, Broken> {
        let Some(node) = self.group.nodes.get_mut(&id) else {
            return Ok(None);
        };
        let Some(done) = node.perform(jobs) else {
            return Ok(None);
        };
        node.look_at_machine();
        let told = node.own_machine.as_ref().and_then(OwnMachine::membership);
        let in_force = node.machine.membership.as_ref().map(|(at, _)| *at);
        match done {
            Ok(_) if node.own_machine.is_some() && !node.is_outdated() && told != in_force => {
                let detail = format!("node {id} told it of {told:?}, and {in_force:?} is in force");
                Err(Broken {
                    property: "the machine knows the membership in force",
                    detail,
                })
            }
            Ok(_) => {
                node.unheard_reports += 1;
                Ok(Some(done))
            }
            Err(_) => {
                node.applier = None;
                Ok(Some(done))
            }
        }
    }

    /// Checks that the state machine has applied only committed entries and has the right state.
    /// Also notes the snapshots that these jobs have ended.
    fn progressed(&mut self, id: NodeId, progress: &Progress) -> CheckResult {
        let Some(node) = self.group.nodes.get(&id) else {
            return Ok(());
        };
        if let Some(through) = progress.through {
            if self.group.rigor > Rigor::Node {
                self.group.checks.applied_through(id, &node.machine)?;
            }
            if node.own_machine.is_some() && self.group.rigor > Rigor::Forked {
                self.group
                    .checks
                    .state_is(id, through.index, node.machine.hash)?;
            }
        }
        self.cover_if(progress.is_delayed, Situation::SnapshotDelayed);
        let has_no_state = progress.frozen.iter().any(Option::is_none);
        let ends_delay = progress.replaced.iter().any(|replaced| replaced.ends_delay);
        if has_no_state || ends_delay {
            self.group.futures.answer(id, Asked::SnapshotEnd);
        }
        if ends_delay {
            self.announce(Occasion::SnapshotTaken(id))?;
        }

        Ok(())
    }

    /// Checks the commands that the simulator's own machine has executed.
    fn judge_commands(&mut self, id: NodeId) -> CheckResult {
        let node = self.group.nodes.get(&id);
        let executed = node
            .and_then(|node| node.own_machine.as_ref())
            .map(OwnMachine::take_executed)
            .filter(|_| self.group.rigor > Rigor::Forked);
        for one in executed.into_iter().flatten() {
            self.group.checks.state_is(id, one.index, one.hash)?;
            self.group.checks.applied(one.value, one.index)?;
        }
        Ok(())
    }
}

/// What a batch of jobs is about to apply or restore. It is copied beforehand for the checks,
/// because the applier consumes the jobs.
struct JobSummary {
    entries: Vec<Entry>,
    /// The snapshot from which the machine was restored.
    restored: Option<LogId>,
}

impl JobSummary {
    fn of(jobs: &[Job]) -> Self {
        let mut todo = Self {
            entries: Vec::new(),
            restored: None,
        };
        for job in jobs {
            match job {
                Job::Apply(entries) => todo.entries.extend_from_slice(entries),
                Job::End(entry) => todo.entries.push(entry.clone()),
                Job::Restore(meta) => todo.restored = Some(meta.id()),
                Job::LocateState
                | Job::Measure(_)
                | Job::Adopt
                | Job::PrepareTrial(_)
                | Job::ProbeDigest
                | Job::FreezeCopy
                | Job::DigestSnapshot
                | Job::TakeSnapshot
                | Job::FreezeForMember(_)
                | Job::SnapshotForPurge => {}
            }
        }
        todo
    }
}
