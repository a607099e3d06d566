//! The integration tests of `raft-store-redb`. They are one program, because each program is compiled and linked separately.

#![expect(clippy::indexing_slicing, reason = "a test that fails panics")]

mod conformance;
mod damage;
#[path = "../../../raft-conformance/tests/databases/mod.rs"]
mod databases;
mod host_salvage;
mod refusals;
#[path = "../../../raft-conformance/tests/it/sampled.rs"]
mod sampled;
#[path = "../../../raft-conformance/tests/shared/mod.rs"]
mod shared;
#[path = "../../../raft-conformance/tests/it/short_log.rs"]
mod short_log;
mod store;
mod written;
