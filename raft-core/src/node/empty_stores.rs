//! The steps of a start that concern only stores without data.

use super::error::StartError;
use super::stores::Who;
use crate::address::AddressForm;
use crate::config::ConfigError;
use crate::hard_state::Identity;
use crate::id::{LogIndex, RecoveryEpoch};
use crate::store::{MigrationMarker, ProtectiveStop, StableRecord, Stores};

/// Checks the addresses in the initial membership, unless the stores have a state and so ignore it. Blocks.
pub(super) fn check_initial_addresses(
    who: &Who,
    stores: &Stores,
    form: AddressForm,
) -> Result<(), StartError> {
    let Some(membership) = &who.initial_membership else {
        return Ok(());
    };
    // No node dials a sole member, so it may have a placeholder such as port 0.
    let form = match membership.members().len() {
        1 => AddressForm::Opaque,
        _ => form,
    };
    match form.check_members(membership, None) {
        Err(error) if !stores.has_state()? => {
            Err(ConfigError(format!("initial membership: {error}")).into())
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Moves stores to the later recovery epoch of `who`, if they hold no more than an initial membership. That
/// entry is removed first, so after a crash the stores are empty and this is repeated. Blocks.
pub(super) fn join_later_epoch(who: &Who, stores: &mut Stores) -> Result<(), StartError> {
    if who.epoch == RecoveryEpoch::default() {
        return Ok(());
    }
    MigrationMarker::check(stores.stable.as_ref())?;
    ProtectiveStop::check(stores.stable.as_ref())?;
    let is_behind = |found: &Identity| {
        (found.cluster, found.group, found.node) == (who.cluster, who.group, who.node)
            && found.epoch < who.epoch
    };
    let Some(found) = Identity::load(stores.stable.as_ref())?.filter(is_behind) else {
        return Ok(());
    };
    let bounds = stores.log.bounds()?;
    let is_empty = bounds.last.id.index <= LogIndex::FIRST
        && bounds.purged.id.index == LogIndex::ZERO
        && stores.snapshots.list()?.is_empty()
        && stores.snapshots.damaged()?.is_empty();
    if is_empty {
        stores.log.truncate_suffix(LogIndex::FIRST)?;
        stores.log.sync()?;
        let epoch = who.epoch;
        Identity { epoch, ..found }.save(stores.stable.as_mut())?;
        tracing::info!(node = %who.node, %epoch, "stores without data join a later recovery epoch");
    }
    Ok(())
}
