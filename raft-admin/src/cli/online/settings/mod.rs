//! `settings`: shows and changes the settings of running nodes.

pub(super) mod many_groups;

use std::cmp::Reverse;

use raft_core::Config;
use raft_core::units::HumanDuration;
use serde_json::Value;

use super::client::{Session, for_node};
use crate::actions::results;
use crate::api::{
    NodeView, SettingReport, SettingValues, SettingsChanged, SettingsReport, with_values,
};
use crate::cli::failure::Failure;
use crate::cli::terminal::Table;
use crate::erased::{join_all, sort_by_key};

/// A new value of a setting, as on a command line: `NAME=VALUE`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct NewSetting {
    name: String,
    value: Value,
}

/// The nodes that a command is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Among {
    /// The first of the given nodes that answers.
    One,
    /// Every node of the group.
    All,
}

/// The setting that decides in which order nodes change.
const HEARTBEAT: &str = "heartbeat_interval";
const AUTO: &str = "auto";

impl std::str::FromStr for NewSetting {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, value) = text
            .split_once('=')
            .ok_or("write NAME=VALUE, for example snapshot_entries=1000000")?;
        Ok(Self {
            name: name.to_owned(),
            value: parsed(value),
        })
    }
}

pub(super) async fn show(session: &Session<'_>, among: Among) -> Result<(), Failure> {
    let reports = reports(session, among).await?;
    let nodes = reports
        .iter()
        .map(|(_, report)| format!("node {}", report.node));
    let headings = ["setting".to_owned()].into_iter().chain(nodes);
    let mut table = Table::new(headings.chain(["while it runs".to_owned()]));
    let Some((_, first)) = reports.first() else {
        return Ok(());
    };
    for setting in &first.settings {
        let values = reports
            .iter()
            .map(|(_, report)| value(report, &setting.name));
        let values =
            values.map(|value| value.map_or("?".to_owned(), |it| shown(&setting.name, text(it))));
        let may_change = if setting.needs_restart {
            "fixed"
        } else {
            "may change"
        };
        let name = [setting.name.clone()].into_iter();
        table.row(name.chain(values).chain([may_change.to_owned()]));
    }
    session.tell(&reports, &table)
}

/// Changes the settings of one node, or of all nodes in turn. Continues if a node rejects them.
pub(super) async fn change(
    session: &Session<'_>,
    among: Among,
    settings: &[NewSetting],
) -> Result<(), Failure> {
    let settings = values_of(settings);
    let mut nodes = reports(session, among).await?;
    if among == Among::All {
        let (cluster, _) = session.cluster().await?;
        let leader = cluster.leader().map(|leader| leader.id);
        sort_for_change(&mut nodes, leader, &settings);
    }

    let mut done = Vec::new();
    let mut rejections = Vec::new();
    for (url, SettingsReport { node, .. }) in &nodes {
        let path = for_node(*node, "/settings");
        let answer = session.post::<SettingsChanged>(url, &path, &settings);
        match answer.await {
            Ok(changed) => done.push(changed),
            Err(failure) => rejections.push(format!("node {node} keeps its settings: {failure}")),
        }
    }

    if !done.is_empty() {
        session.tell(&done, &results::settings_changed(&done))?;
    }

    if rejections.is_empty() {
        Ok(())
    } else {
        Err(Failure::new(rejections.join("; ")))
    }
}

fn values_of(settings: &[NewSetting]) -> SettingValues {
    let values = settings
        .iter()
        .map(|new| (new.name.clone(), new.value.clone()));
    values.collect()
}

/// Sorts a group's members into the order in which they can safely get these settings.
fn sort_for_change(
    nodes: &mut [(String, SettingsReport)],
    leader: Option<u64>,
    settings: &SettingValues,
) {
    let leads = |report: &SettingsReport| Some(report.node) == leader;
    // The leader must never send heartbeats less often than its followers expect. So it goes last
    // if the interval grows, and otherwise first.
    let becomes_slower = nodes.iter().any(|(_, report)| {
        let present = value(report, HEARTBEAT).and_then(duration);
        leads(report) && settings.get(HEARTBEAT).and_then(duration) > present
    });
    if becomes_slower {
        sort_by_key(nodes, |(_, report)| leads(report));
    } else {
        sort_by_key(nodes, |(_, report)| Reverse(leads(report)));
    }
}

/// The nodes' settings, each with the URL of its API. With [`Among::All`], fails if any node does
/// not answer.
async fn reports(
    session: &Session<'_>,
    among: Among,
) -> Result<Vec<(String, SettingsReport)>, Failure> {
    let given = session.nodes_of_newest_epoch().await?;
    let at_any_node = |url: &str| (url.to_owned(), "/settings".to_owned());
    let given = Vec::from_iter(given.into_iter().map(at_any_node));
    let requests = match among {
        Among::One => given,
        Among::All => {
            let (cluster, _) = session.cluster().await?;
            let members = cluster.newest().map_or(&[][..], |report| &report.members);
            let is_member = |node: &&NodeView| members.iter().any(|member| member.id == node.id);
            let nodes: Vec<&NodeView> = cluster.nodes.iter().filter(is_member).collect();
            if let Some(silent) = nodes.iter().find(|node| node.report.is_none()) {
                let reason = silent.error.as_deref().unwrap_or("it does not answer");
                let text = format!("node {} cannot be reached: {reason}", silent.id);
                return Err(Failure::new(text));
            }

            let told = nodes.iter().map(async |node| {
                let url = session.url_of_node(node).await.or(node.url.clone())?;
                Some((url, for_node(node.id, "/settings")))
            });
            // If the nodes have announced no URLs, use those on the command line.
            let told = join_all(told).await.into_iter().collect::<Option<Vec<_>>>();
            told.filter(|told| !told.is_empty()).unwrap_or(given)
        }
    };

    let mut reports = Vec::new();
    let mut last = None;
    for (url, path) in requests {
        match session.look::<SettingsReport>(&url, &path).await {
            Ok(report) => reports.push((url, report)),
            Err(failure) if among == Among::All => return Err(failure),
            Err(failure) => last = Some(failure),
        }
        if among == Among::One && !reports.is_empty() {
            break;
        }
    }

    if reports.is_empty() {
        Err(last.unwrap_or_else(|| Failure::new("no node of the group answers")))
    } else {
        Ok(reports)
    }
}

fn value<'a>(report: &'a SettingsReport, name: &str) -> Option<&'a Value> {
    let mut settings = report.settings.iter();
    let setting: Option<&SettingReport> = settings.find(|setting| setting.name == name);
    setting.map(|setting| &setting.value)
}

fn duration(value: &Value) -> Option<HumanDuration> {
    value.as_str()?.parse().ok()
}

fn parsed(text: &str) -> Value {
    match text {
        "off" => Value::Null,
        // Numbers, `true` and `false`. In a configuration file, everything else is in quotes.
        text => serde_json::from_str(text).unwrap_or_else(|_| text.into()),
    }
}

/// The [`text`] of a value as a table shows it. The API returns `auto` as a number, which this
/// turns back.
fn shown(name: &str, text: String) -> String {
    let config_with = |text: &str| {
        let values = SettingValues::from_iter([(name.to_owned(), parsed(text))]);
        with_values(&Config::default(), values).ok()
    };

    if config_with(AUTO).is_some_and(|auto| Some(auto) == config_with(&text)) {
        AUTO.to_owned()
    } else {
        text
    }
}

/// Formats a value as [`NewSetting`] parses it.
fn text(value: &Value) -> String {
    match value {
        Value::Null => "off".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_value_that_stands_for_auto_is_shown_so() {
        for (name, value, expected) in [
            ("snapshot_entries", "99999", "auto"),
            ("snapshot_bytes", "255MiB", "auto"),
            ("snapshot_entries", "100000", "100000"),
            ("reads_max", "99999", "99999"),
            ("of_a_later_release", "7", "7"),
        ] {
            assert_eq!(shown(name, value.to_owned()), expected, "{name}");
        }
    }

    #[test]
    fn a_printed_value_is_read_alike() {
        for (typed, expected) in [
            ("500ms", Value::from("500ms")),
            ("64MiB", Value::from("64MiB")),
            ("7", Value::from(7)),
            ("true", Value::from(true)),
            ("off", Value::Null),
        ] {
            let setting: NewSetting = format!("name={typed}").parse().unwrap();
            assert_eq!((setting.name.as_str(), &setting.value), ("name", &expected));
            assert_eq!(text(&setting.value), typed);
        }
        assert!("reads_max".parse::<NewSetting>().is_err());
    }
}
