//! A blocking counting semaphore. The set of open databases uses it to limit concurrent reads and
//! copies.

use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

pub(super) struct Gate {
    free: Mutex<usize>,
    freed: Condvar,
}

pub(super) struct Permit(Arc<Gate>);

impl Gate {
    pub(super) fn new(permits: usize) -> Arc<Self> {
        Arc::new(Self {
            free: Mutex::new(permits),
            freed: Condvar::new(),
        })
    }

    /// Blocks until a permit is free.
    pub(super) fn enter(self: &Arc<Self>) -> Permit {
        let mut free = self.free.lock();
        self.freed.wait_while(&mut free, |free| *free == 0);
        *free -= 1;
        Permit(Arc::clone(self))
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        *self.0.free.lock() += 1;
        self.0.freed.notify_one();
    }
}
