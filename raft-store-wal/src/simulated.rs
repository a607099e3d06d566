//! Lets the simulator (`raft-sim`) decide what becomes of each write to a segment.
//!
//! Only that crate of the same version may use this module. Anything in it may change in any
//! release.

use std::cell::RefCell;
use std::fmt::Debug;
use std::fs::File;
use std::io;
use std::sync::Arc;

/// A simulated disk below real files.
pub trait Device: Debug + Send + Sync {
    /// Writes whole sectors at the byte offset `at`.
    ///
    /// # Errors
    /// The disk is full, or has lost its power. Any of the sectors may have been written.
    fn write(&self, file: &File, bytes: &[u8], at: u64) -> io::Result<()>;
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<dyn Device>>> = const { RefCell::new(None) };
}

/// Puts the former device back, also after a panic.
struct Former(Option<Arc<dyn Device>>);

/// Calls `work`. The segments that it opens on this thread are written through `device`, without an
/// fsync or preallocation.
pub fn on_device<T>(device: Arc<dyn Device>, work: impl FnOnce() -> T) -> T {
    let _former = Former(CURRENT.replace(Some(device)));
    work()
}

/// `None` outside the simulator.
pub(crate) fn current_device() -> Option<Arc<dyn Device>> {
    let current = CURRENT.try_with(|current| current.borrow().clone());
    current.ok().flatten()
}

impl Drop for Former {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}
