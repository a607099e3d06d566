//! The handle to a host's admin API. Besides the routes, it gives a service's own handlers the
//! directory, the fences, and request forwarding to other hosts.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use futures_util::FutureExt as _;
use raft_core::host::Host;
use raft_core::id::GroupId;
use raft_http::access::{Access, Right};

use super::fence::Fence;
use super::host_state::{HostAdminState, HostApi};
use super::locate;
use super::options::AdminOptions;
use super::routes::{self, ReplicaFinder};
use super::tasks;
use crate::api::Problem;
use crate::cluster::Directory;

/// The admin API of a host, for a service that also needs its directory, its fences or its request
/// forwarding. Clones refer to the same API. Its background tasks end when the host stops, or when
/// the last handle and router are dropped.
#[derive(Clone)]
pub struct HostAdmin {
    api: HostApi,
    access: Access,
    finder: Arc<ReplicaFinder>,
}

impl HostAdmin {
    /// Starts the API. Call this within a Tokio runtime.
    pub fn new(host: Host, options: impl Into<AdminOptions>) -> Self {
        Self::start(host, options.into())
    }

    /// Not generic, so that the tasks are compiled here, and not in each program.
    fn start(host: Host, options: AdminOptions) -> Self {
        let api = HostAdminState::new(host, &options);
        tasks::start(&api.admin, &options);
        api.spawn("readiness", &api, tasks::host::enter_service);
        api.spawn("links", &api, tasks::host::watch_links);
        api.spawn("expiry of copies", &api, routes::expire_copies);
        api.spawn("lost groups", &api, tasks::host::watch_loss);
        if let Some(every) = options.rebalance_every {
            api.spawn("rebalance", &api, move |api| {
                tasks::host::rebalance(api, every)
            });
        }
        #[cfg(feature = "metrics")]
        if let Some(every) = options.publish_every {
            use super::metrics::facade::{Measured, publish};
            let id = api.id;
            api.spawn("metrics", &api, move |api| {
                publish(id, Measured::Host(api), every)
            });
        }
        Self {
            api,
            access: options.access,
            finder: Arc::default(),
        }
    }

    /// The routes that [`host_router`](super::host_router) lists.
    pub fn router(&self) -> Router {
        routes::of_host(Arc::clone(&self.api), &self.access)
    }

    /// The cluster's directory. `None` without [`AdminOptions::directory`].
    pub fn directory(&self) -> Option<&Directory> {
        self.api.directory.as_ref()
    }

    /// The fence of this host's replica of a group. Call this for each write, and do not keep the
    /// result.
    pub fn fence(&self, group: GroupId) -> Fence {
        self.api.recoveries.fence(group)
    }

    /// Routes a request to a replica of `group`. Call it from a middleware.
    ///
    /// If this host runs a replica, `next` runs. Otherwise the request is proxied to a host that
    /// does, preferably the leader, at the same path on the server that has its admin API. Bodies
    /// are streamed, and upgrades such as WebSockets pass through. If no replica is found, `next`
    /// runs, and should fail with [`Self::absence`].
    ///
    /// If a host fails, the request is retried on the next one only if it has certainly not
    /// arrived, or has a safe method such as `GET`. Mark a `GET` that changes something with the
    /// extension [`Right::Write`]. Any other request arrives at most once. A failure is a
    /// [`Problem`] with the code `unavailable`, or `unknown` if the request may have had an effect.
    ///
    /// **Check the client's permission first.** Until [`Self::receive`] has run on the other host,
    /// that host sees this host's address and certificate instead of the client's.
    pub async fn forward(&self, group: GroupId, mut request: Request, next: Next) -> Response {
        self.receive(&mut request);
        self.finder.forward(&self.api, group, request, next).await
    }

    /// Restores a forwarded request to what its client sent, including the client's address and
    /// certificate. [`Self::forward`] does this too. Call it earlier if those decide the group or
    /// the permission.
    ///
    /// The forwarding host is trusted if it has the certificate of a node of this cluster, or is
    /// local under [`Access::Loopback`]. Do not apply this to the routes of the admin API.
    pub fn receive(&self, request: &mut Request) {
        routes::open_envelope(request, &self.access, self.api.cluster);
    }

    /// Names the leader of `group` in a response to [`Self::send_to_replica`], so that the next request goes there.
    #[doc(hidden)]
    pub fn name_leader(&self, group: GroupId, response: &mut Response) {
        routes::name_leader(&self.api, group, response);
    }

    /// The error for a request to a group of which this host runs no replica. Its status is 404 if
    /// the group is known not to exist. It is 503 if the group runs elsewhere, or may do so on a
    /// host that does not answer.
    pub fn absence(&self, group: GroupId) -> impl Future<Output = Problem> + Send + '_ {
        locate::absence(&self.api, group).boxed()
    }

    /// Sends a request with this host's credentials to a different host that runs a replica of `group`. The request's path
    /// is relative to that host's admin API. The errors are those of [`Self::forward`] and [`Self::absence`].
    #[doc(hidden)]
    pub async fn send_to_replica(
        &self,
        group: GroupId,
        request: Request,
    ) -> Result<Response, Problem> {
        match self
            .send_to_next_replica(group, request, &mut BTreeSet::new())
            .await?
        {
            Some(response) => Ok(response),
            None => Err(self.absence(group).await),
        }
    }

    /// As [`Self::send_to_replica`], but skips the `tried` hosts, and adds the chosen one to them. `None` if no host is left.
    #[doc(hidden)]
    pub async fn send_to_next_replica(
        &self,
        group: GroupId,
        request: Request,
        tried: &mut BTreeSet<u64>,
    ) -> Result<Option<Response>, Problem> {
        self.finder.send(&self.api, group, request, tried).await
    }

    /// Guards further routes by the admin API's access rule.
    #[doc(hidden)]
    pub fn guard(&self, routes: Router, right: Right) -> Router {
        routes::added_to_host(&self.api, self.access.guard(routes, right))
    }
}

impl fmt::Debug for HostAdmin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HostAdmin").field(&self.api.host).finish()
    }
}
