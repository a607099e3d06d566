//! The admin API and the command line for operating a service that is built on [`raft_core`].
//!
//! The command `raftctl` works on the directory of a stopped node, whatever service the node belongs to:
//!
//! ```text
//! raftctl inspect data/one --verify                    shows the node's data; changes nothing
//! raftctl inspect state.backup                         describes and verifies a backup
//! raftctl migrate --from old --to new --to-store wal   moves the data to a different store backend
//! raftctl recover data/one                             recovers a group that has permanently lost its quorum
//! raftctl certs --cluster orders --node 1,2,3 --directory certs
//! ```
//!
//! It also watches and changes a running group, whose nodes serve the [admin API](server):
//!
//! ```text
//! export RAFT_NODES=https://10.0.0.1:9001/raft RAFT_CA=authority.pem RAFT_CERT=alice.pem RAFT_KEY=alice.key
//! raftctl status                                       shows the health, and how to fix each problem
//! raftctl replace 2 4 10.0.0.4:7000                    moves a voter to a different machine
//! raftctl drain 3                                      keeps the leadership away from a machine to be stopped
//! raftctl can-stop 3                                   succeeds if the group keeps its quorum without node 3
//! raftctl backup state.backup                          writes the state of the group to a file
//! raftctl settings snapshot_entries=1000000 --all      changes a setting of all nodes while they run
//! ```
//!
//! # Where to start
//!
//! A program that is built on `raft-service` already has all of this, and only configures it. With
//! [`raft_core`] alone, take the parts that you need:
//!
//! | to | use |
//! |---|---|
//! | build `raftctl` with your own stores, or add its commands to your program | `Raftctl` |
//! | serve the admin API, the web UI and the metrics | [`server`]: `router` for one group, `HostAdmin` for many |
//! | serve HTTP with TLS and bounded resources | [`http`] |
//! | take scheduled backups | [`backup`] |
//! | replace dead voters automatically | [`autopilot`] |
//! | create groups by name, and place them on hosts | [`cluster`] |
//! | assess a group's health in code | [`health`] |
//! | reload settings on SIGHUP, and stop on a signal | [`reload`], [`signals`] |
//! | issue certificates in code | `certs` |
//! | report errors and progress in a command line of your own | [`failure`], [`terminal`] |
//!
//! `Raftctl::main` is the whole `raftctl` program. `Raftctl` is also a [`clap::Parser`], so it can be
//! a subcommand of your own command line, which then calls `Raftctl::run`.

#[cfg(feature = "server")]
mod actions;
#[cfg(feature = "server")]
mod api;
#[cfg(feature = "server")]
pub mod autopilot;
pub mod backup;
mod cli;
#[cfg(feature = "server")]
pub mod cluster;
mod group_ref;
#[cfg(feature = "server")]
pub mod health;
#[cfg(feature = "server")]
pub mod http;
#[cfg(feature = "server")]
pub mod reload;
#[cfg(feature = "server")]
mod replicas;
#[cfg(feature = "server")]
pub mod server;
#[cfg(feature = "server")]
pub mod signals;

#[doc(hidden)]
pub use cli::config_source;
#[cfg(feature = "certs")]
pub use cli::offline::certs;
#[doc(hidden)]
pub use cli::offline::{DescribeCommand, OfflineCommand, WithConfig};
#[cfg(feature = "client")]
#[doc(hidden)]
pub use cli::online;
#[cfg(feature = "client")]
pub use cli::raftctl::Raftctl;
pub use cli::{failure, terminal};
use raft_base::{erased, printable};
use raft_cluster::internal::group_name;
#[cfg(feature = "server")]
pub use server::host_router;
