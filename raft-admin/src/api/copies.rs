//! The responses about *copies*: the data of replicas that a host has set aside instead of erasing
//! it.

use std::time::Duration;

use raft_core::host::ReplicaCopy;
use raft_core::id::NodeId;
use serde::{Deserialize, Serialize};

/// The response to `GET /copies`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct CopyList {
    pub(crate) copies: Vec<CopyReport>,
    /// The value of `after` for the next page, which may be empty. `None` if this page is empty.
    pub(crate) next: Option<u64>,
}

/// A [`ReplicaCopy`], with its host.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CopyReport {
    pub(crate) host: u64,
    pub(crate) group: u64,
    pub(crate) copy: u64,
    pub(crate) label: String,
    pub(crate) cause: String,
    /// In seconds since 1970.
    pub(crate) made_at: Option<u64>,
    /// In seconds.
    pub(crate) expires_in: u64,
    /// The index and the term of the last entry.
    pub(crate) last: u64,
    pub(crate) term: u64,
    pub(crate) bytes: u64,
    pub(crate) problem: Option<String>,
    pub(crate) directory: Option<String>,
}

/// The response to a request that discards or destroys a replica.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Deleted {
    pub(crate) node: u64,
    pub(crate) group: u64,
    /// The number of the copy that the host has made. `None` if it has made none.
    pub(crate) copy: Option<u64>,
    /// Whether the group has committed its destruction. `None` after a discard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) committed: Option<bool>,
}

impl CopyReport {
    pub(crate) fn of(host: NodeId, copy: &ReplicaCopy) -> Self {
        Self {
            host: host.get(),
            group: copy.group.get(),
            copy: copy.number,
            label: copy.label.clone(),
            cause: copy.cause.clone(),
            made_at: copy.made_at,
            expires_in: copy.expires_in.as_ref().map_or(0, Duration::as_secs),
            last: copy.last.index.get(),
            term: copy.last.term.get(),
            bytes: copy.bytes,
            problem: copy.problem.clone(),
            directory: copy.directory.as_ref().map(|it| it.display().to_string()),
        }
    }
}
