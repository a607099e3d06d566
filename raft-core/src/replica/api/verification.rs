//! The result of a verification.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::id::{LogIndex, NodeId};

/// The result of [`Node::verify`](crate::node::Node::verify).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Verification {
    /// The entry at which the states were compared.
    pub index: LogIndex,
    /// Every member, sorted by ID.
    pub members: Vec<VerifiedMember>,
}

/// One member in a [`Verification`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VerifiedMember {
    /// The member.
    pub id: NodeId,
    /// How its state compares with the others.
    pub agreement: Agreement,
    /// Its digest, as 32 hexadecimal digits. `None` if it has given none.
    pub digest: Option<String>,
    /// A message that says why the member has given no digest, or why its digest was not compared.
    pub detail: Option<String>,
}

/// How the state of a member compares with the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Agreement {
    /// A majority of the voters has the same state.
    Agrees,
    /// A majority of the voters agrees, and this member's state is different or corrupt. The member
    /// gives no backups or snapshots, transfers its leadership, and is
    /// [healed](crate::node::Healed).
    Diverged,
    /// This member's state is corrupt or differs from a different member's, but it is unclear which
    /// is right. Either no majority agrees, or the digest is faulty, or the members run different
    /// builds and nobody requested the verification. The member keeps serving.
    Disputed,
    /// The state was not compared. An earlier finding against the member still holds.
    #[serde(other)]
    Unknown,
}

impl Verification {
    /// Whether every member has the same state.
    pub fn is_unanimous(&self) -> bool {
        self.members
            .iter()
            .all(|member| member.agreement == Agreement::Agrees)
    }

    /// Whether a member has diverged, or is disputed.
    pub fn has_mismatch(&self) -> bool {
        let mut members = self.members.iter();
        members.any(|member| matches!(member.agreement, Agreement::Diverged | Agreement::Disputed))
    }
}

/// One line.
impl fmt::Display for Verification {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_unanimous() {
            return write!(f, "all members have the same state at entry {}", self.index);
        }
        let members: Vec<String> = self.members.iter().map(ToString::to_string).collect();
        write!(f, "at entry {}, {}", self.index, members.join("; "))
    }
}

impl fmt::Display for VerifiedMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = match self.agreement {
            Agreement::Agrees => "agrees",
            Agreement::Diverged => "has diverged from the majority",
            Agreement::Disputed => "has a state that no majority confirms",
            Agreement::Unknown => "was not compared",
        };
        write!(f, "node {} {words}", self.id)?;
        match &self.detail {
            // The text may come from a different node.
            Some(detail) => write!(f, " ({})", detail.replace(char::is_control, " ")),
            None => Ok(()),
        }
    }
}
