//! Turns a state machine and its HTTP routes into a production server on [`raft_core`].
//!
//! ```no_run
//! use axum::{Json, Router, extract::State, routing::post};
//! use raft_service::{EntryMeta, Group, Problem, Replicated, Service};
//!
//! #[derive(Default, serde::Serialize, serde::Deserialize)]
//! struct Tickets(u64);
//!
//! /// Commands and responses are stored: add new variants at the end, and never change old ones.
//! #[derive(serde::Serialize, serde::Deserialize)]
//! enum Command {
//!     Draw,
//! }
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! enum Response {
//!     Drawn(u64),
//! }
//!
//! impl Replicated for Tickets {
//!     type Command = Command;
//!     type Response = Response;
//!
//!     fn apply(&mut self, _: EntryMeta, command: Command) -> Response {
//!         match command {
//!             Command::Draw => self.0 += 1,
//!         }
//!         Response::Drawn(self.0)
//!     }
//! }
//!
//! async fn draw(tickets: State<Group<Tickets>>) -> Result<Json<u64>, Problem> {
//!     let Response::Drawn(number) = tickets.execute(Command::Draw).await?;
//!     Ok(Json(number))
//! }
//!
//! #[tokio::main]
//! async fn main() -> std::process::ExitCode {
//!     let tickets = Group::in_memory(Tickets::default);
//!     let routes = Router::new().route("/tickets", post(draw)).with_state(tickets.clone());
//!     Service::one_group("tickets", tickets, routes).run().await
//! }
//! ```
//!
//! `cargo run -- dev` runs this as a single node without any file, and `curl -X POST 127.0.0.1:8001/tickets` draws a ticket.
//!
//! # Start here
//!
//! | item | purpose |
//! |---|---|
//! | [`Service`] | The server. Make one with [`Service::one_group`], and call [`Service::run`]. |
//! | [`Group`] | The handle to your data, on any node. Write with [`Group::execute`], and read with [`Group::read`]. |
//! | [`Groups`] | Finds and creates a group for each tenant or shard, in a service from [`Service::many_groups`]. |
//! | [`Replicated`] | The trait that defines a state in memory and its commands. |
//! | [`ByName`] | Lets a command have JSON values, tagged enums, and optional fields that you add later. |
//! | [`IdempotencyKey`] | Lets clients retry safely, with [`Group::execute_keyed`]. |
//! | [`Problem`] | The error of every call, which a handler can return. |
//! | [`testing`] | Runs your service as a whole cluster inside a test. |
//!
//! The manual is the folder `docs` of the repository.
//!
//! # Other kinds of state
//!
//! If [`Replicated`] does not fit, implement one of four traits. The rest of the program still uses a [`Group`].
//!
//! | the state is | implement | make the group with |
//! |---|---|---|
//! | in memory, and you write its snapshots | [`TypedStateMachine`] | [`Group::of_machine`] |
//! | in memory, and `apply` awaits | [`AsyncStateMachine`] | [`Group::of_async_machine`] |
//! | in a database | [`DurableStateMachine`] | [`Group::on_disk`] |
//! | in a database with an async client | [`AsyncDurableStateMachine`] | [`Group::on_disk_async`] |
//!
//! [`StateCodec`] gives the first two the checked snapshots of `Replicated`. For SQLite, use the crate `raft-sqlite`.
//! [`Replica`] and [`Replicas`] are only for state machines that take their commands as bytes.
//!
//! # Grow the service
//!
//! | to | use |
//! |---|---|
//! | run a task only on the leader | [`Group::while_leader`] |
//! | follow the applied commands | [`Group::subscribe`] |
//! | keep your own `main`, HTTP server and signals | [`Service::start`] |
//! | add your own section to the configuration | [`Service::open`] with [`App::of`], or [`Service::open_host`] with [`HostApp::of`] |
//!
//! # Replace a default
//!
//! | part | default | to replace it |
//! |---|---|---|
//! | command line | `dev`, `serve`, `check`, and the commands of `raftctl` | call [`Service::dev`], [`Service::serve`] and [`Service::check`] instead of [`Service::run`] |
//! | configuration | [a TOML file and environment variables](config::ServiceConfig); SIGHUP reloads it | [`Service::configuration`] |
//! | stores | those of `[raft]`; a node with corrupt data repairs itself | [`backends::register_store`] |
//! | transport | that of `[raft]`, with mTLS | [`backends::register_transport`] |
//! | authentication | certificates and tokens of `[access]`, for all routes | [`Service::access`] |
//! | permissions | read for `GET` and `HEAD`, write for requests that change something | [`Service::permission`] |
//! | commands and reads | retried through elections, and applied exactly once | [`Service::sessions`], [`Group::node`] |
//! | admin API | below `/raft`, with dashboard, metrics, bootstrap, join and scheduled backups | [`Service::admin`] |
//! | log | text or JSON on the standard error; [never blocks](logging) | install a `tracing` subscriber first |
//!
//! SIGTERM and SIGINT drain the requests and transfer the leadership. A systemd unit may use `Type=notify`.
//!
//! # Features
//!
//! Each backend is compiled by the feature of its name: `wal`, `redb` and `rocksdb`; `tls`, `quic`, `grpc` and `tcp`. The
//! defaults are `wal`, `tls` and `tcp`. The feature `certs` adds the command `certs`. With `grpc`, the port also takes HTTP/2,
//! so the routes may include tonic services.

pub mod backends;
mod boxed;
mod call;
mod checked_file;
pub mod config;
mod edits;
mod group;
pub mod logging;
mod server;
mod service;
#[doc(hidden)]
pub mod session;
mod state;
pub mod testing;

#[doc(hidden)]
pub use call::replica::NamedRequests;
pub use call::replica::Replica;
pub use call::replicas::Replicas;
#[doc(inline)]
pub use config::ServiceConfig;
pub use edits::by_name::ByName;
pub use edits::shape::Shape;
#[doc(hidden)]
pub use group::Engine;
pub use group::{Group, Groups, IdempotencyKey, Subscription};
pub use server::{DevOptions, Embedded};
pub use service::Service;
pub use service::app::App;
pub use service::host_app::HostApp;
pub use state::{InMemory, Machine, OnDisk, Opening, Replicated, StateCodec, TypedState};

pub use raft_admin::Raftctl;
pub use raft_admin::failure::{Failure, OrFail};
pub use raft_admin::server::{Access, AdminOptions, Problem, Right, Tokens};
pub use raft_admin::signals::stop_signal;
/// The core library, in the version that this one uses. The name `raft-core` on crates.io belongs to a different
/// project, so use this path instead of a dependency.
#[doc(no_inline)]
pub use raft_core;
pub use raft_core::host::GroupInfo;
pub use raft_core::id::{GroupId, LogIndex};
pub use raft_core::time::ClusterTime;
pub use raft_core::{
    AsyncDurableStateMachine, AsyncStateMachine, DurableStateMachine, EntryMeta, Outcome, ReadMode,
    TypedStateMachine,
};
