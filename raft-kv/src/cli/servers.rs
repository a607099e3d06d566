//! The options by which a command finds the servers and authenticates: a node's configuration file,
//! or a list of addresses.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use raft_admin::failure::Failure;
use raft_admin::online::{AdminClient, ClientProof};
use raft_core::units::HumanDuration;
use raft_service::ServiceConfig;
use raft_service::config::NoSettings;
use raft_service::config::{Address, InvalidAddress};

use crate::client::Client;

/// The servers, and the time limit.
#[derive(Debug, Args)]
pub(super) struct ServersOptions {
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
    /// The URL of each server, and the credentials for them.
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
    pub(super) fn client(&self) -> Result<Client, Failure> {
        let (urls, proof) = self.servers()?;
        Client::with_proof(urls, &proof)
    }

    /// A client of the admin API of these servers.
    ///
    /// # Errors
    /// As [`ServersOptions::client`].
    pub(super) fn admin(&self) -> Result<AdminClient, Failure> {
        let (urls, proof) = self.servers()?;
        let urls = urls.into_iter().map(|url| format!("{url}/raft"));
        Ok(AdminClient::new(urls.collect(), proof, self.within()))
    }

    /// The time limit.
    pub(super) fn within(&self) -> Duration {
        self.within.0
    }
}
