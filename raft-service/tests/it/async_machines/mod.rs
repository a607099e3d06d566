//! Both async traits, in the suites, on nodes and hosts, and in services.

mod machines;
mod nodes;
mod services;
mod suites;
