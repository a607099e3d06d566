//! Splits and moves under crashes and partitions, while clients write and read.

use futures_util::future::join_all;
use raft_core::NodeId;
use raft_test_support::sampled;

use super::check::{history::History, load::Load};
use super::cluster::{Cluster, Moment, member};
use super::store::api::{Error, Request, SCAN_VALUES_MAX, VALUE_BYTES_MAX};
use super::store::balancer::Balancer;
use super::store::client::Client;
use super::store::range::{Key, Stage};

/// A store of three hosts, which begins with one range.
struct Store<'a> {
    cluster: &'a Cluster,
    client: Client<&'a Cluster>,
    history: History,
    load: Load,
}

/// The commands and the creation of a split with one import.
const STEPS: usize = 7;

impl<'a> Store<'a> {
    /// Each of the keys `0..keys` has a value.
    async fn new(cluster: &'a Cluster, keys: Key) -> Self {
        for id in 1..=3 {
            cluster.start(id).await;
        }
        let store = Self {
            cluster,
            client: Client::new(cluster),
            history: History::default(),
            load: Load {
                clients: 3,
                all: (0..keys).collect(),
                hot: (0..keys).collect(),
            },
        };
        store.balancer().create(0, Key::MAX).await.unwrap();
        store.write_every_key().await;
        store
    }

    fn balancer(&self) -> Balancer<'_, &'a Cluster> {
        Balancer::new(&self.client)
    }

    async fn write_every_key(&self) {
        let write = async |key: &Key| while !self.history.put(&self.client, *key).await.unwrap() {};
        join_all(self.load.all.iter().map(write)).await;
    }

    async fn under_load(&self, work: impl Future<Output = ()>) {
        let work = async {
            work.await;
            Ok(())
        };
        let done = self.load.during(&self.client, &self.history, work).await;
        done.unwrap();
    }

    async fn restart(&self, ids: &[u64]) {
        self.cluster.crash(ids).await;
        for id in ids {
            self.cluster.start(*id).await;
        }
    }

    /// Checks that these ranges serve each key once, that each value is stored in one of them only, and the history.
    async fn verify(&self, firsts: &[Key]) {
        self.client.all_ranges().await.unwrap();
        let mut stored = Vec::new();
        for (at, first) in firsts.iter().enumerate() {
            let range = self.client.describe(*first).await.unwrap();
            let last = firsts.get(at + 1).map_or(Key::MAX, |next| next - 1);
            assert_eq!(range.keys, Some(*first..=last));
            assert!(range.split.is_none(), "{range:?}");
            let mut from = Some(0);
            while let Some(key) = from {
                let values = self.client.scan(*first, key).await.unwrap();
                from = values.last().map(|(last, _)| last + 1);
                stored.extend(values.into_iter().map(|(key, _)| key));
            }
        }
        assert_eq!(stored, self.load.all);
        let read = async |key: &Key| self.history.get(&self.client, *key).await.unwrap();
        join_all(self.load.all.iter().map(read)).await;
        self.history.check().unwrap();
    }
}

/// Interrupts a split at each step, and crashes these hosts. A new balancer finishes the split.
async fn crash_at_each_step(moment: Moment, crashed: &[u64]) {
    let cluster = Cluster::default();
    let store = Store::new(&cluster, 2 * (STEPS as Key + 1)).await;
    let firsts: Vec<Key> = (0..=STEPS as Key).map(|step| 2 * step).collect();
    let splits = async {
        for step in 1..=STEPS {
            println!("a crash {moment:?} step {step}");
            let (parent, at) = (firsts[step - 1], firsts[step]);
            let balancer = store.balancer();
            let split = balancer.split(parent, at);
            cluster.interrupt(step, moment, split).await;
            store.restart(crashed).await;
            // The child first: the parent never takes keys back.
            let (child, kept) = (cluster.served_by(at).await, cluster.served_by(parent).await);
            assert!(child.is_none() || kept == Some(parent..=at - 1));
            store.balancer().split(parent, at).await.unwrap();
        }
    };
    store.under_load(splits).await;
    store.verify(&firsts).await;
}

#[tokio::test]
async fn a_crash_of_all_hosts_after_any_step_of_a_split_loses_no_write() {
    crash_at_each_step(Moment::After, &[1, 2, 3]).await;
}

#[tokio::test]
async fn a_crash_of_one_host_during_any_step_of_a_split_loses_no_write() {
    // Host 1 creates the children.
    for host in sampled(1..=1, 1..=3) {
        crash_at_each_step(Moment::During, &[host]).await;
    }
}

#[tokio::test]
async fn a_new_balancer_finds_an_interrupted_split_and_finishes_it() {
    let cluster = Cluster::default();
    // The child needs two imports.
    let store = Store::new(&cluster, SCAN_VALUES_MAX as Key + 20).await;
    let balancer = store.balancer();
    let split = balancer.split(0, 10);
    cluster.interrupt(4, Moment::After, split).await;
    while store.balancer().split_hot_ranges().await.unwrap() == 0 {}
    store.verify(&[0, 10]).await;
}

#[tokio::test]
async fn late_copies_of_the_steps_of_splits_change_nothing() {
    let cluster = Cluster::default();
    let store = Store::new(&cluster, 12).await;
    for (parent, at) in [(0, 4), (4, 8)] {
        store.balancer().split(parent, at).await.unwrap();
    }
    store.write_every_key().await;
    let steps = cluster.steps.take();
    for step in steps.iter().chain(steps.iter().rev()) {
        store.client.send(step).await.unwrap();
    }
    store.verify(&[0, 4, 8]).await;
}

#[tokio::test]
async fn the_keys_are_served_while_a_split_waits_for_a_host_that_is_down() {
    let cluster = Cluster::default();
    let store = Store::new(&cluster, 8).await;
    cluster.crash(&[3]).await;
    let balancer = store.balancer();
    let outage = async {
        while store.client.describe(0).await.unwrap().split.is_none() {}
        store.write_every_key().await;
        let split = store.client.describe(0).await.unwrap().split;
        assert_eq!(split.unwrap().stage, Stage::Planned);
        cluster.start(3).await;
    };
    let (split, ()) = tokio::join!(balancer.split(0, 4), outage);
    split.unwrap();
    store.verify(&[0, 4]).await;
}

#[tokio::test]
async fn splits_and_moves_under_partitions_and_crashes_keep_every_key_linearizable() {
    let cluster = Cluster::default();
    let store = Store::new(&cluster, 16).await;
    cluster.start(4).await;
    let (balancer, is_done) = (store.balancer(), std::cell::Cell::new(false));

    let changes = async {
        for (parent, at) in [(0, 8), (0, 4), (8, 12)] {
            // Two balancers work on the same split.
            let both = tokio::join!(balancer.split(parent, at), balancer.split(parent, at));
            assert!(matches!(both, (Ok(()), Ok(()))), "{both:?}");
        }
        for (range, from) in [(0, 3), (4, 2), (8, 1)] {
            let from = NodeId::new(from);
            let to = member(4);
            let request = Request::Move { range, from, to };
            store.client.send(&request).await.unwrap();
        }
        balancer.spread_leaders().await.unwrap();
        for (parent, at) in [(0, 2), (12, 14)] {
            balancer.split(parent, at).await.unwrap();
        }
        is_done.set(true);
    };

    let faults = async {
        for (round, host) in (1..=4).cycle().enumerate() {
            if is_done.get() && round >= sampled(4, 40) {
                break;
            }
            cluster.network.isolate(host);
            store.write_every_key().await;
            cluster.network.heal();
            store.write_every_key().await;
            store.restart(&[host % 4 + 1]).await;
            store.write_every_key().await;
        }
    };

    let both = async {
        tokio::join!(changes, faults);
    };
    store.under_load(Box::pin(both)).await;

    store.verify(&[0, 2, 4, 8, 12, 14]).await;
    for host in (1..=4).map(NodeId::new) {
        assert_eq!(store.client.count(host).await.unwrap().stopped, 0);
    }
}

#[tokio::test]
async fn a_value_that_is_too_large_for_an_import_is_rejected() {
    let cluster = Cluster::default();
    let store = Store::new(&cluster, 1).await;
    let value = "x".repeat(VALUE_BYTES_MAX + 1);
    let put = store.client.send(&Request::Put { key: 0, value }).await;
    assert!(matches!(put, Err(Error::Invalid(_))), "{put:?}");
    store.verify(&[0]).await;
}
