//! Connects the calls of a handler with the HTTP request that it handles.
//!
//! A keyed command needs the request's hash to recognise a retry. And the error response must say whether any command
//! of the request may have been applied. A [`RequestRecord`] holds both, and the groups that the request has looked up
//! by name.
//!
//! Handlers do not pass their request to a [`Group`](crate::Group), so the server's middleware keeps the record in a
//! task-local variable. Outside a handler's task, the functions here do nothing.

mod hash;
mod name;
mod sender;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use axum::extract::Request;
use axum::http::HeaderName;
use raft_admin::server::Problem;
use raft_core::id::GroupId;
use raft_core::node::Outcome;

use self::hash::RequestHash;
pub(crate) use self::name::CommandName;
pub(crate) use self::sender::name_in_address;

/// The record of one request.
#[derive(Default)]
pub(crate) struct RequestRecord {
    /// `None` for a read without a key.
    hash: Option<RequestHash>,
    /// The hash of the site and the client's certificate. `None` if the request has neither.
    sender: Option<u64>,
    used_keys: BTreeSet<(GroupId, u128)>,
    /// The group that each name had in this host's copy of the directory, which may lag.
    lookups: BTreeMap<String, Lookup>,
    /// Whether a command was applied, or may have been.
    pub(crate) has_effect: bool,
    /// The last error of a call after such a command. Its outcome describes that call, and not the whole request.
    pub(crate) later_failure: Option<Problem>,
}

/// The result of a look-up by name.
pub(crate) struct Lookup {
    pub(crate) group: GroupId,
    /// Whether the request would have created the group, had it found none.
    pub(crate) creates: bool,
}

pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

tokio::task_local! {
    static CURRENT: RefCell<RequestRecord>;
}

impl RequestRecord {
    /// `is_node` tells whether a host name is that of a node, and not of a site.
    pub(crate) fn new(request: &mut Request, is_node: impl Fn(&str) -> bool) -> Self {
        // A handler may also take a key from the path or the body.
        if request.method().is_safe() && !request.headers().contains_key(IDEMPOTENCY_KEY) {
            return Self::default();
        }

        Self {
            hash: Some(RequestHash::attach(request)),
            sender: sender::hash_of(request, is_node),
            ..Self::default()
        }
    }

    /// Runs the handler of the request, and returns the completed record with its output.
    pub(crate) async fn during<T>(self, handler: impl Future<Output = T> + Unpin) -> (T, Self) {
        let recorded = async { (handler.await, CURRENT.with(RefCell::take)) };
        CURRENT.scope(RefCell::new(self), recorded).await
    }
}

/// The name of a command with this idempotency key. Only a request's first command with the key gets the request's
/// hashes. Otherwise a second command would be taken for a retry of the first.
pub(crate) fn name_for_key(group: GroupId, key: u128) -> CommandName {
    let of_request = with_current(|record| {
        let hash = record.hash.as_ref()?;
        let is_first = record.used_keys.insert((group, key));
        is_first.then(|| CommandName::of_request(key, hash.value(), record.sender))
    });
    of_request.flatten().unwrap_or(CommandName::new(key))
}

/// Records the group that the request has got for a name without asking a quorum.
pub(crate) fn note_lookup(name: &str, lookup: Lookup) {
    with_current(|record| record.lookups.insert(name.to_owned(), lookup));
}

/// Takes all that [`note_lookup`] has recorded.
pub(crate) fn take_lookups() -> BTreeMap<String, Lookup> {
    with_current(|record| std::mem::take(&mut record.lookups)).unwrap_or_default()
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
