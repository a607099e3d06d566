//! Separates problems of the test machine, such as a full disk or a missing compiler, from bugs of
//! the backend, so that a failure does not blame the wrong one.

use std::any::Any;
use std::path::Path;

use raft_core::store::free_bytes;

const PREFIX: &str = "the test environment is unsuitable, which says nothing about the backend: ";
/// Generous, because several properties run at once. It only selects the advice after a failure, and stops no test.
const FREE_BYTES_WANTED: u64 = 2 << 30;

/// Fails the test for a reason that is not the backend's fault. `problem` also says what to do.
#[track_caller]
#[expect(clippy::panic, reason = "a property that cannot run panics")]
pub(crate) fn unsuitable(problem: &str) -> ! {
    panic!("{PREFIX}{problem}")
}

/// Whether this is a panic of [`unsuitable`].
pub(crate) fn is_unsuitable(panic: &(dyn Any + Send)) -> bool {
    panic
        .downcast_ref::<String>()
        .is_some_and(|message| message.starts_with(PREFIX))
}

/// Advice for a failed property, if it may have filled the disk of `directory`.
pub(crate) fn lack_of_room(directory: &Path) -> Option<String> {
    let free = free_bytes(directory).ok()??;
    (free < FREE_BYTES_WANTED).then(|| {
        format!(
            "The test environment may be the cause: {} has only {} MiB free. Set TMPDIR to a directory with at least {} MiB, \
             and repeat the test.",
            directory.display(),
            free >> 20,
            FREE_BYTES_WANTED >> 20
        )
    })
}
