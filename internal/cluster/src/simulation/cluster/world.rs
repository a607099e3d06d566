//! The simulated servers, and a record of what their clients and their operator were told, which
//! the checks compare with the outcome.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use parking_lot::{Mutex, MutexGuard};
use raft_core::Config;
use raft_core::host::{Host, HostLimits};
use raft_core::internal::cluster::{Holding, HostLayer, ReplicaView};
use raft_core::internal::sim::start_without_threads;
use raft_core::memory::MemoryHostStores;
use tokio::task::AbortHandle;

use super::chance::Chance;
use super::histories::Histories;
use super::machine::Machines;
use super::network::{Network, Port};
use crate::autopilot::Autopilot;
use crate::cluster::{Directory, DirectoryOptions, PlacementConfig};

pub(super) const SECOND: Duration = Duration::from_secs(1);

/// A clone is a handle to the same world.
#[derive(Clone)]
pub(super) struct World {
    pub(super) chance: Arc<Chance>,
    pub(super) network: Arc<Network>,
    state: Arc<Mutex<WorldState>>,
}

#[derive(Default)]
pub(super) struct WorldState {
    /// The servers, running or not, except those that are permanently lost.
    pub(super) servers: BTreeMap<u64, Server>,
    last_id: u64,
    /// Host N is in zone N modulo this. With 0 there are no zones.
    pub(super) zones: u64,
    pub(super) autopilot: Autopilot,
    /// The hosts' election timeout. `None` means one second.
    pub(super) election_timeout: Option<Duration>,
    /// The group that callers were given for each name.
    pub(super) names: BTreeMap<String, u64>,
    /// The acknowledged writes of each group that a caller was given.
    pub(super) writes: BTreeMap<u64, BTreeSet<u64>>,
    /// The groups that the operator has tried to destroy, or has given up.
    pub(super) doomed: BTreeSet<u64>,
    /// The `doomed` groups that were live when the operator tried to destroy them. The operator
    /// does not clean up after these, so the cluster must settle each one by itself.
    pub(super) destructions: BTreeSet<u64>,
    pub(super) histories: Histories,
    /// For each pinned group, the voters that the operator has not asked to move.
    pub(super) pinned: BTreeMap<u64, Vec<u64>>,
    /// The first violation of a guarantee that a client has seen.
    pub(super) violation: Option<String>,
    events: Vec<&'static str>,
}

#[derive(Default)]
pub(super) struct Server {
    pub(super) address: String,
    pub(super) disk: MemoryHostStores,
    pub(super) machines: Machines,
    pub(super) limits: HostLimits,
    pub(super) placement: PlacementConfig,
    /// The hosts that its configuration lists as peers. `None` means all that exist when it starts.
    pub(super) listed: Option<Vec<u64>>,
    /// The addresses in the `join` key of its configuration. If there are any, `listed` is ignored.
    pub(super) join: Vec<String>,
    /// Whether it runs an old program, which has no directory.
    pub(super) is_old: bool,
    process: Option<(Host, AbortHandle)>,
}

/// Runs `body` in a new world. If it panics, prints the replicas and the log of the run.
pub(super) fn simulate<T>(seed: u64, body: impl AsyncFnOnce(&World) -> T) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build();

    runtime.unwrap().block_on(async {
        let chance = Arc::new(Chance::new(seed));
        let world = World {
            network: Arc::new(Network::new(chance.number())),
            chance,
            state: Arc::default(),
        };

        let outcome = AssertUnwindSafe(Box::pin(body(&world)))
            .catch_unwind()
            .await;
        if outcome.is_err() {
            world.print_replicas().await;
        }

        // Crash every host, to break the reference cycle between the network and the processes.
        world.ids().into_iter().for_each(|id| world.crash(id));
        outcome.unwrap_or_else(|panic| {
            println!(
                "{}\nseed {seed} fails at {:.1?}\n",
                world.network.state().told.join("\n"),
                world.elapsed()
            );
            resume_unwind(panic)
        })
    })
}

impl World {
    pub(super) fn state(&self) -> MutexGuard<'_, WorldState> {
        self.state.lock()
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.network.began.elapsed()
    }

    /// Counts an event, and adds it to the log of the run.
    pub(super) fn note(&self, event: &'static str, detail: impl std::fmt::Debug) {
        self.count(event);
        self.network
            .state()
            .told
            .push(format!("{:.1?} {event} {detail:?}", self.elapsed()));
    }

    pub(super) fn count(&self, event: &'static str) {
        self.state().events.push(event);
    }

    pub(super) fn events(&self) -> Vec<&'static str> {
        self.state().events.clone()
    }

    pub(super) fn ids(&self) -> Vec<u64> {
        self.state().servers.keys().copied().collect()
    }

    pub(super) fn server<T>(&self, id: u64, work: impl FnOnce(&mut Server) -> T) -> T {
        work(self.state().servers.get_mut(&id).unwrap())
    }

    pub(super) fn address(&self, id: u64) -> String {
        self.server(id, |it| it.address.clone())
    }

    /// The running host with this id. `None` if it is down.
    pub(super) fn host(&self, id: u64) -> Option<Host> {
        Some(self.state().servers.get(&id)?.process.as_ref()?.0.clone())
    }

    pub(super) fn directory(&self, id: u64) -> Option<Directory> {
        self.network.state().listeners.get(&id)?.directory.clone()
    }

    pub(super) fn any_directory(&self) -> Option<Directory> {
        self.chance
            .pick(self.ids().into_iter().filter_map(|id| self.directory(id)))
    }

    /// All replicas of the running hosts, including those of directories.
    pub(super) async fn replicas(&self) -> Vec<(u64, ReplicaView)> {
        let mut all = Vec::new();
        for host in self.ids().into_iter().filter_map(|id| self.host(id)) {
            let layer = HostLayer::new(host.clone());
            let groups = layer.catalog(None, usize::MAX).await.unwrap();
            for holding in layer.holdings(groups).await.unwrap() {
                if let Holding::Replica(view) = holding {
                    all.push((host.id().get(), view));
                }
            }
        }
        all
    }

    async fn print_replicas(&self) {
        for (host, replica) in self.replicas().await {
            let id = replica.info.id;
            let record = self.directory(host).and_then(|it| it.cached(id));
            println!("group {id} on host {host}: {replica:?}, with the record {record:?}");
        }
    }

    /// Returns the id of a new server, which does not run yet.
    pub(super) fn add_server(&self) -> u64 {
        let mut state = self.state();
        state.last_id += 1;
        let id = state.last_id;
        let mut server = Server {
            address: format!("host-{id}"),
            ..Server::default()
        };
        server.placement.zone = id
            .checked_rem(state.zones)
            .map(|it| format!("zone-{it}"))
            .unwrap_or_default();
        server.limits.catch_ups_max = 4;
        state.servers.insert(id, server);
        id
    }

    /// Starts a host, unless it is already running.
    pub(super) fn start(&self, id: u64) {
        if self.host(id).is_some() {
            return;
        }

        let mut listed = self
            .server(id, |it| it.listed.clone())
            .unwrap_or_else(|| self.ids());
        let join = self.server(id, |it| it.join.clone());
        listed.retain(|it| *it != id && join.is_empty());
        let port = Port {
            network: Arc::clone(&self.network),
            id,
            boot: self.chance.number(),
            address: self.address(id),
            configured: listed
                .iter()
                .map(|it| self.address(*it))
                .chain(join)
                .collect(),
        };

        let autopilot = self.state().autopilot.clone();
        let config = config(self.state().election_timeout.unwrap_or(SECOND));
        self.server(id, |server| {
            let options = DirectoryOptions::new(&port.address)
                .peers(listed.into_iter().zip(&port.configured))
                .only_joins(!server.join.is_empty())
                .placement(server.placement.clone());
            let builder = Host::builder(
                id,
                server.disk.open(),
                port.clone(),
                server.machines.clone(),
            );
            let builder = builder.config(config).limits(server.limits.clone());
            let (host, task) = start_without_threads(options.install(builder), port.boot).unwrap();

            let directory = (!server.is_old)
                .then(|| Directory::start(host.clone(), options, autopilot, Box::new(port)));
            self.network
                .state()
                .listeners
                .get_mut(&id)
                .unwrap()
                .directory = directory;
            server.process = Some((host, task));
        });
    }

    pub(super) fn start_all(&self) {
        self.ids().into_iter().for_each(|id| self.start(id));
    }

    pub(super) fn crash(&self, id: u64) {
        self.network.state().listeners.remove(&id);
        self.server(id, |server| {
            if let Some((_, task)) = server.process.take() {
                task.abort();
            }
            server.disk.crash();
        });
    }

    /// Crashes a host, applies `change` to its server, and starts it again.
    pub(super) fn restart(&self, id: u64, change: impl FnOnce(&mut Server)) {
        self.crash(id);
        self.server(id, change);
        self.start(id);
    }

    pub(super) fn wipe(&self, id: u64) {
        self.restart(id, |it| it.disk = MemoryHostStores::new());
    }

    /// Crashes a host, and removes its server permanently.
    pub(super) fn lose(&self, id: u64) {
        self.crash(id);
        self.state().servers.remove(&id);
    }

    /// Cuts these hosts off from all others, in both directions.
    pub(super) fn isolate(&self, side: &[u64]) {
        for other in self.ids().into_iter().filter(|it| !side.contains(it)) {
            let both_ways = side.iter().flat_map(|id| [(*id, other), (other, *id)]);
            self.network.state().cuts.extend(both_ways);
        }
    }

    pub(super) fn heal(&self) {
        self.network.state().cuts.clear();
    }
}

/// The hosts' Raft settings. They keep the logs short, so that moves need snapshots.
fn config(election_timeout: Duration) -> Config {
    let mut config = Config::default();
    config.election_timeout = election_timeout;
    config.heartbeat_interval = election_timeout / 6;
    config.disk_stall_timeout = 10 * election_timeout;
    config.spin_timeout = Duration::ZERO;
    config.snapshot_entries = 16;
    config.trailing_entries = 8;
    config
}
