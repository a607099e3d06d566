//! Runs one node of a service, and serves its clients.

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
