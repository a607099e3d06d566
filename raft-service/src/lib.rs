//! Turns a state machine and its HTTP routes into a production server on [`raft_core`].
//!
//! ```no_run
//! use axum::{Json, Router, extract::State, routing::post};
//! use raft_service::{EntryMeta, Problem, Replicated, Service, TypedReplica};
//!
//! #[derive(Default, serde::Serialize, serde::Deserialize)]
//! struct Tickets(u64);
//!
//! impl Replicated for Tickets {
//!     type Command = ();
//!     type Response = u64;
//!
//!     fn apply(&mut self, _: EntryMeta, (): ()) -> u64 {
//!         self.0 += 1;
//!         self.0
//!     }
//! }
//!
//! async fn draw(State(replica): State<TypedReplica<Tickets>>) -> Result<Json<u64>, Problem> {
//!     Ok(Json(replica.execute(()).await?))
//! }
//!
//! #[tokio::main]
//! async fn main() -> std::process::ExitCode {
//!     let routes = |replica| Router::new().route("/tickets", post(draw)).with_state(replica);
//!     Service::new("tickets", Tickets::default, routes).run().await
//! }
//! ```
//!
//! [`Service::new`] takes a [`Replicated`] state in memory. [`Service::open`] takes any
//! [`StateMachine`](raft_core::StateMachine), such as [a database on disk](App::durable) with a configuration section of its own.
//! [`Service::host`] and [`Service::open_host`] run [many groups](raft_core::host) in each process.
//!
//! | part | default | to replace it |
//! |---|---|---|
//! | command line | `serve`, `check`, `--help`, `--version` | call [`Service::serve`] and [`Service::check`] instead of [`Service::run`] |
//! | configuration | [a TOML file and environment variables](config::ServiceConfig); SIGHUP reloads it | |
//! | stores | those of `[raft]`; a node with corrupt data repairs itself | [`Service::stores`], [`Service::host_store`] |
//! | transport | that of `[raft]`, with mTLS | [`Service::transport`] |
//! | authentication | certificates and tokens of `[access]`, for all routes | [`Service::access`] |
//! | permissions | read for `GET` and `HEAD`, write for requests that change something | [`Service::permission`] |
//! | commands and reads | retried through elections, and applied exactly once | [`Service::sessions`], [`Replica::node`] |
//! | admin API | below `/raft`, with dashboard, metrics, bootstrap, join and scheduled backups | [`Service::admin`] |
//! | log | text or JSON on the standard error; [never blocks](logging) | install a `tracing` subscriber first |
//!
//! SIGTERM and SIGINT drain the requests and transfer the leadership. A systemd unit may use `Type=notify`.
//!
//! # Features
//!
//! Each backend is compiled by the feature of its name: `wal`, `redb` and `rocksdb`; `tls`, `quic` and `tcp`. The
//! defaults are `wal`, `tls` and `tcp`.

mod app;
mod cli;
pub mod config;
mod digest;
mod durable;
mod gather;
mod host;
pub mod logging;
mod replica;
mod replicated;
mod server;
mod service;
pub mod session;

pub use app::App;
pub use config::ServiceConfig;
pub use durable::DurableReplica;
pub use host::{HostApp, Replicas, TypedReplicas};
pub use replica::Replica;
pub use replicated::{InMemory, Replicated, TypedReplica};
pub use service::Service;

pub use raft_admin::failure::{Failure, OrFail};
pub use raft_admin::server::{Access, AdminOptions, Problem, Right};
pub use raft_core::host::GroupInfo;
pub use raft_core::id::GroupId;
pub use raft_core::{EntryMeta, ReadMode};
