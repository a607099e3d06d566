//! Simulates the thread that writes a server's log.
//!
//! Jobs wait in a queue while a simulated fsync takes its time. At its end the product's log code
//! runs them, on stores whose calls are durable at once. A crash or a failed fsync runs them too,
//! but only a random number of the first calls for each group take effect.
//!
//! A *commit* here is one such batch of jobs with its fsync, not a Raft commit.

use std::time::Duration;

use raft_core::id::{GroupId, NodeId};
use raft_core::internal::sim::{Completion, LogJob, Report};

use super::server::{Input, Leaving, LogThread};
use super::{Cluster, Occasion, ProcessEvent, Work};
use crate::check::CheckResult;
use crate::node::SimNode;
use crate::node::host_store::SimHostStore;

impl Cluster {
    /// Queues a job for the log of the process with the number `start`.
    pub(super) fn queue_log_job(&mut self, id: NodeId, start: u64, job: LogJob) -> CheckResult {
        let write = match &job {
            LogJob::Write(_, write) => Some((**write).clone()),
            _ => None,
        };
        if let Some(write) = &write {
            self.announce(Occasion::Appending(id, &write.append))?;
        }
        if !self.is_in_process(id, start) {
            return Ok(());
        }
        let group = self.group.id;
        if let Some(process) = self.process_mut(id) {
            process.log.waiting.push((group, job));
        }
        let Some((write, node)) = write.zip(self.group.nodes.get_mut(&id)) else {
            return Ok(());
        };
        let replaces_tail = write.truncate_from.is_some();
        node.disk.write(write);
        if !self.is_prevented(Work::Write(id))? && replaces_tail {
            self.count("conflicting suffixes truncated");
            self.announce(Occasion::ReplacingTail(id))?;
        }
        Ok(())
    }

    /// Lets the log thread begin a commit, if it is free and has work.
    pub(super) fn begin_commit(&mut self, id: NodeId) -> CheckResult {
        let now = self.now;
        let Some(thread) = self.process_mut(id).map(|process| &mut process.log) else {
            return Ok(());
        };
        if thread.syncing_since.is_some() || !thread.take_jobs() {
            return Ok(());
        }
        thread.syncing_since = Some(now);
        let (low, high) = self.plan.sync;
        let usual = self.chance.duration(low, high);
        let after = self.time_of(Work::Sync(id), usual);
        self.in_process(id, after, ProcessEvent::Synced);
        self.announce(Occasion::Promised(id))
    }

    pub(super) fn end_commit(&mut self, id: NodeId) -> CheckResult {
        let fails = self.is_prevented(Work::Sync(id))?;
        let Some(mut process) = self
            .servers
            .get_mut(&id)
            .and_then(|server| server.process.take())
        else {
            return Ok(());
        };
        if fails {
            process.leaving = Some(Leaving::ByItself);
            self.begin_power_failures(id, &process.log.groups);
        }
        let reports = self.commit(id, &mut process.log);
        if process.log.has_wal_failed {
            process.leaving = Some(Leaving::ByItself);
        }
        if let Some(server) = self.servers.get_mut(&id) {
            server.process = Some(process);
        }
        self.give_all(id, reports.into_iter().map(Input::Report))?;
        self.begin_commit(id)
    }

    /// Cuts the power. A random part of each group's pending jobs reaches the disk.
    pub(super) fn cut_power(&mut self, id: NodeId, thread: &mut LogThread) {
        if thread.take_jobs() {
            self.begin_power_failures(id, &thread.groups);
            self.commit(id, thread);
        }
    }

    fn begin_power_failures(&mut self, id: NodeId, groups: &[GroupId]) {
        for group in groups {
            let random = self.chance.number();
            self.on_node(*group, id, |node| node.disk.begin_power_failure(random));
        }
    }

    fn commit(&mut self, id: NodeId, thread: &mut LogThread) -> Vec<Report> {
        let mut reports = Vec::new();
        let now = self.now;
        if self.has_wal(id) {
            match self.commit_with_wal(id, thread) {
                Ok(made) => reports = made,
                // A crash also calls this, and cannot return a violation. So schedule it as the
                // next event.
                Err(violation) => self.after(Duration::ZERO, |_| Err(violation)),
            }
        } else {
            self.lend_disks(id, &thread.groups, thread.store.as_ref(), || {
                thread.log.commit(|| now, &mut reports)
            });
        }
        for group in &thread.groups {
            self.on_node(*group, id, |node| confirm(node, &reports));
        }
        thread.syncing_since = None;
        if !thread.log.has_work() {
            thread.groups.clear();
        }
        reports
    }

    /// Runs `work` while the product's stores, and a host's `store`, can reach the simulated disks
    /// of these groups. At other times each `SimNode` owns its disk, for the faults and the
    /// checkers.
    pub(super) fn lend_disks<T>(
        &mut self,
        id: NodeId,
        groups: &[GroupId],
        store: Option<&SimHostStore>,
        work: impl FnOnce() -> T,
    ) -> T {
        for group in groups {
            self.on_node(*group, id, |node| {
                node.lent.exchange(&mut node.disk);
                if let Some(store) = store {
                    store.add_loan(*group, node.lent.clone());
                }
            });
        }
        let done = work();
        if let Some(store) = store {
            store.end_loans();
        }
        for group in groups {
            self.on_node(*group, id, SimNode::take_disk_back);
        }
        done
    }

    fn on_node(&mut self, group: GroupId, id: NodeId, act: impl FnOnce(&mut SimNode)) {
        self.focused(group, |cluster| cluster.group.nodes.get_mut(&id).map(act));
    }
}

/// Notes the writes of a node that a commit has made durable.
fn confirm(node: &mut SimNode, reports: &[Report]) {
    for report in reports {
        if let Report::Completed(key, Completion::Persisted(persisted, _)) = report
            && node.log_key == Some(*key)
        {
            node.disk.confirm(persisted.through);
        }
    }
}
