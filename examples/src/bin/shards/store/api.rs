//! The requests that a host answers.

use std::fmt;
use std::ops::RangeInclusive;

use raft_core::NodeId;
use raft_core::host::GroupCounts;
use serde::{Deserialize, Serialize};

use super::range::{Command, Key, Split};

/// The largest value, in bytes.
pub(crate) const VALUE_BYTES_MAX: usize = 1_024;
/// The largest number of values in the reply to a [`Request::Scan`]. They fit into one [`Command::Import`].
pub(crate) const SCAN_VALUES_MAX: usize = 256;

/// A range is named by its first key. Every request except `Put` is idempotent.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Request {
    /// Sets the value of a key.
    Put { key: Key, value: String },
    /// Reads a key, linearizably.
    Get { key: Key },
    /// Creates the group of a range where the cluster places it. With voters and their addresses, it is pinned to those.
    Create {
        range: Key,
        #[serde(default)]
        voters: Vec<(NodeId, String)>,
    },
    /// Applies a step of a split.
    Propose { range: Key, command: Command },
    /// Reads the values of a range from a key on, frozen ones too.
    Scan { range: Key, from: Key },
    /// Describes a range, linearizably.
    Describe { range: Key },
    /// Replaces the voter `from` of a pinned range by `to`. Only the leader does this.
    Move {
        range: Key,
        from: NodeId,
        to: (NodeId, String),
    },
    /// Describes the ranges that this host leads.
    Leading,
    /// Counts this host's replicas.
    Count,
    /// Transfers this host's leaderships so that they are spread evenly.
    Rebalance,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reply {
    Done,
    Value(Option<String>),
    Values(Vec<(Key, String)>),
    Ranges(Vec<Description>),
    Counts(GroupCounts),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Description {
    pub(crate) first: Key,
    /// The keys that the range serves.
    pub(crate) keys: Option<RangeInclusive<Key>>,
    /// The key that divides its values into halves. `None` if it has fewer than two.
    pub(crate) middle: Option<Key>,
    pub(crate) writes: u64,
    pub(crate) split: Option<Split>,
    pub(crate) voters: Vec<NodeId>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Error {
    /// The request had no effect. A different host, or a later attempt, may succeed.
    Rejected(String),
    /// The request may have had its effect, or may still have it.
    Unknown(String),
    /// No attempt can succeed.
    Invalid(String),
}

impl Error {
    pub(crate) fn rejected(reason: impl fmt::Display) -> Self {
        Self::Rejected(reason.to_string())
    }

    pub(crate) fn unknown(reason: impl fmt::Display) -> Self {
        Self::Unknown(reason.to_string())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Rejected(reason) | Self::Unknown(reason) | Self::Invalid(reason)) = self;
        f.write_str(reason)
    }
}

impl std::error::Error for Error {}
