//! Runs one node, with the application's routes and the admin API.

use std::error::Error;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::routing::{get, post};
use raft_admin::http::HttpServer;
use raft_admin::server::{Access, AdminOptions, Fence, Problem, Right, router};
use raft_backends::{BackendConfig, read_toml};
use raft_core::id::ClusterId;
use raft_core::sessions::Sessions;
use raft_core::{Membership, ReadMode, TypedAdapter, TypedNode};
use tokio::net::TcpListener;

use crate::state::{Command, Response, Tally};

const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    cluster: String,
    id: u64,
    http: String,
    admin_urls: Vec<String>,
    initial_members: Option<Vec<(u64, String)>>,
    raft: BackendConfig,
}

#[derive(Clone)]
struct App {
    node: TypedNode<Sessions<TypedAdapter<Tally>>>,
    tally: Tally,
    /// Closes if a recovery has continued the cluster without this node.
    fence: Fence,
}

/// Serves until SIGINT or SIGTERM, or until the node stops with an error.
pub(crate) async fn serve(file: &str) -> Result<(), Box<dyn Error>> {
    let settings: Settings = read_toml(file)?;
    let signal = raft_admin::signals::stop_signal()?;
    let listener = TcpListener::bind(&settings.http).await;
    let listener = listener.map_err(|error| format!("http = {}: {error}", settings.http))?;
    let app = start(&settings).await?;

    let access = Access::Loopback;
    let options = AdminOptions::new(access.clone())
        .cluster_name(settings.cluster)
        .url(format!("http://{}/raft", settings.http))
        .others(settings.admin_urls)
        .fence(app.fence.clone());
    let routes = Router::new()
        .route("/add/{amount}/key/{key}", post(add))
        .route("/sum", get(sum))
        .with_state(app.clone());
    let routes = access.guard(routes, Right::Write);
    let routes = routes.nest("/raft", router((*app.node).clone(), options));

    let stop = async {
        tokio::select! {
            () = signal => {}
            _ = app.node.stopped() => {}
        }
    };
    HttpServer::new(listener).serve(routes, stop).await;
    Ok(app.node.shutdown().await?)
}

async fn start(settings: &Settings) -> Result<App, Box<dyn Error>> {
    let stores = settings.raft.open_stores()?;
    let transport = settings.raft.bind_transport()?;
    let (tally, fence) = (Tally::default(), Fence::default());
    let machine = Sessions::new(TypedAdapter(tally.clone()));

    let mut builder = TypedNode::builder_boxed(settings.id, stores, transport, machine)
        .cluster(ClusterId::from_name(&settings.cluster))
        .config(settings.raft.tuning.clone());
    if let Some(members) = settings.initial_members.clone() {
        builder = builder.initial_membership(Membership::of_voters(members)?);
    }
    let node = builder.start().await?;
    Ok(App { node, tally, fence })
}

/// Sets the data of a stopped node aside. At its next start, the node gets that of the others.
pub(crate) fn repair(file: &str) -> Result<(), Box<dyn Error>> {
    let settings: Settings = read_toml(file)?;
    settings.raft.store_config().rebuild("`tally repair`")?;
    Ok(())
}

/// Works on any node. A request with the same key gets the first response, and adds nothing.
async fn add(app: State<App>, Path((amount, key)): Path<(u64, u128)>) -> Result<String, Problem> {
    app.fence.check()?;
    let command = Command::Add(amount);
    let Response::Sum(sum) = app.node.execute_named(key, &command, TIMEOUT).await?;
    Ok(format!("{sum}\n"))
}

/// Works on any node, and sees every write that was acknowledged before the request.
async fn sum(app: State<App>) -> Result<String, Problem> {
    app.node.read_barrier(ReadMode::Linearizable).await?;
    Ok(format!("{}\n", app.tally.sum()))
}
