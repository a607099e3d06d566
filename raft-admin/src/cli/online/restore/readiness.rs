//! Asks the leaders in advance whether they would accept their backups, so that a restore does not
//! stop halfway.

use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use serde::de::IgnoredAny;

use super::RestoreOptions;
use super::plan::{Job, candidate};
use crate::backup::catalog::Catalog;
use crate::backup::file::Header;
use crate::cli::bulk::{Outcome, Tally};
use crate::cli::failure::Failure;
use crate::cli::online::client::{Miss, Retries, Session};
use crate::cli::online::hosts::each::for_each;
use crate::cli::online::hosts::fleet::Fleet;
use crate::cli::online::hosts::inventory::Inventory;
use crate::cli::online::too_old::{lacks_route, too_old};

/// Fails if any group with a missing voter cannot be restored. That depends on the group's state
/// machine, so its leader is asked.
pub(super) async fn check_voters(
    options: &RestoreOptions,
    inventory: &Inventory<'_>,
    catalog: &Catalog,
    jobs: &[Job<'_>],
) -> Result<(), Failure> {
    let Inventory { session, fleet, .. } = inventory;
    let doubtful: Vec<_> = jobs
        .iter()
        .filter(|job| job.conflict().is_none() && lacks_voter(inventory, job))
        .collect();
    let groups = doubtful.iter().map(|job| candidate(&job.saved));
    let tally = Tally::of("groups checked", groups);

    let doubtful = doubtful.into_iter().map(|job| (job.saved.id, job));
    for_each(
        session,
        fleet,
        &tally,
        doubtful,
        async |fleet: &Fleet, job: &&Job<'_>| {
            // Stop asking after the first failure, because each may take an election timeout. An
            // unreadable file fails only its own group, later.
            if !tally.has_failures()
                && let Some((group, backup)) = job.existing.zip(job.backup.as_ref())
                && let Some(mut header) = catalog.header(backup).await
            {
                header.backup = options.apply(header.backup);
                let leader = group.leader(session, fleet).await?;
                ask(session, &leader.url, &header).await?;
            }
            Ok(Outcome::Done)
        },
    )
    .await;

    tally.finish().check().map_err(|failure| {
        Failure::new(format!(
            "nothing was done, because the restore would stop halfway: {failure}\n--groups can select the other groups"
        ))
    })
}

/// Fails if the session's group would reject the backup, or has no leader in time.
pub(super) async fn check_group(session: &Session<'_>, header: &Header) -> Result<(), Failure> {
    // No request timeout: it would be mistaken for the leader's answer.
    let session = &session.without_timeout();
    let at_node = async |node: &str| match ask(session, node, header).await {
        // The question changes nothing, so it may be repeated.
        Err(Miss::Unknown(failure)) => Err(Miss::Elsewhere(failure)),
        answer => answer,
    };
    Box::pin(session.at_the_leader_with(Retries::within(session.wait_max()), at_node)).await
}

/// Fails with the reason for which this leader would reject the backup.
pub(super) async fn ask(session: &Session<'_>, leader: &str, header: &Header) -> Result<(), Miss> {
    let line = header
        .to_line(None)
        .map_err(|error| Miss::Rejected(Failure::of(&error)))?;
    let request = Request::post("/check-restore");

    match session
        .change::<IgnoredAny>(leader, request, Body::from(line))
        .await
    {
        Err(Miss::Rejected(failure))
            if lacks_route(&failure) && is_admin_api(session, leader).await =>
        {
            Err(Miss::Rejected(too_old(leader)))
        }
        // Ignore other errors, so that a dry run also works for an operator who has only the read
        // permission.
        Err(Miss::Rejected(failure)) if !is_rejection(&failure) => Ok(()),
        answer => answer.map(drop),
    }
}

async fn is_admin_api(session: &Session<'_>, url: &str) -> bool {
    session.look::<IgnoredAny>(url, "/status").await.is_ok()
}

fn is_rejection(failure: &Failure) -> bool {
    failure
        .problem()
        .is_some_and(|it| it.status() == StatusCode::CONFLICT)
}

fn lacks_voter(inventory: &Inventory<'_>, job: &Job<'_>) -> bool {
    let Some(group) = job.existing else {
        return false;
    };
    let is_silent = |host: u64| inventory.fleet.silent().any(|it| it.id == host);
    let Some(listed) = inventory.listed.get(&group.id) else {
        return group.hosts.iter().any(|host| is_silent(*host));
    };

    let members = &listed.report.members;
    let voters = Vec::from_iter(members.iter().filter(|it| it.voter).map(|it| it.id));
    let behind = voters.iter().filter(|it| listed.report.behind.contains(it));

    // Skip a group in which half of the voters are behind, because a restore replaces one whose
    // replicas have stopped.
    (1..voters.len().div_ceil(2)).contains(&behind.count()) || voters.into_iter().any(is_silent)
}
