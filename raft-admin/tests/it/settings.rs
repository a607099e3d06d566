//! Settings of nodes, for several test files.

use std::time::Duration;

use raft_core::config::Config;

/// Settings with which a stall of the test machine changes no leader.
pub(crate) fn unhurried() -> Config {
    let mut config = Config::default();
    config.election_timeout = Duration::from_secs(2);
    config.disk_stall_timeout = Duration::from_secs(20);
    config
}
