//! The integration tests of `raft-store-redb`. They are one program, because each program is compiled and linked separately.

mod conformance;
mod damage;
mod growth;
mod kill;
mod read_only;
mod refusals;
mod repair;
#[path = "../../../raft-conformance/tests/it/sampled.rs"]
mod sampled;
#[path = "../../../raft-conformance/tests/it/short_log.rs"]
mod short_log;
mod written;
