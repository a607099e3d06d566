//! The HTTP API of a node or host: the application's routes, and the admin API below `/raft`.
//!
//! [`Api`] builds both from the configuration. `guard` wraps the application's routes in the checks that every request
//! needs, with `body_limit` and `errors`.

mod body_limit;
mod errors;
mod guard;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use axum::Router;
use raft_admin::cluster::DirectoryOptions;
use raft_admin::server::{Access, AdminOptions, CurrentAccess, HostAdmin, Right, router};
use raft_core::id::ClusterId;
use raft_core::{Host, Membership, Transport};
use raft_http::{Credentials, HttpClient, HttpLimits, HttpServer, PeerRoute};
use tokio::net::TcpListener;
use tokio::sync::watch;

use self::guard::{Hashing, guard_host};
use super::members_file::MembersFile;
use super::process::connections_max;
use super::tuning::Tuning;
use crate::call::endpoint;
use crate::call::replica::Replica;
use crate::call::replicas::Replicas;
use crate::call::request::name_in_address;
use crate::config::ServiceConfig;
use crate::group::Engine;
use crate::service::ServiceParts;
use crate::state::machines::state_bytes;

/// The settings of the API. Clones share those that a reload changes.
#[derive(Clone)]
pub(super) struct Api {
    credentials: Option<Arc<Credentials>>,
    is_https: bool,
    /// The file descriptors that one client may need.
    files_per_client: usize,
    access: CurrentAccess,
    limits: watch::Sender<HttpLimits>,
    pub(super) peers: PeerRoute,
    pub(super) members: Arc<MembersFile>,
    /// Known once the application is open.
    engine: OnceLock<Engine>,
}

impl Api {
    /// `limits` and `peers` are given, because the HTTP server of an application outlasts a restart of its node.
    pub(super) fn new(
        parts: &ServiceParts,
        config: &ServiceConfig,
        credentials: Option<Arc<Credentials>>,
        limits: watch::Sender<HttpLimits>,
        peers: PeerRoute,
    ) -> Self {
        // A forwarded request has a second connection.
        let files_per_client = if parts.routing.is_some() { 2 } else { 1 };
        limits.send_replace(limits_of(config, None, files_per_client));

        let directory = config.raft.directory.as_path();
        let members = MembersFile::open(config.is_durable().then_some(directory));

        Self {
            credentials,
            is_https: config.https,
            files_per_client,
            access: CurrentAccess::new(access_of(parts, config)),
            limits,
            peers,
            members,
            engine: OnceLock::new(),
        }
    }

    pub(super) fn set_engine(&self, engine: &Engine, config: &ServiceConfig) {
        self.engine.get_or_init(|| engine.clone());
        self.limits
            .send_replace(limits_of(config, Some(engine), self.files_per_client));
    }

    /// Takes the settings that may change while the API is served.
    pub(super) fn reload(&self, parts: &ServiceParts, config: &ServiceConfig) {
        self.access.set(access_of(parts, config));
        self.limits
            .send_replace(limits_of(config, self.engine.get(), self.files_per_client));
    }

    pub(super) fn http_server(&self, listener: TcpListener) -> HttpServer {
        let server = HttpServer::new(listener)
            .current_limits(self.limits.subscribe())
            .peers(self.peers.clone());
        match self.credentials.clone() {
            Some(credentials) if self.is_https => server.tls(credentials),
            Some(credentials) if credentials.has_secret() => server.tls_or_plain_text(credentials),
            Some(_) | None => server,
        }
    }

    /// Starts the admin API of a node, and adds it to the guarded `routes` of its application.
    pub(super) fn of_node(
        &self,
        parts: &ServiceParts,
        config: &ServiceConfig,
        replica: &Replica,
        transport: Option<&Arc<dyn Transport>>,
        routes: Router,
    ) -> Router {
        let options = self
            .admin_options(parts, config)
            .fence(replica.fence())
            .transport(transport);
        // Has an effect only on a node without initial members, which asks to be added at this address.
        let options = options.join(config.joins_at());
        let options = (parts.admin)(options).known_members(self.members.known.clone());
        let admin = router(replica.node().clone(), options);
        let access = self.access_to_routes(parts, config);
        let permission = Arc::clone(&parts.permission);
        let hashing = hashing(parts, config);
        let routes = replica.guard_with(routes, access, permission, hashing);
        routes.nest("/raft", admin)
    }

    /// Starts the admin API of a host.
    pub(super) fn replicas(
        &self,
        parts: &ServiceParts,
        config: &ServiceConfig,
        host: Host,
        directory: DirectoryOptions,
    ) -> Replicas {
        let data_directory = config.raft.directory.clone();
        let options = self.admin_options(parts, config);
        let options = options.state_bytes(move |group| state_bytes(&data_directory, group));
        // Last, because the application may return entirely new options.
        let options = (parts.admin)(options)
            .directory(directory)
            .known_members(self.members.known.clone());
        let admin = HostAdmin::new(host.clone(), options);
        Replicas::new(host, admin, listed(config), parts.sessions)
    }

    /// Adds the admin API of a host to the guarded `routes` of its application.
    pub(super) fn of_host(
        &self,
        parts: &ServiceParts,
        config: &ServiceConfig,
        replicas: &Replicas,
        tuning: &Arc<Tuning>,
        routes: Router,
    ) -> Router {
        let access = self.access_to_routes(parts, config);
        let host = (replicas, Arc::clone(tuning));
        let hashing = hashing(parts, config);
        let routes = guard_host(routes, host, access, parts, hashing);
        let commands = replicas
            .admin()
            .guard(endpoint::routes(replicas.clone()), Right::Operate);
        routes.nest("/raft", replicas.admin().router().merge(commands))
    }

    /// Adds routes below `/raft` that only other nodes and `raftctl` use.
    pub(super) fn add_for_peers(&self, routes: Router, added: Router) -> Router {
        let access = Access::Current(self.access.clone());
        routes.nest("/raft", access.guard(added, Right::Operate))
    }

    /// The URLs for clients of the other nodes, from the configuration and from the stored members.
    pub(super) fn other_urls(&self, config: &ServiceConfig) -> BTreeSet<String> {
        let members = self.members.known.borrow();
        let stored = members
            .urls
            .values()
            .filter_map(|url| url.strip_suffix("/raft"));
        config
            .other_urls()
            .chain(stored.map(str::to_owned))
            .collect()
    }

    /// A client for the APIs of the other nodes.
    pub(super) fn client(&self, config: &ServiceConfig) -> HttpClient {
        match self.credentials.clone() {
            Some(own) => HttpClient::of_node(own, ClusterId::from_name(&config.cluster)),
            None => HttpClient::new(),
        }
    }

    fn admin_options(&self, parts: &ServiceParts, config: &ServiceConfig) -> AdminOptions {
        let admin = |url: String| format!("{url}/raft");
        let mut options = AdminOptions::new(Access::Current(self.access.clone()));
        if let Some(engine) = self.engine.get() {
            options = options
                .engine(&engine.name)
                .migration_failures(engine.migration_failures.clone());
        }

        options
            .cluster_name(&config.cluster)
            .version(parts.version.unwrap_or(env!("CARGO_PKG_VERSION")))
            .others(config.other_urls().map(admin))
            .url(admin(config.own_url()))
            .credentials(self.credentials.clone())
            .backups(config.backup.clone())
            .autopilot(config.autopilot.clone())
    }

    /// `None` if anybody may use them.
    fn access_to_routes(&self, parts: &ServiceParts, config: &ServiceConfig) -> Option<Access> {
        let is_guarded = !config.open || parts.access.is_some();
        is_guarded.then(|| Access::Current(self.access.clone()))
    }
}

fn access_of(parts: &ServiceParts, config: &ServiceConfig) -> Access {
    match &parts.access {
        Some(rule) => rule(config),
        None => config.client_access(),
    }
}

fn limits_of(
    config: &ServiceConfig,
    engine: Option<&Engine>,
    files_per_client: usize,
) -> HttpLimits {
    let of_states = engine.map_or(0, |engine| (engine.open_files)());
    let mut limits = config.limits.clone();
    limits.connections_max = connections_max(limits.connections_max, of_states, files_per_client);
    limits
}

/// The hosts of the file as voters. A file may list more hosts than a group can have, so the error is for later.
fn listed(config: &ServiceConfig) -> Result<Membership, String> {
    if !config.join.is_empty() {
        return Err("Replicas::create needs [peers] instead of join: list the hosts, or let the directory place the group".into());
    }
    let own = (config.id, config.backends().network.advertise);
    let all = config.other_raft_addresses().chain([own]);
    Membership::of_voters(all).map_err(|error| error.to_string())
}

fn hashing(parts: &ServiceParts, config: &ServiceConfig) -> Hashing {
    if !parts.hashes_requests {
        return Hashing::Off;
    }

    let own = config.own();
    let node_names = config
        .peers
        .values()
        .chain([&own])
        .flat_map(|node| [&node.http, &node.raft])
        .map(|address| name_in_address(&address.to_string()).to_owned())
        .collect();
    Hashing::On { node_names }
}
