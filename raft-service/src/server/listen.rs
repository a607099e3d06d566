//! The HTTP server of a node: the application's routes, and the admin API.

use std::sync::Arc;

use axum::Router;
use raft_admin::http::{Credentials, HttpLimits, HttpServer};
use raft_admin::server::{Access, AdminOptions, CurrentAccess, host_router, router};
use raft_core::host::Host;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::guard::guard_host;
use super::process::{READY, STOPPING, connections_max, notify};
use crate::config::ServiceConfig;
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
    assemble(parts, config, credentials, |options, access| {
        // Only a node that was given no founders asks.
        let options = options.fence(replica.fence()).join(config.joins_at());
        let admin = router(replica.node().clone(), (parts.admin)(options));
        let routes = replica.guard_with(routes, access, Arc::clone(&parts.permission));
        routes.nest("/raft", admin)
    })
}

/// The API of a host, with the `routes` of its application.
pub(super) fn host_api(
    parts: &Parts,
    config: &ServiceConfig,
    credentials: Option<Arc<Credentials>>,
    host: &Host,
    routes: Router,
) -> Api {
    assemble(parts, config, credentials, |options, access| {
        let admin = host_router(host.clone(), (parts.admin)(options));
        let permission = Arc::clone(&parts.permission);
        guard_host(routes, host.config().entry_bytes_max, access, permission).nest("/raft", admin)
    })
}

/// `routes` gets the options of the admin API, and the rule for the application's routes.
fn assemble(
    parts: &Parts,
    config: &ServiceConfig,
    credentials: Option<Arc<Credentials>>,
    routes: impl FnOnce(AdminOptions, Option<Access>) -> Router,
) -> Api {
    let admin = |url: String| format!("{url}/raft");
    let live = LiveSettings::of(parts, config);
    let access = Access::Current(live.access.clone());
    let options = AdminOptions::new(access.clone())
        .cluster_name(&config.cluster)
        .version(parts.version.unwrap_or(env!("CARGO_PKG_VERSION")))
        .others(config.other_urls().map(admin))
        .url(admin(config.own_url()))
        .credentials(credentials.clone())
        .backups(config.backup.clone())
        .autopilot(config.autopilot.clone());
    let access = (!config.open || parts.access.is_some()).then_some(access);
    Api {
        credentials: credentials.filter(|_| config.https),
        live,
        routes: routes(options, access),
    }
}

impl Api {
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
