//! `status` for one group: prints its health, and tables of its nodes and members.

use std::io::{Write as _, stdout};
use std::time::{Duration, UNIX_EPOCH};

use humantime::format_rfc3339_seconds;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::client::{Session, Survey};
use crate::api::{NodeReport, now};
use crate::cli::failure::Failure;
use crate::cli::terminal::{Table, redrawn_text, thousands};
use crate::health::two_clusters;
use crate::printable;

const WATCH_EVERY: Duration = Duration::from_secs(1);

pub(super) async fn show(session: &Session<'_>) -> Result<(), Failure> {
    let survey = session.survey().await?;
    session.tell(&survey.overview(), &text(&survey))?;
    match survey.report.health.is_available() {
        true => Ok(()),
        false if survey.is_unknown() => Err(Failure::new("the state of the group is not known")),
        false if two_clusters(&survey.report.nodes).is_some() => {
            Err(Failure::new("the nodes do not form one cluster"))
        }
        false => Err(Failure::new("the group cannot commit")),
    }
}

/// Shows the status repeatedly, even through an outage. Ends when the output is closed.
pub(super) async fn watch(session: &Session<'_>) -> Result<(), Failure> {
    let look = async || {
        let survey = session.survey().await?;
        Ok((json!(survey.overview()), text(&survey)))
    };
    watch_with(session, look).await
}

/// As [`watch`], for any status. `look` returns it as JSON and as text.
pub(super) async fn watch_with(
    session: &Session<'_>,
    look: impl AsyncFn() -> Result<(Value, String), Failure>,
) -> Result<(), Failure> {
    let screen = redrawn_text();
    loop {
        let survey = look().await;
        let at = format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(now()));
        let shown = match (&survey, session.is_for_program()) {
            (Ok((json, _)), true) => json.to_string(),
            (Err(failure), true) => json!({ "error": failure.to_string() }).to_string(),
            (Ok((_, text)), false) => printable::lines(&format!("{at}\n{text}\n")),
            (Err(failure), false) => printable::lines(&format!("{at}\n{failure}\n")),
        };
        if !screen.is_hidden() && !session.is_for_program() {
            screen.set_message(shown);
        } else if writeln!(stdout(), "{shown}").is_err() {
            return Ok(());
        }
        sleep(WATCH_EVERY).await;
    }
}

fn text(survey: &Survey<'_>) -> String {
    let mut text = format!("{}\n\n", survey.report.health);
    let newest = survey.report.newest();
    if let Some(NodeReport { cluster, .. }) = newest {
        text += &match survey.overview().cluster_name {
            Some(name) => format!("cluster {} ({cluster})\n", printable::line(&name)),
            None => format!("cluster {cluster}\n"),
        };
    }
    text += &nodes(survey).to_string();
    if let Some(report) = newest {
        let members = members(report);
        let at = report.membership_at;
        text += &format!("\n\n{members}\nmembership of entry {at}");
    }
    text + &restores(survey)
}

/// A line for each node that takes part in a restore.
fn restores(survey: &Survey<'_>) -> String {
    let mut text = String::new();
    for node in &survey.report.nodes {
        let id = node.id;
        let Some(restore) = &node.restore else {
            continue;
        };
        let phase = printable::line(&restore.phase);
        let staged = thousands(restore.staged_bytes);
        let total = thousands(restore.total_bytes);
        text += &format!("\nrestore on node {id}: {phase}, {staged} of {total} bytes");
        for member in &restore.awaited {
            text += &format!(", waits for node {member}");
        }
    }
    text
}

/// A table of the group's nodes, and of any other URLs that did not answer.
fn nodes(survey: &Survey<'_>) -> Table {
    let mut table = Table::new([
        "node",
        "role",
        "term",
        "last",
        "committed",
        "applied",
        "version",
        "admin API",
    ]);

    for node in &survey.report.nodes {
        let id = node.id.to_string();
        let version = node.version.as_deref().unwrap_or("?");
        match &node.report {
            Some(report) => table.row([
                id,
                report.role.clone(),
                report.term.to_string(),
                report.last.to_string(),
                report.committed.to_string(),
                report.applied.to_string(),
                version.to_owned(),
                node.url.clone().unwrap_or_default(),
            ]),
            None => {
                let reason = node.error.as_deref().unwrap_or_default();
                table.row([&id, "?", "", "", "", "", version, reason]);
            }
        }
    }

    for (url, failure) in &survey.failures {
        if !is_of_silent_node(survey, url) {
            table.row(["?", "", "", "", "", "", "", &failure.to_string()]);
        }
    }
    table
}

/// Whether this URL belongs to a known node that does not answer, whose row already shows the
/// failure.
fn is_of_silent_node(survey: &Survey<'_>, url: &str) -> bool {
    let nodes = survey.report.nodes.iter();
    nodes
        .filter(|node| node.report.is_none())
        .filter_map(|node| node.url.as_deref())
        .any(|known| known.trim_end_matches('/') == url.trim_end_matches('/'))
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
            or_unknown(progress.map(|progress| progress.state.to_string())),
        ]);
    }
    table
}
