//! Keeps the restore of a backup from filling a disk. Each replica *claims* the disk space that its
//! unfinished restore still needs.
//!
//! A follower whose claim does not fit reports a full disk, and its leader cancels the restore
//! before the state machine's data is replaced. The other replicas of its host are not affected.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::replica::requests::request::ReplicaKey;

/// The bytes that each replica has claimed. Clones share the same table.
#[derive(Clone, Debug, Default)]
pub(super) struct Claims(Arc<Mutex<BTreeMap<ReplicaKey, u64>>>);

impl Claims {
    /// Sets a replica's claim to `bytes`; zero removes it. Returns whether the claim has changed.
    pub(super) fn set(&self, key: ReplicaKey, bytes: u64) -> bool {
        let mut claims = self.0.lock();
        let former = match bytes {
            0 => claims.remove(&key),
            _ => claims.insert(key, bytes),
        };
        former.unwrap_or(0) != bytes
    }

    /// The replicas whose claims do not fit into `room_bytes`. Small claims are granted first, so
    /// that a huge one does not make the others fail.
    pub(super) fn beyond(&self, mut room_bytes: u64) -> BTreeSet<ReplicaKey> {
        let claims = self.0.lock().clone();
        let mut claims = Vec::from_iter(claims);
        claims.sort_by_key(|(_, bytes)| *bytes);
        let mut lacking = BTreeSet::new();
        for (key, bytes) in claims {
            if bytes <= room_bytes {
                room_bytes -= bytes;
            } else {
                lacking.insert(key);
            }
        }
        lacking
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_share_the_room_and_the_largest_fail_first() {
        let [huge, medium, small] = [0, 1, 2].map(ReplicaKey::first_at);
        let claims = Claims::default();
        claims.set(huge, u64::MAX);
        claims.set(medium, 60);
        claims.set(small, 40);
        assert_eq!(claims.beyond(100), [huge].into());
        assert_eq!(claims.beyond(99), [huge, medium].into());
        claims.set(small, 0);
        assert_eq!(claims.beyond(99), [huge].into());
    }
}
