//! A state machine that records its commands.

use std::io::Read;

use bytes::Bytes;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{
    Committed, DigestView, SnapshotView, StateMachine, StateMachineError,
};
use tokio::sync::watch;

use crate::waits::{patiently, soon};

/// A state machine that keeps its commands as lines. Clones share the lines.
///
/// It responds with the number of lines. The command `fail` returns an error, and `panic` panics.
#[derive(Clone, Debug, Default)]
pub struct Book {
    lines: watch::Sender<Vec<String>>,
    may_block: bool,
}

impl Book {
    /// A machine for the event loop.
    pub fn new() -> Self {
        Self::default()
    }

    /// A machine for a thread of its own.
    pub fn that_may_block() -> Self {
        Self {
            may_block: true,
            ..Self::new()
        }
    }

    pub fn lines(&self) -> Vec<String> {
        self.lines.borrow().clone()
    }

    /// Changes the state without a command.
    pub fn add_stray_line(&self) {
        self.lines.send_modify(|lines| lines.push("stray".into()));
    }

    /// Waits until there are `count` lines.
    pub async fn has(&self, count: usize) {
        let mut lines = self.lines.subscribe();
        soon(lines.wait_for(|lines| lines.len() >= count))
            .await
            .unwrap();
    }

    /// Waits for as many lines as are expected, and asserts that they are these and no more.
    pub async fn reaches(&self, expected: &[String]) {
        self.has(expected.len()).await;
        assert_eq!(self.lines(), expected);
    }

    /// Waits until these are the first lines.
    pub async fn begins_with(&self, expected: &[String]) {
        let mut lines = self.lines.subscribe();
        soon(lines.wait_for(|lines| lines.starts_with(expected)))
            .await
            .unwrap();
    }

    /// Waits until these are all lines.
    pub async fn holds(&self, expected: &[String]) {
        let mut lines = self.lines.subscribe();
        let held = patiently(lines.wait_for(|lines| lines == expected)).await;
        if held.is_none() {
            assert_eq!(self.lines(), expected, "it never did");
        }
    }
}

/// A machine on the event loop, and one on a thread of its own.
pub const BOOKS: [fn() -> Book; 2] = [Book::new, Book::that_may_block];

impl StateMachine for Book {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let mut responses = Vec::new();
        for committed in batch {
            let line = String::from_utf8(committed.command.to_vec()).unwrap();
            match line.as_str() {
                "fail" => return Err(StateMachineError::new("told to fail")),
                "panic" => panic!("told to panic"),
                _ => self.lines.send_modify(|lines| lines.push(line)),
            }
            responses.push(self.lines.borrow().len().to_string().into());
        }
        Ok(responses)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.lines().join("\n")))
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        let lines = self.lines().join("\n");
        Ok(Some(DigestView::new(move |hasher| {
            hasher.add(&[lines.as_bytes()])
        })))
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let mut text = String::new();
        from.read_to_string(&mut text)?;
        let restored = text.lines().map(str::to_owned).collect();
        self.lines.send_replace(restored);
        Ok(())
    }

    fn may_block(&self) -> bool {
        self.may_block
    }
}
