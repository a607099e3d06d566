//! The middleware around an application's routes.
//!
//! For each request it checks the permission, limits the body, rejects writes to a fenced node, forwards to a host with
//! a replica, and completes error responses.
//!
//! These are the steps of one middleware and not separate layers, because each axum layer clones all layers below it
//! for every request.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderName, HeaderValue};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::Route;
use raft_admin::server::{Access, Fence, Problem, Right};
use raft_core::Node;
use raft_core::node::Leadership;
use raft_http::Retry;
use tokio::sync::watch;
use tower::layer::layer_fn;
use tower::service_fn;
use tower_service::Service as _;

use super::body_limit::BodyLimit;
use super::errors;
use crate::call::replica::Replica;
use crate::call::replicas::{IS_WRITE, Replicas};
use crate::call::request::{RequestRecord, name_in_address, note_failure};
use crate::server::tuning::Tuning;
use crate::service::routing::Routing;
use crate::service::{Permission, ServiceParts, permission_by_method};

impl Replica {
    /// Adds the middleware that a [`Service`](crate::Service) puts around its routes, for an HTTP server of your own.
    /// The middleware:
    ///
    /// - checks the permission against `access`, or admits anybody if that is `None`;
    /// - limits the size of the body;
    /// - rejects all requests to a removed node, and writes to a [fenced](Replica::fence) one;
    /// - honours the header `Prefer: wait`;
    /// - turns plain-text errors into a [`Problem`];
    /// - adds the headers `raft-epoch` and `raft-role`.
    pub fn guard(&self, routes: Router, access: Option<Access>) -> Router {
        let hashing = Hashing::On {
            node_names: Vec::new(),
        };
        self.guard_with(routes, access, Arc::new(permission_by_method), hashing)
    }

    pub(super) fn guard_with(
        &self,
        routes: Router,
        access: Option<Access>,
        permission: Permission,
        hashing: Hashing,
    ) -> Router {
        let lone = Arc::new(NodeGuard {
            guard: Guard {
                access,
                permission,
                hashing,
            },
            node: self.node().clone(),
            fence: self.fence(),
            state: RoleHeaders::of(self.node()),
        });

        // Not `from_fn`, whose `Next` costs four more allocations for each request.
        routes.layer(layer_fn(move |route: Route| {
            let guarded = Arc::new((Arc::clone(&lone), route));
            service_fn(move |request| answer_at_node(Arc::clone(&guarded), request))
        }))
    }
}

/// As [`Replica::guard`], for a host.
pub(super) fn guard_host(
    routes: Router,
    (replicas, tuning): (&Replicas, Arc<Tuning>),
    access: Option<Access>,
    parts: &ServiceParts,
    hashing: Hashing,
) -> Router {
    let host = Arc::new(HostGuard {
        guard: Guard {
            access,
            permission: Arc::clone(&parts.permission),
            hashing,
        },
        replicas: replicas.clone(),
        tuning,
        routing: parts.routing.clone(),
    });
    routes.layer(from_fn_with_state(host, answer_at_host))
}

/// The settings that the middleware has on both a lone node and a host.
struct Guard {
    access: Option<Access>,
    permission: Permission,
    hashing: Hashing,
}

/// Whether a request gets the hash by which its retry is recognised.
pub(super) enum Hashing {
    Off,
    On {
        /// The host names of the nodes in the configuration.
        node_names: Vec<String>,
    },
}

/// The node or host on which a request works, and the route that has its handler.
enum Destination<'a> {
    Lone(&'a NodeGuard, &'a Route),
    Host(&'a HostGuard, Next),
}

/// The middleware of a lone node.
struct NodeGuard {
    guard: Guard,
    node: Node,
    fence: Fence,
    state: RoleHeaders,
}

/// The middleware of a host. A host deletes a removed replica, so it need not check the membership.
struct HostGuard {
    guard: Guard,
    replicas: Replicas,
    tuning: Arc<Tuning>,
    routing: Option<Routing>,
}

/// The source of the headers `raft-epoch` and `raft-role`.
struct RoleHeaders {
    epoch: HeaderValue,
    leadership: watch::Receiver<Leadership>,
}

async fn answer_at_node(
    guarded: Arc<(Arc<NodeGuard>, Route)>,
    request: Request,
) -> Result<Response, Infallible> {
    let (lone, route) = &*guarded;
    let mut answer = lone
        .guard
        .answer(Destination::Lone(lone, route), request)
        .await;
    lone.state.add_to(&mut answer);
    Ok(answer)
}

async fn answer_at_host(
    State(host): State<Arc<HostGuard>>,
    request: Request,
    next: Next,
) -> Response {
    host.guard
        .answer(Destination::Host(&host, next), request)
        .await
}

/// tonic's handlers read the client's address from a type of their own. That of a forwarded call is known only once it is received.
#[cfg(feature = "grpc")]
fn copy_address_for_tonic(request: &mut Request) {
    use axum::extract::ConnectInfo;
    use tonic::transport::server::TcpConnectInfo;

    let extensions = request.extensions_mut();
    if let Some(&ConnectInfo(address)) = extensions.get() {
        let of_tonic = extensions.get_or_insert(TcpConnectInfo {
            local_addr: None,
            remote_addr: None,
        });
        of_tonic.remote_addr = Some(address);
    }
}

impl Guard {
    async fn answer(&self, target: Destination<'_>, mut request: Request) -> Response {
        let mut forwarded_within = None;
        if let Destination::Host(host, _) = target {
            forwarded_within = request.headers().contains_key(HOPS).then_some(host);
            host.replicas.admin().receive(&mut request);
        }
        #[cfg(feature = "grpc")]
        copy_address_for_tonic(&mut request);

        let record = match &self.hashing {
            Hashing::Off => RequestRecord::default(),
            Hashing::On { node_names } => RequestRecord::new(&mut request, |name| {
                node_names
                    .iter()
                    .any(|node| node.eq_ignore_ascii_case(name))
                    || forwarded_within.is_some_and(|host| host.has_peer_named(name))
            }),
        };
        #[cfg(feature = "grpc")]
        let is_call = raft_http::grpc::is_call(&request);
        let (answer, record) = record.during(pin!(self.run(target, request))).await;

        match answer.into_response() {
            #[cfg(feature = "grpc")]
            answer if is_call => Box::pin(errors::complete_call(answer, &record)).await,
            answer => errors::complete(answer, &record).await,
        }
    }

    /// Checks the permission first, so that a client without it learns nothing from the other checks.
    async fn run(
        &self,
        target: Destination<'_>,
        mut request: Request,
    ) -> Result<Response, Problem> {
        let right = (self.permission)(&request);
        let admission = match self.access.as_ref().zip(right) {
            Some((access, right)) => Some(access.admission(right, &mut request)?),
            None => None,
        };
        let limit = BodyLimit::apply(target.entry_bytes_max(), &mut request)?;
        // Only its method tells whether a request that needs no permission writes.
        let is_write = right.or_else(|| permission_by_method(&request)) > Some(Right::Read);
        let preferred = Retry::preferred_by(request.headers());
        let answer = match target {
            Destination::Lone(lone, route) => {
                lone.check(is_write).await?;
                let called = route.clone().call(request);
                let Ok(answer) = Retry::scope(preferred, called).await;
                answer
            }
            Destination::Host(host, next) => {
                // Keeps forwarding from repeating a `GET` that writes.
                if is_write && request.method().is_safe() {
                    request.extensions_mut().insert(Right::Write);
                }

                // Only the handler knows all groups that it uses, so `Replicas::get` checks the fence.
                let answer = IS_WRITE.scope(is_write, Box::pin(host.run(request, next)));
                let answer = Retry::scope(preferred, answer).await;
                if errors::is_not_found(&answer) {
                    let checked = Box::pin(host.replicas.check_lookups()).await;
                    checked.inspect_err(note_failure)?;
                }
                answer
            }
        };
        limit.check_answer(&answer).inspect_err(note_failure)?;
        Ok(match admission {
            Some(admission) => admission.limit_response(answer),
            None => answer,
        })
    }
}

impl Destination<'_> {
    /// The current size of the largest command, in bytes.
    fn entry_bytes_max(&self) -> usize {
        match self {
            Self::Lone(lone, _) => lone.node.config().entry_bytes_max,
            Self::Host(host, _) => host.tuning.entry_bytes_max(),
        }
    }
}

impl NodeGuard {
    async fn check(&self, is_write: bool) -> Result<(), Problem> {
        // Check the membership only without a leader. A removed node soon has none, and can answer until then.
        if self.state.leadership.borrow().leader.is_none() {
            Box::pin(self.check_membership()).await?;
        }
        // A node that a recovery has left behind still serves reads, since it may hold the only copy of some writes.
        if is_write {
            self.fence.check()?;
        }
        Ok(())
    }

    /// Fails if this node was removed from the cluster. Clients then ask a different node at once.
    async fn check_membership(&self) -> Result<(), Problem> {
        let id = self.node.id();
        if let Ok(status) = self.node.status().await
            && !status.raft.membership.members().is_empty() // Otherwise it waits to be added.
            && !status.raft.membership.contains(id)
        {
            let text = format!("node {id} was removed from the cluster: ask a different node");
            return Err(Problem::unavailable(&text));
        }
        Ok(())
    }
}

impl HostGuard {
    /// Whether the directory has a host with this name. The client may have asked a host that joined later, which this
    /// host's configuration lacks.
    fn has_peer_named(&self, name: &str) -> bool {
        let hosts = self.replicas.directory().hosts();
        hosts
            .iter()
            .flat_map(|host| host.url.iter().chain([&host.address]))
            .any(|address| name_in_address(address).eq_ignore_ascii_case(name))
    }

    /// Passes a request on if its group runs only on different hosts.
    async fn run(&self, mut request: Request, next: Next) -> Response {
        let Some(routing) = &self.routing else {
            return next.run(request).await;
        };
        let group = match routing.group_of(&mut request, &self.replicas).await {
            Ok(Some(group)) => group,
            Ok(None) => return next.run(request).await,
            Err(problem) => return problem.into_response(),
        };
        let mut answer = self.replicas.admin().forward(group, request, next).await;
        if !answer.headers().contains_key(ROLE)
            && let Some(node) = self.replicas.host().node(group)
        {
            RoleHeaders::of(&node).add_to(&mut answer);
        }
        answer
    }
}

impl RoleHeaders {
    fn of(node: &Node) -> Self {
        Self {
            epoch: node.identity().epoch.get().into(),
            leadership: node.watch(),
        }
    }

    fn add_to(&self, answer: &mut Response) {
        let role = self.leadership.borrow().role;
        let headers = answer.headers_mut();
        headers.insert(EPOCH, self.epoch.clone());
        headers.insert(ROLE, HeaderValue::from_static(role.as_str()));
    }
}

const EPOCH: HeaderName = HeaderName::from_static("raft-epoch");
const HOPS: HeaderName = HeaderName::from_static("raft-hops");
const ROLE: HeaderName = HeaderName::from_static("raft-role");

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use axum::http::header::CONTENT_TYPE;
    use raft_admin::server::{AdminOptions, Tokens, router};
    use raft_core::{EntryMeta, MemoryStores, Network, TypedAdapter};
    use serde_json::json;

    use super::*;
    use crate::state::{InMemory, Replicated};

    #[derive(serde::Serialize, serde::Deserialize)]
    struct Nothing;

    impl Replicated for Nothing {
        type Command = ();
        type Response = ();

        fn apply(&mut self, _: EntryMeta, (): ()) {}
    }

    async fn status(routes: &Router, (method, path): (&str, &str), body: String) -> u16 {
        let request = Request::builder().method(method).uri(path);
        let request = request.header("authorization", "Bearer secret");
        let request = request.header(CONTENT_TYPE, "application/json").body(body);
        let answer = routes.clone().call(request.unwrap()).await;
        answer.unwrap().status().as_u16()
    }

    #[tokio::test]
    async fn a_node_that_was_given_up_rejects_what_needs_the_write_permission() {
        let (stores, machine) = (
            MemoryStores::new().open(),
            TypedAdapter(InMemory::new(Nothing)),
        );
        let node = Node::builder(1, stores, Network::new().transport(1), machine);
        let replica = Replica::new(node.start().await.unwrap());
        let routes = Router::new().fallback(async || ());
        let by_method = replica.guard(routes.clone(), None);
        let needed = |request: &Request| match request.uri().path() {
            "/query" => Some(Right::Read),
            "/draw" => Some(Right::Write),
            _ => None,
        };
        let by_path = replica.guard_with(routes, None, Arc::new(needed), Hashing::Off);
        assert_eq!(status(&by_method, ("PUT", "/"), String::new()).await, 200);

        let operate = "secret".to_owned();
        let options = AdminOptions::new(Access::Tokens(Tokens {
            operate,
            ..Tokens::default()
        }));
        let admin = router(replica.node().clone(), options.fence(replica.fence()));
        let cluster = replica.node().identity().cluster.to_string();
        let news = json!({"from": 2, "cluster": cluster, "group": 0, "known": {}, "recovery_epoch": 7, "library": "0.2.0"});
        assert_eq!(
            status(&admin, ("POST", "/nodes"), news.to_string()).await,
            200
        );
        let (began, mut looks) = (
            tokio::time::Instant::now(),
            tokio::time::interval(Duration::from_millis(20)),
        );
        while status(&by_method, ("PUT", "/"), String::new()).await != 503 {
            assert!(looks.tick().await < began + Duration::from_secs(60));
        }
        for (request, expected) in [
            (("POST", "/query"), 200),
            (("GET", "/draw"), 503),
            (("GET", "/public"), 200),
            (("POST", "/public"), 503),
        ] {
            assert_eq!(
                status(&by_path, request, String::new()).await,
                expected,
                "{request:?}"
            );
        }
    }
}
