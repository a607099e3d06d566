//! A lone node whose database lacks its migrations.

use std::fmt;

use crate::api::{ConditionKind, NodeView};

/// The reason why the database of a lone node serves no client. The node's log and its vote are intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unmigrated {
    /// The node has not found out since its start whether its migrations succeed.
    Pending,
    /// A migration of the node's program has failed.
    Failed,
}

impl Unmigrated {
    /// The condition that the node's view has for as long as this holds.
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

/// The rest of a sentence that begins with the node.
impl fmt::Display for Unmigrated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pending => "has not run its migrations yet",
            Self::Failed => "cannot migrate its database",
        })
    }
}
