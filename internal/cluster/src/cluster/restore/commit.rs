//! Helpers by which each step of a restore reads and changes the directory.

use crate::api::Problem;
use crate::cluster::current::CurrentReplica;
use crate::cluster::errors::rejected;
use crate::cluster::local::LocalContext;
use crate::cluster::state::{Command, RestoreChange};

/// This host's replica, once it has everything that the directory has committed, and knows every group.
pub(super) async fn ready(local: &LocalContext) -> Result<CurrentReplica, Problem> {
    let current = local.refreshed().await?;
    current.check_complete()?;
    Ok(current)
}

/// Commits the changes, and waits until this host's copy has them.
pub(super) async fn commit(
    local: &LocalContext,
    changes: Vec<RestoreChange>,
) -> Result<(), Problem> {
    let current = local.current()?;
    current.check_complete()?;

    let commands = Vec::from_iter(changes.into_iter().map(Command::Restore));
    match current.propose(&commands).await? {
        Some(reason) => Err(rejected(&reason)),
        None => current.refresh().await,
    }
}
