//! Gives a node a new incarnation while it keeps its data, for when the stores may have lost a vote
//! or an acknowledged entry.

use super::rng::entropy;
use super::{StableRecord, StableStore, StoreError};
use crate::hard_state::Identity;
use crate::hard_state::former_incarnations::FormerIncarnations;
use crate::id::Incarnation;

/// Ends the incarnation that these stores belong to, and begins another one. The log, the
/// snapshots, the term and the vote stay as they are. `reason` tells operators why the stores may
/// lack something that the node has promised.
///
/// After this the group treats the node like one with a new disk: it has no vote until a leader
/// admits the new incarnation. The node asks for that by itself, because [`FormerIncarnations`]
/// records the incarnation that has ended. Returns the new identity.
///
/// | durable step | after a crash right after it |
/// |---|---|
/// | 1. the current incarnation is recorded as ended | the next start of the node does step 2 |
/// | 2. the identity has a new incarnation | all is done |
///
/// The node must not run. If this is repeated after a crash, it completes the remaining step.
///
/// # Errors
/// [`StoreError::Misuse`] if the stores have no owner yet, or the error of the stable store.
pub fn begin_new_incarnation(
    stable: &mut dyn StableStore,
    reason: impl Into<String>,
) -> Result<Identity, StoreError> {
    if let Some(finished) = finish_new_incarnation(stable)? {
        return Ok(finished);
    }
    let Some(identity) = Identity::load(stable)? else {
        let detail = "the stores do not belong to a node yet, so there is no incarnation to end";
        return Err(StoreError::misuse("stable store", detail));
    };
    let before = FormerIncarnations::load(stable)?;
    FormerIncarnations::new(Some(identity), before, reason).save(stable)?;
    renew(stable, identity)
}

/// Completes a [`begin_new_incarnation`] that a crash has interrupted. Returns the new identity if
/// there was anything to do.
pub(crate) fn finish_new_incarnation(
    stable: &mut dyn StableStore,
) -> Result<Option<Identity>, StoreError> {
    let (Some(identity), Some(former)) =
        (Identity::load(stable)?, FormerIncarnations::load(stable)?)
    else {
        return Ok(None);
    };
    // A node's current incarnation is recorded as ended only between the two steps.
    let is_over = !former.is_repaired && former.identity == Some(identity);
    is_over.then(|| renew(stable, identity)).transpose()
}

fn renew(stable: &mut dyn StableStore, identity: Identity) -> Result<Identity, StoreError> {
    let mut incarnation = Incarnation::new(entropy().max(1));
    while incarnation == identity.incarnation {
        incarnation = Incarnation::new(entropy().max(1));
    }
    let renewed = Identity {
        incarnation,
        ..identity
    };
    renewed.save(stable)?;
    Ok(renewed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::RecoveryEpoch;
    use crate::memory::{MemoryStores, fixtures};
    use crate::store::StableKey;

    fn identity() -> Identity {
        let epoch = RecoveryEpoch::new(2);
        Identity {
            epoch,
            ..fixtures::identity(3)
        }
    }

    /// Stores whose power fails after a number of writes.
    struct Failing {
        stable: Box<dyn StableStore>,
        writes: usize,
    }

    impl StableStore for Failing {
        fn get(&self, key: StableKey) -> Result<Option<Vec<u8>>, StoreError> {
            self.stable.get(key)
        }

        fn set(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
            let Some(left) = self.writes.checked_sub(1) else {
                let gone = std::io::Error::other("the power is gone");
                return Err(StoreError::io("test", "write")(gone));
            };
            self.writes = left;
            self.stable.set(key, value)
        }
    }

    #[test]
    fn a_new_incarnation_remembers_the_one_that_is_over_whatever_write_the_power_fails_at() {
        for writes in 0..=2 {
            let memory = MemoryStores::new();
            identity().save(&mut *memory.open().stable).unwrap();
            let stable = memory.open().stable;
            let begun = begin_new_incarnation(&mut Failing { stable, writes }, "an old copy");
            assert_eq!(begun.is_ok(), writes == 2);
            memory.crash();

            let mut stable = memory.open().stable;
            let finished = finish_new_incarnation(&mut *stable).unwrap();
            assert_eq!(finished.is_some(), writes == 1, "after {writes} writes");
            let found = Identity::load(&*stable).unwrap().unwrap();
            let former = FormerIncarnations::load(&*stable).unwrap();
            let is_over = former.is_some_and(|former| former.include(identity().incarnation));
            let is_new = found.incarnation != identity().incarnation;
            assert_eq!((is_over, is_new), (writes > 0, writes > 0));
            let same = Identity {
                incarnation: identity().incarnation,
                ..found
            };
            assert_eq!(same, identity());
            assert_eq!(finish_new_incarnation(&mut *stable).unwrap(), None);
        }
    }

    #[test]
    fn a_call_that_is_repeated_after_a_crash_finishes_the_first_one() {
        let memory = MemoryStores::new();
        identity().save(&mut *memory.open().stable).unwrap();
        let stable = memory.open().stable;
        let cut = begin_new_incarnation(&mut Failing { stable, writes: 1 }, "first");
        assert!(cut.is_err());
        let mut stable = memory.open().stable;
        let renewed = begin_new_incarnation(&mut *stable, "second").unwrap();
        let former = FormerIncarnations::load(&*stable).unwrap().unwrap();
        assert_eq!(former.earlier, []);
        assert_eq!(former.reason, "first");

        let next = begin_new_incarnation(&mut *stable, "third").unwrap();
        let former = FormerIncarnations::load(&*stable).unwrap().unwrap();
        assert!(former.include(identity().incarnation) && former.include(renewed.incarnation));
        assert!(!former.include(next.incarnation));
    }

    #[test]
    fn stores_of_nobody_have_no_incarnation_that_could_end() {
        let mut stable = MemoryStores::new().open().stable;
        let refused = begin_new_incarnation(&mut *stable, "");
        assert!(matches!(refused, Err(StoreError::Misuse { .. })));
    }
}
