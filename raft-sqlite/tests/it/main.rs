//! The integration tests of `raft-sqlite`. They are one program, because each program is compiled
//! and linked separately.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

mod baselines;
#[cfg(feature = "service")]
mod check;
mod clusters;
mod commands;
mod connections;
mod costs;
mod extensions;
mod fixture;
mod identities;
mod idle;
mod log;
mod migrations;
mod misfits;
mod oracle;
mod passes;
#[cfg(all(target_os = "linux", target_pointer_width = "64"))]
mod power;
mod proposals;
mod reads;
mod restores;
mod sections;
mod stamped;
mod suites;
mod verification;
mod year;
