//! A state machine whose digest takes time on a paused clock.

use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{
    Committed, DigestView, SnapshotView, StateMachine, StateMachineError,
};
use raft_core::typed::block_on;
use tokio::runtime::Handle;

use super::book::Book;

/// A [`Book`] whose digest takes a fixed time.
pub struct SlowDigest {
    book: Book,
    time: Duration,
    runtime: Handle,
}

impl SlowDigest {
    /// The time passes on the clock of the current runtime.
    pub fn new(book: Book, time: Duration) -> Self {
        Self {
            book,
            time,
            runtime: Handle::current(),
        }
    }

    /// An equally slow machine. Any thread may call this.
    #[must_use]
    pub fn with_book(&self, book: Book) -> Self {
        Self {
            book,
            time: self.time,
            runtime: self.runtime.clone(),
        }
    }
}

impl StateMachine for SlowDigest {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        self.book.apply(batch)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.book.snapshot()
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        self.book.restore(meta, from)
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        let (runtime, time) = (self.runtime.clone(), self.time);
        let view = self.book.digest_view()?.unwrap();
        Ok(Some(view.and(move |_| {
            // Fails if the test has ended.
            let _ = block_on(&runtime, async { tokio::time::sleep(time).await });
            Ok(())
        })))
    }

    fn may_block(&self) -> bool {
        self.book.may_block()
    }
}
