//! The HTTP server of a node: the application's routes, and the admin API.

use std::sync::Arc;

use axum::Router;
use raft_admin::http::{Credentials, HttpLimits, HttpServer};
use raft_admin::server::{Access, AdminOptions, CurrentAccess, HostAdmin, router};
use raft_core::membership::Membership;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::guard::guard_host;
use super::process::{READY, STOPPING, connections_max, notify};
use super::tuning::Tuning;
use crate::config::ServiceConfig;
use crate::host::Replicas;
use crate::replica::Replica;
use crate::service::Parts;

/// The API, ready to be served.
pub(super) struct Api {
    /// For HTTPS.
    credentials: Option<Arc<Credentials>>,
    live: LiveSettings,
    routes: Router,
}

/// The settings of the API that may change while it is served. A clone is another handle to the same settings.
#[derive(Clone)]
pub(super) struct LiveSettings {
    access: CurrentAccess,
    limits: watch::Sender<HttpLimits>,
}

impl LiveSettings {
    fn of(parts: &Parts, config: &ServiceConfig) -> Self {
        Self {
            access: CurrentAccess::new(access(parts, config)),
            limits: watch::Sender::new(limits(config)),
        }
    }

    /// Takes the settings of this configuration.
    pub(super) fn set(&self, parts: &Parts, config: &ServiceConfig) {
        self.access.set(access(parts, config));
        self.limits.send_replace(limits(config));
    }
}

fn access(parts: &Parts, config: &ServiceConfig) -> Access {
    match &parts.access {
        Some(rule) => rule(config),
        None => config.client_access(),
    }
}

fn limits(config: &ServiceConfig) -> HttpLimits {
    let mut limits = config.limits.clone();
    limits.connections_max = connections_max(limits.connections_max);
    limits
}

/// The API of a node, with the `routes` of its application.
pub(super) fn api(
    parts: &Parts,
    config: &ServiceConfig,
    credentials: Option<Arc<Credentials>>,
    replica: &Replica,
    routes: Router,
) -> Api {
    let (live, options, access) = settings(parts, config, credentials.clone());
    // Only a node that was given no founders asks.
    let options = options.fence(replica.fence()).join(config.joins_at());
    let admin = router(replica.node().clone(), (parts.admin)(options));
    let routes = replica.guard_with(routes, access, Arc::clone(&parts.permission));
    Api::new(config, credentials, live, routes.nest("/raft", admin))
}

/// The API of a host, and the handle that the `routes` of its application have got.
pub(super) fn host_api(
    parts: &Parts,
    config: &ServiceConfig,
    credentials: Option<Arc<Credentials>>,
    tuning: &Arc<Tuning>,
    routes: Box<dyn FnOnce(Replicas) -> Router + Send>,
) -> (Api, Replicas) {
    let (live, options, access) = settings(parts, config, credentials.clone());
    let host = tuning.host().clone();
    let admin = HostAdmin::new(host.clone(), (parts.admin)(options));
    let replicas = Replicas::new(host, admin, listed(config), parts.sessions);
    let routes = routes(replicas.clone());
    let routes = guard_host(routes, (&replicas, Arc::clone(tuning)), access, parts);
    let routes = routes.nest("/raft", replicas.admin().router());
    (Api::new(config, credentials, live, routes), replicas)
}

/// The hosts of the file as voters. A file may list more hosts than a group can have, so the error is for later.
fn listed(config: &ServiceConfig) -> Result<Membership, String> {
    let others = (config.peers.iter()).filter(|(name, _)| name.0 != config.id);
    let others = others.map(|(name, peer)| (name.0, peer.raft.to_string()));
    let own = (config.id, config.backends().network.advertise);
    Membership::of_voters(others.chain([own])).map_err(|error| error.to_string())
}

/// Also returns the options of the admin API, and the rule for the application's routes.
fn settings(
    parts: &Parts,
    config: &ServiceConfig,
    credentials: Option<Arc<Credentials>>,
) -> (LiveSettings, AdminOptions, Option<Access>) {
    let admin = |url: String| format!("{url}/raft");
    let live = LiveSettings::of(parts, config);
    let access = Access::Current(live.access.clone());
    let options = AdminOptions::new(access.clone())
        .cluster_name(&config.cluster)
        .version(parts.version.unwrap_or(env!("CARGO_PKG_VERSION")))
        .others(config.other_urls().map(admin))
        .url(admin(config.own_url()))
        .credentials(credentials)
        .backups(config.backup.clone())
        .autopilot(config.autopilot.clone());
    let access = (!config.open || parts.access.is_some()).then_some(access);
    (live, options, access)
}

impl Api {
    fn new(
        config: &ServiceConfig,
        credentials: Option<Arc<Credentials>>,
        live: LiveSettings,
        routes: Router,
    ) -> Self {
        Self {
            credentials: credentials.filter(|_| config.https),
            live,
            routes,
        }
    }

    /// The settings that may change from now on.
    pub(super) fn live_settings(&self) -> LiveSettings {
        self.live.clone()
    }

    /// Serves clients until `stop` is ready.
    pub(super) async fn serve(self, listener: TcpListener, stop: impl Future<Output = ()>) {
        let limits = self.live.limits.subscribe();
        let mut server = HttpServer::new(listener).current_limits(limits);
        if let Some(credentials) = self.credentials {
            server = server.tls(credentials);
        }
        let stop = async {
            notify(READY);
            stop.await;
            notify(STOPPING);
        };
        server.serve(self.routes, stop).await;
    }
}
