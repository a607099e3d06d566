//! Keeps clients away from the groups that a restore has reserved, because those are empty or about
//! to be overwritten.
//!
//! Every check reads only this host's copy of the directory, so it is cheap enough for each
//! request.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::current::SLICE;
use super::errors::rejected;
use super::local::LocalContext;
use super::state::{DirectoryData, ReservationStage};
use crate::api::Problem;
use crate::api::directory::{GroupRecord, NewPlacedGroup};
use crate::api::restore::{RestoreReport, Subject};

/// Fails with the status 503 while the name is reserved.
pub(super) fn check_name(local: &LocalContext, name: &str) -> Result<(), Problem> {
    if any_copy(local, |state| state.is_name_reserved(name)) {
        return Err(being_restored(&Subject::Name(name.to_owned())));
    }
    Ok(())
}

/// Fails with the status 503 while the group is reserved.
pub(super) fn check_group(local: &LocalContext, id: u64) -> Result<(), Problem> {
    if any_copy(local, |state| state.is_group_reserved(id)) {
        return Err(being_restored(&Subject::Id(id)));
    }
    Ok(())
}

/// Whether a restore has created the group and not finished loading it. No client has ever used
/// such a group. `None` if this host's copy has no such group, or no reservation for it.
pub(super) fn awaits_first_state(local: &LocalContext, id: u64) -> Option<bool> {
    let copy = local.copy()?;
    let state = copy.read();
    let subject = Subject::of(id, &state.groups.get(&id)?.label);

    let group = state.holder(&subject)?.lineage;
    let reservation = state.restores.reservations.get(&subject)?;
    Some(group.id == id && reservation.former != Some(group))
}

/// Checks that a reserved group is created only by its restore, and that a restore creates only
/// groups that it has reserved.
pub(super) fn check_creation(
    state: &DirectoryData,
    new: &NewPlacedGroup,
    restore: Option<u64>,
) -> Result<(), Problem> {
    let subject = match new.id {
        Some(id) => Subject::of(id, &new.label),
        None => Subject::Name(new.label.clone()),
    };

    match restore {
        Some(restore) => {
            let held = state.restores.held(restore, &subject);
            held.map(drop).map_err(|reason| rejected(&reason))
        }
        None if state.restores.is_reserved(&subject) => Err(being_restored(&subject)),
        None => Ok(()),
    }
}

/// The restores that have not ended, the oldest first.
pub(super) fn reports(local: &LocalContext) -> Vec<RestoreReport> {
    let Some(copy) = local.copy() else {
        return Vec::new();
    };
    let table = &copy.read().restores;

    let mut counts = BTreeMap::<u64, RestoreReport>::new();
    for reservation in table.reservations.values() {
        let count = counts.entry(reservation.restore).or_default();
        count.left += 1;
        count.reserved += usize::from(reservation.stage != ReservationStage::Released);
    }

    table
        .restores
        .iter()
        .filter(|(id, it)| counts.contains_key(id) || !it.is_outdated(local.environment.date()))
        .map(|(id, entry)| RestoreReport {
            id: *id,
            key: entry.key.clone(),
            command: entry.command.clone(),
            is_sealed: entry.is_sealed,
            done: usize::try_from(entry.done).unwrap_or(usize::MAX),
            active_at: entry.active_at,
            ..counts.get(id).cloned().unwrap_or_default()
        })
        .collect()
}

/// The next page of reserved groups. A name that has no group yet is listed with its next free id.
pub(super) fn page(local: &LocalContext, after: Option<&Subject>) -> Vec<(Subject, GroupRecord)> {
    let Some(copy) = local.copy() else {
        return Vec::new();
    };
    let state = copy.read();

    let from = after.map_or(Bound::Unbounded, Bound::Excluded);
    state
        .restores
        .reservations
        .range::<Subject, _>((from, Bound::Unbounded))
        .filter(|(_, reservation)| reservation.stage != ReservationStage::Released)
        .take(SLICE)
        .map(|(subject, _)| (subject.clone(), record_of(&state, subject)))
        .collect()
}

fn record_of(state: &DirectoryData, subject: &Subject) -> GroupRecord {
    if let Some(record) = state
        .holder(subject)
        .and_then(|it| state.record(it.lineage.id))
    {
        return record;
    }

    let (first_id, label) = subject.sample();
    let id = match subject {
        Subject::Name(name) => state.next_id(name).unwrap_or(first_id),
        Subject::Id(id) => *id,
    };
    GroupRecord {
        id,
        label: label.to_owned(),
        is_restoring: true,
        ..GroupRecord::default()
    }
}

/// Whether `is_reserved` holds for this host's copy of the current directory. While a new directory
/// still collects the hosts' groups, the copies of former directories count too, because it may not
/// have taken over their reservations yet.
fn any_copy(local: &LocalContext, is_reserved: impl Fn(&DirectoryData) -> bool) -> bool {
    if let Some(copy) = local.copy() {
        let state = copy.read();
        if state.is_complete {
            return is_reserved(&state);
        }
    }

    let copies = local.options.copies.all();
    copies.iter().any(|(_, copy)| is_reserved(&copy.read()))
}

fn being_restored(subject: &Subject) -> Problem {
    Problem::unavailable(&format!(
        "{subject} is being restored from a backup: try again later. `raftctl status` shows the progress"
    ))
}
