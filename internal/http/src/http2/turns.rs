//! Limits how much of a connection is read at a time. `h2` owns the socket, so the connection and the socket share this.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::task::{Context, Poll};

/// A turn ends with the read that passes this many bytes.
const TURN_BYTES: usize = 64 << 10;

/// Only the connection's task uses it.
pub(super) struct Turns {
    /// The bytes that the current turn may still read.
    left: AtomicUsize,
    /// Whether a turn begins only by [`Self::begin`].
    is_paused: AtomicBool,
    is_drained: AtomicBool,
}

impl Turns {
    pub(super) fn new() -> Self {
        Self {
            left: AtomicUsize::new(TURN_BYTES),
            is_paused: AtomicBool::new(false),
            is_drained: AtomicBool::new(false),
        }
    }

    /// Ends the turn, and begins no further one by itself. Responses are still written.
    pub(super) fn pause(&self) {
        self.is_paused.store(true, Relaxed);
        self.left.store(0, Relaxed);
    }

    pub(super) fn resume(&self) {
        self.is_paused.store(false, Relaxed);
    }

    pub(super) fn begin(&self, bytes: usize) {
        self.left.store(bytes, Relaxed);
    }

    pub(super) fn begin_unless_paused(&self) {
        if !self.is_paused.load(Relaxed) {
            self.begin(TURN_BYTES);
        }
    }

    /// Ready if the turn may read more.
    pub(super) fn poll_room(&self, context: &Context<'_>) -> Poll<()> {
        if self.left.load(Relaxed) > 0 {
            return Poll::Ready(());
        }

        if !self.is_paused.load(Relaxed) {
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }

    /// Counts bytes that were read.
    pub(super) fn count(&self, bytes: usize) {
        let left = self.left.load(Relaxed).saturating_sub(bytes);
        self.left.store(left, Relaxed);
    }

    /// Whether the latest read has found the socket empty.
    pub(super) fn is_drained(&self) -> bool {
        self.is_drained.load(Relaxed)
    }

    pub(super) fn set_drained(&self, is_drained: bool) {
        self.is_drained.store(is_drained, Relaxed);
    }
}
