//! Keeps the data of command version 0 readable, and lets its members stay in the cluster during a rolling upgrade.
//!
//! | command version | fencing tokens | sessions | reads snapshots as |
//! |---|---|---|---|
//! | 0 | from a counter | no | JSON |
//! | 1 | log indexes | yes | JSON or MessagePack |
//!
//! The leader rejects `Acquire` until every member knows version 1. Meanwhile `AcquireCounted` is its fallback.

use serde::{Deserialize, Serialize};

/// The latest version in the table above.
pub(crate) const COMMAND_VERSION: u16 = 1;

/// A session would stop a member of version 0, so commands are applied exactly once only after the cluster's first
/// `Acquire`. Until then, a delayed copy of a command can take a released lock again for the time of its lease. The lock
/// never has two owners.
pub(crate) const SESSIONS_SINCE: u16 = 1;

/// A member of version 0 may need this node's snapshot.
pub(crate) const JSON_SNAPSHOTS: bool = true;

/// The greatest token so far. Version 1 takes no tokens from it, because the restore of a backup sets it back.
#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct TokenCounter {
    greatest: u64,
}

impl TokenCounter {
    /// The token of a new lease in version 0.
    pub(crate) fn next(&self) -> u64 {
        self.greatest + 1
    }

    /// Records a token of either version, because a delayed `AcquireCounted` may follow an `Acquire`.
    pub(crate) fn record(&mut self, token: u64) {
        self.greatest = self.greatest.max(token);
    }
}
