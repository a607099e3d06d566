//! `restore --cancel`: gives up the groups that unfinished restores have reserved, so that clients
//! can use their names again.

use super::RestoreOptions;
use crate::cli::bulk::{Outcome, Tally};
use crate::cli::failure::Failure;
use crate::cli::online::client::Session;
use crate::cli::online::hosts::inventory::Inventory;
use crate::cli::online::restore::reservations::Reservations;
use crate::cluster::{RESERVATIONS_PER_REQUEST_MAX, RestoreStep, Subject};
use crate::group_ref::Candidate;

const STAYS_RESERVED: &str = "the restore has created it, and it is empty, so it stays reserved: restore it, or use `destroy-group`, \
                              after which its id cannot be used again";

pub(super) async fn cancel(session: &Session<'_>, options: &RestoreOptions) -> Result<(), Failure> {
    let reservations = Reservations::require(session).await?;
    let mut restores = Vec::new();
    for restore in reservations.list().await? {
        restores.push((restore.id, pending(&reservations, restore.id).await?));
    }

    let all = restores
        .iter()
        .flat_map(|(_, subjects)| subjects)
        .map(candidate);
    let selection = options.selection();

    // Include all known groups, because the operator may mean one that no restore has reserved.
    let inventory = match selection.is_given() {
        true => Some(Inventory::whole(session).await?),
        false => None,
    };
    let known = inventory.as_ref().map(Inventory::known).unwrap_or_default();
    let chosen = selection.choose_among(&Vec::from_iter(all), &known)?;

    let tally = Tally::new("groups given up", 0);
    for (restore, mut subjects) in restores {
        subjects.retain(|it| chosen.contains(&candidate(it).id));
        let left = if options.yes {
            give_up(&reservations, restore, &subjects).await?
        } else {
            Vec::new()
        };

        for subject in &subjects {
            let outcome = if !options.yes {
                Ok(Outcome::Planned(
                    "would stay unrestored, and clients could use or create it".into(),
                ))
            } else if left.binary_search(subject).is_ok() {
                Err(Failure::new(STAYS_RESERVED))
            } else {
                Ok(Outcome::Done)
            };
            tally.expect(candidate(subject));
            tally.record(candidate(subject).id, outcome);
        }
    }

    tally.finish().conclude(session.is_for_program())
}

/// Cancels the restore of these `subjects`. Returns the groups that are still pending, and ends the
/// restore if there are none.
pub(super) async fn give_up(
    reservations: &Reservations<'_>,
    restore: u64,
    subjects: &[Subject],
) -> Result<Vec<Subject>, Failure> {
    for slice in subjects.chunks(RESERVATIONS_PER_REQUEST_MAX) {
        reservations
            .step(restore, RestoreStep::Cancel(slice.to_vec()))
            .await?;
    }

    let left = pending(reservations, restore).await?;
    if left.is_empty() {
        reservations.step(restore, RestoreStep::End).await?;
    }
    Ok(left)
}

/// The groups that the restore has yet to restore, in ascending order.
async fn pending(reservations: &Reservations<'_>, restore: u64) -> Result<Vec<Subject>, Failure> {
    let pending = reservations.pending(restore).await?;
    Ok(pending.into_iter().map(|it| it.subject).collect())
}

/// A name may have no group yet, so its first possible id stands for it.
fn candidate(subject: &Subject) -> Candidate<'_> {
    let (id, label) = subject.sample();
    Candidate::new(id, label)
}
