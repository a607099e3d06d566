//! Creates the groups of a restore through the routes of 0.1.3, whose hosts cannot reserve them.

use raft_core::id::GroupId;
use serde::de::IgnoredAny;

use crate::backup::manifest::SavedGroup;
use crate::cli::online::client::Miss;
use crate::cli::online::hosts::directory::{DirectoryClient, Records};
use crate::cli::online::hosts::inventory::Group;
use crate::cluster::{GroupRecord, NewPlacedGroup, NewPlacement, RecordState};

/// The guarantees that a restore lacks on such hosts.
pub(super) const WARNING: &str = "these hosts cannot reserve groups, which needs a cluster directory and version 0.1.4 or later on \
     every host. Keep clients away until the restore succeeds: a new group serves an empty state until it has its backup, a \
     schedule may save that state, and writes in that time are lost. No progress is kept, so a repeated command restores every \
     group again";

/// One attempt, which may be repeated. Clients can use the group at once, so call this just before its upload.
pub(super) async fn create(
    directory: &DirectoryClient<'_>,
    records: &Records,
    saved: &SavedGroup,
) -> Result<Group, Miss> {
    let was_destroyed = records
        .groups
        .get(&saved.id)
        .is_some_and(|it| it.state == RecordState::Destroyed);
    let mut new = if saved.name.is_some() && was_destroyed {
        NewPlacedGroup::named(&saved.label)
    } else {
        NewPlacedGroup::with_id(GroupId::new(saved.id), &saved.label)
    };
    new.replicas = saved.replicas;
    let record: GroupRecord = directory.exchange("/groups", &new).await?;

    // With too few hosts the group stays placed, and so gets its other replicas when hosts join.
    let has_all_voters = saved
        .replicas
        .is_none_or(|it| record.voters.len() >= it.into());
    if saved.is_pinned && has_all_voters {
        let pin = NewPlacement::new(vec![record.id], None);
        directory.exchange::<IgnoredAny>("/placement", &pin).await?;
    }

    Ok(Group::of_record(&record))
}
