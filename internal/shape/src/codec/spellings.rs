//! Chooses how to write a nil so that it is read back as the same value. Such a choice is a
//! *spelling*.
//!
//! MessagePack has one nil for `None`, `Some(None)`, `Some(())` and `Some(Value::Null)`. How a
//! field reads it depends on the field's `Deserialize`, so a trial with plain nils finds out:
//!
//! | a nil is read as | `None` is written as | `Some(None)` is written as |
//! |---|---|---|
//! | `None`, by a derived `Deserialize` | nil | a mark for one `Some` |
//! | `Some(None)`, by the `deserialize_with` of a partial update | no field | nil |
//!
//! A site whose values survive the trial has no spelling, so they keep their bytes.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::outline::Outline;
use super::site::{Nil, Site};

/// The spelling of each site at which plain nils are misread. Clones share their memory.
#[derive(Clone, Debug, Default)]
pub struct Spellings(Option<Arc<BTreeMap<Site, Spelling>>>);

#[derive(Clone, Copy, Debug)]
struct Spelling {
    /// Whether the field's `Deserialize` puts a `Some` around what it reads, so that a mark stands for one less.
    adds_some: bool,
    omits_none: bool,
}

/// Restores [`CURRENT`] to this value, also after a panic.
struct Scope(Spellings);

thread_local! {
    /// Serde has no other way to reach a `ByName` within a value.
    static CURRENT: RefCell<Spellings> = const { RefCell::new(Spellings(None)) };
    /// The number of `ByName` values that this thread has encoded.
    static ENCODED_BY_NAME: Cell<u64> = const { Cell::new(0) };
}

impl Spellings {
    /// Adds what a trial with plain nils has shown. Both outlines must be [by site](super::outline::Detail::BySite).
    pub fn learn(&mut self, written: &Outline, read: &Outline) {
        for Nil { site, .. } in written.doubts() {
            let counts = |outline: &Outline| {
                let tally = outline.tally(*site);
                tally.map_or((0, 0), |tally| (tally.nones, tally.somes))
            };
            let (nones, somes) = counts(written);
            let (nones_read, somes_read) = counts(read);
            if (nones, somes) == (nones_read, somes_read) {
                continue;
            }

            let spelling = Spelling {
                adds_some: somes_read > 0,
                omits_none: somes_read > 0 || nones_read < nones,
            };
            Arc::make_mut(self.0.get_or_insert_default()).insert(*site, spelling);
        }
    }

    /// Whether every nil is plain.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The number of `Some`s that the mark of a nil must stand for. With 0 it is a plain nil.
    pub fn marks(&self, site: Site, somes: u16) -> u16 {
        let spelling = self.of(site);
        spelling.map_or(0, |spelling| {
            somes.saturating_sub(spelling.adds_some.into())
        })
    }

    /// Whether a field is left out if it is `None`.
    pub fn omits_none(&self, site: Site) -> bool {
        self.of(site).is_some_and(|spelling| spelling.omits_none)
    }

    /// Gives these spellings to each `ByName` that is encoded within `encode`.
    pub fn used_in<T>(&self, encode: impl FnOnce() -> T) -> T {
        let _scope = Scope(CURRENT.replace(self.clone()));
        encode()
    }

    /// The spellings for the `ByName` that is being encoded. The call also tells the codec that its value has one.
    pub fn for_by_name() -> Self {
        ENCODED_BY_NAME.set(ENCODED_BY_NAME.get().wrapping_add(1));
        CURRENT.with_borrow(Self::clone)
    }

    fn of(&self, site: Site) -> Option<Spelling> {
        self.0.as_ref()?.get(&site).copied()
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        CURRENT.set(std::mem::take(&mut self.0));
    }
}

/// The result of `encode`, and whether it has encoded a `ByName`.
#[inline]
pub(super) fn watch_for_names<T>(encode: impl FnOnce() -> T) -> (T, bool) {
    let before = ENCODED_BY_NAME.get();
    let encoded = encode();
    (encoded, ENCODED_BY_NAME.get() != before)
}
