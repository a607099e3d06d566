//! A thread with a runtime of its own.
//!
//! The program that measures the peers compiles this file, too.

use std::io;
use std::thread::{Builder, JoinHandle};

use tokio::runtime::{self, Handle};
use tokio::sync::oneshot;

/// A runtime on one thread. Several nodes may share it.
pub(crate) struct RuntimeThread {
    handle: Handle,
    end: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl RuntimeThread {
    pub(crate) fn start(name: &str) -> io::Result<Self> {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let (end, ended) = oneshot::channel();
        let handle = runtime.handle().clone();
        let thread = Builder::new().name(name.to_owned()).spawn(move || {
            // An error means that the sender is gone, which is an end, too.
            let _ = runtime.block_on(ended);
        });
        Ok(Self {
            handle,
            end,
            thread: thread?,
        })
    }

    pub(crate) fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Ends the thread. Blocks until it has ended.
    pub(crate) fn stop(self) {
        // Fails if the thread has panicked, which was reported already.
        let _ = self.end.send(());
        let _ = self.thread.join();
    }
}
