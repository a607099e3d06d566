//! A sequence lock: one writer publishes a few words, and readers copy them without writing to memory.
//!
//! `raft-core/tests/loom` compiles this file with loom's atomics, so it imports nothing of this crate.

#[cfg(not(loom))]
use std::sync::atomic::{AtomicU64, Ordering, fence};

#[cfg(loom)]
use loom::sync::atomic::{AtomicU64, Ordering, fence};

/// `N` words that change together. Only one thread at a time may write or close.
#[derive(Debug)]
pub(crate) struct SeqLock<const N: usize> {
    /// Odd during a write, and permanently once the lock is closed.
    version: AtomicU64,
    words: [AtomicU64; N],
}

impl<const N: usize> SeqLock<N> {
    /// All words are zero.
    pub(crate) fn new() -> Self {
        Self {
            version: AtomicU64::new(0),
            words: std::array::from_fn(|_| AtomicU64::new(0)),
        }
    }

    /// Replaces the words, unless the lock is closed. No read that happens after the return gets earlier ones.
    pub(crate) fn write(&self, words: [u64; N]) {
        let version = self.version.load(Ordering::Relaxed);
        if version & 1 == 1 {
            return;
        }
        self.version.store(version + 1, Ordering::Relaxed);
        // A reader that sees one of the new words also sees the odd version.
        fence(Ordering::Release);
        for (word, value) in self.words.iter().zip(words) {
            word.store(value, Ordering::Relaxed);
        }
        self.version.store(version + 2, Ordering::Release);
    }

    /// Makes every later read fail.
    pub(crate) fn close(&self) {
        self.version.fetch_or(1, Ordering::Release);
    }

    /// The words of one write. `None` if a write is in progress, or the lock is closed.
    #[inline]
    pub(crate) fn read(&self) -> Option<[u64; N]> {
        let version = self.version.load(Ordering::Acquire);
        let words = self
            .words
            .each_ref()
            .map(|word| word.load(Ordering::Relaxed));
        fence(Ordering::Acquire);
        let is_whole = version & 1 == 0 && self.version.load(Ordering::Relaxed) == version;
        is_whole.then_some(words)
    }
}
