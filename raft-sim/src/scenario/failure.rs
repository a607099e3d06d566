//! Catches the panic of a failed check in a scenario, so that a test can report it, or shorten the
//! scenario, and continue with the next one.

use std::cell::{Cell, RefCell};
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

use crate::check::{Broken, CheckResult, panic_text};

/// A failed check of the tests or of the core.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    /// The violated property, or the place of the assertion in the sources. It is equal for failures of one kind.
    pub(crate) at: String,
    /// The message.
    pub(crate) text: String,
}

thread_local! {
    static IS_WATCHED: Cell<bool> = const { Cell::new(false) };
    static CAUGHT: RefCell<Option<Failure>> = const { RefCell::new(None) };
}

/// Ends the scenario if a checker has found a violation.
pub(crate) fn require(held: CheckResult) {
    if let Err(broken) = held {
        panic::panic_any(broken);
    }
}

/// Runs `act`. Returns a panic in it without printing it. Every test here that expects panics must use
/// this. Two panic hooks at the same time could replace each other, and failures would be missed.
pub(crate) fn caught(act: impl FnOnce()) -> Option<Failure> {
    watch_panics();
    IS_WATCHED.set(true);
    let ended = panic::catch_unwind(AssertUnwindSafe(act));
    IS_WATCHED.set(false);
    let failure = |_| CAUGHT.take().expect("the hook has seen the panic");
    ended.err().map(failure)
}

/// Installs the panic hook, once. It records the panics of threads that run a scenario, and prints
/// all others.
fn watch_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_WATCHED.get() {
                return usual(info);
            }
            let failure = match info.payload().downcast_ref::<Broken>() {
                Some(Broken { property, detail }) => Failure {
                    at: format!("the check of \"{property}\""),
                    text: detail.clone(),
                },
                None => Failure {
                    at: info.location().map(ToString::to_string).unwrap_or_default(),
                    text: panic_text(info.payload()),
                },
            };
            CAUGHT.set(Some(failure));
        }));
    });
}
