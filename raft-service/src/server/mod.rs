//! Runs a [`Service`](crate::Service) as a process: starts its node or host, serves its clients, and restarts it after
//! a repair.
//!
//! Begin at `run`, which has the loop.
//!
//! | modules | job |
//! |---|---|
//! | `cli`, `dev`, `check`, `embedded` | the ways to run or check a service |
//! | `preflight`, `start`, `transport`, `instance` | one start, and the node or host that it yields |
//! | `http`, `port` | the routes, and the port that serves them |
//! | `reload`, `tuning` | settings that change while the service runs |
//! | `repair`, `full_disk`, `members_file` | the restart after a failure |
//! | `build_file`, `upgrades`, `stored_states` | the safety of an upgrade to a new build |
//! | `process` | systemd, SIGHUP and the limit of open files |

mod build_file;
mod check;
mod cli;
mod dev;
mod embedded;
mod full_disk;
mod http;
mod instance;
mod members_file;
mod port;
mod preflight;
mod process;
mod reload;
mod repair;
mod run;
mod start;
mod stored_states;
mod transport;
mod tuning;
mod upgrades;

pub use dev::DevOptions;
pub use embedded::Embedded;

#[cfg(test)]
#[cfg(all(unix, feature = "wal", feature = "tcp"))]
mod tests;
