//! Compares the states of the members of one group, or of every group on hosts.

mod many_groups;

use clap::Args;
use raft_core::node::Verification;

use super::client::{AdminClient, block_on};
use super::flags::ExtraFlags;
use crate::cli::failure::Failure;
use crate::health::MAJORITY_MAY_BE_WRONG;

/// Check that all members have the same state.
///
/// Compares the states at one log index, and fails unless all are known to be equal. On hosts, without --group: in every
/// group.
///
/// Each member reads its whole state. One that differs from the majority then gives no backups or snapshots, and hands the
/// leadership over.
///
/// After a release that drops or changes values, the majority can be wrong. Copy the data directory of a member that differs
/// before you repair it.
#[derive(Clone, Debug, Args)]
#[command(args = ExtraFlags::of_many(), arg = ExtraFlags::of_dry_run())]
pub struct Verify {
    /// The nodes to ask.
    #[command(flatten)]
    client: AdminClient,
}

impl Verify {
    /// Carries out the command.
    ///
    /// # Errors
    /// [`Failure`] if a member differs or was not compared, with its id.
    pub fn run(&self) -> Result<(), Failure> {
        block_on(|| self.verify())?
    }

    async fn verify(&self) -> Result<(), Failure> {
        let session = self.client.open().await?;
        let route = match session.within() {
            // The result has to arrive before this command gives up.
            Some(within) => format!("/verify?within={}ms", within.as_millis() * 9 / 10),
            None => "/verify".to_owned(),
        };
        if session.is_for_many_groups().await? {
            return many_groups::verify(&session, &route).await;
        }
        let found: Verification = session.command(&route, &()).await?;
        if found.is_unanimous() || session.is_for_program() {
            session.tell(&found, &found)?;
        }
        if found.is_unanimous() {
            return Ok(());
        }
        Err(Failure::new(if found.has_mismatch() {
            format!("the states differ: {found}. Repair nothing yet: {MAJORITY_MAY_BE_WRONG}")
        } else {
            format!("the verification is incomplete: {found}")
        }))
    }
}
