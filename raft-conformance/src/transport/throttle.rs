//! Pauses a snapshot transfer at an exact byte offset. A test can then act in the middle of a
//! transfer without depending on timing.
//!
//! The snapshot's reader or sink calls a [`Gate`], which blocks its thread until the test moves the
//! [`Throttle`] on.

use std::sync::Arc;

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::watch;

/// The test's handle. Dropping it lifts the limit permanently, so no thread stays blocked.
#[derive(Debug)]
pub(super) struct Throttle {
    shared: Arc<Limit>,
    reached: watch::Receiver<u64>,
}

/// The handle of the thread that reads or writes the snapshot.
#[derive(Clone, Debug)]
pub(super) struct Gate {
    shared: Arc<Limit>,
    reached: Arc<watch::Sender<u64>>,
}

#[derive(Debug)]
struct Limit {
    /// Bytes before this offset may pass.
    open_to: Mutex<u64>,
    moved: Condvar,
}

impl Throttle {
    /// A throttle that lets the first `open_to` bytes pass.
    pub(super) fn new(open_to: u64) -> (Self, Gate) {
        let shared = Arc::new(Limit {
            open_to: Mutex::new(open_to),
            moved: Condvar::new(),
        });
        let (sender, reached) = watch::channel(0);
        let gate = Gate {
            shared: Arc::clone(&shared),
            reached: Arc::new(sender),
        };
        (Self { shared, reached }, gate)
    }

    /// Lets the bytes before `offset` pass.
    pub(super) fn open_to(&self, offset: u64) {
        let mut open_to = self.shared.lock();
        *open_to = offset.max(*open_to);
        self.shared.moved.notify_all();
    }

    /// Waits until everything before `offset` has passed.
    pub(super) async fn reached(&mut self, offset: u64) {
        let reached = self.reached.wait_for(|reached| *reached >= offset).await;
        drop(reached.expect("the thread went on as far as it was let"));
    }
}

impl Gate {
    /// Blocks until bytes from `offset` on may pass, and returns their number.
    pub(super) fn pass(&self, offset: u64) -> u64 {
        self.note(offset);
        let mut open_to = self.shared.lock();
        while *open_to <= offset {
            self.shared.moved.wait(&mut open_to);
        }
        *open_to - offset
    }

    /// Records that everything before `offset` has passed.
    pub(super) fn note(&self, offset: u64) {
        self.reached.send_if_modified(|reached| {
            let moves = offset > *reached;
            *reached = offset.max(*reached);
            moves
        });
    }
}

impl Limit {
    fn lock(&self) -> MutexGuard<'_, u64> {
        self.open_to.lock()
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        self.open_to(u64::MAX);
    }
}
