//! The limits of the session in which a node numbers its commands.

use std::time::Duration;

use raft_core::sessions::SessionLimits;

/// Limits for responses of up to 64 bytes, for [`Service::sessions`](crate::Service::sessions). A program that was killed leaves its
/// session behind for ten minutes.
pub const LIMITS: SessionLimits = SessionLimits {
    lifetime: Duration::from_secs(600),
    sessions_max: 10_000,
    window_max: 4_096,
    response_bytes_max: 64,
};
