//! The integration tests of `raft-transport-grpc`. They are one program, because each program is
//! compiled and linked separately.
//!
//! Some files of TCP's tests are used unchanged. The module `kind` has the differences.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "helpers of tests fail by panicking"
)]

#[path = "../tcp/secure/authority.rs"]
#[expect(
    dead_code,
    reason = "TCP's tests cover the certificates in the shared handshake"
)]
mod authority;
#[path = "../tcp/conformance/backend.rs"]
mod backend;
#[path = "../tcp/conformance/chance.rs"]
mod chance;
mod conformance;
mod cuts;
mod dns_warnings;
#[path = "../tcp/loopback/end.rs"]
#[expect(dead_code, reason = "only some of TCP's tests run here")]
mod end;
#[path = "../tcp/loopback/joining.rs"]
mod joining;
mod kind;
mod mounted;
#[path = "../tcp/loopback/moved_pod.rs"]
mod moved_pod;
#[path = "../tcp/loopback/names.rs"]
mod names;
#[cfg(unix)]
mod proxy;
#[path = "../tcp/conformance/relay.rs"]
mod relay;
#[path = "../tcp/conformance/rough.rs"]
mod rough;
#[path = "../tcp/secure/secret.rs"]
mod secret;
#[path = "../tcp/loopback/snapshots.rs"]
mod snapshots;
mod strangers;
#[cfg(unix)]
mod through_proxies;
mod warnings;

use end::{End, Setup, TIMEOUT, identity};
use kind::Carrier;
