//! The date and the random seed of the command that this thread is applying.
//!
//! The proposer chooses both and stores them in the log, so that all members use the same. SQL
//! functions cannot be given arguments of the library's, so they read them from a thread-local.

use std::cell::RefCell;
use std::time::{SystemTime, UNIX_EPOCH};

use chacha20::ChaCha20Rng;
use raft_core::EntryMeta;
use rand_core::{Rng as _, SeedableRng as _};
use serde::{Deserialize, Serialize};

use super::rejection;
use crate::error::Error;

/// The values that the proposing node has chosen for a command. They are stored in the log.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Moment {
    unix_millis: u64,
    seed: [u8; 32],
}

/// Keeps a moment current until it is dropped.
pub(crate) struct Entered(());

struct Current {
    unix_millis: u64,
    /// Cryptographic, because applications make tokens with `randomblob`.
    generator: ChaCha20Rng,
    has_replaced_now: bool,
}

thread_local! {
    static CURRENT: RefCell<Option<Current>> = const { RefCell::new(None) };
}

impl Moment {
    /// Depends only on the entry. The group's time begins with the year 2030.
    pub(crate) fn simulated(entry: EntryMeta) -> Self {
        const START_MILLIS: u64 = 1_893_456_000_000;

        Self {
            unix_millis: START_MILLIS + entry.time.as_micros() / 1_000,
            seed: ChaCha20Rng::seed_from_u64(entry.id.index.get()).get_seed(),
        }
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "the date travels with the command"
    )]
    pub(crate) fn now() -> Result<Self, Error> {
        let mut seed = [0; 32];
        getrandom::fill(&mut seed).map_err(|error| {
            Error::Failed(format!("the system gives no random numbers: {error}").into())
        })?;

        let since_epoch = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Ok(Self {
            unix_millis: u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX),
            seed,
        })
    }

    pub(crate) fn enter(self) -> Entered {
        CURRENT.set(Some(Current {
            unix_millis: self.unix_millis,
            generator: ChaCha20Rng::from_seed(self.seed),
            has_replaced_now: false,
        }));
        Entered(())
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(None);
    }
}

pub(super) fn unix_millis() -> rusqlite::Result<u64> {
    with_current(|current| current.unix_millis)
}

pub(super) fn fill_randomly(bytes: &mut [u8]) -> rusqlite::Result<()> {
    with_current(|current| current.generator.fill_bytes(bytes))
}

pub(super) fn note_replaced_now() -> rusqlite::Result<()> {
    with_current(|current| current.has_replaced_now = true)
}

/// Whether a function that an index may call has used the command's date.
pub(crate) fn has_replaced_now() -> bool {
    CURRENT.with_borrow(|current| {
        current
            .as_ref()
            .is_some_and(|current| current.has_replaced_now)
    })
}

/// Outside of a command, only the expressions of indexes and generated columns are evaluated.
fn with_current<T>(read: impl FnOnce(&mut Current) -> T) -> rusqlite::Result<T> {
    CURRENT
        .with_borrow_mut(|current| current.as_mut().map(read))
        .ok_or_else(|| {
            rejection("non-deterministic use of 'now' in an index or a generated column")
        })
}
