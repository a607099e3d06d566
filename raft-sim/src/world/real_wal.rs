//! Mirrors a server's log writes into a real WAL, in the runs that have one. A *commit* here is a
//! batch of writes with one fsync, not a Raft commit. If the WAL fails, the simulated disks are set
//! back to what it has kept. The module `wal` checks the WAL itself.

use std::sync::Arc;

use raft_core::id::{GroupId, NodeId};
use raft_core::internal::sim::Report;
use raft_core::node::StopReason;

use super::Cluster;
use super::server::LogThread;
use crate::check::Broken;
use crate::node::stores::LentDisk;
use crate::wal::{Commit, Failure, Wal};

impl Cluster {
    pub(super) fn has_wal(&self, id: NodeId) -> bool {
        let wal = || self.servers.get(&id)?.wal.as_deref();
        self.hosting.has_real_wal && self.faults_go_on() && wal().is_none_or(Wal::takes_commits)
    }

    /// Makes one commit, and returns its reports. If the WAL fails, the disks keep only what it has kept.
    pub(super) fn commit_with_wal(
        &mut self,
        id: NodeId,
        thread: &mut LogThread,
    ) -> Result<Vec<Report>, Broken> {
        let mut wal = match self
            .servers
            .get_mut(&id)
            .and_then(|server| server.wal.take())
        {
            Some(wal) => wal,
            None => Box::new(Wal::new(self.plan.seed, id)?),
        };

        let is_host = thread.store.is_some();
        let lent_disks: Vec<_> = self
            .groups()
            .filter(|group| thread.groups.contains(&group.id))
            .filter_map(|group| Some((group.id, group.nodes.get(&id)?.lent.clone())))
            .collect();

        let mut reports = Vec::new();
        let now = self.now;
        let failure = self.lend_disks(id, &thread.groups, thread.store.as_ref(), || {
            mirror(&mut wal, &lent_disks, is_host, || {
                thread.log.commit(|| now, &mut reports);
            })
        })?;

        for situation in wal.counts.drain(..) {
            self.note(id, situation);
        }
        if let Some(server) = self.servers.get_mut(&id) {
            server.wal = Some(wal);
        }

        let Some(Failure { error, .. }) = failure else {
            return Ok(reports);
        };
        thread.has_wal_failed = true;
        Ok(vec![Report::Failed(StopReason::Store(Arc::new(error)))])
    }
}

/// Gives the WAL the changes that `commit` makes to the disks.
fn mirror(
    wal: &mut Wal,
    lent: &[(GroupId, LentDisk)],
    is_host: bool,
    commit: impl FnOnce(),
) -> Result<Option<Failure>, Broken> {
    let copies = || {
        Vec::from_iter(
            lent.iter()
                .map(|(group, disk)| (*group, disk.disk().clone())),
        )
    };
    let before = copies();
    commit();
    let commit = Commit {
        is_cut: before.iter().any(|(_, disk)| disk.is_failing()),
        before,
        after: copies(),
        is_host,
    };
    let Some(failure) = wal.commit(&commit)? else {
        return Ok(None);
    };
    for ((group, lent), (_, before)) in lent.iter().zip(commit.before) {
        if failure.undone.contains(group) {
            *lent.disk() = before;
        }
    }
    Ok(Some(failure))
}
