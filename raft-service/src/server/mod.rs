//! Runs one node of a service, and serves its clients.

mod corrupt_state;
mod first_start;
mod guard;
mod host;
mod known_addresses;
mod listen;
mod process;
mod reload;
mod run;
mod startup;
mod tuning;
