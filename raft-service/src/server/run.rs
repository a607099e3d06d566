//! Starts a node from its configuration, and runs it until it is told to stop.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use axum::Router;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::signals::stop_signal;
use raft_backends::OpenError;
use raft_core::id::{ClusterId, RecoveryEpoch};
use raft_core::internal::without_remedy;
use raft_core::node::Node;
use raft_core::store::StoreError;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use super::corrupt_state::move_aside;
use super::first_start::UnusedDirectory;
use super::host;
use super::known_addresses::difference;
use super::listen::api;
use super::process::Hangups;
use super::reload::{Reload, Running};
use super::startup::{announce, bind, credentials, warn_of};
use crate::app::App;
use crate::config::{Members, ServiceConfig};
use crate::replica::Replica;
use crate::service::{Open, OpenApp, Parts, Service};

impl<A: DeserializeOwned> Service<A> {
    /// Validates a configuration file, its environment variables and its certificates, and logs a warning for each risky
    /// setting. It writes nothing and opens no port, so it works beside a running node.
    ///
    /// # Errors
    /// [`Failure`] says what to correct.
    pub fn check(&self, path: &Path) -> Result<(), Failure> {
        let (config, _) = self.read(path)?;
        warn_of(&self.parts, &config);
        let is_lone = matches!(self.open, Open::Node(_));
        if is_lone && config.membership()?.is_none() && config.join.is_empty() {
            tracing::warn!(
                "the file names no other node, so node {} needs its data or must be added to a cluster; \
                 `serve --config` accepts such a file only with `others = []`",
                config.id
            );
        }
        config.backup.check().map_err(|error| Failure::of(&error))?;
        credentials(&config, true).map(drop)
    }

    /// Runs a node until SIGINT, SIGTERM or `stop`, or until the node stops by itself. At SIGHUP it reads the file again,
    /// and uses the settings that may change while the server runs. Unlike [`Service::run`], it does not start the
    /// [log](crate::logging::Log).
    ///
    /// # Errors
    /// [`Failure`] if the node cannot start, or stopped because going on was not safe.
    pub async fn serve(&self, path: &Path, stop: impl Future<Output = ()>) -> Result<(), Failure> {
        // Signals are handled from the start, so that an early one does not interrupt the process half way.
        let stop_signal = stop_signal().or_fail(|| "cannot install the SIGTERM handler".into())?;
        let mut hangups = Hangups::take().or_fail(|| "cannot install the SIGHUP handler".into())?;
        let mut told_to_stop = pin!(async {
            tokio::select! {
                () = stop_signal => {}
                () = stop => {}
            }
        });
        let mut file = self.read(path)?;
        warn_of(&self.parts, &file.0);
        let open = match &self.open {
            Open::Node(open) => open,
            Open::Host(open) => {
                let read = || Ok(self.read(path)?.0);
                let app = || open(&file.0, &file.1);
                let served = host::serve(
                    &self.parts,
                    (&file.0, &read),
                    app,
                    told_to_stop,
                    &mut hangups,
                );
                return Box::pin(served).await;
            }
        };
        let mut epoch = RecoveryEpoch::default();
        // A directory is rebuilt only a few times, and each epoch is joined once, so this loop ends.
        loop {
            let config = &file.0;
            let live = self.live(
                open,
                (path, &file),
                epoch,
                told_to_stop.as_mut(),
                &mut hangups,
            );
            match Box::pin(live).await? {
                End::AsTold => return Ok(()),
                End::Damage(reason) => rebuild(config, &reason).await?,
                End::CorruptState { paths, reason } => {
                    replace_state(&self.parts, config, &paths, &reason).await?;
                }
                End::LaterEpoch(later) => {
                    tracing::info!(
                        "node {} starts again, to join recovery epoch {later}",
                        config.id
                    );
                    epoch = later;
                    if self.parts.stores.is_none() {
                        // The next start reports any error.
                        drop(when_closed(|| config.raft.open_stores()).await);
                    }
                }
            }
            // The file may have changed since the start. If it cannot be used now, the former settings stay.
            file = self.read(path).unwrap_or(file);
        }
    }

    fn read(&self, path: &Path) -> Result<(ServiceConfig, A), Failure> {
        let parts = &self.parts;
        match self.open {
            Open::Node(_) if parts.host_store.is_some() => Err(Failure::new(
                "Service::host_store is for a service with many groups: use Service::stores",
            )),
            Open::Node(_) if parts.group_of.is_some() => Err(Failure::new(
                "Service::group_of is for a service with many groups: remove the call",
            )),
            Open::Host(_) if parts.stores.is_some() => Err(Failure::new(
                "Service::stores is for a service with one group: use Service::host_store",
            )),
            Open::Host(_) => ServiceConfig::read_for(path, parts.name, Members::Hosts),
            Open::Node(_) => {
                let file = ServiceConfig::read_for(path, parts.name, parts.members)?;
                let in_file = |error| Failure::new(format!("{}: {error}", path.display()));
                file.0.check_lone().map_err(in_file)?;
                Ok(file)
            }
        }
    }

    /// Starts the node, and serves until it is told to stop, or has to start again. `epoch` is the recovery epoch
    /// that it has learnt from the cluster.
    async fn live(
        &self,
        open: &OpenApp<A, App>,
        (path, file): (&Path, &(ServiceConfig, A)),
        epoch: RecoveryEpoch,
        told_to_stop: impl Future<Output = ()>,
        hangups: &mut Hangups,
    ) -> Result<End, Failure> {
        let (parts, config) = (&self.parts, &file.0);
        let (credentials, listener) = bind(config).await?;
        let (replica, routes) = match self.start(open, file, epoch).await? {
            Ok(started) => started,
            Err(end) => return Ok(end),
        };
        let node = replica.node();
        // The configuration counts until the cluster has begun.
        if config.founders.is_none()
            && let Ok(status) = node.status().await
            && status.raft.membership.founding().is_some()
            && let Some(difference) = difference(config, &status.raft.membership)
        {
            tracing::warn!("node {}: {difference}", config.id);
        }
        let api = api(parts, config, credentials, &replica, routes);
        announce(parts, config);
        let reload = Reload {
            read: &|| Ok(self.read(path)?.0),
            parts,
            config: config.clone(),
            running: Running::Node(node),
            api: api.live_settings(),
        };
        let mut ended = None;
        let stop = async {
            tokio::select! {
                end = node.later_epoch() => ended = Some(end),
                () = told_to_stop => {}
                () = Box::pin(reload.at_each(hangups)) => {} // It never ends.
            }
        };
        api.serve(listener, stop).await;
        if let Some(Err(reason)) = &ended {
            let stopped = Failure::new(format!("node {}: {}", config.id, Failure::of(reason)));
            return match reason.corrupt_paths() {
                Some(paths) => corrupt_state_or(config, paths, stopped),
                None => damage_or(parts, config, reason.is_damage(), stopped),
            };
        }
        tracing::info!("node {} stops", config.id);
        node.shutdown()
            .await
            .or_fail(|| format!("node {} did not stop cleanly", config.id))?;
        Ok(ended
            .and_then(Result::ok)
            .map_or(End::AsTold, End::LaterEpoch))
    }

    /// Starts the node. Returns the description of the damage if the data is damaged and the node is to repair
    /// itself.
    async fn start(
        &self,
        open: &OpenApp<A, App>,
        (config, settings): &(ServiceConfig, A),
        epoch: RecoveryEpoch,
    ) -> Result<Result<(Replica, Router), End>, Failure> {
        let parts = &self.parts;
        let founders = config.membership()?;
        config.backup.check().map_err(|error| Failure::of(&error))?;
        let transport = parts.bind_transport(config)?;
        let unused = UnusedDirectory::at(&config.raft.directory).filter(|_| parts.stores.is_none());
        let stores = match &parts.stores {
            Some(open) => open(config)?,
            None => match config.raft.open_stores() {
                Ok(stores) => stores,
                Err(error) => {
                    let is_damage = error.is_damage();
                    let named =
                        Failure::new(format!("node {}: {}", config.id, Failure::of(&error)));
                    return damage_or(parts, config, is_damage, named).map(Err);
                }
            },
        };
        let started = async {
            let app = match open(config, settings) {
                Ok(app) => app,
                Err(failure) => {
                    return match failure.corrupt_paths().map(<[_]>::to_vec) {
                        Some(paths) => corrupt_state_or(config, &paths, failure).map(Err),
                        None => Err(failure),
                    };
                }
            };
            let mut builder = Node::builder_boxed(config.id, stores, transport, app.machine)
                .session_meter(app.meter)
                .cluster(ClusterId::from_name(&config.cluster))
                .config(config.raft.tuning.clone())
                .recovery_epoch(epoch.max(RecoveryEpoch::new(config.recovery_epoch)));
            if let Some(founders) = founders {
                builder = builder.initial_membership(founders);
            }
            match builder.start().await {
                Ok(node) => {
                    let replica = Replica::with_limits(node, parts.sessions);
                    Ok(Ok((replica.clone(), (app.routes)(replica))))
                }
                Err(error) => {
                    let failure = Failure::of(&error);
                    let failure =
                        Failure::new(format!("node {} cannot start: {failure}", config.id));
                    match error.corrupt_paths() {
                        Some(paths) => corrupt_state_or(config, paths, failure).map(Err),
                        None => damage_or(parts, config, error.is_damage(), failure).map(Err),
                    }
                }
            }
        };
        started
            .await
            .inspect_err(|_| unused.map_or((), UnusedDirectory::restore))
    }
}

/// The reason why the node has ended.
enum End {
    AsTold,
    /// Data was damaged, and the node is to repair itself.
    Damage(String),
    /// The state machine's files are corrupt, and the node is to start without them.
    CorruptState {
        paths: Vec<PathBuf>,
        reason: String,
    },
    /// The node has no data, and its cluster has this recovery epoch.
    LaterEpoch(RecoveryEpoch),
}

/// Returns the description of the damage if the node repairs itself, and otherwise the failure.
fn damage_or(
    parts: &Parts,
    config: &ServiceConfig,
    is_damage: bool,
    failure: Failure,
) -> Result<End, Failure> {
    match is_damage && parts.stores.is_none() && config.repairs_itself() {
        true => Ok(End::Damage(failure.to_string())),
        false => Err(failure),
    }
}

/// As [`damage_or`], if the corruption is in these files of the state machine.
fn corrupt_state_or(
    config: &ServiceConfig,
    paths: &[PathBuf],
    failure: Failure,
) -> Result<End, Failure> {
    match config.repairs_itself() {
        true => Ok(End::CorruptState {
            paths: paths.to_vec(),
            reason: failure.to_string(),
        }),
        false => Err(failure),
    }
}

async fn replace_state(
    parts: &Parts,
    config: &ServiceConfig,
    paths: &[PathBuf],
    reason: &str,
) -> Result<(), Failure> {
    tracing::warn!(
        "node {} is being repaired, and moves its state aside: {reason}",
        config.id
    );
    if parts.stores.is_none() {
        // The next start reports any error.
        drop(when_closed(|| config.raft.open_stores()).await);
    }
    move_aside(paths, &config.raft.directory)
        .or_fail(|| format!("{reason}; node {} cannot be repaired", config.id))
}

async fn rebuild(config: &ServiceConfig, reason: &str) -> Result<(), Failure> {
    let reason = without_remedy(reason);
    tracing::warn!(
        "node {} is being repaired, and gets its data from the other nodes: {reason}",
        config.id
    );
    let store = config.raft.store_config();
    let rebuilt = when_closed(|| store.rebuild(reason)).await;
    let cannot = || format!("node {} cannot be repaired", config.id);
    rebuilt.map(drop).or_fail(cannot)
}

/// Repeats `open` while the stopped node still has its directory.
async fn when_closed<T>(open: impl Fn() -> Result<T, OpenError>) -> Result<T, OpenError> {
    let deadline = Instant::now() + CLOSED_WITHIN;
    loop {
        match open() {
            // A client's last request may still hold the node.
            Err(OpenError::Store {
                source: StoreError::InUse { .. },
                ..
            }) if Instant::now() < deadline => {}
            opened => return opened,
        }
        sleep(CLOSED_WITHIN / 100).await;
    }
}

/// The time within which a stopped node closes its directory.
const CLOSED_WITHIN: Duration = Duration::from_secs(5);
