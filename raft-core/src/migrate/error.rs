//! The errors of a migration.

use crate::store::StoreError;

/// The reason why a migration was rejected or is not complete. Nothing is lost, and it is safe to
/// repeat it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MigrateError {
    /// No node was ever started on the source.
    #[error("there is nothing to move: no node was ever started on these stores")]
    NoNode,
    /// The source was moved already, to other stores than these.
    #[error("the data was moved already, to {to}: only that copy counts")]
    Departed {
        /// The stores that it was moved to.
        to: String,
    },
    /// The source is itself an unfinished copy.
    #[error("the source is an unfinished copy of {from}: finish that move first")]
    Unfinished {
        /// The stores that it was being copied from.
        from: String,
    },
    /// The target holds data that no earlier attempt of this migration has written.
    #[error("the target is not empty, it holds {what}: move into a new place")]
    Occupied {
        /// The data that was found.
        what: String,
    },
    /// The target holds data that the source does not have. It comes from a copy of a different
    /// source, or from before the source was restored.
    #[error(
        "the target holds {what}, and the source does not: remove the target, which is an unfinished copy, and begin again"
    )]
    Stale {
        /// The data that was found.
        what: String,
    },
    /// The copy that was read back differs from the source.
    #[error(
        "the copy differs from the source at {what}, though it was just written: check the target's disk; the \
         source has lost nothing"
    )]
    Differs {
        /// The place where they differ.
        what: String,
    },
    /// A store failed or is corrupt. The error names the place.
    #[error(transparent)]
    Store(#[from] StoreError),
}
