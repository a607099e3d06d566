//! The options of `kv demo`. The doc comments here are its `--help` text.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use raft_admin::failure::Failure;
use raft_service::config::{StoreKind, TransportKind};

use super::machines::MachinesOptions;
use crate::local::preferred_transport;

/// The demonstration's options.
#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct DemoOptions {
    /// A different demo than the one that kills the leader.
    #[command(subcommand)]
    pub(crate) another: Option<AnotherDemo>,
    /// The number of entries to write.
    #[arg(long, default_value_t = 50_000, value_parser = clap::value_parser!(u64).range(100..))]
    pub(crate) entries: u64,
    /// A file to stream in. Each line is an entry, and they are repeated under new keys until there are
    /// enough. Default: this workspace's Cargo.lock, with an entry for each package.
    #[arg(long)]
    pub(crate) input: Option<PathBuf>,
    /// The number of concurrent writers. Each waits for its answer before it continues.
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) writers: u16,
    /// The directory for the data, which must be empty or not exist. Default: a new one among the system's
    /// temporary files, removed after success.
    #[arg(long)]
    pub(crate) directory: Option<PathBuf>,
    /// The store of the logs: wal, redb, rocksdb or memory. Three names, one for each node, mix them. In
    /// memory the killed node forgets everything: it gets all data from the others, and has no vote any
    /// more.
    #[arg(long, value_delimiter = ',', default_value = "wal")]
    pub(crate) store: Vec<StoreKind>,
    /// The transport between the nodes: tls, quic, or tcp, which is plain text. Certificates are created
    /// automatically.
    #[arg(long, default_value_t = preferred_transport())]
    pub(crate) transport: TransportKind,
    /// Leave the cluster running, and print how to use it.
    #[arg(long)]
    pub(crate) keep: bool,
}

/// The other demonstrations.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum AnotherDemo {
    /// Replace machines by empty ones, restore one from an old copy, and lose and recover a majority, while
    /// clients write and read. Then check all their results.
    Machines(MachinesOptions),
}

impl DemoOptions {
    /// The store of each node.
    pub(super) fn stores(&self) -> Result<[StoreKind; 3], Failure> {
        match self.store.as_slice() {
            [all] => Ok([*all; 3]),
            [first, second, third] => Ok([*first, *second, *third]),
            _ => Err(Failure::new(
                "--store takes one backend name for all nodes, or three, one for each: wal,memory,wal",
            )),
        }
    }

    /// The backends of the nodes, for people.
    pub(super) fn backends(&self) -> String {
        let stores: Vec<&str> = self.store.iter().map(|kind| kind.as_str()).collect();
        let plain = if self.transport.is_secure() {
            ""
        } else {
            " (plain text)"
        };
        format!("{} over {}{plain}", stores.join(", "), self.transport)
    }
}
