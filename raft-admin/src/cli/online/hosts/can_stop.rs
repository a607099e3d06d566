//! `can-stop` for hosts: checks that every group keeps its quorum without one host, and can wait
//! until it does.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use tokio::time::{Instant, sleep};

use super::fleet::Fleet;
use crate::actions::host_stop::{ASKED_MAX, Dependents, HostStopVerdict};
use crate::cli::failure::Failure;
use crate::cli::online::client::{PAUSE, Session};
use crate::health::{Listed, StopVerdict};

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
        let at_risk = groups_at_risk(session, &Fleet(report.hosts.clone()), node).await?;
        let verdict = HostStopVerdict::new(&report, node, at_risk);
        if verdict.safe || began.elapsed() >= within {
            return Ok(verdict);
        }
        sleep(PAUSE).await;
    }
}

async fn groups_at_risk(
    session: &Session<'_>,
    fleet: &Fleet,
    id: u64,
) -> Result<Vec<Listed>, Failure> {
    if fleet.0.iter().all(|host| host.id != id) {
        fleet.host(id)?;
    }

    let groups = fleet.list(session, &format!("member={id}")).await?;
    let stopped = fleet.list(session, "state=stopped").await?;
    let Dependents {
        mut at_risk,
        doubtful,
    } = Dependents::of(id, groups, &stopped);

    let each = stream::iter(doubtful).map(async |group| {
        let is_safe = ask_group(session, fleet, &group, id).await;
        (!is_safe).then_some(group)
    });
    let answers: Vec<_> = each.buffered(ASKED_MAX).collect().await;
    at_risk.extend(answers.into_iter().flatten());
    Ok(at_risk)
}

async fn ask_group(session: &Session<'_>, fleet: &Fleet, group: &Listed, id: u64) -> bool {
    let Some(Ok((_, url))) = group.hosts.first().map(|leader| fleet.host(*leader)) else {
        return false;
    };
    let path = format!("/groups/{}/can-stop?node={id}", group.report.id);
    let verdict = session.look::<StopVerdict>(url, &path).await;
    verdict.is_ok_and(|verdict| verdict.safe)
}
