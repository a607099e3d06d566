//! Restores backups into running groups, and checks the results. It plays the caller: it asks a
//! leader to restore, and supplies the bytes, sometimes corrupt or not to the end.
//!
//! If the caller was told that a restore has definitely failed, no replica may ever complete it.
//! Otherwise a completed restore must have exactly the backup's bytes.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::id::{GroupId, LogId, NodeId};
use raft_core::internal::sim::{Demand, OpenedBackup, Replica, RestoreOrder, RestoreResult};
use raft_core::node::{BackupDescription, Outcome, RestoreError, RestorePhase};
use raft_core::snapshot::SnapshotMeta;
use tokio::sync::mpsc;
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::check::{CheckResult, broken};
use crate::report::coverage::Situation;
use crate::rng::{SharedChance, Stream};
use crate::world::{Cluster, Fault, Occasion};

/// The caller that restores backups.
pub(crate) struct Restorer {
    chance: SharedChance,
    /// The random numbers that decide how far a backup's index is ahead of the log.
    distances: SharedChance,
    call: Cell<Option<Call>>,
    /// The backup of each call, keyed by the log position at which the call's first entry would be.
    /// `None` if the call must never take effect.
    allowed: RefCell<BTreeMap<GroupEntry, Option<SnapshotMeta>>>,
    /// The keys in `allowed` of the calls that have taken effect.
    completed: RefCell<BTreeSet<GroupEntry>>,
    /// Whether it restores the backups that callers have taken of a user's machine.
    is_for_user: bool,
    /// The latest of those backups in each group.
    taken: RefCell<BTreeMap<GroupId, Bytes>>,
}

/// A log position in one group.
type GroupEntry = (GroupId, LogId);

/// A restore in progress.
struct Call {
    leader: NodeId,
    first: GroupEntry,
    backup: SnapshotMeta,
    unread: Bytes,
    /// The replica's requests to open the backup and to read its next bytes.
    demands: mpsc::UnboundedReceiver<Demand>,
    answer: oneshot::Receiver<RestoreResult>,
}

/// One run in this many has restores.
const ONE_RUN_IN: u64 = 7;

/// The election timeouts that a step of a restore may take without faults.
const IDLE_TIMEOUTS: u32 = 40;

const PROPERTY: &str = "a restore is complete, and ends as its caller was told";

impl Restorer {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            chance: SharedChance::new(seed, Stream::Restores),
            distances: SharedChance::new(seed, Stream::RestoreDistances),
            call: Cell::new(None),
            allowed: RefCell::default(),
            completed: RefCell::default(),
            is_for_user: false,
            taken: RefCell::default(),
        }
    }

    /// The caller that restores backups of a user's machine on disk.
    pub(crate) fn for_user(seed: u64) -> Self {
        Self {
            is_for_user: true,
            ..Self::new(seed)
        }
    }

    /// Whether this caller's backups suit the cluster's kind of state machine: a user's, or the
    /// simulator's own.
    fn fits(&self, cluster: &Cluster) -> bool {
        self.is_for_user == cluster.group.user_machines.is_some()
    }

    /// Continues the call, or begins the next one.
    fn restore_turn(self: Rc<Self>, cluster: &mut Cluster) -> CheckResult {
        if !self.fits(cluster) {
            return Ok(());
        }
        let chance = &self.chance;
        let pause = chance.duration(Duration::from_millis(2), Duration::from_millis(60));
        let begins = chance.below(if self.is_for_user { 4 } else { 20 }) == 0;
        match self.call.take() {
            None if !cluster.faults_go_on() => return Ok(()),
            None if begins => {
                cluster.within(cluster.target, |cluster| self.begin_call(cluster, None))?;
            }
            None => {}
            Some(call) => {
                cluster.within(call.first.0, |cluster| self.continue_call(cluster, call))?;
            }
        }
        cluster.after(pause, |cluster| self.restore_turn(cluster));
        Ok(())
    }

    /// Asks the leader to restore a backup: the current state of a random node, or the last backup
    /// of a user's machine. `within` is the call's timeout.
    fn begin_call(&self, cluster: &mut Cluster, within: Option<Duration>) -> CheckResult {
        let nodes = cluster.ids();
        let source = self.chance.pick(&nodes).copied();
        let machine = source.and_then(|id| cluster.group.nodes.get(&id));
        let bytes = match self.is_for_user {
            true => self.taken.borrow().get(&cluster.group.id).cloned(),
            false => machine.map(|node| node.machine.encode()),
        };

        let leader = cluster.any_leader().filter(|id| cluster.is_up(*id));
        let Some((unread, raft)) = bytes.zip(leader.and_then(|id| cluster.raft(id))) else {
            return Ok(());
        };

        let status = raft.status();
        let next = LogId::new(status.leadership.term, status.last.index.next());
        let first = (cluster.group.id, next);
        // Some backups are ahead of the log. At 2^20 the log makes its shortest jump, of 2^32
        // indexes, and at 2^33 a longer one (see `check/jumps.rs`).
        let far = self.distances.pick(&[0, 0, 0, 1 << 20, 1 << 33]).copied();
        let index = status.applied.plus(self.chance.below(4) + far.unwrap_or(0));
        let mut backup = match BackupDescription::of_raw(unread.as_ref(), index) {
            Ok(description) => description.snapshot,
            Err(error) => return broken(PROPERTY, error.to_string()),
        };
        let times = cluster.group.nodes.values().map(|node| node.machine.time);
        backup.header.time = times.max().unwrap_or_default();
        self.allowed
            .borrow_mut()
            .insert(first, Some(backup.clone()));

        let (source, demands) = mpsc::unbounded_channel();
        let (reply, answer) = oneshot::channel();
        let node = cluster.group.nodes.get(&status.id);
        let deadline = node
            .zip(within)
            .map(|(node, within)| node.local(cluster.now) + within);
        let order = RestoreOrder::new(backup.clone(), deadline, source, reply);
        self.call.set(Some(Call {
            leader: status.id,
            first,
            backup,
            unread,
            demands,
            answer,
        }));

        cluster.mark(status.id, format_args!("is asked to restore a backup"));
        cluster.turn(status.id, |replica| replica.restore(order))
    }

    fn continue_call(&self, cluster: &mut Cluster, mut call: Call) -> CheckResult {
        match call.answer.try_recv() {
            Ok(result) => return self.judge_result(cluster, &call, result),
            // The leader has crashed, so the outcome is unknown.
            Err(TryRecvError::Closed) => {
                cluster.cover(Situation::LeaderLostInRestoration);
                return Ok(());
            }
            Err(TryRecvError::Empty) => {}
        }

        let leader = call.leader;
        if !cluster.faults_go_on() || self.chance.below(200) == 0 {
            let replica = cluster.replica(leader);
            let status = replica.and_then(Replica::restore_status);
            if status.is_some_and(|status| status.phase != RestorePhase::Switching) {
                self.forbid(call.first)?;
            }
            drop(call);
        } else if call.demands.is_empty() {
            // Nothing to answer. A real caller wakes the replica only when it answers a request or
            // gives up, so do not run a turn.
            self.call.set(Some(call));
            return Ok(());
        } else {
            self.serve(&mut call)?;
            self.call.set(Some(call));
        }

        match cluster.is_up(leader) {
            true => cluster.turn(leader, |_| {}),
            false => Ok(()),
        }
    }

    /// Checks that a restore needs no other traffic to end, or to reach its deadline if its source
    /// hangs.
    fn restore_without_clients(&self, cluster: &mut Cluster) -> CheckResult {
        let timeout = cluster.plan.config.election_timeout;
        let hangs = self.chance.below(4) == 0;
        self.begin_call(cluster, hangs.then_some(10 * timeout))?;
        let Some(mut call) = self.call.take() else {
            return Ok(());
        };
        let mut served = cluster.now;
        while cluster.now < served + IDLE_TIMEOUTS * timeout {
            if let Ok(result) = call.answer.try_recv() {
                return self.judge_result(cluster, &call, result);
            }
            if !hangs && !call.demands.is_empty() {
                served = cluster.now;
                self.serve(&mut call)?;
                cluster.turn(call.leader, |_| {})?;
            }
            cluster.run_until(cluster.now + timeout / 4)?;
        }
        let status = cluster
            .replica(call.leader)
            .and_then(Replica::restore_status);
        broken(
            "a wait needs no traffic",
            format!("a restore stays at {status:?}"),
        )
    }

    /// Answers the replica's next request to open or read the backup, if there is one.
    fn serve(&self, call: &mut Call) -> CheckResult {
        match call.demands.try_recv() {
            Ok(Demand::Open { reply, .. }) => {
                let mut opened = OpenedBackup::new(call.backup.clone());
                opened.purge_step_bytes = self.is_for_user.then_some(1);
                drop(reply.send(Ok(opened)));
            }
            Ok(Demand::Read { bytes_max, reply }) => {
                if self.chance.below(60) == 0 && !call.unread.is_empty() {
                    // Drop a byte without reporting an error. The restore must then fail.
                    call.unread = call.unread.slice(1..);
                    self.forbid(call.first)?;
                }
                let size = self.chance.between(1, call.backup.size / 3 + 1);
                let size = usize::try_from(size).unwrap_or(1).min(bytes_max);
                let piece = call.unread.split_to(size.min(call.unread.len()));
                drop(reply.send(Ok(piece)));
            }
            Ok(other) => return broken("the simulator answers every demand", format!("{other:?}")),
            Err(_) => {}
        }
        Ok(())
    }

    fn judge_result(
        &self,
        cluster: &mut Cluster,
        call: &Call,
        result: RestoreResult,
    ) -> CheckResult {
        cluster.mark(call.leader, format_args!("ends a restore: {result:?}"));
        if matches!(result, Err(RestoreError::LeadershipLost { .. })) {
            cluster.cover(Situation::LeaderLostInRestoration);
        }
        match result {
            Ok(restored) if restored.id.index <= call.backup.id().index => {
                broken(PROPERTY, format!("{restored:?} repeats an index"))
            }
            Err(RestoreError::Incomplete(reason)) => {
                broken(PROPERTY, format!("no trial has noticed that {reason}"))
            }
            Err(error) if error.outcome() == Outcome::NeverApplied => self.forbid(call.first),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Records that a call must never take effect.
    fn forbid(&self, first: GroupEntry) -> CheckResult {
        self.allowed.borrow_mut().insert(first, None);
        match self.completed.borrow().contains(&first) {
            true => broken(PROPERTY, format!("restore {first:?} fails after its end")),
            false => Ok(()),
        }
    }

    /// Checks a backup that has replaced a node's state at the entry `end`. It must be that of the
    /// latest call before `end` in the same term, and that call must not have failed.
    fn judge_replaced(
        &self,
        (group, end): GroupEntry,
        node: NodeId,
        found: &SnapshotMeta,
    ) -> CheckResult {
        let allowed = self.allowed.borrow();
        let of_term = |(of, first): &GroupEntry| *of == group && first.term == end.term;
        let call = allowed
            .range(..=(group, end))
            .rfind(|(first, _)| of_term(first));
        let Some((first, Some(backup))) = call else {
            let detail = format!("node {node} completes a restore at {end} that has failed");
            return broken(PROPERTY, detail);
        };
        if found.size != backup.size || found.checksum != backup.checksum {
            let detail = format!("node {node} completes restore {first:?} with {found}");
            return broken(PROPERTY, detail);
        }
        self.completed.borrow_mut().insert(*first);
        Ok(())
    }
}

impl Fault for Restorer {
    fn begin(self: Rc<Self>, cluster: &mut Cluster) {
        if self.is_for_user || cluster.plan.seed % ONE_RUN_IN == 4 {
            cluster.after(Duration::ZERO, |cluster| self.restore_turn(cluster));
        }
    }

    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        match occasion {
            Occasion::RestoredBackup(id, meta) if self.fits(cluster) => {
                cluster.cover(Situation::StateReplacedByBackup);
                let jump = cluster.group.checks.jump_to(meta.id().index);
                if jump.is_some() {
                    cluster.count("jumps of the log");
                }
                // Identify the call by its jump entry, not by the higher index after the jump,
                // because the next call may already lie between the two.
                let end = jump.map_or(meta.id(), |jump| jump.id);
                self.judge_replaced((cluster.group.id, end), id, meta)
            }
            Occasion::WithoutClients if self.fits(cluster) => self.restore_without_clients(cluster),
            Occasion::BackupTaken(backup) => {
                self.taken
                    .borrow_mut()
                    .insert(cluster.group.id, backup.clone());
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
