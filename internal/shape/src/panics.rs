//! Keeps a program's panic hook from running when one of its types panics at made-up input.
//!
//! A type may rely on reading only what it has written, and a hook may end the process or page somebody. `catch_unwind` does not stop
//! a hook, and the standard library has none for a single thread. So the hook gets a filter, which passes on every other panic.

use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe, PanicHookInfo, catch_unwind};
use std::sync::{Arc, Weak};
use std::thread;

use parking_lot::{Mutex, MutexGuard};

use super::sample::MAY_SAMPLE;

type Hook = Box<dyn Fn(&PanicHookInfo<'_>) + Send + Sync>;

/// Recognises the filter that was installed last.
struct Filter {
    address: usize,
    /// The hook within the filter. Once both are dropped, a different hook may get its address.
    wrapped: Weak<Hook>,
}

static FILTER: Mutex<Filter> = Mutex::new(Filter {
    address: 0,
    wrapped: Weak::new(),
});

thread_local! {
    static IS_IN_TRIAL: Cell<bool> = const { Cell::new(false) };
}

/// Puts the filter before the current hook, unless it is there. Call it before a series of [trials](try_made_up), because the
/// program may have replaced its hook.
pub fn filter_panic_hook() {
    // A panic that aborts must be reported, and a thread that panics cannot change the hook.
    if !MAY_SAMPLE || thread::panicking() {
        return;
    }

    let mut filter = lock_filter();
    let current = panic::take_hook();
    if address_of(&current) == filter.address && filter.wrapped.strong_count() > 0 {
        return panic::set_hook(current);
    }

    let current = Arc::new(current);
    filter.wrapped = Arc::downgrade(&current);

    let filtered: Hook = Box::new(move |panic| {
        if !IS_IN_TRIAL.get() {
            current(panic);
        }
    });
    filter.address = address_of(&filtered);
    panic::set_hook(filtered);
}

/// Runs a program's code on input that it has not written. `None` if it panics.
pub fn try_made_up<T>(trial: impl FnOnce() -> T) -> Option<T> {
    let was_in_trial = IS_IN_TRIAL.replace(true);
    let result = catch_unwind(AssertUnwindSafe(trial));

    IS_IN_TRIAL.set(was_in_trial);
    result.ok()
}

fn lock_filter() -> MutexGuard<'static, Filter> {
    FILTER.lock()
}

fn address_of(hook: &Hook) -> usize {
    std::ptr::from_ref(&**hook).addr()
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use super::super::{RealSamples, TypeReader};
    use super::*;

    #[derive(Serialize, Deserialize)]
    #[serde(from = "String")]
    struct Trusting(String);

    impl From<String> for Trusting {
        fn from(text: String) -> Self {
            Self(text.strip_prefix("own/").unwrap().to_owned())
        }
    }

    #[derive(Serialize, Deserialize)]
    enum Command {
        Named { object: Trusting },
        Unnamed(Trusting, u64),
    }

    thread_local! {
        static REPORTED: Cell<usize> = const { Cell::new(0) };
    }

    /// Other tests of this process install the filter at any time, so each use of the hook holds its lock.
    fn replace_hook_by_a_counting_one() {
        let _filter = lock_filter();
        let former = panic::take_hook();

        panic::set_hook(Box::new(move |panic| {
            REPORTED.set(REPORTED.get() + 1);
            former(panic);
        }));
    }

    #[test]
    fn the_hook_sees_real_panics_and_none_at_a_made_up_value() {
        let reader = TypeReader::of_commands::<Command>();

        replace_hook_by_a_counting_one();
        let shape = reader.shape(&RealSamples::new());
        replace_hook_by_a_counting_one();
        reader.shifted_variants(&shape, &RealSamples::new());
        assert_eq!(REPORTED.get(), 0);

        let _filter = lock_filter();
        assert!(catch_unwind(|| Trusting::from(String::new())).is_err());
        assert_eq!(REPORTED.get(), 2);
    }
}
