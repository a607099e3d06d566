//! The integration tests of `raft-transport-tcp`. They are one program, because each program is
//! compiled and linked separately.

#![expect(
    clippy::duplicate_mod,
    reason = "the same tests run in plain text and over TLS"
)]

mod conformance;
mod loopback;
mod secure;
