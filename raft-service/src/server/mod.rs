//! Runs one node of a service, and serves its clients.

mod api;
mod build_file;
mod embedded;
mod errors;
mod first_start;
mod full_disk;
mod guard;
mod instance;
mod known_addresses;
mod members_file;
mod process;
mod reload;
mod repair;
mod run;
mod start;
mod startup;
mod stored_states;
mod transport;
mod tuning;
mod upgrades;

pub use embedded::Embedded;
pub(crate) use run::Runtime;

#[cfg(test)]
#[cfg(all(unix, feature = "wal", feature = "tcp"))]
mod tests;
