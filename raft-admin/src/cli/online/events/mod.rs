//! `events`: prints the recent events of a group or of hosts, and optionally polls for new ones.

mod many_groups;

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use humantime::format_rfc3339_millis;
use tokio::time::sleep;

use self::many_groups::HostEvents;
use super::client::Session;
use crate::api::EventReport;
use crate::cli::bulk::Selection;
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::terminal::{complain, say};
use crate::erased::{IntoTree as _, sort_by_key};
use crate::printable;

/// An event that several nodes may have reported.
struct Line {
    event: EventReport,
    nodes: Vec<u64>,
}

/// The last events of each node that has answered.
type Events = BTreeMap<u64, Vec<EventReport>>;

pub(super) async fn of_nodes(session: &Session<'_>, follow: bool) -> Result<(), Failure> {
    print_from(session, follow, async || read_members(session).await).await
}

pub(super) async fn of_hosts(
    session: &Session<'_>,
    selection: &Selection,
    follow: bool,
) -> Result<(), Failure> {
    let whole_hosts = session.with_whole_hosts()?;
    let mut hosts = HostEvents::new(&whole_hosts, session.group, selection).await?;
    let read = async || {
        let mut events = hosts.read().await?;
        if session.group.is_some() {
            // Some members may be lone nodes. A group that runs nowhere may still have events on the hosts.
            match read_members(session).await {
                Ok(members) => events.extend(members.into_iter().filter(|(_, it)| !it.is_empty())),
                Err(failure) if events.values().all(Vec::is_empty) => return Err(failure),
                Err(_) => {}
            }
        }
        Ok(events)
    };
    print_from(session, follow, read).await
}

async fn read_members(session: &Session<'_>) -> Result<Events, Failure> {
    let (cluster, failures) = session.cluster().await?;
    if cluster.nodes.iter().all(|node| node.report.is_none()) {
        let first = failures.into_iter().next();
        return Err(first.map_or_else(|| Failure::new("no node answers"), |(_, first)| first));
    }
    Ok(cluster
        .nodes
        .into_iter()
        .map(|node| (node.id, node.events))
        .into_map())
}

/// Prints the recent events. With `follow`, keeps printing new ones and never returns.
async fn print_from(
    session: &Session<'_>,
    follow: bool,
    mut read: impl AsyncFnMut() -> Result<Events, Failure>,
) -> Result<(), Failure> {
    let mut known = Events::new();
    let mut latest = read().await?;
    let mut is_failing = false;

    loop {
        let mut new = Vec::new();
        for (node, events) in latest.into_iter().filter(|(_, events)| !events.is_empty()) {
            let old = known.insert(node, events.clone()).unwrap_or_default();
            new.extend(events.into_iter().filter(|event| !old.contains(event)));
        }
        sort_by_key(&mut new, |event| event.at);

        session
            .name_groups(new.iter_mut().map(|event| &mut event.text))
            .await;
        if session.is_for_program() {
            new.iter().try_for_each(print_json)?;
        } else {
            merged(new).iter().for_each(print);
        }
        if !follow {
            return Ok(());
        }

        sleep(LOOK_EVERY).await;
        // The nodes may be restarting.
        let answer = read().await;
        if let Some(failure) = answer.as_ref().err().filter(|_| !is_failing) {
            complain(format_args!("warning: {failure}"));
        }
        is_failing = answer.is_err();
        latest = answer.unwrap_or_default();
    }
}

/// Merges equal events of different nodes into one line, because each node reports the same
/// election or change.
fn merged(events: Vec<EventReport>) -> Vec<Line> {
    let mut lines: Vec<Line> = Vec::new();
    for event in events {
        let is_same = |line: &&mut Line| {
            let other = &line.event;
            (&other.kind, &other.text) == (&event.kind, &event.text)
                && event.at.saturating_sub(other.at) < SAME_WITHIN
                && !line.nodes.contains(&event.node)
        };
        match lines.iter_mut().rev().find(is_same) {
            Some(line) => {
                line.nodes.push(event.node);
                line.nodes.sort_unstable();
            }
            None => lines.push(Line {
                nodes: vec![event.node],
                event,
            }),
        }
    }
    lines
}

/// One event on each line.
fn print_json(event: &EventReport) -> Result<(), Failure> {
    let event = serde_json::to_string(event).or_fail(|| "cannot encode an event".into())?;
    say(format_args!("{event}"));
    Ok(())
}

fn print(line: &Line) {
    let at = format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(line.event.at));
    let nodes: Vec<String> = line.nodes.iter().map(u64::to_string).collect();
    let nodes = nodes.join(",");
    let EventReport { kind, text, .. } = &line.event;
    let line = printable::line(&format!("{at} node {nodes} {kind}: {text}"));
    say(format_args!("{line}"));
}

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Equal events within this many milliseconds are merged.
const SAME_WITHIN: u64 = 5_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_report_the_same_share_a_line() {
        let event = |at, node, text: &str| EventReport {
            at,
            node,
            kind: "leadership_changed".into(),
            text: text.into(),
            ..EventReport::default()
        };
        let events = vec![
            event(1_000, 1, "node 2 leads"),
            event(1_010, 2, "node 2 leads"),
            event(1_020, 3, "no leader is known"),
            event(1_030, 3, "node 2 leads"),
            event(1_040, 1, "node 2 leads"),
            event(9_000, 2, "node 2 leads"),
        ];
        let lines = merged(events);
        let nodes: Vec<&[u64]> = lines.iter().map(|line| line.nodes.as_slice()).collect();
        assert_eq!(nodes, [&[1, 2, 3][..], &[3], &[1], &[2]]);
    }
}
