//! Holds a user's state machines during a run, one for each running node. It creates or reopens
//! them at each start, gets the clients' operations from the workload, and has the [`Reference`]
//! check every response and state.

use std::collections::BTreeMap;
use std::fmt;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use raft_core::checkpoint::StateDirectory;
use raft_core::entry::{Entry, Payload};
use raft_core::id::{LogId, LogIndex, NodeId};
use raft_core::internal;
use raft_core::membership::Membership;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};

use super::directories::Directories;
use super::interface::UserMachines;
use super::probe::Probe;
use super::reference::{Reference, ReplicaName, judged, restored};
use super::workload::{Asked, Ending, Workload};
use crate::check::{Broken, CheckResult, broken};
use crate::node::machine::Machine;
use crate::rng::{Chance, Stream};

/// A user's state machines and workload, for one group in one simulated run.
pub(crate) struct Trial<M, F, W> {
    make: F,
    workload: W,
    chance: Chance,
    replicas: BTreeMap<NodeId, Replica<M>>,
    reference: Reference<M>,
    /// The queries of the clients that wait for a read.
    queries: BTreeMap<u64, Bytes>,
    /// `None` for machines in memory.
    directories: Option<(Directories, Open<M>)>,
}

/// Opens a machine in a directory.
type Open<M> = Box<dyn Fn(&Path) -> M>;

/// The state machine of one process of a node.
struct Replica<M> {
    machine: Shared<M>,
    /// The last applied entry.
    at: LogIndex,
    /// The snapshot from which it was restored.
    since: Option<LogId>,
}

impl<M, F, W> Trial<M, F, W>
where
    M: StateMachine,
    F: Fn() -> M,
    W: Workload<M>,
{
    pub(crate) fn new(seed: u64, make: F, workload: W) -> Self {
        Self {
            reference: Reference::new(&make, Chance::new(seed, Stream::ReferenceMachine)),
            make,
            workload,
            chance: Chance::new(seed, Stream::Trial),
            replicas: BTreeMap::new(),
            queries: BTreeMap::new(),
            directories: None,
        }
    }

    /// Makes the replicas keep their state in these directories.
    pub(crate) fn on(self, directories: Directories, open: Open<M>) -> Self {
        let directories = Some((directories, open));
        Self {
            directories,
            ..self
        }
    }

    /// Checks a machine that starts with a state from its disk, and claims to have applied the log
    /// through `kept`.
    fn judge_reopened(&self, node: NodeId, kept: LogId, machine: &mut M) -> CheckResult {
        if self.directories.is_none() {
            let detail = format!(
                "a fresh machine says that it has applied through {kept}: simulate a machine on disk with \
                 run_durable"
            );
            return broken("a machine starts empty", detail);
        }
        if self
            .reference
            .differs(kept.index, machine, &self.workload)?
        {
            let detail = format!(
                "node {node} restarts with last_applied {kept}, and does not have the state after that entry"
            );
            return broken("state on disk", detail);
        }
        Ok(())
    }

    /// Tells the node's directory that its machine has finished some jobs, which may have made its
    /// database durable.
    fn worked(&mut self, node: NodeId) {
        if let (Some((directories, _)), Some(replica)) =
            (&mut self.directories, self.replicas.get(&node))
        {
            directories.worked(node, self.workload.fsyncs(&replica.machine.lock()));
        }
    }

    fn replica(&mut self, node: NodeId) -> Result<&mut Replica<M>, Broken> {
        self.replicas.get_mut(&node).ok_or_else(|| Broken {
            property: "every node that is up has a machine",
            detail: format!("node {node} has none"),
        })
    }
}

impl<M, F, W> UserMachines for Trial<M, F, W>
where
    M: StateMachine,
    F: Fn() -> M,
    W: Workload<M>,
{
    fn next(&mut self, client: u64) -> Asked {
        let asked = self.workload.next(client, &mut self.chance).0;
        if let Asked::Read(query) = &asked {
            self.queries.insert(client, query.clone());
        }
        asked
    }

    fn machine(&mut self, node: NodeId) -> Result<Box<dyn StateMachine>, Broken> {
        let (mut fresh, probe) = match &mut self.directories {
            Some((directories, open)) => {
                let directory = directories.reopen(node, || drop(self.replicas.remove(&node)));
                let fresh = open(&directory);
                let (state, fsyncs) = (fresh.state_directory(), self.workload.fsyncs(&fresh));
                (fresh, directories.opened(node, directory, state, fsyncs))
            }
            None => ((self.make)(), Probe::default()),
        };
        if let Some(kept) = fresh.last_applied() {
            self.judge_reopened(node, kept, &mut fresh)?;
        }
        let machine = Shared(Arc::new(Mutex::new(fresh)), probe);
        let replica = Replica {
            machine: machine.clone(),
            at: LogIndex::ZERO,
            since: None,
        };
        self.replicas.insert(node, replica);
        Ok(Box::new(machine))
    }

    fn directories(&mut self) -> Option<&mut Directories> {
        self.directories
            .as_mut()
            .map(|(directories, _)| directories)
    }

    fn committed(&mut self, entries: &[Entry]) -> CheckResult {
        let extend = |entry| self.reference.extend(entry, &self.make, &mut self.workload);
        entries.iter().try_for_each(extend)
    }

    fn judge_backup(&mut self, node: NodeId, backup: &Machine) -> CheckResult {
        let (mut machine, last) = (restored((self.make)(), backup)?, backup.last.id);
        let since = Some(last);
        self.reference.judge_state(
            &ReplicaName { node, since },
            last.index,
            &mut machine,
            &self.workload,
        )
    }

    fn restored(&mut self, node: NodeId, from: Option<LogId>) {
        self.worked(node);
        if let Some(replica) = self.replicas.get_mut(&node) {
            replica.since = from;
            replica.move_to(from.map_or(LogIndex::ZERO, |from| from.index));
        }
    }

    fn applied(
        &mut self,
        node: NodeId,
        entries: &[Entry],
        responses: &[(LogId, Bytes)],
    ) -> CheckResult {
        self.worked(node);
        let Some(last) = entries.last() else {
            return Ok(());
        };
        self.committed(entries)?;
        let replica = self.replica(node)?;
        replica.move_to(last.index());
        let (who, at, machine) = (replica.who(node), replica.at, replica.machine.clone());
        for (id, response) in responses {
            let entry = entries.iter().find(|entry| entry.id() == *id);
            if let Some(Payload::Command(command)) = entry.map(Entry::payload) {
                self.reference
                    .judge_response(&who, (*id, command), response, &self.workload)?;
            }
        }
        let mut machine = machine.lock();
        self.reference
            .judge_state(&who, at, &mut machine, &self.workload)?;
        judged(self.workload.check_state(&machine))
    }

    fn read(&mut self, node: NodeId, client: u64) -> Result<Bytes, Broken> {
        let query = self.queries.remove(&client).unwrap_or_default();
        let Some(replica) = self.replicas.get(&node) else {
            return Ok(Bytes::new());
        };
        let answer = self.workload.read(&replica.machine.lock(), &query);
        let (who, at) = (replica.who(node), replica.at);
        let read = (&query, &answer);
        self.reference
            .judge_read(&who, at, read, &mut self.workload)?;
        Ok(answer)
    }

    fn ended(&mut self, client: u64, ending: &Ending<'_>) {
        self.workload.ended(client, ending);
    }

    fn round_trips(&self) -> u64 {
        self.reference.round_trips
    }
}

/// A state machine that the node's applier and the `Trial` share.
///
/// It gives its node no digest. The reference checks each state anyway, and without digests the
/// node cannot replace a diverged state before the reference sees it.
struct Shared<M>(Arc<Mutex<M>>, Probe);

impl<M> Shared<M> {
    fn lock(&self) -> MutexGuard<'_, M> {
        self.0.lock()
    }
}

impl<M> Clone for Shared<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0), self.1.clone())
    }
}

impl<M: StateMachine> StateMachine for Shared<M> {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        self.lock().apply(batch)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.lock().snapshot()
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, StateMachineError> {
        let view = self.lock().snapshot_for_purge()?;
        self.1.watch().has_promised |= internal::sim::is_placeholder(&view);
        Ok(view)
    }

    fn state_directory(&self) -> Option<StateDirectory> {
        self.1.watch().state.clone()
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        self.1.restore(from, |from| self.lock().restore(meta, from))
    }

    fn last_applied(&self) -> Option<LogId> {
        self.lock().last_applied()
    }

    fn advance_to(&mut self, through: LogId) -> Result<(), StateMachineError> {
        self.lock().advance_to(through)
    }

    fn membership_changed(&mut self, at: LogId, membership: &Membership) {
        self.lock().membership_changed(at, membership);
    }

    fn may_block(&self) -> bool {
        self.lock().may_block()
    }
}

impl<M: StateMachine> Replica<M> {
    /// Records the last applied index. A machine on disk may be ahead of `applied` after a restart
    /// or a repair, and its own position then counts.
    fn move_to(&mut self, applied: LogIndex) {
        let kept = self.machine.lock().last_applied();
        self.at = kept.map_or(applied, |kept| kept.index.max(applied));
    }

    fn who(&self, node: NodeId) -> ReplicaName {
        ReplicaName {
            node,
            since: self.since,
        }
    }
}

impl<M, F, W> fmt::Debug for Trial<M, F, W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trial").finish_non_exhaustive()
    }
}
