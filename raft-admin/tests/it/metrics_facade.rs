//! The metrics of a node in a recorder of the crate `metrics`.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]
#![cfg(feature = "metrics")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::common::Nothing;
use crate::settings::unhurried;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder,
    SharedString, Unit,
};
use raft_admin::http::{HttpClient, HttpServer};
use raft_admin::server::{Access, AdminOptions, router};
use raft_core::consensus::TransferTarget;
use raft_core::membership::Membership;
use raft_core::memory::{MemoryStores, Network};
use raft_core::node::Node;
use tokio::net::TcpListener;
use tokio::sync::watch;

/// The values by name and labels.
type Values = BTreeMap<String, f64>;

/// Keeps the last value of each gauge and counter, and the number of values of each histogram.
#[derive(Clone, Debug, Default)]
struct Memory {
    values: Arc<watch::Sender<Values>>,
    described: Arc<Mutex<BTreeSet<String>>>,
}

/// One metric in a [`Memory`].
struct Place {
    values: Arc<watch::Sender<Values>>,
    name: String,
}

impl Memory {
    fn describe(&self, key: &KeyName, text: &SharedString) {
        assert!(text.ends_with('.'), "{text}");
        let mut described = self.described.lock().unwrap();
        described.insert(key.as_str().to_owned());
    }

    fn place(&self, key: &Key) -> Arc<Place> {
        let labels = key
            .labels()
            .map(|label| format!("{}={}", label.key(), label.value()));
        let labels = labels.collect::<Vec<_>>().join(",");
        Arc::new(Place {
            values: Arc::clone(&self.values),
            name: format!("{}{{{labels}}}", key.name()),
        })
    }
}

impl Place {
    fn change(&self, change: impl FnOnce(&mut f64)) {
        let name = self.name.clone();
        self.values
            .send_modify(|values| change(values.entry(name).or_default()));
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

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.place(key))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.place(key))
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(self.place(key))
    }
}

impl CounterFn for Place {
    fn increment(&self, value: u64) {
        self.change(|present| *present += value as f64);
    }

    fn absolute(&self, value: u64) {
        self.change(|present| *present = value as f64);
    }
}

impl GaugeFn for Place {
    fn increment(&self, value: f64) {
        self.change(|present| *present += value);
    }

    fn decrement(&self, value: f64) {
        self.change(|present| *present -= value);
    }

    fn set(&self, value: f64) {
        self.change(|present| *present = value);
    }
}

impl HistogramFn for Place {
    fn record(&self, _: f64) {
        self.change(|count| *count += 1.0);
    }
}

async fn started(network: &Network, id: u64) -> Node {
    let founders = Membership::of_voters([(1, "a:1"), (2, "b:1"), (3, "c:1")]).unwrap();
    let stores = MemoryStores::new().open();
    let builder = Node::builder(id, stores, network.transport(id), Nothing).config(unhurried());
    builder.initial_membership(founders).start().await.unwrap()
}

/// The names in the answer of `/metrics`.
async fn names_on_page(client: &HttpClient, url: &str) -> BTreeSet<String> {
    let request = Request::get(url).body(Body::empty()).unwrap();
    let answer = client.send(request).await.unwrap();
    let text = to_bytes(answer.into_body(), 1 << 20).await.unwrap();
    let text = String::from_utf8(text.into()).unwrap();
    let heads = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let names = heads.map(|head| head.split(' ').next().unwrap().to_owned());
    names.collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recorder_gets_the_metrics_of_the_page() {
    let memory = Memory::default();
    metrics::set_global_recorder(memory.clone()).unwrap();
    let network = Network::new();
    let mut nodes = Vec::new();
    for id in 1..=3 {
        nodes.push(started(&network, id).await);
    }
    let mut leadership = nodes.first().unwrap().watch();
    let known = leadership.wait_for(|now| now.leader.is_some()).await;
    let leader = known.unwrap().leader.unwrap();
    let node = nodes.iter().find(|node| node.id() == leader).unwrap();
    for _ in 0..3 {
        node.propose("a command").await.unwrap();
    }
    let options = AdminOptions::new(Access::Loopback).publish_metrics(Duration::from_millis(10));
    let api = Router::new().nest("/raft", router(node.clone(), options));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/raft/metrics", listener.local_addr().unwrap());
    tokio::spawn(HttpServer::new(listener).serve(api, std::future::pending()));

    let client = HttpClient::new();
    let own = format!("node={leader},group={}", node.identity().group);
    let value = |values: &Values, name: &str| values.get(&format!("{name}{{{own}}}")).copied();
    let mut values = memory.values.subscribe();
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
    values.wait_for(is_complete).await.unwrap();
    let names = names_on_page(&client, &url).await;
    assert!(names.len() > 30, "{names:?}");
    assert_eq!(*memory.described.lock().unwrap(), names);

    // A node that no longer leads does not know how many failures the group tolerates.
    assert_eq!(value(&values.borrow(), "raft_failure_tolerance"), Some(1.0));
    node.transfer_leadership(TransferTarget::Best)
        .await
        .unwrap();
    let is_unknown = |values: &Values| {
        value(values, "raft_failure_tolerance").is_some_and(f64::is_nan)
            && value(values, "raft_is_leader") == Some(0.0)
    };
    values.wait_for(is_unknown).await.unwrap();
}
