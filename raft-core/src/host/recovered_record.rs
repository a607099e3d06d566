//! A host starts only the replicas that have a record in its catalog. This module makes a new
//! record for a replica that an offline recovery has rebuilt without its original one.

use bytes::Bytes;

use super::catalog::{Entry, Origin, PLACE};
use crate::hard_state::Identity;
use crate::store::StoreError;
use crate::transport::HostIdentity;

/// The record for the replica `identity`, which has its group's data. It has no membership, so it
/// never bootstraps.
///
/// # Errors
/// [`StoreError::Misuse`] if the label is too long.
pub fn recovered_record(identity: Identity, label: String) -> Result<Bytes, StoreError> {
    let origin = Origin {
        label,
        epoch: identity.epoch,
        ..Origin::default()
    };
    let origin = origin
        .encode()
        .map_err(|error| StoreError::misuse(PLACE, &error))?;
    let owner = HostIdentity::new(identity.cluster, identity.node);
    Ok(Entry::Replica(origin).encode(identity.group, owner))
}
