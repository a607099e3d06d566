//! Kills (SIGKILL) and restarts nodes at random points of a running workload, again and again, and checks
//! that no acknowledged write is lost. For a longer run on each durable store:
//!
//! ```sh
//! RAFT_LONG=1 RAFT_KILLS=200 cargo test --release -p raft-examples --test programs kill_and_restart -- --nocapture
//! ```
//!
//! `RAFT_KILLS=N` sets the number of kills, and `RAFT_TRANSPORT=WORD` the transport. `RAFT_SEED=N` sets
//! the random choices of a run, but not its timing.

use std::cell::Cell;
use std::fmt::Debug;
use std::str::FromStr;

use crate::cluster::Cluster;
use crate::common::PATIENCE;
use futures_util::future::{join, join_all};
use raft_kv::client::Client;
use raft_kv::local::LocalCluster;
use raft_service::config::{StoreKind, TransportKind};
use raft_test_support::sampled;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64;
use tokio::sync::watch;
use tokio::time::timeout;

/// Random choices from a seed.
struct Dice(Pcg64);

/// Writers that count their acknowledged writes.
struct Workload {
    client: Client,
    done: Cell<bool>,
    acknowledged: watch::Sender<u64>,
}

#[tokio::test]
async fn no_acknowledged_write_is_lost_on_a_durable_store() {
    let stores = StoreKind::all_compiled().filter(|store| store.is_durable());
    // The stores' own suites kill each of them too.
    for store in stores.take(sampled(1, usize::MAX)) {
        println!("store {store}");
        survive(store).await;
    }
}

async fn survive(store: StoreKind) {
    let mut dice = Dice::from_environment();
    let kills = chosen("RAFT_KILLS").unwrap_or(sampled(3, 50));
    let transport = chosen("RAFT_TRANSPORT").unwrap_or(TransportKind::Tcp);
    let mut cluster = Cluster::running(NODES, |config| {
        config.raft.store = store;
        config.raft.transport = transport;
        // So few that restarted nodes find snapshots, and lagging ones receive them.
        config.raft.tuning.snapshot_entries = 1_000;
        config.raft.tuning.trailing_entries = 100;
    })
    .await;

    let load = Workload {
        client: cluster.client(),
        done: Cell::new(false),
        acknowledged: watch::Sender::new(0),
    };
    let writers = join_all((0..WRITERS).map(|writer| write(&load, writer)));
    let faults = async {
        for kill in 0..kills {
            kill_and_restart(&mut cluster, &load, &mut dice, kill).await;
        }
        load.wait_for_more(1).await;
        load.done.set(true);
    };

    let (counts, ()) = join(writers, faults).await;
    println!("{} writes were acknowledged", load.count());

    for node in cluster.ids() {
        let writers = (0..).zip(&counts);
        join_all(writers.map(|(writer, count)| read_back(&cluster, node, writer, *count))).await;
    }
    cluster.digest().await;
    cluster.stop_all().await.unwrap();
}

/// Lets some writes pass, and kills one node or all of them. Lets some more pass if that is possible, and
/// starts the nodes again.
async fn kill_and_restart(cluster: &mut LocalCluster, load: &Workload, dice: &mut Dice, kill: u64) {
    load.wait_for_more(dice.below(120)).await;
    let all = dice.below(6) == 0;
    let victims: Vec<u64> = match all {
        true => (1..=NODES.into()).collect(),
        false => vec![1 + dice.below(NODES.into())],
    };
    println!(
        "kill {kill}: nodes {victims:?}, {} writes acknowledged",
        load.count()
    );
    for victim in &victims {
        cluster.kill(*victim);
    }
    // If one node was killed, it comes back at once or after further writes. Without a majority there are
    // none.
    if !all && dice.below(2) == 0 {
        load.wait_for_more(dice.below(120)).await;
    }
    for victim in victims {
        cluster.start(victim).unwrap();
    }
}

/// Returns the number of its writes.
async fn write(load: &Workload, writer: u64) -> u64 {
    let mut count = 0;
    while !load.done.get() {
        let (key, value) = entry(writer, count);
        load.client
            .put(&key, value.as_bytes(), PATIENCE)
            .await
            .unwrap();
        count += 1;
        load.acknowledged
            .send_modify(|acknowledged| *acknowledged += 1);
    }
    count
}

async fn read_back(cluster: &Cluster, node: u64, writer: u64, count: u64) {
    for number in 0..count {
        let (key, value) = entry(writer, number);
        assert_eq!(cluster.get(node, &key).await, value, "{key} at node {node}");
    }
}

fn entry(writer: u64, number: u64) -> (String, String) {
    (
        format!("{writer}/{number}"),
        format!("value {number} of writer {writer}"),
    )
}

impl Workload {
    fn count(&self) -> u64 {
        *self.acknowledged.borrow()
    }

    async fn wait_for_more(&self, count: u64) {
        let mut acknowledged = self.acknowledged.subscribe();
        let wanted = self.count() + count;
        let reached = acknowledged.wait_for(|now| *now >= wanted);
        timeout(PATIENCE, reached).await.unwrap().unwrap();
    }
}

/// The value of an environment variable, if it is set.
fn chosen<T: FromStr<Err: Debug>>(name: &str) -> Option<T> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap())
}

impl Dice {
    fn from_environment() -> Self {
        let seed = chosen("RAFT_SEED").unwrap_or(1);
        println!("RAFT_SEED={seed}");
        Self(Pcg64::seed_from_u64(seed))
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.0.next_u64() % bound
    }
}

const NODES: u16 = 3;
const WRITERS: u64 = 16;
