//! The parts of the runnable programs on raft-core: the key-value store `kv` with its server, client and
//! demonstration, and the benchmark `bench`.
//!
//! The path of a write: [`client::Client::put`] puts a [`kv::Command`] into its session, finds the leader and
//! sends it by the [HTTP API](api). The server's [`server::Service`] proposes it to its node. When it is
//! committed, every node's [`kv::KvMachine`] applies it to its [`kv::KvState`], unless it was applied before.

pub mod api;
pub mod bench;
pub mod cli;
pub mod client;
pub mod config;
pub mod demo;
mod deprecated;
mod file_ext;
pub mod kv;
pub mod local;
pub mod own;
#[cfg(doctest)]
mod pages;
pub mod server;
pub mod session;

pub use deprecated::modules::*;
