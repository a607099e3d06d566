//! Starts a host from its configuration, and runs it until it is told to stop.

use std::sync::Arc;

use axum::Router;
use raft_admin::failure::{Failure, OrFail};
use raft_core::host::Host;
use raft_core::id::ClusterId;
use raft_core::store::HostStore;

use super::first_start::UnusedDirectory;
use super::listen::host_api;
use super::process::Hangups;
use super::reload::{Reload, Running};
use super::startup::{announce, bind};
use super::tuning::Tuning;
use crate::config::ServiceConfig;
use crate::host::{HostApp, Replicas};
use crate::service::Parts;

type Read<'a> = &'a (dyn Fn() -> Result<ServiceConfig, Failure> + Sync);

/// Serves until `told_to_stop`, or until the host stops by itself. `read` reads the configuration file again.
pub(super) async fn serve(
    parts: &Parts,
    (config, read): (&ServiceConfig, Read<'_>),
    app: impl FnOnce() -> Result<HostApp, Failure>,
    told_to_stop: impl Future<Output = ()>,
    hangups: &mut Hangups,
) -> Result<(), Failure> {
    let (credentials, listener) = bind(config).await?;
    let (host, routes) = start(parts, config, app).await?;
    let tuning = Arc::new(Tuning::of(&host));
    let (api, replicas) = host_api(parts, config, credentials, &tuning, routes);
    announce(parts, config);
    let reload = Reload {
        read,
        parts,
        config: config.clone(),
        running: Running::Host(&tuning),
        api: api.live_settings(),
    };
    let stop = async {
        tokio::select! {
            () = replicas.forget_stopped() => {} // It ends with the host.
            () = Box::pin(tuning.follow_starts()) => {} // So does this.
            () = told_to_stop => {}
            () = Box::pin(reload.at_each(hangups)) => {} // It never ends.
        }
    };
    api.serve(listener, stop).await;
    tracing::info!("node {} stops", config.id);
    // This drains the host first.
    let stopped = host.shutdown().await;
    replicas.forget_all();
    stopped.or_fail(|| format!("node {} did not stop cleanly", config.id))
}

async fn start(
    parts: &Parts,
    config: &ServiceConfig,
    app: impl FnOnce() -> Result<HostApp, Failure>,
) -> Result<(Host, Box<dyn FnOnce(Replicas) -> Router + Send>), Failure> {
    config.backup.check().map_err(|error| Failure::of(&error))?;
    let transport = parts.bind_transport(config)?;
    let unused =
        UnusedDirectory::at(&config.raft.directory).filter(|_| parts.has_configured_store());
    let store = open_store(parts, config)?;
    let started = async {
        let app = app()?;
        let host = Host::builder_boxed(config.id, store, transport, app.machines)
            .cluster(ClusterId::from_name(&config.cluster))
            .config(config.raft.tuning.clone())
            .wait_for_slow_replicas(false)
            .limits(config.raft.host.clone());
        let host = host.start().await;
        let host = host.or_fail(|| format!("node {} cannot start", config.id))?;
        Ok((host, app.routes))
    };
    let started = started.await;
    started.inspect_err(|_| unused.map_or((), UnusedDirectory::restore))
}

fn open_store(parts: &Parts, config: &ServiceConfig) -> Result<Box<dyn HostStore>, Failure> {
    let store = config.raft.store_config();
    let opened = match &parts.host_store {
        Some(open) => return open(config),
        None if config.repairs_itself() => store.open_or_rebuild_host(),
        None => store.open_host(),
    };
    opened.or_fail(|| format!("node {}", config.id))
}

#[cfg(test)]
#[cfg(all(unix, feature = "wal", feature = "tcp"))]
mod tests;
