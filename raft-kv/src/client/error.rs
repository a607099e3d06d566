//! The errors of a client. Each tells whether the request may have been executed, which decides
//! whether a retry is safe.

use std::time::Duration;

use raft_admin::failure::Failure;
use raft_admin::http::RequestError;
use raft_admin::server::Problem;

/// The reason why a request to one server has no answer.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// The server did not get the request, so nothing was done.
    #[error("{0}")]
    NotSent(String),
    /// The connection broke, or time ran out, before the answer came. The server may have carried
    /// the request out.
    #[error("no answer from {0}")]
    NoAnswer(String),
    /// The server belongs to the cluster as it was before a recovery. Whatever it has acknowledged,
    /// nothing was done in the current cluster.
    #[error(
        "{url} is of recovery epoch {epoch}, the cluster of epoch {latest}: its response is ignored. \
         Stop that server, and see `kv status`"
    )]
    Outdated {
        /// The server.
        url: String,
        /// Its epoch.
        epoch: u64,
        /// The latest epoch that this client has seen.
        latest: u64,
    },
    /// The server has not carried the request out, or does not know whether it was.
    #[error(transparent)]
    Problem(#[from] Problem),
}

/// The reason why a client's operation did not succeed before its deadline.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// Nothing was done, and another attempt will not help.
    #[error("{0}")]
    Rejected(String),
    /// The change's condition was not met. Nothing was changed.
    #[error("the condition was not met: {}", match .changed_by {
        Some(version) => format!("the key has version {version}"),
        None => "the key does not exist".into(),
    })]
    ConditionFailed {
        /// The key's version. `None` if it does not exist.
        changed_by: Option<u64>,
    },
    /// Nothing was done while the client tried. Another attempt is safe.
    #[error(
        "nothing was done within {within:?}: {last}; is a majority of the nodes running? See \
         `kv status`"
    )]
    NotDone {
        /// The time for which the client tried.
        within: Duration,
        /// The last failure.
        last: String,
    },
    /// The change may have been made, may still be made, or may never be made.
    #[error(
        "the outcome is unknown after {within:?}: {last}; the change may have been made or may yet \
         be made. Read the key to see, or repeat the command: repeating it is safe unless somebody \
         else writes the same key"
    )]
    Unknown {
        /// The time for which the client tried.
        within: Duration,
        /// The last failure.
        last: String,
    },
}

impl From<RequestError> for CallError {
    fn from(error: RequestError) -> Self {
        let text = Failure::of(&error).to_string();
        match error.is_unsent {
            true => Self::NotSent(text),
            false => Self::NoAnswer(text),
        }
    }
}

impl CallError {
    /// Whether the server has answered with a problem of this kind.
    pub fn is(&self, code: &str) -> bool {
        matches!(self, Self::Problem(problem) if problem.code == code)
    }

    /// Whether the server will not carry the request out later either.
    pub fn is_rejected(&self) -> bool {
        let temporary = ["unavailable", "unknown", "stopped", "not_leader"];
        matches!(self, Self::Problem(problem) if !temporary.contains(&problem.code.as_str()))
    }

    /// Whether the request may have been carried out.
    pub fn is_unknown(&self) -> bool {
        matches!(self, Self::NoAnswer(_)) || self.is("unknown")
    }
}
