//! Reports a store that cannot be opened as such. Such a store fails nearly every property, and
//! each property's usual cause would mislead. So the error from opening comes first in the
//! explanation.

use std::cell::RefCell;
use std::panic::{self, AssertUnwindSafe};

use raft_core::store::StoreError;

const STAYS_OPEN: &str = "Usual cause: The store stays open after it is dropped, because a lock, a thread or a cache outlasts the \
                          value. Fix this first: most other tests fail for the same reason.";

thread_local! {
    static OPENINGS: RefCell<Openings> = RefCell::default();
}

/// The results of opening the store that this thread tests.
#[derive(Default)]
pub(super) struct Openings {
    probe: Option<Probe>,
    failure: Option<StoreError>,
}

/// Opens a new store, drops it, and opens it again.
type Probe = Box<dyn FnOnce() -> Result<(), StoreError>>;

impl Openings {
    /// Builds the explanation for the failed property `name`. `of_property` is the property's usual
    /// one.
    pub(super) fn explain(self, name: &str, of_property: Option<String>) -> Option<String> {
        // A panic of the probe must not replace the property's failure.
        let run = |probe: Probe| panic::catch_unwind(AssertUnwindSafe(probe)).ok()?.err();

        let (error, cause) = match (self.probe.and_then(run), self.failure) {
            (Some(error), _) | (None, Some(error @ StoreError::InUse { .. })) => {
                (error, STAYS_OPEN.to_owned())
            }
            // A new store opens, so the calls of this property have led to the error.
            (None, Some(error)) => (error, of_property.unwrap_or_default()),
            (None, None) => return of_property,
        };
        Some(format!(
            "The store does not open in `{name}`: {error}\n{cause}"
        ))
    }
}

/// Sets the check that runs if the property on this thread fails.
pub(crate) fn set_probe(probe: Probe) {
    OPENINGS.with_borrow_mut(|openings| openings.probe = Some(probe));
}

/// Unwraps the result of opening a store. On an error, records it for the explanation, and panics.
#[track_caller]
#[expect(clippy::panic, reason = "a property that fails panics")]
pub(crate) fn expect<S>(opened: Result<S, StoreError>) -> S {
    let error = match opened {
        Ok(store) => return store,
        Err(error) => error,
    };

    let message = format!("the store does not open: {error}");
    OPENINGS.with_borrow_mut(|openings| openings.failure = Some(error));
    panic!("{message}")
}

/// Called when a property has ended, so that the next one on this thread inherits none of its results.
pub(super) fn take() -> Openings {
    OPENINGS.take()
}
