//! Restores a file into a hosted group whose replicas have stopped.
//!
//! Such a group cannot commit a backup. So the cluster first sets its replicas aside, and creates a
//! new group under its name.

use std::path::Path;

use axum::body::Body;

use super::RestoreOptions;
use super::identity;
use super::reservations::Reservations;
use super::upload;
use crate::api::{Changed, now};
use crate::backup::manifest::SavedGroup;
use crate::cli::failure::Failure;
use crate::cli::online::client::{Miss, Session};
use crate::cli::online::hosts::directory::DirectoryClient;
use crate::cli::online::hosts::fleet::Fleet;
use crate::cli::online::hosts::inventory::Group;
use crate::cluster::{GroupRecord, NewRestore, PendingGroup, RestoreStep};
use crate::group_ref::Candidate;

/// The record of the session's group, if that has a name, a stopped replica and no leader.
pub(super) async fn find(session: &Session<'_>) -> Option<GroupRecord> {
    let id = session.group?;
    if session
        .cluster()
        .await
        .is_ok_and(|(it, _)| it.leader().is_some())
    {
        return None;
    }

    let hosts = session.with_whole_hosts().ok()?;
    let fleet = Fleet::survey(&hosts).await.ok()?;
    fleet.list(&hosts, "state=stopped").await.ok()?.get(&id)?;

    let directory = DirectoryClient::find(&hosts, &fleet, &[]).await?;
    let record: GroupRecord = directory.look(&format!("/groups/{id}")).await.ok()?;
    record.name.is_some().then_some(record)
}

/// Replaces the group, and restores `file` into the new one. `read_file` is called once for each
/// attempt.
pub(super) async fn replace(
    session: &Session<'_>,
    options: &RestoreOptions,
    group: &GroupRecord,
    file: &Path,
    read_file: &(dyn Fn() -> Result<Body, Failure> + Sync),
) -> Result<Changed, Failure> {
    let hosts = session.with_whole_hosts()?;
    let fleet = Fleet::survey(&hosts).await?;
    let reservations = Reservations::require(&hosts).await?;

    let saved = SavedGroup::of(group);
    let option = format!(
        "--group {}",
        Candidate::new(group.id, &group.label).reference()
    );
    let new = NewRestore::new(
        format!("group {} at {}", group.id, now()),
        identity::command(file, vec![option], options),
        false,
    );
    let pending = PendingGroup::new(saved.subject(), 0);
    let id = reservations.reserve(&new, &[pending]).await?;

    // Retry from the start: hosts restart stopped replicas, so the old group may have a leader for
    // a moment, and stop again during the upload.
    let attempt = async || {
        let successor = reservations.prepare(id, &saved.target()).await?;
        let leader = Group::of_record(&successor).leader(&hosts, &fleet).await?;

        let body = read_file().map_err(Miss::Rejected)?;
        upload::attempt(&hosts, &leader.url, Some(id), body).await
    };
    let restored = reservations.retry(attempt).await.map_err(|failure| {
        Failure::new(format!(
            "{failure}. The group answers 503 until it is restored"
        ))
    })?;

    reservations.step(id, RestoreStep::End).await?;
    Ok(restored)
}
