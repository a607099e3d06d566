//! [`StateMachineError`]. Most errors just stop the node. Three kinds are marked, because the node
//! treats them differently: a corrupt state, an unloadable snapshot, and an entry that is too new
//! for the program.

use std::error::Error;
use std::fmt;
use std::io;
use std::path::PathBuf;

/// The reason why a state machine cannot continue.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct StateMachineError(#[source] Box<dyn Error + Send + Sync>);

/// Marks an error as corruption, however often it is wrapped afterwards.
#[derive(Debug, thiserror::Error)]
#[error("the state is corrupt: {cause}")]
struct Corruption {
    cause: Box<dyn Error + Send + Sync>,
    paths: Vec<PathBuf>,
}

/// Marks the error of a snapshot that the machine could not read back.
#[derive(Debug, thiserror::Error)]
#[error(
    "the state does not load from its own snapshot ({cause}), so the log is kept and backups fail: start a program \
     that can read what it writes"
)]
struct Unloadable {
    cause: String,
}

/// Marks the error of a machine whose program is too old for an entry, however often it is wrapped
/// afterwards.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
struct NotUnderstood {
    cause: String,
}

/// The length to which a cause is cut. It may quote a value of any size, and is repeated in every
/// report of the node.
const CAUSE_CHARS_MAX: usize = 1_000;

impl StateMachineError {
    /// Wraps a cause.
    pub fn new(cause: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self(cause.into())
    }

    /// Reports that this member's copy of the state is corrupt, so that it is repaired from the
    /// other members. Do not use it for an invalid command or backup, which every member would
    /// report.
    ///
    /// The node stops with a reason that [is corruption](crate::node::StopReason::is_damage). A
    /// service or a host then repairs it: it keeps the log and the vote, waits until it has a
    /// replacement for the state, moves `paths` aside in this order, and opens the machine again.
    ///
    /// So `paths` must name every file or directory that has to go for the machine to open empty,
    /// and none that contains the node's log. They need not all exist.
    ///
    /// A failed check may also be a bug that affects every member. So the node does not always
    /// discard its state at once:
    ///
    /// | found by | how to report it | the state is discarded |
    /// |---|---|---|
    /// | `apply`, or opening the machine | Return the error. | at once |
    /// | a check before a snapshot or backup is stored | Return it from the view, or from [`SnapshotView::checked`](crate::SnapshotView::checked). | when the leader has passed that check |
    /// | a [checkpoint](crate::checkpoint) with an immutable file that has changed | The library reports it. | likewise |
    /// | a query | [`Node::report_corruption`](crate::node::Node::report_corruption) | likewise; at once without a leader or other members |
    /// | a digest | Return it from the `DigestView`. | if a majority agrees without it |
    ///
    /// Until then the member serves clients, but provides no backups or snapshots, and transfers
    /// its leadership. Its health shows the fault `corrupt`. If the check fails on every member,
    /// nothing more happens. In that case fix the cause, for example by rebuilding an index, and
    /// run `raftctl verify`. The fault ends when the members agree, or with a restore or a restart.
    ///
    /// Without `self_repair`, or on a bare `Node`, stop the node and move the database or its whole
    /// `StateDirectory` aside. The node then rebuilds the state from its snapshot and log. With
    /// placeholders or checkpoints, it needs the leader or a backup for that.
    pub fn corrupt(
        cause: impl Into<Box<dyn Error + Send + Sync>>,
        paths: impl IntoIterator<Item = impl Into<PathBuf>>,
    ) -> Self {
        Self::new(Corruption {
            cause: cause.into(),
            paths: paths.into_iter().map(Into::into).collect(),
        })
    }

    /// Reports that the machine cannot read the snapshot that it writes. Return it from the
    /// [`SnapshotView`](crate::SnapshotView) without wrapping it. The first 1,000 characters of
    /// `cause` are kept.
    ///
    /// As after any error of a view, the node discards the snapshot, keeps its log and continues.
    /// This one is a bug of the program, so it also stays in
    /// [`Status::unloadable_snapshot`](crate::node::Status::unloadable_snapshot) and in the health
    /// verdict until a snapshot succeeds.
    pub fn unloadable(cause: impl fmt::Display) -> Self {
        let cause = cause.to_string().chars().take(CAUSE_CHARS_MAX).collect();
        Self::new(Unloadable { cause })
    }

    pub(crate) fn is_unloadable(&self) -> bool {
        self.0.is::<Unloadable>()
    }

    /// The text that was given to [`not_understood`]. `None` for any other error.
    pub(crate) fn not_understood_cause(&self) -> Option<&str> {
        cause_of_type::<NotUnderstood>(self).map(|marker| marker.cause.as_str())
    }

    /// Whether this error, or one of its causes, was made by [`StateMachineError::corrupt`].
    pub fn is_corruption(&self) -> bool {
        self.corrupt_paths().is_some()
    }

    /// The paths that were given to [`StateMachineError::corrupt`]. `None` for any other error.
    pub fn corrupt_paths(&self) -> Option<&[PathBuf]> {
        corrupt_paths(self)
    }
}

/// As [`StateMachineError::corrupt_paths`], for any error. Searches its chain of causes.
pub fn corrupt_paths(error: &dyn Error) -> Option<&[PathBuf]> {
    cause_of_type::<Corruption>(error).map(|corruption| corruption.paths.as_slice())
}

/// Creates the error with which `apply` or `restore` reports an entry or a snapshot that is too new
/// for this program. `cause` names it, and says what the program lacks. The failed call must leave
/// no durable effect.
///
/// Under a service the replica waits for an upgrade, and never calls its machine again. Any other
/// node stops.
#[cold]
pub fn not_understood(cause: impl fmt::Display) -> StateMachineError {
    let cause = cause.to_string().chars().take(CAUSE_CHARS_MAX).collect();
    StateMachineError::new(NotUnderstood { cause })
}

fn cause_of_type<T: Error + 'static>(error: &dyn Error) -> Option<&T> {
    let mut error = error.source()?;
    loop {
        if let Some(cause) = error.downcast_ref::<T>() {
            return Some(cause);
        }
        error = match error.downcast_ref::<io::Error>() {
            // `io::Error::source` would skip the wrapped error itself.
            Some(wrapper) => wrapper.get_ref()?,
            None => error.source()?,
        };
    }
}

impl From<io::Error> for StateMachineError {
    fn from(cause: io::Error) -> Self {
        Self::new(cause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corruption_is_recognised_through_every_wrapper() {
        let corrupt = StateMachineError::corrupt("page 7 is empty", ["state.db"]);
        let wrapped = StateMachineError::from(io::Error::other(StateMachineError::new(corrupt)));
        assert_eq!(
            wrapped.corrupt_paths().unwrap(),
            [PathBuf::from("state.db")]
        );
        assert!(!StateMachineError::from(io::Error::other("no space")).is_corruption());
    }
}
