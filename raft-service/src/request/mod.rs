//! The HTTP request that the current task handles: its hash, and what its commands have done.
//!
//! Handlers do not pass their request to a [`Group`](crate::Group), so the guard keeps this in a task-local variable. Outside of a
//! handler's task, the functions here do nothing.

mod hash;

use std::cell::RefCell;
use std::collections::BTreeSet;

use axum::extract::Request;
use axum::http::HeaderName;
use raft_admin::server::Problem;
use raft_core::id::GroupId;
use raft_core::node::Outcome;

use self::hash::RequestHash;

/// The record of one request.
#[derive(Default)]
pub(crate) struct RequestRecord {
    /// `None` for a read without a key.
    hash: Option<RequestHash>,
    used_keys: BTreeSet<(GroupId, u128)>,
    /// Whether a command was applied, or may have been.
    pub(crate) has_effect: bool,
    /// The last error of a call after such a command. It is true of that call, and not of the whole request.
    pub(crate) later_failure: Option<Problem>,
}

pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

tokio::task_local! {
    static CURRENT: RefCell<RequestRecord>;
}

impl RequestRecord {
    pub(crate) fn new(request: &mut Request) -> Self {
        // A handler may also take a key from the path or the body.
        let may_have_key =
            !request.method().is_safe() || request.headers().contains_key(IDEMPOTENCY_KEY);
        Self {
            hash: may_have_key.then(|| RequestHash::attach(request)),
            ..Self::default()
        }
    }

    /// Runs the handler of the request, and returns the completed record with its output.
    pub(crate) async fn during<T>(self, handler: impl Future<Output = T> + Unpin) -> (T, Self) {
        let recorded = async { (handler.await, CURRENT.with(RefCell::take)) };
        CURRENT.scope(RefCell::new(self), recorded).await
    }
}

/// The hash of the request, for its first command with this key. A second command gets none, or it would pass for a retry of the
/// first.
pub(crate) fn hash_for_key(group: GroupId, key: u128) -> Option<u64> {
    with_current(|record| {
        let hash = record.hash.as_ref()?;
        record.used_keys.insert((group, key)).then(|| hash.get())
    })?
}

/// Records that a command was applied, or may have been.
pub(crate) fn note_effect() {
    with_current(|record| record.has_effect = true);
}

/// Records the error that a call returns to the handler.
pub(crate) fn note_failure(problem: &Problem) {
    with_current(|record| {
        if problem.outcome() == Outcome::Unknown {
            record.has_effect = true;
        } else if record.has_effect {
            record.later_failure = Some(problem.clone());
        }
    });
}

fn with_current<T>(change: impl FnOnce(&mut RequestRecord) -> T) -> Option<T> {
    CURRENT
        .try_with(|record| change(&mut record.borrow_mut()))
        .ok()
}
