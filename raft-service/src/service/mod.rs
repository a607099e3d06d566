//! [`Service`]: the description of a service, which the `server` module runs.
//!
//! It consists of the application, which is opened anew at each start, and of the defaults that the program has
//! replaced.
//!
//! | module | job |
//! |---|---|
//! | `app`, `host_app` | the state machines and routes of one start, for one group or many |
//! | `routing` | finds the group that a request is for |
//! | `untyped` | hides the application's types from the server |

pub(crate) mod app;
pub(crate) mod host_app;
pub(crate) mod routing;
pub(crate) mod untyped;

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use raft_admin::failure::Failure;
use raft_admin::server::{Access, AdminOptions, Right};
use raft_core::id::GroupId;
use raft_core::internal::cluster::BuildId;
use raft_core::sessions::SessionLimits;
use raft_core::{Network, Transport};

use self::app::App;
use self::host_app::HostApp;
use self::routing::Routing;
use self::untyped::Open;
use crate::call::replica::SESSION_LIMITS;
use crate::config::{Members, NoSettings, ServiceConfig};
use crate::edits::shape::Shape;
use crate::group::{Engine, Group, Groups};
use crate::state::StateType;

/// A replicated service, ready to [run](Service::run) as the whole program, or to [start](Service::start) within yours. `A`
/// is the type of the section `[app]` in its configuration.
///
/// A node restarts within its process when it repairs itself or joins a recovered cluster. So a service takes
/// functions, and calls them at each start. A [`Group`] keeps working across the restart. A background task that holds
/// any other handle must drop it when the node has [stopped](raft_core::Node::stopped), or the data directory stays
/// locked.
///
/// # Errors of your handlers
///
/// A response with its own content type, such as JSON or HTML, reaches the client unchanged. So does a [`Problem`](crate::Problem)
/// that you make yourself, for example to report that your state machine has rejected a command.
///
/// An error that is only a status or a string becomes a `Problem`, as do the rejections of axum's extractors. Its code is `refused`,
/// which tells the client that nothing has changed. If the handler has executed a command, or the status is 500 or above, the code is
/// `unknown` instead. The same holds if a handler executes a command, and then returns the error of a later call.
#[must_use = "a service does nothing until it runs"]
pub struct Service<A = NoSettings> {
    pub(crate) open: Open<'static, A>,
    pub(crate) parts: ServiceParts,
}

type Make<T> = Box<dyn Fn(&ServiceConfig) -> T + Send + Sync>;
pub(crate) type Permission = Arc<dyn Fn(&Request) -> Option<Right> + Send + Sync>;
type ReadText = Box<dyn Fn(&Path) -> Result<String, Failure> + Send + Sync>;

/// The settings of a service, apart from its application. `None` leaves a part to the configuration file.
pub(crate) struct ServiceParts {
    pub(crate) name: &'static str,
    pub(crate) version: Option<&'static str>,
    /// `None` if the executable and `state_type` identify the build.
    pub(crate) build: Option<BuildId>,
    /// The name of the state's type, or empty if that is unknown. A program may choose it at run time.
    pub(crate) state_type: &'static str,
    /// Set only by `dev` and by test clusters.
    pub(crate) transport: Option<Make<Result<Box<dyn Transport>, Failure>>>,
    pub(crate) access: Option<Make<Access>>,
    pub(crate) permission: Permission,
    pub(crate) routing: Option<Routing>,
    pub(crate) configuration: Option<ReadText>,
    pub(crate) admin: Box<dyn Fn(AdminOptions) -> AdminOptions + Send + Sync>,
    pub(crate) sessions: SessionLimits,
    pub(crate) hashes_requests: bool,
    /// The shape, if it is known before the application is opened.
    pub(crate) shape: Option<Shape>,
    /// The type of a `Replicated` state, if it is known before the application is opened.
    pub(crate) stored_state: Option<StateType>,
    /// The engine, if it is known before the application is opened.
    pub(crate) engine: Option<Engine>,
    pub(crate) members: Members,
    /// Whether the standard output gets a line when the node is up.
    pub(crate) prints_url: bool,
    /// Whether it runs in a test cluster.
    pub(crate) is_under_test: bool,
    /// The configuration that the command `dev` has made, in place of a file.
    pub(crate) dev_config: Option<String>,
}

impl Service {
    /// A service in which every node has a replica of one group. `routes` is the HTTP API; the paths below `/raft` belong to
    /// the admin API.
    ///
    /// `name` is the name of the program, and the prefix of its [environment variables](ServiceConfig).
    pub fn one_group<S: 'static>(name: &'static str, group: Group<S>, routes: Router) -> Self {
        let shape = group.link().map(|link| link.program().shape);
        let stored_state = group.link().and_then(|link| link.state_type());
        let engine = group.link().and_then(|link| link.engine.get().cloned());
        let mut service = Self::open(name, move |config, _| {
            App::of(config, &group, routes.clone())
        });
        service.parts.shape = shape;
        service.parts.stored_state = stored_state;
        service.parts.engine = engine;
        service.parts.state_type = std::any::type_name::<S>();
        service
    }

    /// As [`Service::one_group`], for a cluster of [hosts](raft_core::host) that share many groups among them.
    ///
    /// ```no_run
    /// use axum::extract::{Path, State};
    /// use axum::{Json, Router, routing::post};
    /// use raft_service::{EntryMeta, Groups, Problem, Replicated, Service};
    /// # #[derive(Default, serde::Serialize, serde::Deserialize)]
    /// # struct Tickets(u64);
    /// # #[derive(serde::Serialize, serde::Deserialize)]
    /// # enum Command { Draw }
    /// # impl Replicated for Tickets {
    /// #     type Command = Command;
    /// #     type Response = u64;
    /// #     fn apply(&mut self, _: EntryMeta, _: Command) -> u64 { self.0 += 1; self.0 }
    /// # }
    ///
    /// async fn draw(queues: State<Groups<Tickets>>, Path(name): Path<String>) -> Result<Json<u64>, Problem> {
    ///     let queue = queues.get_or_create(&name).await?;
    ///     Ok(Json(queue.execute(Command::Draw).await?))
    /// }
    ///
    /// #[tokio::main]
    /// async fn main() -> std::process::ExitCode {
    ///     let queues = Groups::in_memory(|_| Tickets::default());
    ///     let routes = Router::new().route("/queues/{queue}", post(draw)).with_state(queues.clone());
    ///     Service::many_groups("tickets", queues, routes).route_by_path("queue").run().await
    /// }
    /// ```
    pub fn many_groups<S: 'static>(name: &'static str, groups: Groups<S>, routes: Router) -> Self {
        let shape = groups.link().program().shape;
        let stored_state = groups.link().state_type();
        let engine = groups.link().engine.get().cloned();
        let mut service = Self::open_host(name, move |config, _| {
            Ok(HostApp::of(config, &groups, routes.clone()))
        });
        service.parts.state_type = std::any::type_name::<S>();
        service.parts.stored_state = stored_state;
        service.parts.engine = engine;
        service.shape(shape)
    }
}

impl<A> Service<A> {
    /// A service with [settings of its own](App::of), or with [any state machine](App::new).
    ///
    /// `open` gets the configuration and its section `[app]`; a missing section counts as an empty one. It must make a
    /// new machine at each call, and may block. It is called after the stores are open, so the data directory exists and
    /// no other node uses it. A machine on disk may keep its files there. If a start in an empty directory fails, they
    /// are removed with the stores.
    ///
    /// ```no_run
    /// # fn example<Orders: raft_service::Replicated + Default>(
    /// #     routes: fn(raft_service::Group<Orders>, usize) -> axum::Router,
    /// # ) {
    /// use raft_service::{App, Group, Service};
    ///
    /// #[derive(serde::Deserialize)]
    /// #[serde(deny_unknown_fields)]
    /// struct Settings {
    ///     page_size: usize,
    /// }
    ///
    /// let orders = Group::in_memory(Orders::default);
    /// let service = Service::open("orders", move |config, settings: &Settings| {
    ///     App::of(config, &orders, routes(orders.clone(), settings.page_size))
    /// });
    /// # }
    /// ```
    pub fn open(
        name: &'static str,
        open: impl Fn(&ServiceConfig, &A) -> Result<App, Failure> + Send + Sync + 'static,
    ) -> Self {
        Self::of(name, Open::Node(Arc::new(open)))
    }

    /// As [`Service::open`], for a [host](raft_core::host) with many groups. The file lists hosts as `[peers.N]`, and has
    /// their limits in `[raft.host]`.
    pub fn open_host(
        name: &'static str,
        open: impl Fn(&ServiceConfig, &A) -> Result<HostApp, Failure> + Send + Sync + 'static,
    ) -> Self {
        Self::of(name, Open::Host(Arc::new(open)))
    }

    fn of(name: &'static str, open: Open<'static, A>) -> Self {
        let parts = ServiceParts::new(name);
        Self { open, parts }
    }

    /// Sets the version that `--version`, `raftctl status` and the metrics show, usually `env!("CARGO_PKG_VERSION")`. The
    /// default is the version of this crate.
    pub fn version(mut self, version: &'static str) -> Self {
        self.parts.version = Some(version);
        self
    }

    /// Makes the text of the [configuration](ServiceConfig) instead of reading the file, for a program with a format of its
    /// own. `read` gets the path of the file, at each start and reload. Paths in the text are relative to that file.
    pub fn configuration(
        mut self,
        read: impl Fn(&Path) -> Result<String, Failure> + Send + Sync + 'static,
    ) -> Self {
        self.parts.configuration = Some(Box::new(read));
        self
    }

    /// Sends Raft's messages through `network`, whatever the configuration says.
    pub(crate) fn in_network(mut self, network: Network) -> Self {
        self.parts.transport = Some(Box::new(move |config| {
            Ok(Box::new(network.transport(config.id)))
        }));
        self
    }

    /// Replaces the authentication that the configuration keys `[access]` and `open` select, for your routes and the
    /// admin API. `rule` is called at each start and reload. The nodes need [`Right::Operate`] with each other, which
    /// [`client_access`](crate::config::ServerConfig::client_access) grants.
    pub fn access(
        mut self,
        rule: impl Fn(&ServiceConfig) -> Access + Send + Sync + 'static,
    ) -> Self {
        self.parts.access = Some(Box::new(rule));
        self
    }

    /// Sets the permission that a request to your routes needs. `None` lets anybody make the request. By default the safe
    /// methods, such as `GET`, need [`Right::Read`], and all others [`Right::Write`]. Every gRPC call is a `POST` to `/SERVICE/METHOD`.
    pub fn permission(
        mut self,
        needed: impl Fn(&Request) -> Option<Right> + Send + Sync + 'static,
    ) -> Self {
        self.parts.permission = Arc::new(needed);
        self
    }

    /// Lets clients of a service with [many groups](Service::many_groups) send any request to any host. `parameter` is
    /// the part of the route that has the group's name: `"tenant"` for `/tenants/{tenant}/orders`.
    ///
    /// A host without a running replica checks the permission, and [forwards](raft_admin::server::HostAdmin::forward)
    /// the request to one that has one. The handler sees the request as the client sent it, with the client's address
    /// and certificate. Responses get the replica's headers `raft-epoch` and `raft-role`.
    ///
    /// A request is handled locally if its route has no such parameter, or if no group has the name.
    pub fn route_by_path(mut self, parameter: &'static str) -> Self {
        self.parts.routing = Some(Routing::Path(parameter));
        self
    }

    /// As [`Service::route_by_path`], if the name is elsewhere in the request, such as in a header.
    pub fn route_by(
        mut self,
        name: impl Fn(&Request) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        self.parts.routing = Some(Routing::Name(Arc::new(name)));
        self
    }

    /// As [`Service::route_by`], for groups that requests name by their ids.
    pub fn group_of(
        mut self,
        group: impl Fn(&Request) -> Option<GroupId> + Send + Sync + 'static,
    ) -> Self {
        self.parts.routing = Some(Routing::Id(Arc::new(group)));
        self
    }

    /// Changes the options of the admin API after the configuration has set them.
    pub fn admin(
        mut self,
        change: impl Fn(AdminOptions) -> AdminOptions + Send + Sync + 'static,
    ) -> Self {
        self.parts.admin = Box::new(change);
        self
    }

    /// Declares the shape of the commands and responses, for a service from [`Service::open`] or [`Service::open_host`].
    ///
    /// Such a service learns its shape only when it opens the application, so without this call [`Service::check`] cannot
    /// compare it. With [`HostApp::new`] it learns none at all; declare one only if all groups have the same types.
    pub fn shape(mut self, shape: Shape) -> Self {
        self.parts.shape = Some(shape);
        self
    }

    /// Names the build of this program, for example by its Git commit. By default the content of the executable identifies it,
    /// together with the type of the state in [`Service::one_group`] or [`Service::many_groups`].
    ///
    /// A replica whose state has diverged is healed only while all members run the same build. So set this if the nodes
    /// run different executables of the same code, as on two CPU architectures, or if `apply` depends on a setting or
    /// on code outside the executable. `id` must change whenever `apply` or the type of the state does.
    pub fn build_id(mut self, id: &str) -> Self {
        self.parts.build = Some(BuildId::of(id.as_bytes()));
        self
    }

    /// Sets the limits of the session in which this node executes commands. By default it has up to 4,096 concurrent
    /// commands, and keeps responses of up to 64 KiB for their retries.
    pub fn sessions(mut self, limits: SessionLimits) -> Self {
        self.parts.sessions = limits;
        self
    }

    /// Skips the hashing of each write request, for routes that use no [`IdempotencyKey`](crate::IdempotencyKey).
    #[doc(hidden)]
    pub fn without_request_hashes(mut self) -> Self {
        self.parts.hashes_requests = false;
        self
    }
}

impl ServiceParts {
    fn new(name: &'static str) -> Self {
        Self {
            name,
            version: None,
            build: None,
            state_type: "",
            transport: None,
            access: None,
            permission: Arc::new(permission_by_method),
            routing: None,
            configuration: None,
            admin: Box::new(|options| options),
            sessions: SESSION_LIMITS,
            hashes_requests: true,
            shape: None,
            stored_state: None,
            engine: None,
            members: Members::Required,
            prints_url: false,
            is_under_test: false,
            dev_config: None,
        }
    }

    /// Fails if a service with one group has a setting that is only for many.
    pub(crate) fn check(&self, members: Members) -> Result<(), Failure> {
        if members != Members::Hosts
            && let Some(routing) = &self.routing
        {
            return Err(Failure::new(format!(
                "Service::{} is for a service with many groups: remove the call",
                routing.method()
            )));
        }
        Ok(())
    }
}

impl<A> fmt::Debug for Service<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Service")
            .field("name", &self.parts.name)
            .finish_non_exhaustive()
    }
}

pub(crate) fn permission_by_method(request: &Request) -> Option<Right> {
    Some(match request.method().is_safe() {
        true => Right::Read,
        false => Right::Write,
    })
}
