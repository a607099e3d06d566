//! A replicated key-value store on raft-core: the server, client, command line and demo of the `kv`
//! program.
//!
//! This crate is a program, and its only entry point is [`cli::main`]. Run `kv --help` for its
//! commands; `raft-kv/http-api.md` in the repository describes its HTTP API. The other modules are
//! public only for the tests and the benchmark of this workspace, and may change in any release.
//!
//! To read the source, follow a write:
//!
//! | step | module |
//! |---|---|
//! | `Client::put` finds the leader, and sends the command in its session | `client` |
//! | the request and its response | `api` |
//! | the server proposes the command to its node | `server` |
//! | once it is committed, each node applies it, unless it was applied before | `kv` |
//!
//! The process around them, with its configuration, signals and admin API, is a
//! [`raft_service::Service`]. `demo` runs a cluster of `local` processes through failures, and
//! `linearizability` checks what its clients saw.

#[doc(hidden)]
pub mod api;
pub mod cli;
#[doc(hidden)]
pub mod client;
mod demo;
#[doc(hidden)]
pub mod kv;
#[doc(hidden)]
pub mod linearizability;
#[doc(hidden)]
pub mod local;
#[doc(hidden)]
pub mod server;
