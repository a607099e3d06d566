//! The command `dev`: one node or host on the loopback address, without a configuration file.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use clap::Args;
use raft_admin::failure::{Failure, OrFail};
use raft_backends::StoreKind;
use raft_core::Network;
use serde::de::DeserializeOwned;

use super::run::Runtime;
use crate::boxed::Boxed;
use crate::service::untyped::Application;
use crate::service::{Service, ServiceParts};

/// The flags of [`Service::dev`], for a program with its own `clap` command line.
#[derive(Args, Clone, Debug)]
pub struct DevOptions {
    /// The HTTP port on 127.0.0.1. With 0, the system chooses a free one.
    #[arg(long, default_value_t = 8001)]
    port: u16,
    /// Keep the data in this directory. By default it is deleted when the program stops.
    #[arg(long, value_name = "DIRECTORY")]
    data: Option<PathBuf>,
}

/// The address for other nodes. There are none, so the transport is in memory, and nothing listens here.
const RAFT_ADDRESS: &str = "dev.invalid:1";

impl<A: DeserializeOwned> Service<A> {
    /// Runs a single node or host on 127.0.0.1 for development, and prints its URLs. It ends at SIGINT or SIGTERM. This is the
    /// command `dev` of [`Service::run`], and needs the feature `tcp` or `tls`.
    ///
    /// It reads no file, and of the [environment variables](crate::ServiceConfig) only those for `[app]`. No other node can join it.
    ///
    /// # Errors
    /// As [`Service::serve`].
    pub async fn dev(self, options: DevOptions) -> Result<(), Failure> {
        dev(self.parts, Application::of(&self.open), options).await
    }
}

pub(crate) fn dev(
    mut parts: ServiceParts,
    application: Application<'_>,
    options: DevOptions,
) -> Boxed<'_, Result<(), Failure>> {
    Box::pin(async move {
        let http = free_address(options.port)?;

        let temporary;
        let directory = if let Some(directory) = &options.data {
            directory.as_path()
        } else {
            temporary = tempfile::tempdir()
                .or_fail(|| "cannot create a temporary directory; pass --data".into())?;
            tracing::info!("the data is deleted when the program stops: pass --data to keep it");
            temporary.path()
        };

        parts.dev_config = Some(config_text(
            parts.name,
            http,
            directory,
            application.is_host(),
        )?);
        parts.prints_url = true;
        parts.transport = Some(Box::new(|config| {
            Ok(Box::new(Network::new().transport(config.id)))
        }));

        let runtime = Runtime {
            parts: &parts,
            application,
        };
        runtime.serve(Path::new("dev"), None).await
    })
}

fn free_address(port: u16) -> Result<SocketAddr, Failure> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        .and_then(|listener| listener.local_addr())
        .map_err(|error| {
            Failure::new(format!(
                "cannot listen on 127.0.0.1:{port}: {error}. Choose a different port with --port"
            ))
        })
}

fn config_text(
    name: &str,
    http: SocketAddr,
    directory: &Path,
    is_host: bool,
) -> Result<String, Failure> {
    // The stores reject a different cluster's data, so a mistaken `--data` cannot take over a real node's directory.
    let cluster = toml::Value::from(format!("{name}-dev"));
    let directory = toml::Value::try_from(directory)
        .or_fail(|| format!("cannot use {} as the data directory", directory.display()))?;
    let store = StoreKind::all_compiled()
        .next()
        .unwrap_or(StoreKind::Memory);
    let placement = if is_host {
        "placement.replicas = 1"
    } else {
        ""
    };

    Ok(format!(
        "cluster = {cluster}
         id = 1
         http = '{http}'
         peers.1 = {{ raft = '{RAFT_ADDRESS}', http = '{http}' }}
         raft = {{ store = '{store}', directory = {directory}, transport = 'tcp', listen = '{RAFT_ADDRESS}' }}
         {placement}"
    ))
}
