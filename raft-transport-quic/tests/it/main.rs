//! The integration tests of `raft-transport-quic`. They are one program, because each program is compiled and linked separately.

mod conformance;
mod quic;
#[path = "../../../raft-conformance/tests/it/sampled.rs"]
mod sampled;
