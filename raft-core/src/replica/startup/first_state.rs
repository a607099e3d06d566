//! Prepares the first state of a new group. A state machine may not be empty when it starts, and
//! all members must begin with the same state.

use crate::consensus::Recovery;
use crate::entry::Payload;
use crate::id::{LogId, LogIndex, NodeId};
use crate::membership::Membership;
use crate::replica::workers::applier::Applier;
use crate::store::walk::for_each_entry;
use crate::store::{LogStore, StoreError};

/// Gives the core the initial state of an in-memory state machine that has restored no snapshot, so
/// that a leader can append that state to the log. May block.
pub(super) fn offer_first_state(applier: &mut Applier, recovery: &mut Recovery, is_hosted: bool) {
    match applier.own_first_state() {
        Ok(Some(snapshot)) => recovery.offer_first_state(snapshot),
        Ok(None) => {}
        // A host has too many groups for a warning, and an older group needs no first state.
        Err(reason) if is_hosted || recovery.last().id.index > LogIndex::FIRST => {
            tracing::debug!(group = %applier.group, %reason, "the initial state has no snapshot");
        }
        Err(reason) => tracing::warn!(
            %reason,
            "the initial state has no snapshot, so this node cannot store it. It must be the same on every node, and at every start"
        ),
    }
}

/// Whether an operator has changed the `configured` initial membership to name only `node`, and so
/// has chosen that node's database. The original node of a group that has grown may have kept such
/// a configuration, but then its log begins with that membership too. Blocks.
pub(super) fn is_named_alone(
    node: NodeId,
    configured: Option<&Membership>,
    log: &dyn LogStore,
) -> Result<bool, StoreError> {
    let names_it_alone = |membership: &Membership| membership.voters().iter().eq([&node]);
    if !configured.is_some_and(names_it_alone) {
        return Ok(false);
    }
    let bounds = log.bounds()?;
    if bounds.purged.id != LogId::ORIGIN || bounds.last.id == LogId::ORIGIN {
        return Ok(false);
    }

    let mut was_changed = false;
    let first = LogIndex::FIRST..LogIndex::FIRST.next();
    for_each_entry(log.reader()?.as_mut(), first, |entry| {
        if let Payload::Membership { membership, .. } = entry.payload() {
            was_changed = !names_it_alone(membership);
        }
        Ok::<(), StoreError>(())
    })?;
    Ok(was_changed)
}
