//! Notices that the tested store is built on a `KeyValueEngine`. The properties see only its `Stores`, so its files tell.

use std::cell::Cell;
use std::fs;
use std::path::Path;

use raft_core::internal::stores::ENGINE_PREFIX;

thread_local! {
    static WAS_SEEN: Cell<bool> = const { Cell::new(false) };
}

/// Whether a data directory has the folder of an engine.
pub(crate) fn is_in(directory: &Path) -> bool {
    let mut items = fs::read_dir(directory).into_iter().flatten().flatten();
    items.any(|item| {
        item.file_name()
            .to_string_lossy()
            .starts_with(ENGINE_PREFIX)
    })
}

/// Called on the thread of a property, after its store was opened in `directory`.
pub(crate) fn look_in(directory: &Path) {
    WAS_SEEN.set(WAS_SEEN.get() || is_in(directory));
}

/// Runs `property`, and tells whether it has opened an engine.
pub(super) fn watch<T>(property: impl FnOnce() -> T) -> (T, bool) {
    WAS_SEEN.set(false);
    let outcome = property();
    (outcome, WAS_SEEN.get())
}
