//! Ends a restore together with its call.
//!
//! The thread of a restore may hang in the backup's reader, so the caller's side can end the restore too. From then on the event
//! loop appends no part of it. So a restore never replaces a command that was proposed after the call has ended.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::abort::Abort;
use crate::id::LogId;
use crate::node::error::RestoreError;
use crate::node::handle::Node;
use crate::node::requests::request::{Cancellation, Request};

/// The right to restore a backup, which one call has at a time. The caller and the thread each have a clone, and **the restore
/// ends when either is dropped.**
#[derive(Clone)]
pub(super) struct Attempt {
    node: Node,
    pub(super) cancellation: Cancellation,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// The begin of the restore, while that needs an end or an abort.
    open: Option<LogId>,
    /// Whether the end may be in the log. Only the thread learns the outcome then.
    is_ending: bool,
    /// Whether the next restore may begin.
    is_released: bool,
}

impl Attempt {
    pub(super) fn begin(node: &Node) -> Result<Self, RestoreError> {
        if node.shared.restores.swap(true, Ordering::AcqRel) {
            return Err(RestoreError::InProgress);
        }
        Ok(Self {
            node: node.clone(),
            cancellation: Cancellation::default(),
            state: Arc::default(),
        })
    }

    /// Names the begin that has to be aborted when the attempt ends.
    pub(super) fn set_open(&self, begun: Option<LogId>) {
        self.state().open = begun;
    }

    /// Called before the end is proposed.
    pub(super) fn set_ending(&self) {
        self.state().is_ending = true;
    }

    /// Cancels the restore, unless its end may be in the log. Returns whether it did.
    pub(super) fn cancel_before_end(&self) -> bool {
        let state = self.state();
        if !state.is_ending {
            self.cancellation.cancel();
        }
        !state.is_ending
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let mut state = self.state();
        self.cancellation.cancel();
        // The abort is queued before any later restore. It has no effect if the end is in the log already.
        if let Some(begun) = state.open.take() {
            Abort::start(&self.node, begun);
        }
        if !std::mem::replace(&mut state.is_released, true) {
            self.node.shared.restores.store(false, Ordering::Release);
            self.node.send(Request::CallerLeft);
        }
    }
}
