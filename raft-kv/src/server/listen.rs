//! The HTTP server of a node: the keys, and the admin API.

use std::sync::Arc;

use axum::Router;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::http::{Credentials, HttpLimits, HttpServer};
use raft_admin::server::{Access, AdminOptions, CurrentAccess, router};
use raft_core::node::Node;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::process::{READY, STOPPING, connections_max, notify};
use super::service::Service;
use crate::config::ServerConfig;
use crate::kv::SharedState;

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
    fn of(config: &ServerConfig) -> Self {
        Self {
            access: CurrentAccess::new(config.client_access()),
            limits: watch::Sender::new(limits(config)),
        }
    }

    /// Takes the settings of this configuration.
    pub(super) fn set(&self, config: &ServerConfig) {
        self.access.set(config.client_access());
        self.limits.send_replace(limits(config));
    }
}

fn limits(config: &ServerConfig) -> HttpLimits {
    let mut limits = config.limits.clone();
    limits.connections_max = connections_max(limits.connections_max);
    limits
}

/// The API of a node.
///
/// # Errors
/// [`Failure`] if the certificate cannot be used.
pub(super) fn api(config: &ServerConfig, node: &Node, state: SharedState) -> Result<Api, Failure> {
    let files = config.certificate_files().cloned();
    let credentials = files.map(Credentials::load).transpose();
    let credentials = credentials.or_fail(|| "cannot use the certificate".into())?;
    let admin = |url: String| format!("{url}/raft");
    let live = LiveSettings::of(config);
    let access = Access::Current(live.access.clone());
    let options = AdminOptions::new(access.clone())
        .cluster_name(&config.cluster)
        .others(config.other_urls().map(admin))
        .url(admin(config.own_url()))
        .credentials(credentials.clone())
        .autopilot(config.autopilot.clone())
        // Only a node that was given no founders asks.
        .join(config.backends().network.advertise);
    let access = (!config.open).then_some(access);
    let routes = Service::new(node.clone(), state)
        .router(access)
        .nest("/raft", router(node.clone(), options));
    Ok(Api {
        credentials: credentials.filter(|_| config.https),
        live,
        routes,
    })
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
