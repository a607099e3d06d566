//! Publishes the metrics through the `metrics` crate, for programs that already have an exporter
//! for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;

use metrics::{
    Label, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram,
};
use raft_core::id::{GroupId, NodeId};
use raft_core::node::Histogram;
use tokio::time::sleep;

use super::catalog::{Labels, Metric, Value, measure};
use super::host;
use crate::server::host_state::HostAdminState;
use crate::server::replica::ReplicaApi;
use crate::server::state::Admin;

/// A metric with the labels of one sample.
type Name = (&'static str, Labels);

/// What has been published so far.
#[derive(Default)]
struct Published {
    /// The node, and the group of a lone node.
    labels: Vec<Label>,
    gauges: BTreeSet<Name>,
    histograms: BTreeMap<Name, Histogram>,
}

/// The source of the metrics.
pub(crate) enum Measured {
    Lone(Weak<Admin>, GroupId),
    Host(Weak<HostAdminState>),
}

/// Publishes until the API is dropped, or the lone node or the host has stopped.
pub(crate) async fn publish(node: NodeId, source: Measured, every: Duration) {
    let mut published = Published::default();
    published.labels.push(Label::new("node", node.to_string()));
    if let Measured::Lone(_, group) = &source {
        published
            .labels
            .push(Label::new("group", group.to_string()));
    }
    while let Some(metrics) = source.measure().await {
        published.update(metrics);
        sleep(every).await;
    }
}

impl Measured {
    async fn measure(&self) -> Option<Vec<Metric>> {
        match self {
            Self::Lone(admin, group) => measure(&ReplicaApi::of_group(&admin.upgrade()?, *group)?)
                .await
                .ok(),
            Self::Host(api) => host::measure(&*api.upgrade()?).await.ok(),
        }
    }
}

impl Published {
    fn update(&mut self, metrics: Vec<Metric>) {
        let mut gauges = BTreeSet::new();
        for metric in metrics {
            let (name, help) = (metric.name, metric.help);
            for (own, value) in metric.samples {
                let labels = self.labels(&own);
                match value {
                    Value::Gauge(value) => {
                        describe_gauge!(name, help);
                        gauge!(name, labels).set(value);
                        gauges.insert((name, own));
                    }
                    Value::Counter(count) => {
                        describe_counter!(name, help);
                        counter!(name, labels).absolute(count);
                    }
                    Value::Histogram(now) => {
                        describe_histogram!(name, help);
                        let before = self.histograms.insert((name, own), now);
                        let recorder = histogram!(name, labels);
                        for (seconds, count) in news(&before.unwrap_or_default(), &now) {
                            recorder.record_many(seconds, count);
                        }
                    }
                }
            }
        }

        // Reset the gauges that have vanished, because a recorder keeps the last value permanently.
        // A former leader's failure tolerance would raise false alarms.
        for (name, own) in self.gauges.difference(&gauges) {
            gauge!(*name, self.labels(own)).set(f64::NAN);
        }
        self.gauges = gauges;
    }

    fn labels(&self, own: &Labels) -> Vec<Label> {
        let own = own
            .iter()
            .map(|(name, value)| Label::new(*name, value.clone()));
        self.labels.iter().cloned().chain(own).collect()
    }
}

/// The durations recorded since `before`, as pairs of seconds and count. Each duration is the
/// middle of its bucket.
fn news(before: &Histogram, now: &Histogram) -> Vec<(f64, usize)> {
    let (mut begin, mut counted) = (Duration::ZERO, 0);
    let buckets = before.buckets().zip(now.buckets());
    let each = buckets.map(|((_, before), (end, now))| {
        let total = now.saturating_sub(before);
        let count = total.saturating_sub(counted);
        let end = end.unwrap_or(begin);
        let middle = (begin + end) / 2;
        (begin, counted) = (end, total);
        (
            middle.as_secs_f64(),
            usize::try_from(count).unwrap_or(usize::MAX),
        )
    });
    each.filter(|(_, count)| *count > 0).collect()
}
