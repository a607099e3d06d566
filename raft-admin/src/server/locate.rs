//! Finds a host that runs a replica of a group, and distinguishes a group that does not exist from
//! one that is unreachable.
//!
//! The difference matters to clients: 404 says that the data is gone, and 503 that they should
//! retry. So 404 is returned only when it is certain.

use std::collections::BTreeSet;

use axum::http::{Method, StatusCode};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use raft_cluster::internal::group_name::may_be_named;
use raft_core::id::GroupId;

use super::host_state::{HostAdminState, other_urls};
use super::survey::ANSWER_WITHIN;
use super::urls::Location;
use crate::api::{NodeReport, Problem};
use crate::cluster::{Directory, GroupRecord, RecordState};

/// The result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Whereabouts {
    /// This host runs a replica.
    Found(u64),
    /// No replica was found, but a host that does not answer, or whose replica does not run, may have the group.
    Unknown,
    /// Every host has said that it has no replica.
    Nowhere,
}

/// Asks all other hosts concurrently, except the `failed` ones. Returns the first whose replica
/// knows a leader and is fit to serve, or else any that has a replica.
pub(super) async fn search(
    api: &HostAdminState,
    group: GroupId,
    failed: &BTreeSet<u64>,
) -> Whereabouts {
    let others = api.other_hosts();
    let has_met_nobody =
        others.is_empty() && api.roster().is_empty() && !other_urls(api).is_empty();
    let mut result = match failed.is_empty() && !has_met_nobody {
        true => Whereabouts::Nowhere,
        false => Whereabouts::Unknown,
    };
    let asked = others
        .difference(failed)
        .map(|host| status_at(api, *host, group));
    let mut answers = FuturesUnordered::from_iter(asked);
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(report) if report.unfit && matches!(result, Whereabouts::Found(_)) => {} // It is the last resort.
            Ok(report) if report.unfit || report.leader.is_none() => {
                result = Whereabouts::Found(report.id);
            }
            Ok(report) => return Whereabouts::Found(report.id),
            Err(said) if result == Whereabouts::Nowhere => result = said,
            Err(_) => {}
        }
    }
    result
}

async fn status_at(
    api: &HostAdminState,
    host: u64,
    group: GroupId,
) -> Result<NodeReport, Whereabouts> {
    let url = Location::from(api.url_of_host(host).ok_or(Whereabouts::Unknown)?);
    let path = format!("/groups/{group}/status");
    match api
        .request::<NodeReport>(&url, (Method::GET, &path), &(), ANSWER_WITHIN)
        .await
    {
        Ok(report) if api.is_rival(group, report.bootstrap_id.as_deref()) => {
            Err(Whereabouts::Unknown)
        }
        // A different program may have taken over the URL.
        Ok(report) if report.id == host && report.cluster == api.cluster.to_string() => Ok(report),
        Err(problem) if problem.code == NO_REPLICA => Err(Whereabouts::Nowhere),
        Ok(_) | Err(_) => Err(Whereabouts::Unknown),
    }
}

/// The error for a request to a group of which this host runs no replica. Its status is 404 only if the group is known not
/// to exist.
pub(super) async fn absence(api: &HostAdminState, group: GroupId) -> Problem {
    // The caller may have resolved a name in a stale copy of the directory, and the name may now
    // have another group.
    let record = api.directory.as_ref().and_then(|it| it.cached(group));
    let may_have_name =
        may_be_named(group.get()) && record.is_none_or(|it| it.state != RecordState::Destroyed);

    let problem = absence_of_id(api, group).await;
    if let Some(directory) = &api.directory
        && may_have_name
        && problem.status() == StatusCode::NOT_FOUND
        && let Err(doubt) = check_name_is_free(directory, group).await
    {
        return doubt;
    }
    problem
}

async fn check_name_is_free(directory: &Directory, group: GroupId) -> Result<(), Problem> {
    directory.refresh().await?;

    if let Some(name) = directory.group(group).await?.and_then(|it| it.name)
        && directory.find(&name).await?.is_some()
    {
        return Err(Problem::unavailable(&format!(
            "group {group} is being destroyed, or has passed its name on: try again"
        )));
    }
    Ok(())
}

async fn absence_of_id(api: &HostAdminState, group: GroupId) -> Problem {
    if let Ok(Some(destroyed)) = api.host.destroyed(group).await {
        return destroyed.into();
    }
    match api.replica(group).await {
        Ok(_) => {
            return Problem::unavailable(&format!(
                "the replica of group {group} has just started: try again"
            ));
        }
        Err(problem) if problem.code != NO_REPLICA => return problem,
        Err(_) => {}
    }

    // Ask the hosts first, because the directory learns of a pinned group a moment late.
    let whereabouts = search(api, group, &BTreeSet::new()).await;
    if !matches!(whereabouts, Whereabouts::Found(_))
        && let Some(directory) = &api.directory
    {
        // Refresh a record that may be stale: the group may just have been destroyed, or a
        // forgotten one may have returned. Only the record of a committed destruction, which has no
        // voters, is final.
        let may_be_outdated = directory.cached(group).is_some_and(|record| {
            let seems_gone =
                whereabouts == Whereabouts::Nowhere || record.state == RecordState::Destroyed;
            seems_gone && !record.voters.is_empty()
        });
        if may_be_outdated && let Err(problem) = directory.refresh().await {
            return problem;
        }

        match directory.group(group).await {
            Ok(Some(record)) if record.state != RecordState::Destroyed => {
                return unreachable(&record);
            }
            Ok(_) => return nonexistent(group),
            // The hosts that have answered may be only a part of the cluster.
            Err(problem) if directory.is_expected() || !has_met_all_hosts(api) => return problem,
            Err(_) => {} // The cluster has no directory until its last host is upgraded.
        }
    }

    match whereabouts {
        Whereabouts::Found(host) => elsewhere(group, host),
        Whereabouts::Nowhere => nonexistent(group),
        Whereabouts::Unknown => Problem::unavailable(&format!(
            "no host that answers runs group {group}, so it may be unreachable or may not exist: see `raftctl status`, and try again"
        )),
    }
}

/// Whether this host knows as many others as its configuration lists.
fn has_met_all_hosts(api: &HostAdminState) -> bool {
    let own = api.urls.url(api.id.get());
    let listed = api
        .urls
        .others
        .iter()
        .filter(|url| Some(*url) != own.as_ref());
    listed.count() <= api.other_hosts().len()
}

fn unreachable(record: &GroupRecord) -> Problem {
    let GroupRecord { id, voters, .. } = record;
    Problem::unavailable(&match record.state {
        RecordState::Creating => format!("group {id} is being created: try again"),
        _ => format!(
            "group {id} exists, but none of its replicas answers: start the hosts {voters:?}, and see `raftctl status`"
        ),
    })
}

fn elsewhere(group: GroupId, host: u64) -> Problem {
    let text = format!("this host has no replica of group {group}: ask host {host}");
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, NO_REPLICA, &text)
}

fn nonexistent(group: GroupId) -> Problem {
    let text =
        format!("this host has no replica of group {group}, because that group does not exist");
    Problem::new(StatusCode::NOT_FOUND, NO_REPLICA, &text)
}

const NO_REPLICA: &str = "no_replica";
