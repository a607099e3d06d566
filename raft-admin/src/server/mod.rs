//! The admin API of a node, to be mounted in the HTTP server of a service. [`router`] serves these routes;
//! [`host_router`] serves them for each group of a host.
//!
//! | request | response | permission |
//! |---|---|---|
//! | `GET /`, `GET /page` | the web UI | none; its data needs read |
//! | `GET /status` | [`NodeReport`] | read |
//! | `GET /cluster` | [`ClusterReport`]: all nodes and the health of the group | read |
//! | `GET /can-stop` | [`StopVerdict`](crate::health::StopVerdict) for this node, or for `?node=3` | read |
//! | `GET /node` | [`NodeView`]: this node and its last events | read |
//! | `GET /events` | the events from now on, one [`EventReport`] on each line | read |
//! | `GET /history` | throughput and commit latency of the last 30 minutes on this node, or on `?node=3` | read |
//! | `GET /metrics` | the node's metrics, in the text format of Prometheus | read |
//! | `GET /openapi.json` | [`OPENAPI`] | none |
//! | `GET /healthz` | 200 while the node runs | none |
//! | `GET /readyz` | 200 if the node serves a linearizable read now and, on a voter, its vote counts; otherwise 503 with the reason | none |
//! | `POST /members` | changes the membership by a [`ChangeRequest`], and answers when the change is complete | operate |
//! | `POST /found` | bootstraps a group of which this node is the only member | operate |
//! | `POST /transfer` | transfers the leadership by a [`TransferRequest`] | operate |
//! | `POST /snapshot` | takes a snapshot | operate |
//! | `POST /verify` | compares the members' states: [`Verification`](raft_core::node::Verification) | operate |
//! | `POST /dismiss-healings` | ends the report of the [healings](raft_core::node::Healed) | operate |
//! | `GET /backup` | a backup of the state, to be stored in a file | operate |
//! | `POST /restore` | replaces the state of the group with such a backup | operate |
//! | `GET /settings` | [`SettingsReport`]: the settings of this node, and which of them may change while it runs | read |
//! | `POST /settings` | changes the settings of this node by [`SettingValues`], until it stops | operate |
//! | `POST /nodes` | the nodes tell each other the URLs of their APIs | operate |
//!
//! If a request was not carried out, the response is a [`Problem`]. If only the leader can carry it out, the node
//! forwards it to the leader. This needs the URLs in [`AdminOptions`]; without them, the problem names the
//! leader. `POST /snapshot` and `/settings` are for the node that gets the request, or for another one that the query
//! names: `?node=3`. A request that needs a leader is [retried](crate::http::Retry) through an election.

mod background;
mod endpoint;
mod environment;
mod epochs;
mod event_texts;
mod events;
mod fence;
mod history;
mod host_admin;
mod host_state;
mod kept_states;
mod known_members;
mod last_backups;
mod local_operators;
mod locate;
mod metrics;
mod options;
mod recoveries;
mod replica;
mod reservations;
mod routes;
mod state;
mod survey;
mod tasks;
mod unsupported_peers;
mod urls;
mod usage;

pub use fence::Fence;
pub use host_admin::HostAdmin;
#[doc(hidden)]
pub use known_members::{KnownMembers, LastMembers};
pub use options::AdminOptions;
pub use raft_cluster::api::{
    Backups, ChangeRequest, Changed, ConditionKind, EventReport, FaultCount, GroupList,
    GroupReport, GroupVerdict, HealedMember, HostReport, HostVerdict, HostView, MemberFault,
    MemberReport, MigrationFailure, NewGroup, NewMember, NodeCondition, NodeReport, NodeView,
    PeerReport, Problem, ProgressReport, ProgressState, ReplicationMode, RestoreProgress,
    SettingReport, SettingValues, SettingsChanged, SettingsReport, TransferRequest, Transferred,
};
pub use raft_cluster::health::ClusterReport;
#[doc(hidden)]
pub use raft_http::access::Admission;
pub use raft_http::access::{
    Access, AccessConfig, Certificates, CurrentAccess, NeedsTls, Right, Tokens,
};
pub use routes::OPENAPI;

use std::sync::atomic::Ordering;

use axum::Router;
use raft_core::host::Host;
use raft_core::node::Node;

use crate::replicas::Replicas;
use replica::ReplicaApi;
use state::Admin;

/// The admin API of `node`. Nest it at a path of your choice, for example `/raft`. Call this within a Tokio
/// runtime.
///
/// The API needs the address of each client. An [`HttpServer`](crate::http::HttpServer) gives it, and so does
/// axum's own server with `into_make_service_with_connect_info::<SocketAddr>()`. A request without an address is
/// rejected unless it has a [token](Tokens) or a [certificate](Certificates).
///
/// ```no_run
/// # async fn serve(node: raft_core::node::Node) -> std::io::Result<()> {
/// use raft_admin::http::HttpServer;
/// use raft_admin::server::{Access, AdminOptions, router};
///
/// let options = AdminOptions::new(Access::Loopback)
///     .url("http://127.0.0.1:9001/raft")
///     .others(["http://127.0.0.1:9002/raft"]);
/// let api = axum::Router::new().nest("/raft", router(node, options));
/// let listener = tokio::net::TcpListener::bind("127.0.0.1:9001").await?;
/// HttpServer::new(listener).serve(api, std::future::pending()).await;
/// # Ok(())
/// # }
/// ```
pub fn router(node: Node, options: impl Into<AdminOptions>) -> Router {
    start(node, options.into())
}

/// Not generic, so that the tasks are compiled here, and not in each program.
fn start(node: Node, options: AdminOptions) -> Router {
    let group = node.identity().group;
    let admin = Admin::new(Replicas::Lone(node.clone()), &options);
    tasks::start(&admin, &options);
    if admin.awaits_migrations.load(Ordering::Acquire) {
        admin.spawn("migrations", &admin, move |admin| {
            tasks::migrate::run(admin, group)
        });
    }
    if let Some(address) = options.joins_at {
        admin.spawn("join", &admin, move |admin| {
            tasks::join::run(admin, group, address.clone())
        });
    }
    #[cfg(feature = "metrics")]
    if let Some(every) = options.publish_every {
        use metrics::facade::{Measured, publish};
        let id = admin.id;
        admin.spawn("metrics", &admin, move |admin| {
            publish(id, Measured::Lone(admin, group), every)
        });
    }
    routes::of_node(ReplicaApi::new(&admin, node), &options.access)
}

/// The admin API of `host`, with the same access control and options as that of a [node](router). Nest it at a path of your
/// choice, and call this within a Tokio runtime.
///
/// | request | response | permission |
/// |---|---|---|
/// | `GET /`, `GET /page` | the web UI | none; its data needs read |
/// | `GET /host` | [`HostReport`] | read |
/// | `GET /hosts` | `hosts`, a [`HostView`] of every known host, their `health`, and the `directory` | read |
/// | `GET /search` | a page of the groups on all hosts. Parameters: those of `/groups`, `host` and `problem` | read |
/// | `GET /history` | throughput and commit latency of the last 30 minutes, in the groups that this host leads | read |
/// | `GET /usage` | the largest and the busiest of those groups | read |
/// | `GET /groups` | [`GroupList`]: a page of this host's replicas. Parameters: `after`, `limit`, `state`, `behind`, `label`, `member`, `leader` | read |
/// | `GET /metrics` | the host's metrics, whose number does not grow with the groups | read |
/// | `GET /openapi.json` | the OpenAPI document of all these routes | none |
/// | `GET /healthz` | 200 while the host runs | none |
/// | `GET /readyz` | 200 unless the host has stopped, its disk is stalled, or none of its running replicas knows a leader | none |
/// | `POST /drain`, `/resume`, `/rebalance` | calls that method of [`Host`] | operate |
/// | `POST /groups` | creates a [`NewGroup`] | operate |
/// | `POST /groups/7/restart`, `/destroy`, `/bring-back?copy=1` | calls that method of [`Host`] | operate |
/// | `POST /groups/7/discard`, `/drop-copy?copy=1` | the same, if the group has a quorum without that data, or with `accept_loss=true` | operate |
/// | `GET /copies` | a page of the [replicas that were set aside](Host::copies). Parameter: `after` | read |
/// | `/groups/7/...` | every [route of a node](self), for group 7 | as there |
///
/// A group has no task or memory in the API, so it has no history and no past events. [`AdminOptions::join`] and
/// [`AdminOptions::fence`] concern one group, and have no effect here. [`HostAdmin`] has the fence of each group.
///
/// ```no_run
/// # fn serve(host: raft_core::host::Host) {
/// use raft_admin::host_router;
/// use raft_admin::server::{Access, AdminOptions};
///
/// let options = AdminOptions::new(Access::Loopback)
///     .url("http://127.0.0.1:9001/raft")
///     .others(["http://127.0.0.1:9002/raft"]);
/// let api = axum::Router::new().nest("/raft", host_router(host, options));
/// # }
/// ```
pub fn host_router(host: Host, options: impl Into<AdminOptions>) -> Router {
    HostAdmin::new(host, options).router()
}
