//! The threads of a host. They have names, their panics are reported, and they are joined at the
//! end.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tracing::Span;

use crate::host::work::Report;
use crate::id::NodeId;
use crate::node::StopReason;
use crate::replica::api::error::panic_message;

pub(super) type Reports = mpsc::UnboundedSender<Report>;

/// Starts and joins the threads of one host. A thread ends when the event loop drops its job queue.
/// Clones share the list of threads.
#[derive(Clone)]
pub(super) struct Threads {
    node: NodeId,
    span: Span,
    /// Keeps the channel of the reports open, even if no thread uses it.
    pub(super) reports: Reports,
    /// Whether this is a simulation, in which the pools start no threads, and the event loop runs
    /// their tasks.
    pub(super) are_simulated: bool,
    threads: Arc<Mutex<Vec<JoinHandle<()>>>>,
}

impl Threads {
    /// Creates an empty set of threads, and the receiver for their reports.
    pub(super) fn new(node: NodeId, span: Span) -> (Self, mpsc::UnboundedReceiver<Report>) {
        let (reports, reported) = mpsc::unbounded_channel();
        let threads = Self {
            node,
            span,
            reports,
            are_simulated: false,
            threads: Arc::default(),
        };
        (threads, reported)
    }

    /// Starts a thread. If it panics, the host stops and says so.
    pub(super) fn start(
        &self,
        place: &'static str,
        body: impl FnOnce(&Reports) + Send + 'static,
    ) -> io::Result<()> {
        let (reports, span) = (self.reports.clone(), self.span.clone());
        let run = move || {
            let _entered = span.enter();
            // `AssertUnwindSafe` holds, because a panic drops everything that `body` owns.
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| body(&reports))) {
                let message = panic_message(panic.as_ref());
                // Fails if the event loop has ended.
                let _ = reports.send(Report::Failed(StopReason::Panicked { place, message }));
            }
        };
        let thread = Builder::new().name(format!("raft-{}-{place}", self.node));
        let mut threads = self.threads.lock();
        // Drop the handles of finished threads, such as a pool's surplus ones, to free their
        // stacks.
        threads.retain(|thread| !thread.is_finished());
        threads.push(thread.spawn(run)?);
        Ok(())
    }

    /// Waits until every thread has ended, including those that they start meanwhile. Blocks.
    pub(super) fn join(self) {
        let next = || self.threads.lock().pop();
        while let Some(thread) = next() {
            // Its panic was caught and reported.
            let _ = thread.join();
        }
    }
}
