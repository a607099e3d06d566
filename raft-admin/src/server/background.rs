//! Starts the long-lived tasks of the admin API, so that none ends unnoticed.

use std::sync::{Arc, Weak};

use super::state::Admin;
use crate::erased::keep_running;
use crate::health::TASK_PANICKED;

impl Admin {
    /// Spawns `run` for the API `api`. A panic becomes an event and a problem in the status, and `run` starts again.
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
