//! The messages between a host's event loop and its workers. The loop must never block, so it hands
//! out jobs (commit the log, open or delete a replica), and gets a [`Report`] for each.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::machines::{GroupInfo, StateMachines, guarded};
use super::set_aside::job::{CopyDone, CopyJob, Step};
use super::snapshot_gate::SnapshotGate;
use crate::config::Config;
use crate::consensus::Write;
use crate::id::{GroupId, Incarnation};
use crate::node::{StartError, StopReason};
use crate::replica::builds::ledger::BuildLedger;
use crate::replica::requests::request::ReplicaKey;
use crate::replica::startup::state_repair::StateRepair;
use crate::replica::startup::stores::{Process, Recovered, ReplicaSpec, recover};
use crate::replica::workers::completion::Completion;
use crate::replica::workers::log_writer::LogWriter;
use crate::state_machine::{StateMachine, StateMachineError};
use crate::store::{SpaceUse, StoreError, Stores};

/// A job for the [`HostLog`](super::log::HostLog).
#[derive(Debug)]
#[non_exhaustive]
pub enum LogJob {
    /// The writes of this replica go to these stores.
    Attach(ReplicaKey, LogWriter),
    /// Make the write durable.
    Write(ReplicaKey, Box<Write>),
    /// Close the replica's stores after its last write, and report [`Report::Released`].
    Detach(ReplicaKey),
    /// Report [`Report::NeedsCompaction`], and let the store reclaim space.
    CheckSpace(SpaceUse),
    /// Open the stores of a replica, and report [`Report::StoresOpened`].
    Open(ReplicaKey, Box<Opening>),
    /// Open the stores of a stopped replica without changing them, to copy or fill them. Report
    /// [`Report::StoresLent`].
    Lend(ReplicaKey, GroupId),
    /// Replace the record of a group. Nothing is reported: the record is durable before any later
    /// `Open` or `Record`.
    Update(GroupId, Bytes),
    /// Store the record of a group, and report [`Report::Recorded`].
    Record {
        /// The replica that is being created or deleted.
        key: ReplicaKey,
        /// Its group.
        group: GroupId,
        /// The record.
        record: Bytes,
        /// Whether the group's data is to be erased after that.
        erases: bool,
    },
}

/// The replica whose stores are to be opened.
#[derive(Debug)]
pub struct Opening {
    pub(super) spec: ReplicaSpec,
    /// The incarnation, if the stores are empty.
    pub(super) incarnation: Incarnation,
}

/// A step in the start or the deletion of a replica that calls its state machine.
pub struct LifecycleJob {
    pub(super) key: ReplicaKey,
    pub(super) kind: LifecycleStep,
}

pub(super) enum LifecycleStep {
    OpenMachine(GroupInfo),
    /// Takes the place of `OpenMachine` while the state machine's corrupt data is being repaired.
    /// `stores` is the directory of the host's store, which the repair must not move.
    RepairMachine {
        info: GroupInfo,
        repair: Box<StateRepair>,
        stores: Option<PathBuf>,
    },
    /// Loads the replica's stored snapshot and log. The last step of a start.
    Recover(Box<Opened>),
    DeleteMachine(GroupInfo),
    /// Works on the copy that is kept of a deleted replica.
    Copy(Box<CopyJob>),
}

/// The opened parts of a replica, before its stored state is loaded.
pub(super) struct Opened {
    pub(super) spec: ReplicaSpec,
    pub(super) stores: Result<Stores, StartError>,
    pub(super) machine: Box<dyn StateMachine>,
    pub(super) ledger: Option<Arc<BuildLedger>>,
}

/// The result of a job, for the event loop.
#[non_exhaustive]
pub enum Report {
    /// A job that a replica has requested is done.
    Completed(ReplicaKey, Completion),
    /// The store has committed. The commit took this long.
    Committed(Duration),
    /// The size of the store was checked, and the logs of these groups should be purged. There may
    /// be none.
    NeedsCompaction(Vec<GroupId>),
    /// The disk is nearly full, or has room again.
    DiskSpaceChanged {
        /// Whether it has less than the reserve.
        is_full: bool,
        /// The free space in bytes.
        free: u64,
    },
    /// The first step of a start is done.
    MachineOpened(ReplicaKey, Result<Box<dyn StateMachine>, StartError>),
    /// The second step of a start is done. The identity of a new replica is durable.
    StoresOpened(ReplicaKey, Result<Stores, StartError>),
    /// The last step of a start is done.
    Recovered(
        ReplicaKey,
        Result<Box<(Recovered, Arc<SnapshotGate>)>, StartError>,
    ),
    /// The log, or the driver, has dropped everything of a stopped replica. Each of the two reports
    /// this once.
    Released(ReplicaKey),
    /// A record of a replica that is being created or deleted is durable.
    Recorded(ReplicaKey),
    /// The state machine of a replica is deleted.
    MachineDeleted(ReplicaKey, Result<(), StateMachineError>),
    /// The stores of a replica are open, to be copied or filled.
    StoresLent(ReplicaKey, Result<Stores, StoreError>),
    /// A step in the work on the copy of a replica is done.
    Copied(ReplicaKey, Box<CopyDone>),
    /// The host cannot continue.
    Failed(StopReason),
}

impl Opening {
    /// The group of the replica.
    pub fn group(&self) -> GroupId {
        self.spec.group
    }
}

impl LifecycleJob {
    /// The group of the replica, or of its copy.
    pub fn group(&self) -> GroupId {
        match &self.kind {
            LifecycleStep::OpenMachine(info) | LifecycleStep::DeleteMachine(info) => info.id,
            LifecycleStep::RepairMachine { info, .. } => info.id,
            LifecycleStep::Recover(opened) => opened.spec.group,
            LifecycleStep::Copy(job) => job.name.group,
        }
    }

    /// Whether the job may call [`StateMachines::open`], which it does at most once.
    pub fn may_open_machine(&self) -> bool {
        match &self.kind {
            LifecycleStep::OpenMachine(_) => true,
            LifecycleStep::RepairMachine { repair, .. } => repair.has_replacement,
            LifecycleStep::Copy(job) => matches!(job.step, Step::Save(_)),
            LifecycleStep::Recover(_) | LifecycleStep::DeleteMachine(_) => false,
        }
    }

    /// Does the work. Blocks. A panic fails only this replica.
    pub fn perform(self, machines: &dyn StateMachines, config: &Config) -> Report {
        match self.kind {
            LifecycleStep::OpenMachine(info) => {
                let opened = guarded(|| machines.open(&info)).flatten();
                Report::MachineOpened(self.key, opened.map_err(StartError::MachineNotOpened))
            }
            LifecycleStep::RepairMachine {
                info,
                repair,
                stores,
            } => {
                let opened = if repair.has_replacement {
                    repair
                        .fault
                        .move_aside(stores.as_deref())
                        .and_then(|()| guarded(|| machines.open(&info)).flatten())
                } else {
                    Ok(Box::new(repair.fault.stand_in()) as _)
                };
                Report::MachineOpened(self.key, opened.map_err(StartError::MachineNotOpened))
            }
            LifecycleStep::Recover(parts) => {
                let Opened {
                    spec,
                    stores,
                    machine,
                    ledger,
                } = *parts;
                let recovered = guarded(move || {
                    let recovered =
                        recover(&spec, config, stores?, machine, Process::Host, ledger)?;
                    let gate = SnapshotGate::around(Arc::clone(&recovered.snapshots) as _);
                    Ok(Box::new((recovered, gate)))
                });
                Report::Recovered(self.key, recovered.unwrap_or(Err(StartError::Panicked)))
            }
            LifecycleStep::Copy(job) => {
                Report::Copied(self.key, Box::new(job.perform(machines, config)))
            }
            LifecycleStep::DeleteMachine(info) => {
                Report::MachineDeleted(self.key, guarded(|| machines.delete(&info)).flatten())
            }
        }
    }
}

impl fmt::Debug for LifecycleJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LifecycleJob")
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Report").finish_non_exhaustive()
    }
}
