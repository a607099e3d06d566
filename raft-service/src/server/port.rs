//! Serves the routes of one start on the HTTP port, or hands them to the application that owns the port.

use std::sync::Arc;

use axum::Router;
use raft_admin::failure::{Failure, OrFail};
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::http::Api;
use super::process::{READY, STOPPING, notify};
use crate::config::ServiceConfig;
use crate::group::ServiceLink;

/// The owner of the HTTP port.
pub(super) enum PortOwner {
    Service,
    /// An embedding application. It gets the routes of each start through this channel.
    Application(watch::Sender<Option<Serving>>),
}

/// How clients reach the routes of one start.
pub(super) enum Port<'a> {
    Bound(TcpListener),
    OfApplication(&'a watch::Sender<Option<Serving>>),
}

/// What one start offers to clients, and to an embedding application.
#[derive(Clone)]
pub(super) struct Serving {
    pub(super) config: Arc<ServiceConfig>,
    pub(super) api: Api,
    pub(super) routes: Router,
    /// `None` if the application has no typed handle.
    pub(super) link: Option<Arc<ServiceLink>>,
}

impl PortOwner {
    pub(super) async fn open(&self, config: &ServiceConfig) -> Result<Port<'_>, Failure> {
        match self {
            Self::Service => {
                let bound = TcpListener::bind(config.http.as_str()).await;
                let listener =
                    bound.or_fail(|| format!("cannot listen for clients on {}", config.http))?;
                if let Ok(address) = listener.local_addr() {
                    config.http.log_binding("clients", address);
                }
                Ok(Port::Bound(listener))
            }
            Self::Application(publish) => Ok(Port::OfApplication(publish)),
        }
    }
}

impl Port<'_> {
    /// Serves clients until `stop` is ready.
    pub(super) async fn serve(self, serving: Serving, stop: impl Future<Output = ()>) {
        match self {
            Self::Bound(listener) => {
                let stop = async {
                    notify(READY);
                    stop.await;
                    notify(STOPPING);
                };
                let server = serving.api.http_server(listener);
                server.serve(serving.routes, stop).await;
            }
            Self::OfApplication(publish) => {
                publish.send_replace(Some(serving));
                stop.await;
                publish.send_replace(None);
            }
        }
    }
}
