//! The metrics of a node in a recorder of the crate `metrics`.

#![cfg(feature = "metrics")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use metrics::{
    Counter, Gauge, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder, SharedString, Unit,
};
use parking_lot::Mutex;
use raft_admin::http::HttpClient;
use raft_admin::server::{Access, AdminOptions, router};
use raft_core::node::TransferTarget;
use raft_test_support::{cluster_test, is_hosted};

use crate::common::{Last, fetch, output_of, raftctl, said, serve, until};
use crate::group::Group;

/// The values by name and labels.
type Values = BTreeMap<String, f64>;

/// Keeps the last value of each gauge, and the number of values of each histogram.
#[derive(Clone, Debug, Default)]
struct Memory {
    /// The bits of each value.
    values: Arc<Mutex<BTreeMap<String, Arc<AtomicU64>>>>,
    described: Arc<Mutex<BTreeSet<String>>>,
    panics_once: Arc<AtomicBool>,
}

struct Count(Gauge);

impl Memory {
    fn describe(&self, key: &KeyName, text: &SharedString) {
        assert!(text.ends_with('.'), "{text}");
        assert!(!self.panics_once.swap(false, Ordering::SeqCst), "injected");
        let mut described = self.described.lock();
        described.insert(key.as_str().to_owned());
    }

    fn gauge(&self, key: &Key) -> Gauge {
        let labels = key
            .labels()
            .map(|label| format!("{}={}", label.key(), label.value()));
        let name = format!("{}{{{}}}", key.name(), Vec::from_iter(labels).join(","));
        let mut values = self.values.lock();
        Gauge::from_arc(values.entry(name).or_default().clone())
    }

    fn values(&self) -> Values {
        let values = self.values.lock().clone().into_iter();
        let values = values.map(|(name, it)| (name, f64::from_bits(it.load(Ordering::SeqCst))));
        values.collect()
    }
}

impl Recorder for Memory {
    fn describe_counter(&self, key: KeyName, _: Option<Unit>, text: SharedString) {
        self.describe(&key, &text);
    }

    fn describe_gauge(&self, key: KeyName, _: Option<Unit>, text: SharedString) {
        self.describe(&key, &text);
    }

    fn describe_histogram(&self, key: KeyName, _: Option<Unit>, text: SharedString) {
        self.describe(&key, &text);
    }

    fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
        Counter::noop()
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        self.gauge(key)
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(Arc::new(Count(self.gauge(key))))
    }
}

impl HistogramFn for Count {
    fn record(&self, _: f64) {
        self.0.increment(1.0);
    }
}

/// The names in the answer of `/metrics`.
async fn names_on_page(client: &HttpClient, url: &str) -> BTreeSet<String> {
    let (_, text) = fetch(client, url).await;
    let heads = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let names = heads.map(|head| head.split(' ').next().unwrap().to_owned());
    names.collect()
}

#[cluster_test(
    worker_threads = 2,
    lone = "a host publishes sums, under different names"
)]
async fn a_recorder_gets_the_metrics_of_the_page() {
    let memory = Memory::default();
    metrics::set_global_recorder(memory.clone()).unwrap();
    let group = Group::without_apis(3).await;
    let node = group.node(group.leader().await);
    for _ in 0..3 {
        node.propose("a command").await.unwrap();
    }
    let options = AdminOptions::new(Access::Loopback).publish_metrics(Duration::from_millis(10));
    let url = serve(router(node.clone(), options)).await + "/metrics";

    let client = HttpClient::new();
    let own = format!("node={},group={}", node.id(), node.identity().group);
    let value = |values: &Values, name: &str| values.get(&format!("{name}{{{own}}}")).copied();
    // The connection is counted from the first request on, and the recorder gets it the next time.
    names_on_page(&client, &url).await;
    let is_complete = |values: &Values| {
        value(values, "raft_client_connections") == Some(1.0)
            && value(values, "raft_commit_seconds") == Some(3.0)
            && value(values, "raft_is_leader") == Some(1.0)
            && values
                .keys()
                .any(|name| name.starts_with("raft_round_trip_seconds"))
    };
    until(async || memory.values(), is_complete).await;
    let names = names_on_page(&client, &url).await;
    assert!(names.len() > 30, "{names:?}");
    assert_eq!(*memory.described.lock(), names);

    // A node that no longer leads does not know how many failures the group tolerates.
    assert_eq!(value(&memory.values(), "raft_failure_tolerance"), Some(1.0));
    node.transfer_leadership(TransferTarget::Best)
        .await
        .unwrap();
    let is_unknown = |values: &Values| {
        value(values, "raft_failure_tolerance").is_some_and(f64::is_nan)
            && value(values, "raft_is_leader") == Some(0.0)
    };
    until(async || memory.values(), is_unknown).await;
}

#[cluster_test(worker_threads = 2, host = "a lone node has no sums")]
async fn a_recorder_gets_the_metrics_of_a_host() {
    let memory = Memory::default();
    metrics::set_global_recorder(memory.clone()).unwrap();
    let group = Group::without_apis(3).await;
    let options = AdminOptions::new(Access::Loopback).publish_metrics(Duration::from_millis(10));
    let url = serve(group.router(1, options)).await + "/metrics";
    let names = names_on_page(&HttpClient::new(), &url).await;
    assert!(names.len() > 10, "{names:?}");
    let described = async || memory.described.lock().clone();
    until(described, |described| described.is_superset(&names)).await;
}

#[cluster_test(worker_threads = 2)]
async fn a_task_that_panics_degrades_the_status_and_starts_again() {
    let memory = Memory::default();
    memory.panics_once.store(true, Ordering::SeqCst);
    metrics::set_global_recorder(memory.clone()).unwrap();

    let mut group = Group::unstarted(1);
    group.start_replica(1, Last::default()).await;
    if !is_hosted() {
        group.node(1).found().await.unwrap();
    }
    let options = AdminOptions::new(Access::Loopback).publish_metrics(Duration::from_secs(1));
    let url = serve(group.router(1, options)).await;

    let ask = async |words| said(&output_of(raftctl(&format!("{words} --nodes {url}"))).await);
    let panic = r#"the task "metrics" has panicked: injected"#;
    let status = until(async || ask("status").await, |it| it.contains(panic)).await;
    assert!(status.contains("has had to restart a background task"));
    assert!(!status.starts_with("healthy"), "{status}");
    assert!(ask("events").await.contains(panic));

    until(async || memory.values(), |values| !values.is_empty()).await;
}
