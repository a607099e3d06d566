//! The demonstration on every store and over every transport of this build: three processes, the leader
//! killed half way, and equal digests at the end.

use raft_backends::{StoreKind, TransportKind};
use raft_test_support::sampled;

use crate::common::{fails, kv};
use crate::demo::demonstrate;

fn demonstrate_on(stores: &str, transport: &str) {
    println!("stores {stores}, transport {transport}");
    let options = [
        "--writers",
        "16",
        "--store",
        stores,
        "--transport",
        transport,
    ];
    demonstrate(sampled(("100", "300"), ("600", "1,800")), &options);
}

/// The sample has each store and each transport at least once. The full size has every pair.
#[test]
fn the_demonstration_runs_on_every_store_and_transport() {
    let stores: Vec<StoreKind> = StoreKind::all_compiled().collect();
    let transports: Vec<TransportKind> = TransportKind::all_compiled().collect();

    let sample: Vec<_> = (0..stores.len().max(transports.len()))
        .map(|at| (stores[at % stores.len()], transports[at % transports.len()]))
        .collect();
    let all: Vec<_> = stores
        .iter()
        .flat_map(|store| transports.iter().map(|transport| (*store, *transport)))
        .collect();

    for (store, transport) in sampled(sample, all) {
        demonstrate_on(store.as_str(), transport.as_str());
    }
}

#[cfg(all(feature = "wal", feature = "tcp"))]
#[test]
fn nodes_of_one_cluster_may_keep_their_logs_in_different_stores() {
    let mixes = [
        #[cfg(all(feature = "redb", feature = "rocksdb"))]
        "redb,rocksdb,wal",
        "wal,memory,wal",
    ];

    for stores in sampled(&mixes[..1], &mixes) {
        demonstrate_on(stores, "tcp");
    }
}

#[test]
fn two_words_for_three_nodes_are_refused() {
    let output = kv(&["demo", "--store", "memory,memory"]);
    fails(&output, &["three, one for each"]);
}
