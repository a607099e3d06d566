//! The transport over real sockets on loopback, with mutual TLS. The tests for plain text run here
//! too, with others for the identity of nodes and the replacement of certificates. No test sleeps.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "helpers of tests fail by panicking"
)]

mod authority;
mod chains;
#[path = "../loopback/end.rs"]
mod end;
#[path = "../loopback/faults.rs"]
mod faults;
#[path = "../loopback/host_lanes.rs"]
mod host_lanes;
#[path = "../loopback/hosts.rs"]
mod hosts;
mod identity;
#[path = "../loopback/joining.rs"]
mod joining;
pub(crate) mod kind;
#[path = "../loopback/messages.rs"]
mod messages;
#[path = "../loopback/moved_pod.rs"]
mod moved_pod;
#[path = "../loopback/moving.rs"]
mod moving;
#[path = "../loopback/names.rs"]
mod names;
mod rotation;
mod secret;
#[path = "../loopback/silence.rs"]
mod silence;
#[path = "../loopback/snapshots.rs"]
mod snapshots;
#[path = "../loopback/sockets.rs"]
mod sockets;
#[path = "../loopback/strangers.rs"]
mod strangers;
#[path = "../loopback/streams.rs"]
mod streams;
mod tls_only;

pub(crate) use end::{End, Setup, TIMEOUT, append, heartbeat, identity};
