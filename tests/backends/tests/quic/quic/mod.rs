//! The transport over real sockets on loopback. The tests of TCP with TLS run here too, with others
//! for QUIC alone. No test sleeps.
//!
//! The files of TCP's tests are used unchanged. The module `kind` has the differences.

#![expect(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    clippy::panic,
    reason = "helpers of tests fail by panicking"
)]

#[path = "../../tcp/secure/authority.rs"]
mod authority;
#[path = "../../tcp/secure/chains.rs"]
mod chains;
mod connections;
#[path = "../../tcp/loopback/duplicates.rs"]
mod duplicates;
#[path = "../../tcp/loopback/end.rs"]
mod end;
#[path = "../../tcp/loopback/faults.rs"]
mod faults;
mod flood;
mod goodbyes;
#[path = "../../tcp/loopback/host_lanes.rs"]
mod host_lanes;
#[path = "../../tcp/loopback/hosts.rs"]
mod hosts;
#[path = "../../tcp/secure/identity.rs"]
mod identity;
#[path = "../../tcp/loopback/joining.rs"]
mod joining;
pub(crate) mod kind;
#[path = "../../tcp/loopback/messages.rs"]
mod messages;
#[path = "../../tcp/loopback/moved_pod.rs"]
mod moved_pod;
#[path = "../../tcp/loopback/moving.rs"]
mod moving;
#[path = "../../tcp/loopback/names.rs"]
mod names;
mod restart;
#[path = "../../tcp/secure/rotation.rs"]
mod rotation;
mod router;
#[path = "../../tcp/secure/secret.rs"]
mod secret;
#[path = "../../tcp/loopback/snapshots.rs"]
mod snapshots;
#[path = "../../tcp/loopback/strangers.rs"]
mod strangers;
#[path = "../../tcp/loopback/streams.rs"]
mod streams;

pub(crate) use end::{End, Setup, TIMEOUT, append, heartbeat, identity, unhurried};
