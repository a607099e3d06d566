//! Finds a host that runs a replica of a group, and tells a group that does not exist from one that is unreachable.

use std::collections::BTreeSet;

use axum::http::{Method, StatusCode};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use raft_core::id::GroupId;

use super::host_state::{HostShared, other_urls};
use super::survey::ANSWER_WITHIN;
use super::urls::Location;
use crate::api::{Extended, NodeReport, Problem};
use crate::cluster::{GroupRecord, RecordState};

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

/// Asks all other hosts at the same time, except the `failed` ones. The first one whose replica knows a leader and is fit to
/// serve wins.
pub(super) async fn search(
    api: &HostShared,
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
            Ok(report) if report.more.unfit && matches!(result, Whereabouts::Found(_)) => {} // It is the last resort.
            Ok(report) if report.more.unfit || report.base.leader.is_none() => {
                result = Whereabouts::Found(report.base.id);
            }
            Ok(report) => return Whereabouts::Found(report.base.id),
            Err(said) if result == Whereabouts::Nowhere => result = said,
            Err(_) => {}
        }
    }
    result
}

async fn status_at(
    api: &HostShared,
    host: u64,
    group: GroupId,
) -> Result<Extended<NodeReport>, Whereabouts> {
    let url = Location::from(api.url_of_host(host).ok_or(Whereabouts::Unknown)?);
    let path = format!("/groups/{group}/status");
    match api
        .request::<Extended<NodeReport>>(&url, (Method::GET, &path), &(), ANSWER_WITHIN)
        .await
    {
        // A different program may have taken over the URL.
        Ok(report) if report.base.id == host && report.base.cluster == api.cluster.to_string() => {
            Ok(report)
        }
        Err(problem) if problem.code == NO_REPLICA => Err(Whereabouts::Nowhere),
        Ok(_) | Err(_) => Err(Whereabouts::Unknown),
    }
}

/// The error for a request to a group of which this host runs no replica. Its status is 404 only if the group is known not
/// to exist.
pub(super) async fn absence(api: &HostShared, group: GroupId) -> Problem {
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

    // The directory learns of a pinned group a moment late. So the hosts have the first word.
    let whereabouts = search(api, group, &BTreeSet::new()).await;
    if !matches!(whereabouts, Whereabouts::Found(_))
        && let Some(directory) = &api.directory
    {
        // The group may just have been destroyed. Without a quorum, this host's copy must do.
        if whereabouts == Whereabouts::Nowhere && directory.cached(group).is_some() {
            let _ = directory.refresh().await;
        }
        match directory.group(group).await {
            Ok(Some(record)) if record.state != RecordState::Destroyed => {
                return unreachable(&record);
            }
            Ok(_) => return nonexistent(group),
            Err(_) => {}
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
