//! Tells whether a host is safe to stop: it is if the verdict of each of its groups allows it.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::fleet::Fleet;
use crate::cli::bulk::some_of;
use crate::cli::failure::Failure;
use crate::cli::group_ref::{Candidate, GroupRef};
use crate::cli::online::client::{PAUSE, Session};
use crate::cluster::DirectoryReport;
use crate::erased::IntoTree as _;
use crate::health::Listed;
use crate::health::StopVerdict;

/// The number of groups that are asked for their own verdict at a time.
const ASKED_MAX: usize = 16;

#[derive(Serialize)]
pub(super) struct HostStopVerdict {
    node: u64,
    pub(super) safe: bool,
    /// The groups that are not known to keep their quorum.
    groups: Vec<u64>,
    /// The same groups, for people.
    #[serde(skip)]
    names: Vec<GroupRef>,
    /// Whether the directory would lose its quorum. That stops no existing group, so it is only a warning.
    stops_directory: bool,
    /// Names a different host whose migrations fail for all its databases.
    #[serde(skip_serializing_if = "Option::is_none")]
    failed_rollout: Option<String>,
}

pub(crate) async fn can_stop(
    session: &Session<'_>,
    id: u64,
    within: Duration,
) -> Result<(), Failure> {
    let verdict = stop_verdict(session, id, within).await?;
    if verdict.safe || session.is_for_program() {
        session.tell(&verdict, &verdict)?;
    }
    if verdict.safe {
        Ok(())
    } else {
        Err(Failure::new(verdict.to_string()))
    }
}

/// Asks until every group keeps its quorum without the host, or the time is over.
pub(super) async fn stop_verdict(
    session: &Session<'_>,
    node: u64,
    within: Duration,
) -> Result<HostStopVerdict, Failure> {
    let began = Instant::now();
    loop {
        let report = session.reach_hosts().await?;
        let failed_rollout = report.failed_rollout(node);
        let fleet = Fleet(report.hosts);
        let stops_directory = report.directory.is_some_and(|it| needs(&it, &fleet, node));
        let groups = groups_at_risk(session, &fleet, node).await?;
        let safe = groups.is_empty() && failed_rollout.is_none();
        if safe || began.elapsed() >= within {
            return Ok(HostStopVerdict {
                node,
                safe,
                groups: groups.keys().copied().collect(),
                names: groups.into_values().collect(),
                stops_directory,
                failed_rollout,
            });
        }
        sleep(PAUSE).await;
    }
}

/// Whether the directory needs the host `id` for its quorum.
fn needs(directory: &DirectoryReport, fleet: &Fleet, id: u64) -> bool {
    let voters = &directory.voters;
    let heard = directory
        .hosts
        .iter()
        .filter(|host| !host.is_silent && fleet.host(host.id).is_ok());
    let others = heard.filter(|host| host.id != id && voters.contains(&host.id));
    voters.contains(&id) && others.count() <= voters.len() / 2
}

async fn groups_at_risk(
    session: &Session<'_>,
    fleet: &Fleet,
    id: u64,
) -> Result<BTreeMap<u64, GroupRef>, Failure> {
    if fleet.0.iter().all(|host| host.id != id) {
        fleet.host(id)?;
    }

    let mut groups = fleet.list(session, &format!("member={id}")).await?;
    // A stopped replica knows no members, so the first list lacks it.
    let stopped = fleet.list(session, "state=stopped").await?;
    groups.retain(|group, listed| {
        stopped
            .get(group)
            .is_none_or(|stopped| !listed.loses_nothing_without(id, &stopped.hosts))
    });

    let each = stream::iter(groups).map(async |(group, listed)| {
        let is_safe = match listed.can_stop(id) {
            Some(is_safe) => is_safe,
            None => ask_group(session, fleet, &listed, id).await,
        };
        (!is_safe).then(|| {
            (
                group,
                Candidate::new(group, &listed.report.label).reference(),
            )
        })
    });
    let at_risk: Vec<_> = each.buffered(ASKED_MAX).collect().await;
    Ok(at_risk.into_iter().flatten().into_map())
}

async fn ask_group(session: &Session<'_>, fleet: &Fleet, group: &Listed, id: u64) -> bool {
    let Some(Ok((_, url))) = group.hosts.first().map(|leader| fleet.host(*leader)) else {
        return false;
    };
    let path = format!("/groups/{}/can-stop?node={id}", group.report.id);
    let verdict = session.look::<StopVerdict>(url, &path).await;
    verdict.is_ok_and(|verdict| verdict.safe)
}

impl fmt::Display for HostStopVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.node;
        if let Some(reason) = self
            .failed_rollout
            .as_ref()
            .filter(|_| self.groups.is_empty())
        {
            return write!(f, "do not stop host {id}: {reason}");
        }

        match self.safe {
            true if self.stops_directory => write!(
                f,
                "every group keeps its quorum without host {id}, but the directory does not: creations by name and moves will wait"
            ),
            true => write!(f, "every group keeps its quorum without host {id}"),
            false => write!(
                f,
                "do not stop host {id}: these groups need it for their quorum, have no leader, or are changing their members: {}",
                some_of(&self.names)
            ),
        }
    }
}
