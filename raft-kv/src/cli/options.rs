//! The command line of `kv`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use raft_admin::OfflineCommand;
use raft_admin::failure::Failure;
use raft_admin::online::{AdminClient, ClientProof};
use raft_core::units::HumanDuration;
use raft_service::ServiceConfig;
use raft_service::config::NoSettings;
use raft_service::logging::LogFormat;

use crate::client::Client;
use crate::config::{Address, InvalidAddress};
use crate::demo::DemoOptions;
use crate::kv::Freshness;

/// A replicated key-value store on raft-core.
///
/// Exit codes: 0 done; 1 not done, or no such key; 2 invalid command line; 3 the outcome of a change is
/// unknown.
#[derive(Debug, Parser)]
#[command(name = "kv", version)]
pub struct KvOptions {
    /// The command.
    #[command(subcommand)]
    pub command: KvCommand,
}

/// A replicated key-value store on raft-core.
///
/// Exit codes: 0 done; 1 not done, or no such key; 2 invalid command line; 3 the outcome of a change is
/// unknown.
#[derive(Debug, Parser)]
#[command(name = "kv", version)]
#[expect(clippy::large_enum_variant, reason = "a process has one command")]
pub(super) enum AnyCommand {
    // A public enum cannot grow, so further commands are here.
    #[command(flatten)]
    Public(KvCommand),
    /// Validate a configuration file and its certificates. Writes nothing, and opens no port.
    Check {
        /// The configuration file (TOML).
        #[arg(long)]
        config: PathBuf,
    },
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum KvCommand {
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
    #[command(alias = "members")]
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
    Offline(OfflineCommand),
}

impl AnyCommand {
    /// The format of the command's log.
    pub(super) fn log_format(&self) -> LogFormat {
        match self {
            Self::Public(KvCommand::Serve { log_format, .. }) => *log_format,
            _ => LogFormat::Text,
        }
    }
}

/// The servers, and the time limit.
#[derive(Debug, Args)]
pub struct ServersOptions {
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    proof: ClientProof,
    /// The timeout, including retries.
    #[arg(long, default_value = "10s")]
    within: HumanDuration,
}

/// The source of the addresses.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Source {
    /// A server's configuration file. Its peers are the servers, and its certificate authenticates this client.
    #[arg(long)]
    config: Option<PathBuf>,
    /// The addresses of the servers for clients: HOST:PORT or https://HOST:PORT, separated by commas.
    #[arg(long, value_delimiter = ',')]
    servers: Vec<String>,
}

impl ServersOptions {
    /// The URL of each server, and the proof for them.
    fn servers(&self) -> Result<(Vec<String>, ClientProof), Failure> {
        if let Some(path) = &self.source.config {
            let (config, _) = ServiceConfig::read::<NoSettings>(path, "kv")?;
            return Ok((config.urls().collect(), config.client_proof()));
        }
        let url = |text: &String| {
            let (scheme, address) = text.split_once("://").unwrap_or(("http", text));
            let checked: Result<Address, InvalidAddress> = address.trim_end_matches('/').parse();
            let address = checked.map_err(|error| Failure::of(&error))?;
            Ok(format!("{scheme}://{address}"))
        };
        let urls = self.source.servers.iter().map(url);
        Ok((urls.collect::<Result<_, Failure>>()?, self.proof.clone()))
    }

    /// A client of these servers.
    ///
    /// # Errors
    /// [`Failure`] for a configuration or a certificate that cannot be read, or an invalid address.
    pub fn client(&self) -> Result<Client, Failure> {
        let (urls, proof) = self.servers()?;
        Client::with_proof(urls, &proof)
    }

    /// A client of the admin API of these servers.
    ///
    /// # Errors
    /// As [`ServersOptions::client`].
    pub fn admin(&self) -> Result<AdminClient, Failure> {
        let (urls, proof) = self.servers()?;
        let urls = urls.into_iter().map(|url| format!("{url}/raft"));
        Ok(AdminClient::new(urls.collect(), proof, self.within()))
    }

    /// The time limit.
    pub fn within(&self) -> Duration {
        self.within.0
    }
}
