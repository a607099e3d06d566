//! Prints the health of a group, its nodes and its members, and whether a node is safe to stop.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::client::Session;
use crate::api::NodeReport;
use crate::cli::failure::Failure;
use crate::cli::terminal::Table;
use crate::health::{ClusterReport, StopVerdict};

pub(super) async fn show(session: &Session<'_>) -> Result<(), Failure> {
    let (cluster, failures) = session.cluster().await?;
    let mut text = format!("{}\n\n{}", cluster.health, nodes(&cluster, &failures));
    if let Some(report) = cluster.newest() {
        let (members, at) = (members(report), report.membership_at);
        text += &format!("\n\n{members}\nmembership of entry {at}");
    }
    session.tell(&cluster, &text)?;
    match cluster.health.is_available() {
        true => Ok(()),
        false => Err(Failure::new("the group cannot commit")),
    }
}

pub(super) async fn can_stop(session: &Session<'_>, id: u64) -> Result<(), Failure> {
    let verdict = stop_verdict(session, id, session.within().unwrap_or_default()).await?;
    if verdict.safe || session.is_for_program() {
        session.tell(&verdict, &verdict)?;
    }
    match verdict.safe {
        true => Ok(()),
        false => Err(Failure::new(verdict.to_string())),
    }
}

/// Asks until the node is safe to stop, or the time is over.
pub(super) async fn stop_verdict(
    session: &Session<'_>,
    id: u64,
    within: Duration,
) -> Result<StopVerdict, Failure> {
    let began = Instant::now();
    loop {
        let verdict = session.cluster().await?.0.can_stop(id);
        if verdict.safe || began.elapsed() >= within {
            return Ok(verdict);
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// The nodes of the group, and the URLs that were asked in vain.
fn nodes(cluster: &ClusterReport, failures: &[(&str, Failure)]) -> Table {
    let mut table = Table::new([
        "node",
        "role",
        "term",
        "last",
        "committed",
        "applied",
        "admin API",
    ]);
    for node in &cluster.nodes {
        let id = node.id.to_string();
        match &node.report {
            Some(report) => table.row([
                id,
                report.role.clone(),
                report.term.to_string(),
                report.last.to_string(),
                report.committed.to_string(),
                report.applied.to_string(),
                node.url.clone().unwrap_or_default(),
            ]),
            None => {
                let reason = node.error.as_deref().unwrap_or_default();
                table.row([&id, "?", "", "", "", "", reason]);
            }
        }
    }
    for (_, failure) in failures {
        table.row(["?", "", "", "", "", "", &failure.to_string()]);
    }
    table
}

/// The members as this node knows them. The leader knows most about them.
fn members(report: &NodeReport) -> Table {
    let mut table = Table::new([
        "member", "address", "votes", "priority", "lag", "heard", "state",
    ]);
    for member in &report.members {
        let progress = member.progress.as_ref();
        let votes = match (member.voter, progress) {
            (false, _) => "no, learner",
            (true, Some(progress)) if !progress.vote_counts => "not yet",
            (true, _) => "yes",
        };
        let or_unknown = |text: Option<String>| text.unwrap_or_else(|| "?".into());
        let lacks = progress.map(|progress| report.last.saturating_sub(progress.matched));
        table.row([
            member.id.to_string(),
            member.address.clone(),
            votes.to_owned(),
            member.priority.to_string(),
            or_unknown(lacks.map(|lacks| lacks.to_string())),
            or_unknown(progress.map(|progress| format!("{} ms ago", progress.last_contact))),
            or_unknown(progress.map(|progress| progress.state.clone())),
        ]);
    }
    table
}
