//! The fields that the JSON of a report has in addition to its Rust type.

use std::collections::BTreeMap;

use raft_cluster::api::NodeView;
use raft_cluster::health::ClusterReport;
use raft_cluster::internal::health::{
    Backups, add_backup_troubles, add_edited_migrations, add_migration_failures, add_task_panics,
    compare_engines, mark_clusters,
};
use raft_core::node::Status;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// The description of a node that its service gives. It is empty for a node of an older release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct About {
    /// The name of the cluster, if the service has given it.
    pub(crate) cluster_name: Option<String>,
    /// The version of the node's program.
    pub(crate) version: Option<String>,
    /// The library that applies its commands, with its version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) engine: Option<String>,
    /// The reason why the replica's database cannot be migrated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) migration_failure: Option<String>,
    /// A migration that the database has applied with a different text than the node's program has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) edited_migration: Option<String>,
    /// The state of the node's backup schedule. `None` on a host, whose verdict has it, and for a node of an older release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) backups: Option<Backups>,
    /// The interval of that schedule, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) backup_interval: Option<u64>,
    /// The latest panic of a background task, if there was one in the last minute. `None` on a host, whose verdict has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) task_panic: Option<String>,
    /// How far the node's clock is ahead of that of the node that has asked it, in milliseconds. `None` if no difference
    /// was found.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) clock_ahead: Option<i64>,
    /// Tells the node's group from others with the same names. `None` until the group has had a leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bootstrap_id: Option<String>,
    /// The restore in which the node takes part.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) restore: Option<RestoreReport>,
    /// Whether a command on the node is about to discard its replica, or to remove a member.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) reserved: bool,
    /// Whether requests should avoid the node's replica.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) unfit: bool,
}

/// The JSON of a [`RestoreStatus`](raft_core::node::RestoreStatus).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RestoreReport {
    pub(crate) phase: String,
    pub(crate) staged_bytes: u64,
    pub(crate) total_bytes: u64,
    pub(crate) awaited: Vec<u64>,
}

impl About {
    /// Puts the views of nodes together, with the last description of each node.
    pub(crate) fn report_of(views: Vec<NodeView>, abouts: &BTreeMap<u64, Self>) -> ClusterReport {
        let described = views.into_iter().map(|base| Extended {
            more: abouts.get(&base.id).cloned().unwrap_or_default(),
            base,
        });
        let nodes = described.collect();
        Views { nodes }.into_report()
    }

    /// Adds the problems that only the descriptions of the nodes show to the health of their group.
    pub(crate) fn add_troubles(
        report: ClusterReport,
        abouts: &BTreeMap<u64, Self>,
    ) -> ClusterReport {
        let report = compare_engines(report, |id| abouts.get(&id)?.engine.as_deref());
        let report =
            add_migration_failures(report, |id| abouts.get(&id)?.migration_failure.as_deref());
        let report = add_backup_troubles(report, |id| abouts.get(&id)?.backups);
        let report = add_task_panics(report, |id| abouts.get(&id)?.task_panic.as_deref());
        add_edited_migrations(report, |id| abouts.get(&id)?.edited_migration.as_deref())
    }

    /// Adds the parts of a replica's status for which its report has no fields.
    pub(crate) fn with_status(self, status: &Status) -> Self {
        let restore = status.restore.as_ref().map(|it| RestoreReport {
            phase: it.phase.as_str().to_owned(),
            staged_bytes: it.staged_bytes,
            total_bytes: it.total_bytes,
            awaited: it.awaited.iter().map(|id| id.get()).collect(),
        });
        Self {
            bootstrap_id: status.raft.membership.founding().map(|it| it.to_string()),
            restore,
            ..self
        }
    }
}

/// The part of the response to `GET /cluster` from which the rest follows.
#[derive(Default, Deserialize)]
pub(crate) struct Views {
    pub(crate) nodes: Vec<Extended<NodeView>>,
}

impl Views {
    /// Puts the views together. They may come from several nodes, which need not know of each other.
    pub(crate) fn into_report(self) -> ClusterReport {
        let identified = self
            .nodes
            .into_iter()
            .map(|view| (view.base, view.more.bootstrap_id));
        ClusterReport::new(mark_clusters(identified.collect()))
    }
}

/// The clock of a node at the time of its response.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Clock {
    /// In milliseconds since 1970. `None` for a node of an older release.
    pub(crate) now: Option<u64>,
}

impl Clock {
    /// How far this clock is ahead of the one by which the request was `sent` and the response `received`. Only what the
    /// round trip cannot explain counts, so clocks that agree give `None`.
    pub(crate) fn ahead(self, sent: u64, received: u64) -> Option<i64> {
        let now = self.now?;
        let ahead = i128::from(now) - i128::from(now.max(sent).min(received));
        i64::try_from(ahead).ok().filter(|ahead| *ahead != 0)
    }
}

/// One JSON object with the fields of both parts. The released report types are exhaustive, so only their JSON can grow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Extended<T, X = About> {
    #[serde(flatten)]
    pub(crate) base: T,
    #[serde(flatten)]
    pub(crate) more: X,
}

/// The derived implementation cannot read a map with numbers as keys below a flattened field, and a report has one.
impl<'de, T: DeserializeOwned, X: DeserializeOwned> Deserialize<'de> for Extended<T, X> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let object = Value::deserialize(deserializer)?;
        Ok(Self {
            base: T::deserialize(&object).map_err(D::Error::custom)?,
            more: X::deserialize(&object).map_err(D::Error::custom)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_str, to_string};

    use super::*;
    use crate::api::NodeReport;

    #[test]
    fn a_clock_differs_by_what_the_round_trip_does_not_explain() {
        let ahead = [None, Some(40), Some(105), Some(170), Some(u64::MAX)]
            .map(|now| Clock { now }.ahead(100, 110));
        assert_eq!(ahead, [None, Some(-60), None, Some(60), None]);
    }

    #[test]
    fn old_and_new_programs_read_each_others_reports() {
        let mut base = NodeReport::default();
        base.latencies.round_trips.entry(2.into()).or_default();
        let more = About {
            cluster_name: Some("orders".into()),
            version: Some("1.2.3".into()),
            clock_ahead: Some(-7),
            ..About::default()
        };
        let report = Extended { base, more };
        let (old, new) = (to_string(&report.base), to_string(&report));
        let (old, new) = (old.unwrap(), new.unwrap());
        assert_eq!(from_str::<Extended<NodeReport>>(&new).unwrap(), report);
        assert_eq!(from_str::<NodeReport>(&new).unwrap(), report.base);
        let of_old = from_str::<Extended<NodeReport>>(&old).unwrap();
        assert_eq!((of_old.base, of_old.more), (report.base, About::default()));
    }
}
