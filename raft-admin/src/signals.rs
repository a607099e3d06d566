//! The signals by which operators and service managers stop a program.

pub use raft_http::signals::stop_signal;
