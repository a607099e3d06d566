//! The Tokio runtime on which a host's event loop and transport run: the application's, or one of
//! the host's own.

use std::time::Duration;

use tokio::runtime::{self, Handle, Runtime};
use tokio::sync::oneshot;

use crate::node::StartError;

/// The time that the host's own runtime waits for remaining tasks of the transport after everything
/// has stopped.
pub(super) const RUNTIME_END_MAX: Duration = Duration::from_secs(5);

pub(in crate::host) enum Executor {
    /// The application's runtime.
    Given(Handle),
    /// A runtime that only the host's thread drives.
    Own(Runtime),
}

impl Executor {
    pub(super) fn new(given: Option<Handle>) -> Result<Self, StartError> {
        if let Some(given) = given {
            return Ok(Self::Given(given));
        }
        let own = runtime::Builder::new_current_thread().enable_all().build();
        own.map(Self::Own).map_err(StartError::Thread)
    }

    /// Runs `task` to its end, before the event loop exists. Blocks.
    pub(in crate::host) fn complete<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, StartError> {
        match self {
            Self::Own(own) => Ok(own.block_on(task)),
            Self::Given(given) => {
                let (done, outcome) = oneshot::channel();
                given.spawn(async move { done.send(task.await) });
                outcome.blocking_recv().map_err(|_| StartError::Panicked)
            }
        }
    }

    /// Ends the host's own runtime after a failed start, which closes the sockets of its tasks.
    /// Blocks.
    pub(super) fn shut_down(self) {
        if let Self::Own(own) = self {
            own.shutdown_timeout(RUNTIME_END_MAX);
        }
    }
}
