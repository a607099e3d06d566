//! Detects replicas that have diverged: each member hashes its state at the same entry, and the
//! leader compares the digests.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use xxhash_rust::xxh3::Xxh3Default;

use crate::machine_error::StateMachineError;

/// A point-in-time view of a state, whose digest can be computed once, on any thread. See
/// [`StateMachine::digest_view`](super::StateMachine::digest_view).
///
/// ```
/// use std::collections::HashMap;
///
/// use raft_core::state_machine::DigestView;
///
/// fn view(balances: HashMap<String, u64>) -> DigestView {
///     DigestView::new(move |hasher| {
///         for (account, balance) in &balances {
///             hasher.add(&[account.as_bytes(), &balance.to_le_bytes()])?;
///         }
///         Ok(())
///     })
/// }
///
/// let balances = || (0..100).map(|number| (format!("account {number}"), number)).collect();
/// assert_eq!(view(balances()).compute()?, view(balances()).compute()?);
/// # Ok::<(), raft_core::StateMachineError>(())
/// ```
#[doc(alias("HashKV", "GetHash", "checksum"))]
pub struct DigestView {
    pub(crate) version: u32,
    add_records: AddRecords,
}

type AddRecords = Box<dyn FnOnce(&mut StateHasher<'_>) -> Result<(), StateMachineError> + Send>;

/// Hashes the records of a state, in any order. The digest is the sum of their 128-bit XXH3 hashes,
/// so it detects accidents, and not forgery.
#[derive(Debug)]
pub struct StateHasher<'a> {
    sum: u128,
    stopping: &'a AtomicBool,
}

impl DigestView {
    /// Creates a view from a function that adds every record of the state to the hasher.
    pub fn new<F>(add_records: F) -> Self
    where
        F: FnOnce(&mut StateHasher<'_>) -> Result<(), StateMachineError> + Send + 'static,
    {
        Self {
            version: 0,
            add_records: Box::new(add_records),
        }
    }

    /// Sets the version of the records' encoding, which is zero by default. Raise it when a new
    /// program makes different records of the same state. Digests of different versions are not
    /// compared. Neither are those of programs with different command versions.
    #[must_use]
    pub fn version(self, version: u32) -> Self {
        Self { version, ..self }
    }

    /// The same view with further records, for a wrapper that has a state of its own.
    #[must_use]
    pub fn and<F>(self, add_records: F) -> Self
    where
        F: FnOnce(&mut StateHasher<'_>) -> Result<(), StateMachineError> + Send + 'static,
    {
        let both = Self::new(move |hasher| {
            (self.add_records)(hasher)?;
            add_records(hasher)
        });
        both.version(self.version)
    }

    /// Computes the digest. Blocks while it reads the state.
    ///
    /// # Errors
    /// [`StateMachineError`] of the machine.
    pub fn compute(self) -> Result<u128, StateMachineError> {
        self.compute_until(&AtomicBool::new(false))
    }

    /// As [`DigestView::compute`], but fails soon after `stopping` is set.
    pub(crate) fn compute_until(self, stopping: &AtomicBool) -> Result<u128, StateMachineError> {
        let mut hasher = StateHasher { sum: 0, stopping };
        (self.add_records)(&mut hasher)?;

        // The machine may have ignored an error from `add`, which would leave the digest
        // incomplete.
        hasher.check_running()?;
        Ok(hasher.sum)
    }
}

impl StateHasher<'_> {
    /// Adds one record, such as a key and its value. The order and the boundaries of its fields
    /// count, and so does a repeated record. The order of the records does not: for a list, make
    /// the position a field.
    ///
    /// # Errors
    /// [`StateMachineError`] if the node is stopping. Return it.
    pub fn add(&mut self, fields: &[&[u8]]) -> Result<(), StateMachineError> {
        self.check_running()?;
        let mut record = Xxh3Default::new();
        for field in fields {
            record.update(&(field.len() as u64).to_le_bytes());
            record.update(field);
        }
        self.sum = self.sum.wrapping_add(record.digest128());
        Ok(())
    }

    fn check_running(&self) -> Result<(), StateMachineError> {
        match self.stopping.load(Ordering::Relaxed) {
            true => Err(StateMachineError::new("the node is stopping")),
            false => Ok(()),
        }
    }
}

impl fmt::Debug for DigestView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DigestView")
            .field("version", &self.version)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::xxh3_128;

    use super::*;

    fn view(records: &'static [&[&[u8]]]) -> DigestView {
        DigestView::new(|hasher| records.iter().try_for_each(|fields| hasher.add(fields)))
    }

    #[test]
    fn only_the_order_of_records_does_not_count() {
        let digest = |records| view(records).compute().unwrap();
        assert_eq!(digest(&[&[b"a"], &[b"b"]]), digest(&[&[b"b"], &[b"a"]]));
        assert_ne!(digest(&[&[b"a", b"b"]]), digest(&[&[b"b", b"a"]]));
        assert_ne!(digest(&[&[b"a", b"b"]]), digest(&[&[b"ab", b""]]));
        assert_ne!(digest(&[&[b"a"], &[b"a"]]), digest(&[]));
    }

    /// Members of different releases compare their digests.
    #[test]
    fn the_encoding_is_pinned() {
        let digest = view(&[&[b"ab"]]).compute().unwrap();
        assert_eq!(digest, xxh3_128(b"\x02\0\0\0\0\0\0\0ab"));
    }

    #[test]
    fn a_digest_does_not_delay_a_stop() {
        let stopping = AtomicBool::new(true);
        assert!(view(&[&[b"a"]]).compute_until(&stopping).is_err());
    }

    #[test]
    fn a_digest_that_lacks_a_record_fails_although_the_machine_ignores_that() {
        let careless = DigestView::new(|hasher| hasher.add(&[b"a"]).or(Ok(())));
        assert!(careless.compute_until(&AtomicBool::new(true)).is_err());
    }
}
