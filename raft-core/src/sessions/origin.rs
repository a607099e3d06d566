//! Recognises a retry whose command has different bytes, for example because it contains a
//! timestamp. Such a retry still has the same *origin*: a hash of the client request from which the
//! command was built.
//!
//! The stored format has no field for the origin, so it is packed into existing fields. Only this
//! file knows the encoding:
//!
//! - A named request stores its origin as the microseconds within the last second of its deadline.
//! - After `NameReused`, the client sends a *lookup*: the same request with a deadline of zero, and
//!   with the origin in the field `sessions_max`. No replica applies a request after its deadline.
//!   If the origins match, the reply is the first response. Otherwise it is `Expired`.

use std::time::Duration;

use super::request::Once;
use crate::time::ClusterTime;

/// A short hash of a client's request. It only selects the reply to a reused name, and never causes
/// a command to be applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Origin(u32);

/// The number of distinct origins: one for each microsecond of a second.
const ORIGINS: u32 = 1_000_000;

impl Origin {
    pub(super) fn of_hash(hash: u64) -> Self {
        let remainder = hash % u64::from(ORIGINS);
        Self(u32::try_from(remainder).expect("a remainder is less than its divisor"))
    }

    /// The origin of a stored request. It is arbitrary if the request had none.
    pub(super) fn of_deadline(deadline: ClusterTime) -> Self {
        Self::of_hash(deadline.as_micros())
    }

    /// The origin for which `once` asks. `None` if it is not a lookup.
    pub(super) fn of_lookup(once: &Once) -> Option<Self> {
        let origin = once.sessions_max.checked_sub(1)?;
        (once.until == ClusterTime::ZERO).then_some(Self(origin))
    }

    /// The first deadline from `earliest` on that encodes this origin. It is less than a second
    /// after `earliest`.
    pub(super) fn deadline(self, earliest: ClusterTime) -> ClusterTime {
        let delay = (ORIGINS + self.0 - Self::of_deadline(earliest).0) % ORIGINS;
        earliest.plus(Duration::from_micros(delay.into()))
    }

    /// Asks for the response to the request `name`, if that has this origin.
    pub(super) fn lookup(self, name: u128) -> Once {
        Once {
            token: name,
            until: ClusterTime::ZERO,
            sessions_max: self.0 + 1, // Zero is not a valid limit.
            response_bytes_max: 0,
        }
    }
}
