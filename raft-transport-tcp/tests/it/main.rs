//! The integration tests of `raft-transport-tcp`. They are one program, because each program is compiled and linked separately.

#![cfg_attr(
    feature = "tls",
    expect(
        clippy::duplicate_mod,
        reason = "the same tests run in plain text and over TLS"
    )
)]

mod conformance;
mod loopback;
#[path = "../../../raft-conformance/tests/it/sampled.rs"]
mod sampled;
mod secure;
