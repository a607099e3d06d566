//! The subcommands and options of `kv`. The doc comments here are its `--help` text.

use std::path::PathBuf;

use clap::Parser;
use raft_admin::{OfflineCommand, WithConfig};
use raft_service::logging::LogFormat;

use super::change::Cas;
use super::list::{List, Watch};
use super::servers::ServersOptions;
use crate::demo::DemoOptions;
use crate::kv::Freshness;

/// A replicated key-value store on raft-core.
///
/// Exit codes: 0 done; 1 not done, or no such key; 2 invalid command line; 3 the outcome of a change is
/// unknown.
#[derive(Debug, Parser)]
#[command(name = "kv", version)]
pub(super) enum KvCommand {
    /// Run three nodes on this machine, stream data in, kill the leader half way, and check
    /// everything.
    Demo(DemoOptions),
    /// Run one node.
    Serve {
        /// The configuration file (TOML).
        #[arg(long)]
        config: PathBuf,
        /// The format of the log, which goes to the standard error.
        #[arg(long, value_enum, default_value_t)]
        log_format: LogFormat,
        /// Stop when the standard input ends.
        #[arg(long, hide = true)]
        stop_with_parent: bool,
    },
    /// Set a key to a value. Retries are idempotent: the change is applied once.
    Put {
        /// The key.
        key: String,
        /// The value; `-` takes it from the standard input.
        value: String,
        /// The servers.
        #[command(flatten)]
        servers: ServersOptions,
    },
    /// Print the value of a key. By default the read is linearizable.
    Get {
        /// The key.
        key: String,
        /// The consistency: linearizable, lease, bounded=LAG (for example bounded=2s) or local.
        #[arg(long, default_value_t)]
        read: Freshness,
        /// The servers.
        #[command(flatten)]
        servers: ServersOptions,
    },
    /// Remove a key. Retries are idempotent: the change is applied once.
    Del {
        /// The key.
        key: String,
        /// The servers.
        #[command(flatten)]
        servers: ServersOptions,
    },
    /// Show the health of the cluster, and how to repair it. Fails if the cluster cannot commit anything.
    Status {
        /// Print JSON, for programs.
        #[arg(long)]
        json: bool,
        /// The servers.
        #[command(flatten)]
        servers: ServersOptions,
    },
    /// Bootstrap a single-node cluster. A larger cluster bootstraps by itself when all its initial members are up; a
    /// single node cannot ask peers whether the cluster already exists.
    #[command(name = "bootstrap", visible_alias = "found")]
    Found {
        /// The server.
        #[command(flatten)]
        servers: ServersOptions,
    },
    /// Transfer the leadership to a node, or to the most suitable one.
    Transfer {
        /// The node's ID.
        node: Option<u64>,
        /// The servers.
        #[command(flatten)]
        servers: ServersOptions,
    },
    /// A command for a stopped node.
    #[command(flatten)]
    Offline(WithConfig<OfflineCommand>),
    /// Set or remove a key only if it is as expected (compare-and-set). Fails with exit code 1 if it is not.
    Cas(Cas),
    /// Print keys with their versions and values, in order.
    List(List),
    /// Print the changes of keys while they are made. Continues at a different server if one fails.
    Watch(Watch),
    /// Validate a configuration file and its certificates. Writes nothing, and opens no port.
    Check {
        /// The configuration file (TOML).
        #[arg(long)]
        config: PathBuf,
    },
}

impl KvCommand {
    /// The format of the command's log.
    pub(super) fn log_format(&self) -> LogFormat {
        match self {
            Self::Serve { log_format, .. } => *log_format,
            _ => LogFormat::Text,
        }
    }
}
