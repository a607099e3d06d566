//! [`TestCluster`]: starts, stops, upgrades and isolates the nodes of a service inside a test.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, fs};

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{Request, Response};
use raft_admin::failure::{Failure, OrFail};
use raft_backends::StoreKind;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use toml::{Table, Value};

use super::build::Build;
use super::http;
use super::site::Site;
use crate::group::{Group, Groups, ServiceLink};
use crate::server::Embedded;
use crate::state::TypedState;

/// A cluster of your service inside a `#[tokio::test]`, with one group or many. Its nodes have the IDs 1, 2 and so on.
///
/// ```no_run
/// # async fn example(service: fn() -> raft_service::Service) -> Result<(), raft_service::Failure> {
/// use raft_service::testing::{Build, TestCluster};
///
/// let mut cluster = TestCluster::start(3, &Build::new(service)).await?;
/// let first: u64 = cluster.post(1, "/tickets", &()).await?;
///
/// cluster.stop(1).await?;
/// let second: u64 = cluster.post(2, "/tickets", &()).await?;
/// assert_eq!(second, first + 1);
/// cluster.shutdown().await
/// # }
/// ```
///
/// Each node has a temporary data directory, and serves plain HTTP on 127.0.0.1 without authentication. Raft's messages travel in
/// memory. So the cluster replaces the [configuration](crate::Service::configuration), the transport
/// and the [access rule](crate::Service::access) of the service, and ignores its environment variables. It needs the feature `tcp`
/// or `tls`, a feature for a store, and a clock that is not paused.
/// The election timeout is 1 s, and every stop is orderly.
///
/// Every method that takes the ID of a node fails if the cluster has no such node.
#[must_use = "the nodes stop when this is dropped"]
pub struct TestCluster {
    running: BTreeMap<usize, RunningNode>,
    /// The build with which each node has last started.
    builds: BTreeMap<usize, Build>,
    site: Site,
}

struct RunningNode {
    service: Embedded,
    http: JoinHandle<()>,
    /// The HTTP server stops when this is dropped.
    serves: oneshot::Sender<()>,
}

impl TestCluster {
    /// Starts from 1 to 64 nodes or hosts, and [waits until they are healthy](Self::wait_until_healthy).
    ///
    /// # Errors
    /// [`Failure`] if a node does not start, or the cluster does not become healthy.
    pub async fn start(nodes: usize, build: &Build) -> Result<Self, Failure> {
        Self::start_with(nodes, build, "").await
    }

    /// As [`TestCluster::start`], with further keys for the [configuration](crate::ServiceConfig) of every node, as TOML:
    /// `"app.page_size = 10"`. The IDs, addresses and data directories cannot be changed. Relative paths lead into the cluster's
    /// temporary folder.
    ///
    /// # Errors
    /// As [`TestCluster::start`], and if `keys` are invalid.
    pub async fn start_with(nodes: usize, build: &Build, keys: &str) -> Result<Self, Failure> {
        if !(1..=NODES_MAX).contains(&nodes) {
            return Err(Failure::new(format!(
                "a test cluster has from 1 to {NODES_MAX} nodes, not {nodes}"
            )));
        }

        let mut cluster = Self {
            running: BTreeMap::new(),
            builds: (1..=nodes).map(|node| (node, build.clone())).collect(),
            site: Site::reserve(nodes)
                .or_fail(|| "cannot reserve ports and a temporary folder".into())?,
        };
        for node in 1..=nodes {
            write_config(&cluster.site, node, keys)?;
            cluster.deploy(node, build).await?;
        }

        cluster.wait_until_healthy().await?;
        Ok(cluster)
    }

    /// Stops a node in order, as SIGTERM does, and keeps its data. A node that is already stopped stays so.
    ///
    /// # Errors
    /// [`Failure`] with the reason if the node had failed, for example at a panic in `apply`. It is stopped then too.
    pub async fn stop(&mut self, node: usize) -> Result<(), Failure> {
        self.build_of(node)?;
        let Some(running) = self.running.remove(&node) else {
            return Ok(());
        };

        drop(running.serves);
        let served = running.http.await;
        running.service.shutdown().await?;
        served.or_fail(|| format!("the HTTP server of node {node} has failed"))
    }

    /// Stops a node if it runs, and starts it with the build that it last ran.
    ///
    /// # Errors
    /// As [`TestCluster::deploy`].
    pub async fn restart(&mut self, node: usize) -> Result<(), Failure> {
        let build = self.build_of(node)?.clone();
        self.deploy(node, &build).await
    }

    /// Stops a node if it runs, and starts `build` on its data: one step of a rolling upgrade or a rollback. This does not wait
    /// until the node has caught up.
    ///
    /// ```
    /// use raft_service::Failure;
    /// use raft_service::testing::{Build, TestCluster};
    ///
    /// async fn upgrade_and_roll_back(released: &Build, current: &Build) -> Result<(), Failure> {
    ///     let mut cluster = TestCluster::start(3, released).await?;
    ///     let mut last: u64 = cluster.post(1, "/tickets", &()).await?;
    ///
    ///     for build in [current, released] {
    ///         for node in 1..=3 {
    ///             cluster.deploy(node, build).await?;
    ///             cluster.wait_until_healthy().await?;
    ///
    ///             let ticket: u64 = cluster.post(node, "/tickets", &()).await?;
    ///             assert_eq!(ticket, last + 1);
    ///             last = ticket;
    ///         }
    ///     }
    ///     cluster.shutdown().await
    /// }
    /// ```
    ///
    /// # Errors
    /// As [`TestCluster::stop`], and if the build does not start, for example because it would misread the data. The node is
    /// then stopped.
    pub async fn deploy(&mut self, node: usize, build: &Build) -> Result<(), Failure> {
        self.stop(node).await?;

        let service = build
            .start(self.site.file(node), self.site.network.clone())
            .await?;
        let address = service.config().http.as_str();
        let listener = TcpListener::bind(address)
            .await
            .or_fail(|| format!("node {node} cannot listen on {address}"))?;

        let (serves, dropped) = oneshot::channel();
        let server = service.http_server(listener);
        let http = tokio::spawn(server.serve(service.router(), async { drop(dropped.await) }));

        self.builds.insert(node, build.clone());
        self.running.insert(
            node,
            RunningNode {
                service,
                http,
                serves,
            },
        );
        Ok(())
    }

    /// Stops a node if it runs, and deletes its data directory, as if its disk were lost. The others repair it after its next start.
    ///
    /// # Errors
    /// As [`TestCluster::stop`], and if the data cannot be deleted.
    pub async fn wipe(&mut self, node: usize) -> Result<(), Failure> {
        self.stop(node).await?;

        let directory = self.site.data_directory(node);
        if directory.exists() {
            fs::remove_dir_all(&directory)
                .or_fail(|| format!("cannot delete {}", directory.display()))?;
        }
        Ok(())
    }

    /// Drops all Raft messages to and from a node until [`TestCluster::heal`], also across restarts. HTTP still works, so a host can
    /// still forward a request for a group of which it has no replica.
    ///
    /// # Errors
    /// [`Failure`] if there is no such node.
    pub fn isolate(&self, node: usize) -> Result<(), Failure> {
        self.build_of(node)?;
        for other in self.builds.keys().filter(|other| **other != node) {
            self.site.network.cut(node as u64, *other as u64);
        }
        Ok(())
    }

    /// Ends the isolation of all nodes.
    pub fn heal(&self) {
        self.site.network.heal();
    }

    /// Asks each node once for the verdict that `raftctl status` shows.
    ///
    /// # Errors
    /// [`Failure`] with the first verdict that is not `healthy`, or with the reason why a node does not run.
    pub async fn check_health(&self) -> Result<(), Failure> {
        self.check_running()?;

        for (node, running) in &self.running {
            let url = self.url(*node)?;
            if running.service.is_host() {
                http::check_hosts(&url, *node as u64).await?;
            } else {
                http::check_group(&url).await?;
            }
        }
        Ok(())
    }

    /// Waits until every node finds the cluster healthy. Call it before you stop the next node.
    ///
    /// # Errors
    /// As [`TestCluster::check_health`]: after two minutes, or as soon as a node does not run.
    pub async fn wait_until_healthy(&self) -> Result<(), Failure> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let health = self.check_health().await;
            if health.is_ok() || Instant::now() >= deadline {
                return health;
            }

            self.check_running()?;
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Sends `GET` to a path of a node, and reads the response as JSON.
    ///
    /// # Errors
    /// As [`TestCluster::send`]. Also if the status is not a success or the body is not a `T`; the message then has the body.
    pub async fn get<T: DeserializeOwned>(&self, node: usize, path: &str) -> Result<T, Failure> {
        http::get(&self.url(node)?, path).await
    }

    /// Sends `POST` with a JSON body to a path of a node, and reads the response as JSON. An empty response is `()`.
    ///
    /// # Errors
    /// As [`TestCluster::get`].
    pub async fn post<T: DeserializeOwned>(
        &self,
        node: usize,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, Failure> {
        let invalid = || format!("cannot make the request to {path:?}");
        let json = serde_json::to_vec(body).or_fail(invalid)?;
        let request = Request::post(path)
            .header(CONTENT_TYPE, "application/json")
            .body(json)
            .or_fail(invalid)?;

        http::json_of(path, &self.send(node, request).await?)
    }

    /// Sends any request to a node, and returns the response whatever its status. Only the path and the query of the URI count.
    ///
    /// # Errors
    /// [`Failure`] if the node does not answer, or if the body is not text of at most 64 MiB.
    pub async fn send(
        &self,
        node: usize,
        request: Request<impl Into<Body>>,
    ) -> Result<Response<String>, Failure> {
        http::send(&self.url(node)?, request.map(Into::into)).await
    }

    /// The URL of a node for your own client, such as `http://127.0.0.1:40123`. It stays the same across restarts.
    ///
    /// # Errors
    /// [`Failure`] if there is no such node.
    pub fn url(&self, node: usize) -> Result<String, Failure> {
        self.build_of(node)?;
        let [_, http] = self.site.addresses(node);
        Ok(format!("http://{http}"))
    }

    /// The data directory of a node.
    ///
    /// # Errors
    /// [`Failure`] if there is no such node.
    pub fn data_directory(&self, node: usize) -> Result<PathBuf, Failure> {
        self.build_of(node)?;
        Ok(self.site.data_directory(node))
    }

    /// A handle to the group of a node, with a timeout of two minutes. It works until the node is stopped.
    ///
    /// # Errors
    /// [`Failure`] if the node does not run, or if its service has no `Group<S>`.
    pub fn group<S: TypedState>(&self, node: usize) -> Result<Group<S>, Failure> {
        let link = self.link::<Group<S>>(node)?;
        Ok(Group::of_link(link).with_timeout(TIMEOUT))
    }

    /// As [`TestCluster::group`], for a service with many groups.
    ///
    /// # Errors
    /// [`Failure`] if the host does not run, or if its service has no `Groups<S>`.
    pub fn groups<S: TypedState>(&self, node: usize) -> Result<Groups<S>, Failure> {
        let link = self.link::<Groups<S>>(node)?;
        Ok(Groups::of_link(link).with_timeout(TIMEOUT))
    }

    /// Stops all nodes, and deletes their data. Dropping the cluster does that too, but neither waits nor reports a failed node.
    ///
    /// # Errors
    /// As [`TestCluster::stop`].
    pub async fn shutdown(mut self) -> Result<(), Failure> {
        let mut result = Ok(());
        for node in 1..=self.builds.len() {
            result = result.and(self.stop(node).await);
        }
        result
    }

    /// The link of the node's handle, if that has the type `H`.
    fn link<H>(&self, node: usize) -> Result<Arc<ServiceLink>, Failure> {
        let wanted = std::any::type_name::<H>();
        match self.service(node)?.link() {
            Some(link) if link.handle_type == wanted => Ok(link),
            Some(link) => Err(Failure::new(format!(
                "node {node} has a {}, not a {wanted}",
                link.handle_type
            ))),
            None => Err(Failure::new(format!(
                "node {node} has no {wanted} at present: use its routes"
            ))),
        }
    }

    fn check_running(&self) -> Result<(), Failure> {
        self.builds
            .keys()
            .try_for_each(|node| self.service(*node).map(drop))
    }

    fn service(&self, node: usize) -> Result<&Embedded, Failure> {
        self.build_of(node)?;
        let Some(RunningNode { service, .. }) = self.running.get(&node) else {
            return Err(Failure::new(format!(
                "node {node} is stopped: restart it first"
            )));
        };
        service.failure().map_or(Ok(service), Err)
    }

    fn build_of(&self, node: usize) -> Result<&Build, Failure> {
        self.builds.get(&node).ok_or_else(|| {
            let last = self.builds.len();
            Failure::new(format!(
                "the test cluster has the nodes 1 to {last}, and no node {node}"
            ))
        })
    }
}

impl fmt::Debug for TestCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestCluster")
            .field("running", &self.running.keys())
            .finish_non_exhaustive()
    }
}

fn write_config(site: &Site, node: usize, keys: &str) -> Result<(), Failure> {
    let store = StoreKind::all_compiled()
        .next()
        .unwrap_or(StoreKind::Memory);
    let store = format!("raft.store = '{store}'");

    let mut config = Table::new();
    for layer in [DEFAULT_KEYS, &store, keys, &site.keys(node)] {
        let layer = layer
            .parse()
            .or_fail(|| "the keys of the test cluster are not TOML".into())?;
        merge(&mut config, layer);
    }

    let file = site.file(node);
    fs::write(&file, config.to_string()).or_fail(|| format!("cannot write {}", file.display()))
}

/// Adds the keys of `layer` to `config`, and replaces those that both have.
fn merge(config: &mut Table, layer: Table) {
    for (key, value) in layer {
        match (config.get_mut(&key), value) {
            (Some(Value::Table(section)), Value::Table(keys)) => merge(section, keys),
            (_, value) => drop(config.insert(key, value)),
        }
    }
}

/// These suit a busy machine with little free space.
const DEFAULT_KEYS: &str = "cluster = 'test'
    raft.tuning = { election_timeout = '1s', disk_stall_timeout = '60s', disk_reserve = '0B' }
    raft.wal.segment = '1MiB'";
const NODES_MAX: usize = 64;
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
