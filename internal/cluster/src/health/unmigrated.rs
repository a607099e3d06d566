//! Describes a lone node that cannot serve because its database is not migrated.

use std::fmt;

use crate::api::{ConditionKind, NodeView};

/// The reason why the database of a lone node serves no client. The node's log and its vote are intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unmigrated {
    /// The node has not yet learned, since it started, whether its migrations succeed.
    Pending,
    /// A migration of the node's program has failed.
    Failed,
}

impl Unmigrated {
    /// The condition that the node's view lists while this holds.
    pub fn kind(self) -> ConditionKind {
        match self {
            Self::Pending => ConditionKind::MigrationPending,
            Self::Failed => ConditionKind::MigrationFailed,
        }
    }

    pub(super) fn of(node: &NodeView) -> Option<Self> {
        [Self::Failed, Self::Pending]
            .into_iter()
            .find(|reason| node.condition(reason.kind()).is_some())
    }

    pub(super) fn remedy(self) -> &'static str {
        match self {
            Self::Pending => "wait for it. If this lasts, read its log",
            Self::Failed => {
                "upgrade no further node. Start the former program there, or one with a corrected script"
            }
        }
    }
}

/// Writes a predicate, such as "cannot migrate its database". The caller puts the node's name in
/// front.
impl fmt::Display for Unmigrated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pending => "has not run its migrations yet",
            Self::Failed => "cannot migrate its database",
        })
    }
}
