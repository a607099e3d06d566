//! The error type of command-line programs: a message for the person who started them, and an exit
//! code.

use std::error::Error;
use std::fmt::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use raft_core::internal::cluster::corrupt_paths;

#[cfg(feature = "client")]
use crate::api::Problem;

/// Why a program failed, and how to fix that.
#[derive(thiserror::Error)]
#[error("{text}")]
pub struct Failure {
    text: String,
    code: u8,
    corrupt_paths: Option<Vec<PathBuf>>,
    #[cfg(feature = "client")]
    problem: Option<Box<Problem>>,
}

/// Turns an error into a [`Failure`] that names the attempted action.
pub trait OrFail<T> {
    /// Prefixes the error and its causes with a description of what was attempted.
    ///
    /// # Errors
    /// The [`Failure`], if there was an error.
    fn or_fail(self, attempt: impl FnOnce() -> String) -> Result<T, Failure>;
}

impl Failure {
    /// A failure with this text.
    pub fn new(text: impl Into<String>) -> Self {
        let text = text.into();
        Self {
            text,
            code: 1,
            corrupt_paths: None,
            #[cfg(feature = "client")]
            problem: None,
        }
    }

    /// A mistake in the command line that the parser cannot detect.
    #[cfg(feature = "client")]
    pub(crate) fn of_usage(text: String) -> Self {
        Self {
            code: 2,
            ..Self::new(text)
        }
    }

    /// A failure because a node has responded with `problem`.
    #[cfg(feature = "client")]
    pub(crate) fn of_problem(problem: Problem) -> Self {
        let text = problem.message.clone();
        Self {
            problem: Some(Box::new(problem)),
            ..Self::new(text)
        }
    }

    /// The node's response, with its HTTP status. `None` unless this failure was made [from one](Self::of_problem).
    #[cfg(feature = "client")]
    pub(crate) fn problem(&self) -> Option<&Problem> {
        self.problem.as_deref()
    }

    /// The exit code for a program that ends with this failure: 2 for an invalid command line, otherwise 1.
    pub fn exit_code(&self) -> ExitCode {
        self.code.into()
    }

    /// A failure with the message of `error`, followed by each of its causes that the message does
    /// not already contain.
    pub fn of(error: &dyn Error) -> Self {
        let mut text = error.to_string();
        let mut cause = error.source();
        while let Some(error) = cause {
            let words = error.to_string();
            if !text.contains(&words) {
                // Writing to a string cannot fail.
                let _ = write!(text, ": {words}");
            }
            cause = error.source();
        }
        Self {
            corrupt_paths: corrupt_paths(error).map(<[_]>::to_vec),
            ..Self::new(text)
        }
    }

    /// The corrupt files, if this failure comes from a state machine's report of a [corrupt
    /// state](raft_core::StateMachineError::corrupt).
    #[doc(hidden)]
    pub fn corrupt_paths(&self) -> Option<&[PathBuf]> {
        self.corrupt_paths.as_deref()
    }

    /// The part of [`OrFail::or_fail`] that need not be compiled for each call.
    fn of_attempt(attempt: &str, error: &dyn Error) -> Self {
        let cause = Self::of(error);
        Self {
            text: format!("{attempt}: {cause}"),
            ..cause
        }
    }
}

/// A `main` that returns the failure prints this.
impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Failure").field(&self.text).finish()
    }
}

impl<T, E: Error> OrFail<T> for Result<T, E> {
    fn or_fail(self, attempt: impl FnOnce() -> String) -> Result<T, Failure> {
        // `map_err` would add two functions to the build for each call.
        match self {
            Ok(value) => Ok(value),
            Err(error) => Err(Failure::of_attempt(&attempt(), &error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_keeps_the_paths_of_a_corrupt_state() {
        let cause = raft_core::StateMachineError::corrupt("page 7 is empty", ["state.db"]);
        let failure = Err::<(), _>(cause).or_fail(String::new).unwrap_err();
        assert_eq!(
            failure.corrupt_paths().unwrap(),
            [PathBuf::from("state.db")]
        );
    }

    #[test]
    fn a_failure_names_the_attempt_and_every_cause_once() {
        let cause = std::io::Error::other("disk on fire");
        let failure = Err::<(), _>(cause)
            .or_fail(|| "cannot open store".into())
            .unwrap_err();
        assert_eq!(failure.to_string(), "cannot open store: disk on fire");
    }
}
