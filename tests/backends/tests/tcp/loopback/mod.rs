//! The transport over real sockets on loopback, in plain text. No test sleeps: every wait ends with
//! the expected event, or fails after a long time.
//!
//! The same files run over TLS (`secure`) and over QUIC (`../quic`). Their modules `kind` have the
//! differences.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "helpers of tests fail by panicking"
)]

mod duplicates;
mod end;
mod faults;
mod host_lanes;
mod hosts;
mod joining;
pub(crate) mod kind;
mod messages;
mod moved_pod;
mod moving;
mod names;
mod silence;
mod snapshots;
mod sockets;
mod strangers;
mod streams;

pub(crate) use end::{End, Setup, TIMEOUT, append, heartbeat, identity, unhurried};
