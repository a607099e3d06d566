//! Tracks the tasks of a transport, so that a stop can abort all of them and wait until their
//! sockets are closed.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

/// Tasks that end together. Clones are handles to the same tasks.
#[derive(Clone, Debug)]
pub struct Tasks {
    runtime: Handle,
    shared: Arc<TaskList>,
}

#[derive(Debug, Default)]
struct TaskList {
    alive: Mutex<Alive>,
    ended: Notify,
}

#[derive(Debug, Default)]
struct Alive {
    stopped: bool,
    next: u64,
    handles: BTreeMap<u64, AbortHandle>,
}

/// Removes the task from the list when it ends, in whatever way.
struct Ticket {
    number: u64,
    shared: Arc<TaskList>,
}

impl Tasks {
    /// An empty list. Its tasks run on `runtime`.
    pub fn new(runtime: Handle) -> Self {
        Self {
            runtime,
            shared: Arc::default(),
        }
    }

    /// Spawns a task, unless the list was stopped.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // Locked until the handle is in the list, because the task may end before that.
        let mut alive = self.shared.alive.lock();
        if alive.stopped {
            return;
        }
        let number = alive.next;
        alive.next += 1;
        let ticket = Ticket {
            number,
            shared: Arc::clone(&self.shared),
        };
        let handle = self.runtime.spawn(async move {
            let _ticket = ticket;
            task.await;
        });
        alive.handles.insert(number, handle.abort_handle());
    }

    /// Ends every task at its next wake-up, and rejects new ones.
    pub fn stop(&self) {
        let mut alive = self.shared.alive.lock();
        alive.stopped = true;
        for handle in alive.handles.values() {
            handle.abort();
        }
        drop(alive);
        self.shared.ended.notify_waiters();
    }

    /// Whether the tasks were stopped; some may be about to end.
    pub(crate) fn are_stopped(&self) -> bool {
        self.shared.alive.lock().stopped
    }

    /// Waits until the list was stopped and every task has ended.
    pub async fn ended(&self) {
        loop {
            let changed = self.shared.ended.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if self.shared.is_over() {
                return;
            }
            changed.await;
        }
    }
}

impl TaskList {
    fn is_over(&self) -> bool {
        let alive = self.alive.lock();
        alive.stopped && alive.handles.is_empty()
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.shared.alive.lock().handles.remove(&self.number);
        self.shared.ended.notify_waiters();
    }
}
