//! The programs, tested from outside: as real processes, with real files and sockets.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]
#![expect(
    clippy::indexing_slicing,
    reason = "helpers of tests fail by panicking"
)]
#![expect(
    clippy::print_stdout,
    reason = "what a test prints is shown when it fails"
)]

mod addresses;
mod admin;
mod api;
mod bad_input;
mod changes;
mod cluster;
mod commands;
mod common;
#[cfg(all(feature = "wal", feature = "tls"))]
mod contract;
#[cfg(all(feature = "wal", feature = "tls"))]
mod core_and_adapters;
mod demo;
#[cfg(all(feature = "wal", feature = "tls"))]
mod deploy;
#[cfg(unix)]
mod dev;
#[cfg(all(feature = "wal", feature = "tls"))]
mod getting_started;
#[cfg(any(feature = "wal", feature = "redb", feature = "rocksdb"))]
mod inspect;
#[cfg(any(feature = "wal", feature = "redb", feature = "rocksdb"))]
mod joining;
#[cfg(any(feature = "wal", feature = "redb", feature = "rocksdb"))]
mod kill_and_restart;
#[cfg(all(feature = "wal", feature = "tcp"))]
mod linearizable;
#[cfg(feature = "tcp")]
mod links;
#[cfg(all(feature = "wal", feature = "tls"))]
mod locks;
mod logs;
#[cfg(any(feature = "tcp", feature = "quic"))]
mod matrix;
mod newcomers;
#[cfg(all(feature = "wal", feature = "tcp"))]
mod old_backups;
#[cfg(all(feature = "wal", feature = "tls"))]
mod operating;
mod own_backends;
#[cfg(all(feature = "wal", feature = "tcp"))]
#[cfg_attr(
    not(all(feature = "sqlite", feature = "tls")),
    expect(
        dead_code,
        reason = "only the tests of `sqlite` or `locks` use some methods"
    )
)]
mod processes;
#[cfg(any(unix, all(feature = "wal", feature = "tls")))]
mod proxy;
mod readme;
mod recovery;
#[cfg(all(feature = "wal", feature = "redb"))]
mod released_data;
mod reload;
#[cfg(all(feature = "rocksdb", unix))]
mod rocksdb_machine;
#[cfg(feature = "rocksdb")]
mod rocksdb_state;
mod rolling;
#[cfg(all(feature = "sqlite", feature = "wal", feature = "tls"))]
mod secret;
#[cfg(all(feature = "wal", feature = "tcp"))]
mod service;
mod shards;
#[cfg(all(feature = "sqlite", feature = "wal", feature = "tcp"))]
mod sqlite;
#[cfg(all(feature = "sqlite", feature = "wal", feature = "tcp"))]
mod tenants;
#[cfg(feature = "tcp")]
mod two_builds;
#[cfg(all(feature = "wal", feature = "tcp"))]
mod wrong_majority;
