//! Starts a node from its configuration, and runs it until it is told to stop.

use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use raft_admin::failure::{Failure, OrFail};
use raft_admin::signals::stop_signal;
use raft_backends::OpenError;
use raft_core::id::{ClusterId, RecoveryEpoch};
use raft_core::node::Node;
use raft_core::sessions::Sessions;
use raft_core::store::StoreError;
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

use super::known_addresses::difference;
use super::listen::api;
use super::process::{Hangups, parent_gone};
use super::reload::Reload;
use crate::config::ServerConfig;
use crate::kv::{KvMachine, SharedState};

/// Options besides the configuration.
#[derive(Clone, Copy, Debug, Default)]
pub struct ServeOptions {
    /// Stop when the standard input ends: for servers that are another program's children.
    pub stop_with_parent: bool,
}

/// Serves until a signal (SIGINT, SIGTERM), or until the node stops by itself. At SIGHUP it reads the file again,
/// and uses the settings that may change while the server runs.
///
/// # Errors
/// [`Failure`] if the node cannot start, or stopped because going on was not safe.
pub async fn serve(path: &Path, options: ServeOptions) -> Result<(), Failure> {
    let mut config = ServerConfig::read(path)?;
    // Signals are handled from the start, so that an early one does not interrupt the process half way.
    let stop_signal = stop_signal().or_fail(|| "cannot install the SIGTERM handler".into())?;
    let mut hangups = Hangups::take().or_fail(|| "cannot install the SIGHUP handler".into())?;
    let told_to_stop = async {
        let parent = async {
            match options.stop_with_parent {
                true => parent_gone().await,
                false => std::future::pending().await,
            }
        };
        tokio::select! {
            () = stop_signal => {}
            () = parent => {}
        }
    };
    let mut told_to_stop = pin!(told_to_stop);
    warn_of(&config);
    let mut epoch = RecoveryEpoch::default();
    // A directory is rebuilt only a few times, and each epoch is joined once, so this loop ends.
    loop {
        match live((path, &config), epoch, told_to_stop.as_mut(), &mut hangups).await? {
            End::AsTold => return Ok(()),
            End::Damage(reason) => rebuild(&config, &reason).await?,
            End::LaterEpoch(later) => {
                tracing::info!(
                    "node {} starts again, to join recovery epoch {later}",
                    config.id
                );
                epoch = later;
                // The next start reports any error.
                drop(when_closed(|| config.raft.open_stores()).await);
            }
        }
        // The file may have changed since the start. If it cannot be used now, the former settings stay.
        config = ServerConfig::read(path).unwrap_or(config);
    }
}

/// The reason why the node has ended.
enum End {
    AsTold,
    /// Data was damaged, and the node is to repair itself.
    Damage(String),
    /// The node has no data, and its cluster has this recovery epoch.
    LaterEpoch(RecoveryEpoch),
}

/// Starts the node, and serves until it is told to stop, or has to start again. `epoch` is the recovery epoch
/// that it has learnt from the cluster.
async fn live(
    (path, config): (&Path, &ServerConfig),
    epoch: RecoveryEpoch,
    told_to_stop: impl Future<Output = ()>,
    hangups: &mut Hangups,
) -> Result<End, Failure> {
    let listener = TcpListener::bind(config.http.as_str())
        .await
        .or_fail(|| format!("cannot listen for clients on {}", config.http))?;
    let (node, state) = match start(config, epoch).await? {
        Ok(started) => started,
        Err(damage) => return Ok(End::Damage(damage)),
    };
    // The configuration counts until the cluster has begun.
    if let Ok(status) = node.status().await
        && status.raft.membership.founding().is_some()
        && let Some(difference) = difference(config, &status.raft.membership)
    {
        tracing::warn!("node {}: {difference}", config.id);
    }
    let api = api(config, &node, state)?;
    tracing::info!(
        "node {} of cluster {} is up: nodes on {}, clients on {}, data in {}",
        config.id,
        config.cluster,
        config.raft.listen,
        config.own_url(),
        config.raft.directory.display()
    );
    let reload = Reload {
        path,
        config: config.clone(),
        node: &node,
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
        return damage_or(config, reason.is_damage(), stopped).map(End::Damage);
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
    config: &ServerConfig,
    epoch: RecoveryEpoch,
) -> Result<Result<(Node, SharedState), String>, Failure> {
    let transport = config.backends().bind_transport();
    let transport = transport.map_err(|error| Failure::of(&error))?;
    let stores = match config.raft.open_stores() {
        Ok(stores) => stores,
        Err(error) => {
            let is_damage = error.is_damage();
            let named = Failure::new(format!("node {}: {}", config.id, Failure::of(&error)));
            return damage_or(config, is_damage, named).map(Err);
        }
    };
    let (machine, state) = KvMachine::new();
    let machine = Box::new(Sessions::new(machine));
    let meter = machine.meter();
    let mut builder = Node::builder_boxed(config.id, stores, transport, machine)
        .session_meter(meter)
        .cluster(ClusterId::from_name(&config.cluster))
        .config(config.raft.tuning.clone())
        .recovery_epoch(epoch.max(RecoveryEpoch::new(config.recovery_epoch)));
    if let Some(founders) = config.membership()? {
        builder = builder.initial_membership(founders);
    }
    match builder.start().await {
        Ok(node) => Ok(Ok((node, state))),
        Err(error) => {
            let failure = Failure::of(&error);
            let failure = Failure::new(format!("node {} cannot start: {failure}", config.id));
            damage_or(config, error.is_damage(), failure).map(Err)
        }
    }
}

/// Returns the description of the damage if the node repairs itself, and otherwise the failure.
fn damage_or(config: &ServerConfig, is_damage: bool, failure: Failure) -> Result<String, Failure> {
    match is_damage && config.repairs_itself() {
        true => Ok(failure.to_string()),
        false => Err(failure),
    }
}

async fn rebuild(config: &ServerConfig, reason: &str) -> Result<(), Failure> {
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

/// Warns of settings that are risky.
fn warn_of(config: &ServerConfig) {
    let id = config.id;
    if !config.raft.store.is_durable() {
        tracing::warn!("node {id} keeps its log in memory: a restart loses its entries and votes");
    }
    if !config.raft.transport.is_secure() {
        let unused = match config.raft.tls {
            Some(_) => ", and [raft.tls] is not used",
            None => "",
        };
        tracing::warn!(
            "node {id} talks to its peers in plain text (transport = \"{}\"){unused}: anyone with access to \
             the network can read and forge its messages",
            config.raft.transport
        );
    }
}
