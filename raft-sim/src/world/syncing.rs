//! Stores the writes of a node on its disk. Several writes may wait and become durable together.

use std::time::Duration;

use raft_core::consensus::Write;
use raft_core::id::NodeId;
use raft_core::internal::{Completion, Persisted};

use super::{Cluster, Happening, Occasion, Own, Rigor, Work};
use crate::check::{Broken, CheckResult, Clocks};
use crate::node::SimNode;

impl SimNode {
    /// Stores the writes of a sync that has ended. Returns their report.
    fn write_synced(&mut self, id: NodeId) -> Result<Option<Persisted>, Broken> {
        let batch = self.disk.take_synced();
        let Some(writer) = self.writer.as_mut().filter(|_| !batch.is_empty()) else {
            return Ok(None);
        };
        let written = self.lent.during(&mut self.disk, || writer.perform(&batch));
        let written = written.map_err(|error| Broken {
            property: "what is to be durable can be written",
            detail: format!("node {id}: {error}"),
        })?;
        self.disk.stamp();
        Ok(Some(written))
    }
}

impl Cluster {
    pub(crate) fn persist(&mut self, id: NodeId, process: u64, write: Write) -> CheckResult {
        self.checks.appended(&write.append)?;
        self.appended.note(&write.append);
        let clocks = Clocks {
            drift: self.plan.drift,
            jump: self.plan.mishaps.clock_jump > 0,
        };
        self.announce(Occasion::Appending(id, &write.append))?;
        if self.rigor == Rigor::Run {
            self.group_time.stamped(&write.append, self.now, clocks)?;
        }
        let replaces_tail = write.truncate_from.is_some();
        if replaces_tail {
            self.count("conflicting suffixes truncated");
        }
        if self.is_prevented(Work::Write(id, &write))? {
            return Ok(());
        }
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        if node.disk.write(write) && node.disk.begin_sync(usize::MAX) {
            self.schedule_sync(id, process);
            self.announce(Occasion::Promised(id))?;
        }
        if replaces_tail && self.is_running(id, process) {
            self.announce(Occasion::ReplacingTail(id))?;
        }
        Ok(())
    }

    pub(crate) fn synced(&mut self, id: NodeId, process: u64) -> CheckResult {
        if self.is_prevented(Work::Sync(id))? {
            return Ok(());
        }
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        let Some(persisted) = node.write_synced(id)? else {
            return Ok(());
        };
        node.syncing_since = None;
        if node.disk.begin_sync(usize::MAX) {
            self.schedule_sync(id, process);
        }
        self.complete(id, Completion::Persisted(persisted, Duration::ZERO))
    }

    fn schedule_sync(&mut self, id: NodeId, process: u64) {
        let (low, high) = self.plan.sync;
        let usual = self.chance.duration(low, high);
        let after = self.time_of(Work::Sync(id), usual);
        if let Some(node) = self.nodes.get_mut(&id) {
            node.syncing_since = Some(self.now);
        }
        self.schedule(after, Happening::Own(id, process, Own::Synced));
    }
}
