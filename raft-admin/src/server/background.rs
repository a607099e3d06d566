//! Spawns the admin API's long-lived tasks, and restarts any that panics, so that none ends
//! unnoticed.

use std::sync::{Arc, Weak};

use super::state::Admin;
use crate::erased::keep_running;
use crate::health::TASK_PANICKED;

impl Admin {
    /// Spawns `run` with a weak handle to `api`. After a panic it records an event, which the
    /// status reports as a problem, and starts `run` again.
    pub(super) fn spawn<A, F>(
        &self,
        task: &'static str,
        api: &Arc<A>,
        run: impl Fn(Weak<A>) -> F + Send + 'static,
    ) where
        A: Send + Sync + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let api = Arc::downgrade(api);
        let start = move || run(Weak::clone(&api));

        let node = self.id.get();
        let recent = Arc::downgrade(&self.recent);
        let tell = move |text| {
            if let Some(recent) = recent.upgrade() {
                recent.add(node, TASK_PANICKED, text);
            }
        };

        tokio::spawn(keep_running(task, start, tell));
    }
}
