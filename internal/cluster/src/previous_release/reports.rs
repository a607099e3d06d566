//! Converts between the reports of 0.1.8 and the current ones: derives fields from its texts, and
//! adds the texts that it parses.
//!
//! The conversion is part of `Deserialize`, so it runs however a report arrives. That includes a
//! current report whose new fields a node of 0.1.8 has dropped while relaying it. The attribute
//! `remote = "Self"` turns the derived code of these types into inherent functions. Remove it
//! together with this file.

use raft_base::printable;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value, json};

use crate::api::{ConditionKind, EventReport, NodeReport, NodeView, now};
use crate::health::foreign::{cluster_of, clusters};

/// The beginning of a stalled leader's obstacle.
const STALLS: &str = "no write commits";
/// The obstacle text that 0.1.8 expects on each node of a split brain. The node's bootstrap id
/// follows it.
const MARK: &str =
    "its disk is of a different cluster than those of some other nodes: its bootstrap id is ";
/// For each condition, the kind of the event by which 0.1.8 reports it.
const CONDITION_EVENTS: [(ConditionKind, &str); 5] = [
    (ConditionKind::TlsRejected, "tls_reload_failed"),
    (ConditionKind::SnapshotUnloadable, "snapshot_unloadable"),
    (ConditionKind::UnknownEntry, "unknown_entry"),
    (ConditionKind::MigrationPending, "migration_pending"),
    (ConditionKind::MigrationFailed, "migration_failed"),
];
/// The report fields that 0.1.8 sends only in the enclosing view.
const ONLY_IN_VIEW: [&str; 7] = [
    "bootstrap_id",
    "restore",
    "cluster_name",
    "version",
    "engine",
    "migration_failure",
    "edited_migration",
];

type Object = Map<String, Value>;

/// Which type of report a JSON object holds.
#[derive(Clone, Copy)]
enum Kind {
    Report,
    View,
    Event,
}

macro_rules! convert_on_arrival {
    ($type:ty, $kind:expr) => {
        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let mut object = Object::deserialize(deserializer)?;
                add_missing_fields($kind, &mut object);
                Self::deserialize(Value::Object(object)).map_err(D::Error::custom)
            }
        }

        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                Self::serialize(self, serializer)
            }
        }
    };
}

convert_on_arrival!(NodeReport, Kind::Report);
convert_on_arrival!(NodeView, Kind::View);
convert_on_arrival!(EventReport, Kind::Event);

/// Derives the missing fields from the texts. An object of 0.1.8 is recognized by the lack of one
/// field that every current object of its kind has.
fn add_missing_fields(kind: Kind, object: &mut Object) {
    match kind {
        Kind::Report if !object.contains_key("is_stalled") => {
            let is_stalled = text(object, "obstacle").starts_with(STALLS);
            let goal_voters = voters_in(text(object, "changing_to"));
            object.insert("is_stalled".into(), json!(is_stalled));
            object.insert("goal_voters".into(), json!(goal_voters));
        }
        Kind::View if !object.contains_key("conditions") => {
            let events = object.get("events").and_then(Value::as_array);
            let conditions = events
                .into_iter()
                .flatten()
                .filter_map(condition_of)
                .collect();
            let group = group_in_url(text(object, "url"));
            object.insert("conditions".into(), conditions);
            object.insert("group".into(), json!(group));

            for name in ONLY_IN_VIEW {
                if let Some(value) = object.get(name).cloned()
                    && let Some(Value::Object(report)) = object.get_mut("report")
                {
                    report.insert(name.into(), value);
                }
            }
        }
        Kind::Event if !object.contains_key("groups") => {
            let groups = groups_in(text(object, "text")).collect();
            object.insert("groups".into(), groups);

            if text(object, "kind") == "link_changed" {
                let link = json!(text(object, "text").rsplit(' ').next());
                object.insert("link".into(), link);
            }
        }
        Kind::Report | Kind::View | Kind::Event => {} // It has the fields, so its texts mean nothing.
    }
}

/// The string in the field `name`. Empty if the field is missing or null.
fn text<'a>(object: &'a Object, name: &str) -> &'a str {
    object.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// Parses the voters from a goal such as `voters 1,2 learners 3`.
fn voters_in(goal: &str) -> Option<Vec<u64>> {
    let voters = goal.strip_prefix("voters ")?.split(" learners ").next()?;
    voters.split(',').map(|id| id.parse().ok()).collect()
}

fn group_in_url(url: &str) -> Option<u64> {
    let (_, group) = url.rsplit_once("/groups/")?;
    group.parse().ok()
}

fn groups_in(text: &str) -> impl Iterator<Item = u64> {
    text.split("group ").skip(1).filter_map(|rest| {
        let digits = rest.split(|letter: char| !letter.is_ascii_digit()).next()?;
        digits.parse().ok()
    })
}

fn condition_of(event: &Value) -> Option<Value> {
    let event = event.as_object()?;
    let (kind, _) = CONDITION_EVENTS
        .iter()
        .find(|(_, name)| *name == text(event, "kind"))?;
    let since = event
        .get("at")
        .filter(|_| *kind == ConditionKind::TlsRejected);
    Some(json!({ "kind": kind, "text": text(event, "text"), "since": since }))
}

/// Repeats each condition in a node's own view as an event, which is where 0.1.8 looks for it.
///
/// The event keeps its time from one view to the next, so that a client that follows the events
/// does not see a new one each time.
pub fn add_condition_events(view: &mut NodeView) {
    let oldest = view.events.first().map_or_else(now, |event| event.at);
    let failed_snapshot = view
        .events
        .iter()
        .rfind(|event| event.kind == "snapshot_failed");
    let failed_at = failed_snapshot.map(|event| event.at);

    for (kind, name) in CONDITION_EVENTS {
        let Some(condition) = view.condition(kind) else {
            continue;
        };
        let cause = failed_at.filter(|_| kind == ConditionKind::SnapshotUnloadable);
        let event = EventReport {
            at: condition.since.or(cause).unwrap_or(oldest),
            node: view.id,
            kind: name.into(),
            text: condition.text.clone(),
            ..EventReport::default()
        };

        let earlier = view.events.partition_point(|other| other.at <= event.at);
        view.events.insert(earlier, event);
    }
}

/// Overwrites the obstacle of each node with its bootstrap id, if the nodes are of several clusters.
pub fn mark_clusters(nodes: &mut [NodeView]) {
    if clusters(nodes).is_none() {
        return;
    }

    for node in nodes {
        let mark = cluster_of(node).map(|id| format!("{MARK}{}", printable::line(id)));
        if let Some(report) = node.report.as_mut().filter(|_| mark.is_some()) {
            report.obstacle = mark;
        }
    }
}

#[cfg(test)]
mod tests;
