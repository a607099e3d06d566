//! The demonstration on every store and over every transport of this build: three processes, the leader
//! killed half way, and equal digests at the end.

use crate::common::{fails, kv, succeeds};
use crate::sampled::sampled;

/// Runs the demonstration with this store and this transport.
fn demonstrate(store: &str, transport: &str) {
    let (entries, values) = sampled(("100", "300"), ("600", "1,800"));
    let entries = ["demo", "--entries", entries, "--writers", "16"];
    let output = kv(&[&entries[..], &["--store", store, "--transport", transport]].concat());
    let told = succeeds(&output);
    let read_back = format!(" {values} values, all as written");
    assert!(told.contains(&read_back), "{told}");
    let digests: Vec<&str> = told
        .lines()
        .filter(|line| line.starts_with("digest of node"))
        .filter_map(|line| line.split_whitespace().last())
        .collect();
    assert_eq!(digests.len(), 3, "{told}");
    assert!(digests.windows(2).all(|pair| pair[0] == pair[1]), "{told}");
}

macro_rules! pairs {
    ($($(#[$built:meta])* $name:ident: $store:literal, $transport:literal;)*) => {$(
        $(#[$built])*
        #[test]
        fn $name() {
            demonstrate($store, $transport);
        }
    )*};
}

pairs! {
    #[cfg(feature = "tcp")]
    memory_over_plain_tcp: "memory", "tcp";
    #[cfg(feature = "tls")]
    memory_over_tls: "memory", "tls";
    #[cfg(feature = "quic")]
    memory_over_quic: "memory", "quic";
    #[cfg(all(feature = "redb", feature = "tcp"))]
    redb_over_plain_tcp: "redb", "tcp";
    #[cfg(all(feature = "redb", feature = "tls"))]
    redb_over_tls: "redb", "tls";
    #[cfg(all(feature = "redb", feature = "quic"))]
    redb_over_quic: "redb", "quic";
    #[cfg(all(feature = "wal", feature = "tcp"))]
    wal_over_plain_tcp: "wal", "tcp";
    #[cfg(all(feature = "wal", feature = "tls"))]
    wal_over_tls: "wal", "tls";
    #[cfg(all(feature = "wal", feature = "quic"))]
    wal_over_quic: "wal", "quic";
    #[cfg(all(feature = "rocksdb", feature = "tcp"))]
    rocksdb_over_plain_tcp: "rocksdb", "tcp";
    #[cfg(all(feature = "rocksdb", feature = "tls"))]
    rocksdb_over_tls: "rocksdb", "tls";
    #[cfg(all(feature = "rocksdb", feature = "quic"))]
    rocksdb_over_quic: "rocksdb", "quic";
    #[cfg(all(feature = "wal", feature = "tcp"))]
    nodes_of_one_cluster_may_keep_their_logs_in_different_stores: "wal,memory,wal", "tcp";
    #[cfg(all(feature = "redb", feature = "rocksdb", feature = "wal", feature = "tcp"))]
    nodes_of_one_cluster_may_use_redb_rocksdb_and_the_wal: "redb,rocksdb,wal", "tcp";
}

#[test]
fn two_words_for_three_nodes_are_refused() {
    let output = kv(&["demo", "--store", "memory,memory"]);
    fails(&output, &["three, one for each"]);
}
