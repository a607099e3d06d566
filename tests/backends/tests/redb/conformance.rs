//! The stores keep the contracts. The suites that need a medium are run in `src/tests/mod.rs`, on
//! the database alone, and by the disk suite, on all files and their names.

use raft_test_backends::registered;
use raft_test_support::sampled;

raft_conformance::full_store_conformance!(registered("redb").runs(sampled(24, 200)));
