//! The integration tests of `raft-sqlite`. They are one program, because each program is compiled and linked separately.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

mod clusters;
mod commands;
mod connections;
mod fixture;
mod idle;
mod migrations;
mod oracle;
mod proposals;
mod reads;
mod restores;
mod stamped;
mod suites;
mod verification;
