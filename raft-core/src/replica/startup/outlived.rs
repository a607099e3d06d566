//! Starts a node whose state machine has applied commands that its log lost in a disaster recovery.
//! Such a state machine has *outlived* its log.
//!
//! A state machine applies only committed entries, so such a state is better than the log. On the
//! recovered node it becomes the group's state. Every other member must have that same state, and
//! so waits for its leader's snapshot.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crate::checkpoint::store::NodeSnapshots;
use crate::entry::{Entry, Payload};
use crate::hard_state::{HardState, Identity};
use crate::id::{ChainLink, LogId, LogIndex};
use crate::replica::api::error::{StartError, StopReason};
use crate::replica::workers::snapshot_worker::SnapshotKeeper;
use crate::snapshot::{SnapshotHeader, SnapshotMeta};
use crate::state_machine::StateMachine;
use crate::store::walk::SCAN_BYTES;
use crate::store::{LogStore, StoreError};

/// Whether `applied`, the machine's last entry, is from before the last recovery, and the stores neither have nor replace it.
pub(super) fn has_outlived_log(
    applied: LogId,
    identity: Identity,
    newest: Option<&SnapshotMeta>,
    log: &dyn LogStore,
) -> Result<bool, StoreError> {
    let is_covered = |end: LogId| applied == end || applied.index < end.index;
    if applied.term >= identity.epoch.first_term()
        || newest.is_some_and(|meta| is_covered(meta.id()))
        || is_covered(log.bounds()?.purged.id)
    {
        return Ok(false);
    }
    Ok(entry_at(log, applied.index)?.is_none_or(|entry| entry.id() != applied))
}

/// Stores the machine's state as a snapshot that replaces the membership entry which the recovery
/// has forced into the log. The snapshot's index is above every index that the state has seen.
/// `None` unless this node was recovered and has not campaigned since, so that no other log has
/// that entry.
pub(super) fn adopt_state(
    machine: &mut dyn StateMachine,
    identity: Identity,
    hard_state: Option<HardState>,
    log: &dyn LogStore,
    snapshots: &NodeSnapshots,
) -> Result<Option<SnapshotMeta>, StartError> {
    let term = identity.epoch.first_term();
    let is_recovered_here = hard_state
        == Some(HardState {
            term,
            vote: Some(identity.node),
        });
    let last = entry_at(log, log.bounds()?.last.id.index)?;
    let Some(forced) = last.filter(|entry| is_recovered_here && entry.term() == term) else {
        return Ok(None);
    };
    let Payload::Membership { membership, .. } = forced.payload() else {
        return Ok(None);
    };

    let applied = machine.last_applied().unwrap_or_default();
    let id = LogId::new(term, applied.index.max(forced.index()).next());
    let header = SnapshotHeader {
        last: ChainLink {
            id,
            ..forced.link()
        },
        time: forced.time(),
        membership: Arc::clone(membership),
        membership_at: id,
        // The lost entries may have needed any version that the machine knows.
        command_version: machine.command_versions().latest(),
    };
    tracing::warn!(
        group = %identity.group,
        %applied,
        "the state machine is ahead of the recovered log, so its state becomes that of the group"
    );

    let stopping = AtomicBool::new(false);
    let keeper = SnapshotKeeper::new(snapshots, &stopping);
    machine
        .snapshot()
        .and_then(|view| keeper.take((header, view), drop))
        .map(Some)
        .map_err(|error| StartError::StateMachine(StopReason::StateMachine(Arc::new(error))))
}

fn entry_at(log: &dyn LogStore, index: LogIndex) -> Result<Option<Entry>, StoreError> {
    if !log.bounds()?.range().contains(&index) {
        return Ok(None);
    }
    Ok(log.reader()?.read(index..index.next(), SCAN_BYTES)?.pop())
}
