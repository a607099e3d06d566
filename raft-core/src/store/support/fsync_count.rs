//! Keeps a slow but working disk from counting as stalled, by counting the fsyncs within one
//! durable write to a store.
//!
//! Such a write can take several fsyncs, for example if it creates a file. Each completed fsync
//! shows that the disk has not stalled.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The number of fsyncs that a thread has finished. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct FsyncCount(Arc<AtomicU64>);

thread_local! {
    static ATTACHED: RefCell<Option<FsyncCount>> = const { RefCell::new(None) };
}

impl FsyncCount {
    /// Counts the fsyncs of the calling thread from now on.
    pub fn attach(&self) {
        ATTACHED.set(Some(self.clone()));
    }

    /// The number of fsyncs since the last call. One that several layers have noted counts several
    /// times.
    pub fn take(&self) -> u64 {
        self.0.swap(0, Ordering::Relaxed)
    }
}

/// The calling thread has finished an fsync, or a write that includes one.
pub fn note_fsync() {
    // This fails harmlessly if a store is closed while the thread's locals are being destroyed.
    let _ = ATTACHED.try_with(|attached| {
        if let Some(count) = &*attached.borrow() {
            count.0.fetch_add(1, Ordering::Relaxed);
        }
    });
}
