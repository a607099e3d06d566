//! Sorts errors by who is at fault. A bad request fails alike on every member, and becomes the
//! response. A fault of this node must stop it instead, or the replicas would diverge.

use std::fmt::Display;
use std::path::Path;
use std::{io, iter};

use raft_core::typed::DurableError;
use raft_core::{StateMachineError, StoreError};
use rusqlite::{ErrorCode, ffi};
use serde::{Deserialize, Serialize};

/// The reason why a command, a read or a file was rejected. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{0}")]
#[serde(transparent)]
pub struct Rejection(String);

/// An error of the database. `?` converts a [`rusqlite::Error`] into the right variant.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The request is at fault, as with a syntax error or a violated constraint. Every member has
    /// the same result.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// This node's file is corrupt. The replica stops, at its next command at the latest, so that
    /// it can be repaired.
    #[error("{0}")]
    Corrupt(#[source] DurableError),
    /// This node has failed, for instance for lack of disk space or memory. A different node may
    /// succeed.
    #[error("{0}")]
    Failed(#[source] DurableError),
}

/// Keeps the cause, in which the node looks for corruption.
#[derive(Debug, thiserror::Error)]
#[error("{context}: {cause}")]
struct InContext {
    context: String,
    #[source]
    cause: DurableError,
}

impl Rejection {
    pub(crate) fn new(reason: impl Display) -> Self {
        Self(reason.to_string())
    }
}

impl Error {
    /// Rejects a command or a read for a reason of your own.
    pub fn rejected(reason: impl Display) -> Self {
        Self::Rejected(Rejection::new(reason))
    }

    /// The same error, with `context` and a colon before its message.
    #[must_use]
    pub fn context(self, context: impl Display) -> Self {
        let context = context.to_string();
        match self {
            Self::Rejected(reason) => Self::rejected(format!("{context}: {reason}")),
            Self::Corrupt(cause) => Self::Corrupt(Box::new(InContext { context, cause })),
            Self::Failed(cause) => Self::Failed(Box::new(InContext { context, cause })),
        }
    }

    /// The code of the error of SQLite that has caused this failure or corruption.
    pub(crate) fn sqlite_code(&self) -> Option<ErrorCode> {
        iter::successors(std::error::Error::source(self), |cause| cause.source())
            .find_map(|cause| cause.downcast_ref::<rusqlite::Error>())?
            .sqlite_error_code()
    }

    pub(crate) fn at(self, file: &Path) -> Self {
        self.context(file.display())
    }
}

impl From<rusqlite::Error> for Error {
    fn from(error: rusqlite::Error) -> Self {
        // The message of this variant would repeat the statement, which may be long.
        if let rusqlite::Error::SqlInputError { msg, offset, .. } = &error {
            return Self::rejected(format!("{msg} at offset {offset}"));
        }
        let Some(cause) = error.sqlite_error() else {
            return Self::rejected(error);
        };
        match cause.code {
            ErrorCode::Unknown
            | ErrorCode::ConstraintViolation
            | ErrorCode::TypeMismatch
            | ErrorCode::TooBig
            | ErrorCode::ParameterOutOfRange
            | ErrorCode::DatabaseLocked // By a statement of the same connection.
            | ErrorCode::OperationInterrupted
            | ErrorCode::AuthorizationForStatementDenied => Self::rejected(error),
            // A write within a read. The extended codes are faults of the files.
            ErrorCode::ReadOnly if i32::from(cause.extended_code) == ffi::SQLITE_READONLY => Self::rejected(error),
            // Valid SQL can cause this, on every member.
            ErrorCode::DatabaseCorrupt if i32::from(cause.extended_code) == ffi::SQLITE_CORRUPT_VTAB => Self::rejected(format!(
                "a full-text index does not match its content ({error}): run its 'rebuild' command"
            )),
            // A write to a full-text index while `fts5vocab` reads it. The extended code may follow
            // a fault of the disk.
            ErrorCode::OperationAborted if i32::from(cause.extended_code) == ffi::SQLITE_ABORT => Self::rejected(format!(
                "{error}: a table has changed while it was read, so finish the read first"
            )),
            ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase => Self::Corrupt(error.into()),
            _ => Self::Failed(error.into()),
        }
    }
}

impl From<Error> for StateMachineError {
    fn from(error: Error) -> Self {
        Self::new(error)
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self::Failed(error.into())
    }
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Self {
        Self::Failed(error.into())
    }
}
