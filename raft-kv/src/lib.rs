//! A replicated key-value store on raft-core: the server, client, command line and demo of the `kv` program.
//!
//! The path of a write: [`client::Client::put`] puts a [`kv::Command`] into its session, finds the leader and
//! sends it by the [HTTP API](api). The server's [`server::Service`] proposes it to its node. When it is
//! committed, every node's [`kv::KvMachine`] applies it to its [`kv::KvState`], unless it was applied before.
//!
//! The process around them, with its configuration, signals and admin API, is a [`raft_service::Service`].

pub mod api;
pub mod cli;
pub mod client;
pub mod demo;
pub mod kv;
pub mod linearizability;
pub mod local;
pub mod server;
