//! `verify` for hosts: compares the members' states in each of many groups.

use std::sync::atomic::{AtomicBool, Ordering};

use raft_core::node::Verification;

use crate::cli::bulk::Outcome;
use crate::cli::failure::Failure;
use crate::cli::online::client::{Miss, Session};
use crate::cli::online::hosts::each::at_leaders;
use crate::cli::online::hosts::fleet::Fleet;
use crate::cli::online::hosts::inventory::{Group, Inventory, Leader};
use crate::cli::online::options::BulkOptions;
use crate::health::AFTER_A_MISMATCH;

/// Posts to `route` of each selected group.
pub(super) async fn verify(
    session: &Session<'_>,
    options: &BulkOptions,
    route: &str,
) -> Result<(), Failure> {
    let inventory = Inventory::selected(session, &options.selection()).await?;
    let tally = inventory.tally("groups with equal states");
    let has_mismatch = AtomicBool::new(false);
    let compare = async |_: &Fleet, _: &Group, leader: Leader| {
        let found: Verification = session.exchange(&leader.url, route, &()).await?;
        has_mismatch.fetch_or(found.has_mismatch(), Ordering::Relaxed);
        if found.is_unanimous() {
            Ok(Outcome::Done)
        } else {
            Err(Miss::Rejected(Failure::new(found.to_string())))
        }
    };
    let summary = at_leaders(
        &inventory,
        options.dry_run,
        tally,
        "would be verified",
        compare,
    )
    .await;

    summary
        .conclude(session.is_for_program())
        .map_err(|failure| {
            if has_mismatch.into_inner() {
                Failure::new(format!(
                    "{failure}\n`status` shows whether the states that differ are healed ({AFTER_A_MISMATCH})"
                ))
            } else {
                failure
            }
        })?;
    inventory.check_complete()
}
