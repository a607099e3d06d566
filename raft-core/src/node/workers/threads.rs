//! The node's threads. They have names, their panics are reported, and they are joined at the end.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{Builder, JoinHandle};

use tokio::sync::mpsc;
use tracing::Span;

use super::blocking_sync::RuntimeLoan;
use super::completion::Completion;
use crate::id::NodeId;
use crate::node::error::{StopReason, panic_message};

/// Threads that end when the event loop drops their queues.
pub(crate) struct Threads {
    node: NodeId,
    span: Span,
    /// Keeps the channel of the completions open, even if no thread uses it.
    completions: mpsc::UnboundedSender<Completion>,
    stopping: Arc<AtomicBool>,
    loan: Option<RuntimeLoan>,
    threads: Vec<JoinHandle<()>>,
}

impl Threads {
    /// No threads yet. The receiver gets the reports of later ones.
    pub(crate) fn new(
        node: NodeId,
        span: Span,
        loan: Option<RuntimeLoan>,
    ) -> (Self, mpsc::UnboundedReceiver<Completion>) {
        let (completions, reported) = mpsc::unbounded_channel();
        let threads = Self {
            node,
            span,
            completions,
            stopping: Arc::default(),
            loan,
            threads: Vec::new(),
        };
        (threads, reported)
    }

    /// The access to the runtime for the log thread. `None` unless its syncs may block the event loop.
    pub(crate) fn take_loan(&mut self) -> Option<RuntimeLoan> {
        self.loan.take()
    }

    /// Becomes true when the node stops, because no caller waits for a long job then.
    pub(crate) fn stopping(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.stopping)
    }

    /// Tells the threads to give up long jobs.
    pub(crate) fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
    }

    /// Starts a thread. If it panics, the node stops and says so.
    pub(crate) fn start(
        &mut self,
        place: &'static str,
        body: impl FnOnce(&mpsc::UnboundedSender<Completion>) + Send + 'static,
    ) -> io::Result<()> {
        let completions = self.completions.clone();
        let span = self.span.clone();
        let run = move || {
            let _entered = span.enter();
            // The values of the body are dropped with it, and never used again.
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| body(&completions))) {
                let message = panic_message(panic.as_ref());
                let failed = Completion::Failed(StopReason::Panicked { place, message });
                // Fails if the event loop has ended.
                let _ = completions.send(failed);
            }
        };
        let thread = Builder::new()
            .name(format!("raft-{}-{place}", self.node))
            .spawn(run)?;
        self.threads.push(thread);
        Ok(())
    }

    /// Waits until every thread has ended. Blocks.
    pub(crate) fn join(self) {
        for thread in self.threads {
            // Its panic was caught and reported.
            let _ = thread.join();
        }
    }
}
