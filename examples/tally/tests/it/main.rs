//! The conformance suites as a user of the adapters calls them.

mod defaults;
mod suites;
