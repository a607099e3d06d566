//! Reads and changes the directory through this host's replica.
//!
//! This host's copy of the directory may lag. It may also lack groups during a *census*, in which
//! every host reports its groups to a new, rebuilt or recovered directory. A caller that acts on
//! the absence of a record must first refresh the copy, and check that it is complete.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use raft_core::node::{Node, ProposeError, ProposeOptions, ReadMode};
use tokio::time::timeout;

use super::errors::{NO_QUORUM, invalid};
use super::state::{Command, LocalCopy};
use crate::api::Problem;

/// The batch size for work on many groups. It bounds one turn of the event loop, and how long the
/// copy's lock is held.
pub(super) const SLICE: usize = 256;

/// This host's running replica of the directory.
pub(super) struct CurrentReplica {
    pub(super) node: Node,
    pub(super) copy: Arc<LocalCopy>,
    /// The timeout of a read barrier or a proposal.
    pub(super) within: Duration,
}

impl CurrentReplica {
    pub(super) fn epoch(&self) -> u64 {
        self.node.identity().epoch.get()
    }

    /// Waits until the copy has everything that the directory has committed.
    pub(super) async fn refresh(&self) -> Result<(), Problem> {
        match timeout(self.within, self.node.read_barrier(ReadMode::Linearizable)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(Problem::unavailable(&NO_QUORUM)),
        }
    }

    /// Fails unless the directory knows every group, which takes a finished census in its current
    /// recovery epoch. A recovery may have lost the latest records.
    pub(super) fn check_complete(&self) -> Result<(), Problem> {
        let state = self.copy.read();
        if state.is_complete && state.census_epoch == Some(self.epoch()) {
            return Ok(());
        }
        let awaited = Vec::from_iter(state.awaited().iter().map(u64::to_string));
        Err(Problem::unavailable(&match awaited.is_empty() {
            true => "the cluster's directory is collecting the groups of the hosts: try again"
                .to_owned(),
            false => format!(
                "the cluster's directory waits for these hosts to tell their groups: {}. Start them, or use \
                 `raftctl hosts remove ID --lost` for each whose data is gone permanently",
                awaited.join(", ")
            ),
        }))
    }

    /// Commits the commands, and returns the first rejection. The local copy may not have them yet.
    pub(super) async fn propose(&self, commands: &[Command]) -> Result<Option<String>, Problem> {
        let mut rejection = None;
        for slice in commands.chunks(SLICE) {
            let encoded = slice.iter().map(Command::encode).collect::<Result<_, _>>();
            let encoded = encoded.map_err(|error| invalid(&error))?;
            let options = ProposeOptions::new().forward().deadline(self.within);
            for outcome in self.node.propose_many_with(encoded, options).await {
                let applied = outcome.map_err(|error| unconfirmed(&error))?;
                if !applied.response.is_empty() {
                    rejection.get_or_insert_with(|| {
                        String::from_utf8_lossy(&applied.response).into_owned()
                    });
                }
            }
        }
        Ok(rejection)
    }

    /// Commits only the commands that would change the local copy, and waits until it has applied
    /// them.
    pub(super) async fn update(&self, mut commands: Vec<Command>) -> Result<(), Problem> {
        commands.retain(|it| self.copy.read().is_changed_by(it));
        if !commands.is_empty() {
            self.propose(&commands).await?;
            self.refresh().await?;
        }
        Ok(())
    }
}

/// The code of the error for a command that a member of the cluster directory may not know. The command was not applied.
pub const UPGRADE_NEEDED: &str = "upgrade_needed";

fn unconfirmed(error: &ProposeError) -> Problem {
    if let ProposeError::TooNew { member, .. } = error {
        let text = format!(
            "host {member} has not told the cluster directory that it knows this change: upgrade and start it, or remove it"
        );
        return Problem::new(StatusCode::CONFLICT, UPGRADE_NEEDED, &text);
    }

    Problem::unavailable(&format!(
        "the cluster's directory has not confirmed a change, which is safe to repeat: {error}"
    ))
}
