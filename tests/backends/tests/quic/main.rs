//! The integration tests of `raft-transport-quic`. They are one program, because each program is
//! compiled and linked separately.

mod conformance;
mod quic;
