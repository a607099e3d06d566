//! The cluster's members as this process last saw them. A service stores them, so that it can find
//! its peers again after a restart.

use std::collections::BTreeMap;

use tokio::sync::watch;

/// A cluster's members. Only `raft-service` of the same version may use this.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LastMembers {
    /// Whether a host has recorded them. A lone node's URLs lead to its one group, so they are of
    /// no use to a host.
    pub is_of_host: bool,
    /// The sets of voters that each need a majority; two during a change. A host has one, with the hosts that are not retired.
    /// Empty if no members are known.
    pub voter_sets: Vec<Vec<u64>>,
    /// The URLs of the other members' admin APIs.
    pub urls: BTreeMap<u64, String>,
}

/// The admin API starts from this value, and keeps it current.
#[doc(hidden)]
pub type KnownMembers = watch::Sender<LastMembers>;
