//! `status` for hosts: prints a table of the hosts, and the cluster's health.

use serde_json::{Value, json};

use crate::api::{HostView, name};
use crate::cli::bulk::some_of;
use crate::cli::failure::Failure;
use crate::cli::online::client::Session;
use crate::cli::online::status::watch_with;
use crate::cli::terminal::{Table, thousands};
use crate::cluster::{DirectoryReport, HostState};
use crate::health::HostsReport;
use crate::printable;

pub(crate) async fn show(session: &Session<'_>) -> Result<(), Failure> {
    let report = health(session).await?;
    session.tell(&report, &text(&report))?;
    if report.health.is_available() {
        Ok(())
    } else {
        Err(Failure::new(
            "some groups cannot commit, cannot be created or are in conflict, or some replicas know no leader",
        ))
    }
}

pub(crate) async fn watch(session: &Session<'_>) -> Result<(), Failure> {
    let look = async || -> Result<(Value, String), Failure> {
        let report = health(session).await?;
        Ok((json!(report), text(&report)))
    };
    watch_with(session, look).await
}

pub(crate) async fn health(session: &Session<'_>) -> Result<HostsReport, Failure> {
    let mut report = session.hosts_report().await?;
    session.name_groups(&mut report.health.troubles).await;
    Ok(report)
}

fn text(report: &HostsReport) -> String {
    let mut text = format!("{}\n\n", report.health);
    if let Some(any) = report.hosts.iter().find_map(|host| host.report.as_ref()) {
        let name = any.cluster_name.as_ref().unwrap_or(&any.cluster);
        text += &format!("cluster {}\n", printable::line(name));
    }
    let mut table = Table::new([
        "host",
        "state",
        "replicas",
        "leaders",
        "leaderless",
        "stopped",
        "behind",
        "link up to",
        "link down to",
        "version",
        "admin API",
    ]);
    report.hosts.iter().for_each(|host| table.row(row(host)));
    text += &table.to_string();
    if let Some(directory) = report.directory.as_ref().filter(|it| !it.voters.is_empty()) {
        text = format!("{}\n\n{}", text.trim_end(), placement(directory));
    }
    text
}

fn placement(directory: &DirectoryReport) -> String {
    let mut lines = vec![format!(
        "directory: {}, with voters {}; groups: {} ({} pinned)",
        name(directory.state).replace('_', " "),
        some_of(&directory.voters),
        thousands(directory.groups as u64),
        thousands(directory.pinned as u64),
    )];
    for state in [HostState::Joining, HostState::Leaving, HostState::Retired] {
        let hosts = directory.hosts.iter().filter(|host| host.state == state);
        let hosts = Vec::from_iter(hosts.map(|host| host.id));
        if !hosts.is_empty() {
            lines.push(format!("{} hosts: {}", name(state), some_of(&hosts)));
        }
    }
    if !directory.zones.is_empty() {
        let mut table = Table::new(["zone", "host ids", "groups that need it"]);
        for zone in &directory.zones {
            table.row(vec![
                printable::line(&zone.name),
                some_of(&zone.hosts),
                thousands(zone.at_risk.count as u64),
            ]);
        }
        lines.push(table.to_string());
    }
    lines.join("\n")
}

fn row(host: &HostView) -> Vec<String> {
    let mut row = vec![host.id.to_string()];
    let Some(report) = &host.report else {
        row.push("silent".into());
        row.extend(std::iter::repeat_n(String::new(), 8));
        row.extend(host.url.clone());
        return row;
    };

    let groups = &report.groups;
    let counts = [
        groups.total(),
        groups.leader,
        groups.leaderless,
        groups.stopped,
        groups.behind,
    ];
    let links = ["up", "down"].map(|link| {
        let peers = report.peers.iter().filter(|peer| peer.link == link);
        some_of(&Vec::from_iter(peers.map(|peer| peer.id)))
    });
    let state = match report.verdict.unready {
        Some(_) => "unready",
        None if report.is_draining => "drained",
        None => "up",
    };

    row.push(state.into());
    row.extend(counts.map(|count| thousands(count as u64)));
    row.extend(links);
    row.push(report.version.clone());
    row.extend(host.url.clone());
    row
}
