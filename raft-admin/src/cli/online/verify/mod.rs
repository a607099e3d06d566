//! Compares the states of the members of one group, or of every group on hosts.

mod many_groups;

use clap::Args;
use raft_core::node::Verification;

use super::client::block_on;
use super::options::BulkOptions;
use crate::cli::failure::Failure;
use crate::health::AFTER_A_MISMATCH;

/// Check that all members have the same state.
///
/// Compares the states at one log index, and fails unless all are known to be equal. On hosts, without --group: in every
/// group.
///
/// Each member reads its whole state. If all run the same build, one that differs is then healed: it keeps a copy of its state,
/// and takes that of the majority, or else of the leader. `status` names the copy. A group also does all this by itself.
#[derive(Clone, Debug, Args)]
pub(crate) struct Verify {
    #[command(flatten)]
    options: BulkOptions,
}

impl Verify {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        block_on(|| self.verify())?
    }

    async fn verify(&self) -> Result<(), Failure> {
        let session = self.options.open().await?;
        let route = match session.within() {
            // Leave time for the result to arrive before this command gives up.
            Some(within) => format!("/verify?within={}ms", within.as_millis() * 9 / 10),
            None => "/verify".to_owned(),
        };
        if session
            .is_for_many_groups(self.options.only_for_hosts())
            .await?
        {
            return many_groups::verify(&session, &self.options, &route).await;
        }
        let found: Verification = session.command(&route, &()).await?;
        if found.is_unanimous() || session.is_for_program() {
            session.tell(&found, &found)?;
        }
        if found.is_unanimous() {
            return Ok(());
        }
        Err(Failure::new(if found.has_mismatch() {
            format!(
                "the states differ: {found}. `status` shows whether they are healed ({AFTER_A_MISMATCH})"
            )
        } else {
            format!("the verification is incomplete: {found}")
        }))
    }
}
