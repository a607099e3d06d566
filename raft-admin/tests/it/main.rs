//! The integration tests of `raft-admin`. They are one program, because each program is compiled and linked separately.

mod any_node;
mod common;
mod http;
mod metrics_facade;
mod monitoring;
mod online;
mod page;
mod raftctl;
mod settings;
