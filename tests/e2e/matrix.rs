//! The demonstration on every store and over every transport of this build: three processes, the leader
//! killed half way, and equal digests at the end.

use crate::common::{fails, kv};
use crate::demo::demonstrate;
use raft_test_support::sampled;

macro_rules! pairs {
    ($($(#[$built:meta])* $name:ident: $store:literal, $transport:literal;)*) => {$(
        $(#[$built])*
        #[test]
        fn $name() {
            let options = ["--writers", "16", "--store", $store, "--transport", $transport];
            demonstrate(sampled(("100", "300"), ("600", "1,800")), &options);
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
