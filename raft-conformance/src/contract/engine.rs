//! Detects whether the tested store is built on a `KeyValueEngine`, whose author needs different
//! advice after a failure. The properties see only `Stores`, so this looks for the engine's folder
//! in the data directory.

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

/// Records whether `directory` holds an engine. Call it on the property's thread, after the store
/// was opened there.
pub(crate) fn look_in(directory: &Path) {
    WAS_SEEN.set(WAS_SEEN.get() || is_in(directory));
}

/// Runs `property`, and also returns whether it opened an engine.
pub(super) fn watch<T>(property: impl FnOnce() -> T) -> (T, bool) {
    WAS_SEEN.set(false);
    let outcome = property();
    (outcome, WAS_SEEN.get())
}
