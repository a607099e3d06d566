//! The transport over real sockets on loopback. The tests of TCP with TLS run here too, with others for
//! QUIC alone. No test sleeps.
//!
//! The files of the TCP crate's tests are used unchanged. The module `kind` has the differences.

#![expect(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    clippy::panic,
    reason = "helpers of tests fail by panicking"
)]

#[path = "../../../../raft-transport-tcp/tests/it/secure/authority.rs"]
mod authority;
#[path = "../../../../raft-transport-tcp/tests/it/secure/chains.rs"]
mod chains;
mod connections;
#[path = "../../../../raft-transport-tcp/tests/it/loopback/duplicates.rs"]
mod duplicates;
#[path = "../../../../raft-transport-tcp/tests/it/loopback/end.rs"]
mod end;
#[path = "../../../../raft-transport-tcp/tests/it/loopback/faults.rs"]
mod faults;
mod flood;
mod goodbyes;
#[path = "../../../../raft-transport-tcp/tests/it/loopback/host_lanes.rs"]
mod host_lanes;
#[path = "../../../../raft-transport-tcp/tests/it/loopback/hosts.rs"]
mod hosts;
#[path = "../../../../raft-transport-tcp/tests/it/secure/identity.rs"]
mod identity;
#[path = "../../../../raft-transport-tcp/tests/it/loopback/joining.rs"]
mod joining;
pub(crate) mod kind;
#[path = "../../../../raft-transport-tcp/tests/it/loopback/messages.rs"]
mod messages;
#[path = "../../../../raft-transport-tcp/tests/it/loopback/moving.rs"]
mod moving;
mod restart;
#[path = "../../../../raft-transport-tcp/tests/it/secure/rotation.rs"]
mod rotation;
mod router;
#[path = "../../../../raft-transport-tcp/tests/it/loopback/snapshots.rs"]
mod snapshots;
#[path = "../../../../raft-transport-tcp/tests/it/loopback/strangers.rs"]
mod strangers;
#[path = "../../../../raft-transport-tcp/tests/it/loopback/streams.rs"]
mod streams;

pub(crate) use end::{End, PATIENCE, Setup, append, heartbeat, identity, unhurried};
