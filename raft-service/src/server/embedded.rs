//! [`Embedded`]: runs a service inside an application that has its own `main`, HTTP server and signal handling.
//!
//! The server's loop runs in a background task, and publishes the routes of each start. The router that the application
//! mounts passes each request to the current ones.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use raft_admin::failure::Failure;
use raft_admin::reload::Reloaded;
use raft_admin::server::Problem;
use raft_base::erased::boxed;
use raft_http::{HttpServer, PeerProof, PeerRoute};
use serde::de::DeserializeOwned;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};
use tower_service::Service as _;

use super::http::Api;
use super::port::{PortOwner, Serving};
use super::reload::{ReloadReply, Reloads};
use super::run::Runtime;
use crate::boxed::Boxed;
use crate::config::ServiceConfig;
use crate::group::ServiceLink;
use crate::service::untyped::Application;
use crate::service::{Service, ServiceParts};

/// A service that runs in the background of your application. See [`Service::start`].
///
/// If it is dropped, the service stops as after [`Embedded::shutdown`], and nobody waits for that.
#[must_use = "the service stops when this is dropped"]
pub struct Embedded {
    config: Arc<ServiceConfig>,
    api: Api,
    is_host: bool,
    serving: watch::Receiver<Option<Serving>>,
    reloads: mpsc::Sender<ReloadReply>,
    stop: watch::Sender<()>,
    ended: watch::Receiver<Option<Result<(), String>>>,
}

impl<A: DeserializeOwned + Send + Sync + 'static> Service<A> {
    /// Starts the service within your application, and returns when its node or host runs.
    ///
    /// It takes backups, repairs itself and joins its cluster as with [`Service::run`], and raises the limit of open files. It
    /// leaves the command line, the log, the signals and the HTTP port to you. Serve [`Embedded::router`] at the address `http`
    /// of the file, because the other nodes and `raftctl` call it there.
    ///
    /// ```no_run
    /// use std::error::Error;
    ///
    /// use axum::{Json, Router, extract::State, routing::get, routing::post};
    /// use raft_service::{EntryMeta, Group, IdempotencyKey, Problem, Replicated, Service};
    /// use tokio::net::TcpListener;
    ///
    /// #[derive(Default, serde::Serialize, serde::Deserialize)]
    /// struct Tickets(u64);
    ///
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// enum Command {
    ///     Draw,
    /// }
    ///
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// enum Response {
    ///     Drawn(u64),
    /// }
    ///
    /// impl Replicated for Tickets {
    ///     type Command = Command;
    ///     type Response = Response;
    ///
    ///     fn apply(&mut self, _: EntryMeta, command: Command) -> Response {
    ///         match command {
    ///             Command::Draw => self.0 += 1,
    ///         }
    ///         Response::Drawn(self.0)
    ///     }
    /// }
    ///
    /// async fn draw(tickets: State<Group<Tickets>>, key: IdempotencyKey) -> Result<Json<u64>, Problem> {
    ///     let Response::Drawn(number) = tickets.execute_keyed(key, Command::Draw).await?;
    ///     Ok(Json(number))
    /// }
    ///
    /// #[tokio::main]
    /// async fn main() -> Result<(), Box<dyn Error>> {
    ///     let tickets = Group::in_memory(Tickets::default);
    ///     let routes = Router::new().route("/tickets", post(draw)).with_state(tickets.clone());
    ///     let raft = Service::one_group("tickets", tickets, routes).start("raft.toml").await?;
    ///
    ///     let app = Router::new().route("/", get("Welcome")).merge(raft.router());
    ///     let listener = TcpListener::bind(raft.config().http.as_str()).await?;
    ///     let stop = async {
    ///         tokio::select! {
    ///             _ = tokio::signal::ctrl_c() => {}
    ///             _ = raft.stopped() => {}
    ///         }
    ///     };
    ///     raft.http_server(listener).serve(app, stop).await;
    ///     Ok(raft.shutdown().await?)
    /// }
    /// ```
    ///
    /// # Errors
    /// [`Failure`] if the file is invalid, or the node cannot start.
    pub async fn start(self, path: impl Into<PathBuf>) -> Result<Embedded, Failure> {
        let application = Application::of(&self.open);
        Embedded::start(self.parts, application, path.into()).await
    }
}

impl Embedded {
    fn start(
        parts: ServiceParts,
        application: Application<'static>,
        path: PathBuf,
    ) -> Boxed<'static, Result<Self, Failure>> {
        let is_host = application.is_host();
        let (publish, mut serving) = watch::channel(None);
        let (reloads, asked) = mpsc::channel(1);
        let (stop, mut told) = watch::channel(());
        let (end, ended) = watch::channel(None);

        tokio::spawn(boxed(async move {
            // Also ready when the handle is dropped.
            let told_to_stop = async { drop(told.changed().await) };
            let port_owner = PortOwner::Application(publish);
            let runtime = Runtime {
                parts: &parts,
                application,
            };
            let served = runtime.supervise(&path, port_owner, Reloads::Calls(asked), told_to_stop);
            let served = Box::pin(served).await;
            if let Err(failure) = &served {
                tracing::error!("the service has stopped: {failure}");
            }
            end.send_replace(Some(served.map_err(|failure| failure.to_string())));
        }));

        Box::pin(async move {
            let first = serving
                .wait_for(Option::is_some)
                .await
                .map(|serving| serving.clone());
            let Ok(Some(Serving { config, api, .. })) = first else {
                result_of(ended).await?;
                return Err(Failure::new(
                    "the application has stopped the node during its start",
                ));
            };

            Ok(Self {
                config,
                api,
                is_host,
                serving,
                reloads,
                stop,
                ended,
            })
        })
    }

    /// The service's routes, with their permission checks and forwarding, and the admin API below `/raft`.
    ///
    /// Merge them into the root of your own router. They become its fallback, so put any fallback of your own into the
    /// service's routes. They respond with 503 while the node restarts, and after it has stopped. Your other routes get
    /// no permission checks and no forwarding.
    ///
    /// The permissions need the address or the certificate of each client. [`Embedded::http_server`] gives both.
    /// `axum::serve` gives the address with `into_make_service_with_connect_info::<SocketAddr>()`. With the feature `grpc`, so does tonic's
    /// `Server` without TLS, which needs `accept_http1(true)` for the admin API. If the cluster has a secret, only
    /// [`Embedded::http_server`] will do, because the nodes call the admin API with TLS.
    ///
    /// If the transport `grpc` shares the HTTP port, its calls are among these routes. A server of your own must then take HTTP/2,
    /// put no timeout or body limit around them, and run until [`Embedded::shutdown`] has returned.
    ///
    /// On such a server, **load can cause elections**. Heartbeats wait behind busy handlers on its runtime. Behind a proxy that
    /// puts all calls on one connection, they also wait behind uploads that fill its flow-control window. So use
    /// [`Embedded::http_server`], which prevents both, or give Raft a port of its own with `raft.listen`.
    pub fn router(&self) -> Router {
        Router::new()
            .fallback(respond)
            .with_state((self.serving.clone(), self.api.peers.clone()))
    }

    /// An HTTP server that follows the configuration's `https`, secret and `[limits]`. With a different server, you
    /// must provide those yourself.
    ///
    /// If the transport `grpc` shares the port, the server's stop begins with a transfer of the leaderships. The connections of the other
    /// nodes then stay open until the service stops.
    pub fn http_server(&self, listener: TcpListener) -> HttpServer {
        self.api.http_server(listener)
    }

    /// The configuration with which the service has started.
    pub fn config(&self) -> &ServiceConfig {
        &self.config
    }

    /// Reads the file again, and uses the settings that may change while the service runs, as [`Service::run`] does at SIGHUP.
    /// It reads the secret's file too. If that one is unusable, the node logs why, and keeps its secret.
    ///
    /// # Errors
    /// [`Failure`] if the file is invalid; the former settings then stay. Also if the node stops meanwhile.
    pub async fn reload(&self) -> Result<Reloaded, Failure> {
        let (reply, answer) = oneshot::channel();
        // If the service has stopped, the reply is dropped.
        drop(self.reloads.send(reply).await);
        let stopped =
            |_| Failure::new("the node has stopped, and reads the file at its next start");
        answer.await.map_err(stopped)?
    }

    /// Waits until the service has stopped permanently. Watch it, and end your application after an error.
    ///
    /// # Errors
    /// [`Failure`] if the node has stopped because it could not continue safely, and cannot repair itself.
    pub async fn stopped(&self) -> Result<(), Failure> {
        result_of(self.ended.clone()).await
    }

    /// Transfers the leaderships, and returns when the stores are closed. Finish your requests first.
    ///
    /// # Errors
    /// As [`Embedded::stopped`].
    pub async fn shutdown(&self) -> Result<(), Failure> {
        self.stop.send_replace(());
        self.stopped().await
    }

    /// The reason why the service has stopped by itself, if it has.
    pub(crate) fn failure(&self) -> Option<Failure> {
        let ended = self.ended.borrow().clone()?;
        ended.err().map(Failure::new)
    }

    pub(crate) fn is_host(&self) -> bool {
        self.is_host
    }

    /// `None` while the node restarts, and if the application has no typed handle.
    pub(crate) fn link(&self) -> Option<Arc<ServiceLink>> {
        self.serving.borrow().as_ref()?.link.clone()
    }
}

impl fmt::Debug for Embedded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Embedded")
            .field("id", &self.config.id)
            .finish_non_exhaustive()
    }
}

async fn respond(
    State((serving, peers)): State<(watch::Receiver<Option<Serving>>, PeerRoute)>,
    request: Request,
) -> Response {
    #[cfg(feature = "grpc")]
    let request = with_address_from_tonic(request);

    // Raft's own calls on a shared port. The built-in server handles them earlier, so only an application's own server
    // gets here.
    if let Some(answer) = peers.at(request.uri().path()) {
        return answer(request, PeerProof::default());
    }

    let routes = serving
        .borrow()
        .as_ref()
        .map(|serving| serving.routes.clone());
    match routes {
        Some(mut routes) => routes.call(request).await.into_response(),
        None => {
            Problem::unavailable(&"the node does not run: ask a different node").into_response()
        }
    }
}

/// tonic's server has a type of its own for the client's address, and the permissions read that of axum.
#[cfg(feature = "grpc")]
fn with_address_from_tonic(mut request: Request) -> Request {
    use axum::extract::ConnectInfo;
    use tonic::transport::server::TcpConnectInfo;

    let extensions = request.extensions_mut();
    if let Some(address) = extensions.get().and_then(TcpConnectInfo::remote_addr) {
        extensions.get_or_insert(ConnectInfo(address));
    }
    request
}

async fn result_of(mut ended: watch::Receiver<Option<Result<(), String>>>) -> Result<(), Failure> {
    match ended.wait_for(Option::is_some).await.as_deref() {
        Ok(Some(result)) => result.clone().map_err(Failure::new),
        Ok(None) | Err(_) => Err(Failure::new(
            "the service has panicked, or its runtime has stopped",
        )),
    }
}
