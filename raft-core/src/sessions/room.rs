//! Limits sessions and named requests separately, so that a flood of one cannot lock out the other.
//!
//! Replicas admit a session or a named request by one rule: both tables together must hold fewer
//! entries than the *limit* in the request. Old log entries are replayed by that rule, so it must
//! not change. Instead, the client chooses the limit:
//!
//! 1. The first attempt uses a limit that is safe without knowing the size of the tables.
//! 2. If that is rejected, the client asks for the [usage](super::request::USAGE) of the tables. If
//!    its own table has room, it repeats the request with a limit that leaves the other table out.

use super::limits::{NAMED_BYTES, NamedLimits};
use super::request::Once;
use crate::node::SessionUsage;

/// The table in which a request needs room, with its limit.
#[derive(Clone, Copy, Debug)]
pub(super) enum TableLimit {
    /// The table of sessions, with the largest number of sessions.
    Session(u32),
    Named(NamedLimits),
}

/// Extra room in a session's limit, for named requests that arrive between the usage query and the
/// second attempt. Without it they could take the session's place.
const HEADROOM: u64 = 4_096;

impl TableLimit {
    /// The limit to send with the first attempt.
    pub(super) fn first_limit(self) -> u32 {
        self.limit(SessionUsage::default()).unwrap_or(1)
    }

    /// The limit to send if the tables have this size. `None` if the request's own table is full.
    pub(super) fn limit(self, usage: SessionUsage) -> Option<u32> {
        let named = usage.named_requests;
        match self {
            Self::Session(sessions_max) => {
                let others = saturated(named.saturating_add(named.min(HEADROOM)));
                let has_room = usage.sessions < u64::from(sessions_max);
                has_room.then(|| sessions_max.saturating_add(others))
            }
            Self::Named(limits) => {
                let entries = usage.sessions.saturating_add(named);
                let free = limits.table_bytes_max.saturating_sub(usage.named_bytes);
                let fitting = free / (NAMED_BYTES + u64::from(limits.response_bytes_max));
                let limit = Once::comparing_limit(saturated(entries.saturating_add(fitting)))?;
                (u64::from(limit) > entries).then_some(limit)
            }
        }
    }
}

fn saturated(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
