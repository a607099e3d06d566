//! Records every operation of the demo's clients, with its result and logical start and end times,
//! for the linearizability check in `judge`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use raft_admin::failure::{Failure, OrFail};
use raft_core::id::LogId;

use crate::linearizability::{Moment, Value};

/// The operations so far, and a logical clock that never returns the same moment twice. All clients
/// share it.
#[derive(Debug)]
pub(super) struct History {
    operations: Mutex<Vec<Operation>>,
    next_moment: AtomicU64,
    next_value: AtomicU64,
}

/// One operation of one client, which has got a result or timed out.
#[derive(Clone, Debug)]
pub(super) struct Operation {
    pub(super) key: Arc<str>,
    pub(super) began: Moment,
    /// The moment at which the client got the result, or gave up.
    pub(super) ended: Moment,
    pub(super) told: OperationResult,
}

/// The result for the client. A read without an answer tells nothing, and is not recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OperationResult {
    /// The value was written, by this entry.
    Written { value: Value, by: LogId },
    /// The value may have been written, or may still be.
    Unknown { value: Value },
    /// The value was never written.
    NotWritten { value: Value },
    /// The key had this value; `None` if it did not exist.
    Read { value: Option<Value> },
}

impl History {
    pub(super) fn new() -> Self {
        Self {
            operations: Mutex::default(),
            // Moment zero is reserved for the initial state, in which no key has a value.
            next_moment: AtomicU64::new(1),
            next_value: AtomicU64::new(1),
        }
    }

    /// The current moment. Each call returns a later one.
    pub(super) fn now(&self) -> Moment {
        self.next_moment.fetch_add(1, Ordering::SeqCst)
    }

    /// A value that was never used before.
    pub(super) fn new_value(&self) -> Value {
        self.next_value.fetch_add(1, Ordering::Relaxed)
    }

    /// Adds an operation that began at `began` and ends now.
    pub(super) fn add(&self, key: &Arc<str>, began: Moment, told: OperationResult) {
        let operation = Operation {
            key: Arc::clone(key),
            began,
            ended: self.now(),
            told,
        };
        self.operations.lock().push(operation);
    }

    /// Adds a read that began at `began` and ends now.
    ///
    /// # Errors
    /// [`Failure`] if the bytes are not a value that any write uses.
    pub(super) fn add_read(
        &self,
        key: &Arc<str>,
        began: Moment,
        read: Option<Bytes>,
    ) -> Result<(), Failure> {
        let value = read.map(|bytes| {
            let text = String::from_utf8_lossy(&bytes);
            let value = text.parse();
            value.or_fail(|| format!("{key:?} has the value {text:?}, which nobody wrote"))
        });
        let value = value.transpose()?;
        self.add(key, began, OperationResult::Read { value });
        Ok(())
    }

    /// All operations.
    pub(super) fn operations(&self) -> Vec<Operation> {
        self.operations.lock().clone()
    }

    /// The highest index of an entry that was acknowledged.
    pub(super) fn last_acknowledged(&self) -> u64 {
        let operations = self.operations.lock();
        let indices = operations
            .iter()
            .filter_map(|operation| match operation.told {
                OperationResult::Written { by, .. } => Some(by.index.get()),
                OperationResult::Unknown { .. }
                | OperationResult::NotWritten { .. }
                | OperationResult::Read { .. } => None,
            });
        indices.max().unwrap_or(0)
    }
}
