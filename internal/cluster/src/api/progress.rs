//! The state of a member in its leader's report.

use std::fmt;

use serde::de::value::{Error, StrDeserializer};
use serde::{Deserialize, Serialize};

/// A member's replication mode, or its fault if that is more important. In JSON, either is a plain
/// name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum ProgressState {
    /// The member has no fault that is more important than its replication mode.
    Mode(ReplicationMode),
    /// The member has this fault.
    Fault(MemberFault),
    /// A name that this program does not know.
    Unknown(String),
}

/// How the leader sends entries to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ReplicationMode {
    /// The member is the leader itself.
    Leader,
    /// The leader is searching for the last entry on which both logs agree.
    Probe,
    /// The member gets entries.
    Replicate,
    /// The member gets a snapshot.
    Snapshot,
}

/// A fault that the leader finds in a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum MemberFault {
    /// The member is the leader, and has no state.
    Stateless,
    /// Its state fails a check, or is being replaced.
    Corrupt,
    /// It is receiving entries, but has been missing one for 3 s.
    Behind,
    /// It waits for an upgrade.
    Outdated,
    /// A verification found that its state differs from the others', and took it out of service.
    Diverged,
    /// A verification found that its state differs from the others', but it keeps serving.
    Disputed,
    /// Its state machine has not caught up.
    Applying,
}

impl ProgressState {
    /// Whether the leader is probing the member's log or sending it a snapshot, so that it gets no entries yet.
    pub(crate) fn awaits_entries(&self) -> bool {
        matches!(
            self,
            Self::Mode(ReplicationMode::Probe | ReplicationMode::Snapshot)
        )
    }
}

impl Default for ProgressState {
    fn default() -> Self {
        Self::Mode(ReplicationMode::Replicate)
    }
}

/// Parses the name that is used in JSON.
impl From<&str> for ProgressState {
    fn from(name: &str) -> Self {
        Self::deserialize(StrDeserializer::<Error>::new(name))
            .unwrap_or_else(|_| Self::Unknown(name.to_owned()))
    }
}

/// Writes the name that is used in JSON.
impl fmt::Display for ProgressState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn each_state_is_one_name_and_an_unknown_one_is_passed_on() {
        let known = "leader probe replicate snapshot stateless corrupt behind outdated diverged disputed applying";

        for name in known.split(' ').chain(["hibernating"]) {
            let state: ProgressState = from_value(json!(name)).unwrap();

            assert_eq!(
                matches!(state, ProgressState::Unknown(_)),
                name == "hibernating"
            );
            assert_eq!(json!(state), name);
            assert_eq!(state.to_string(), name);
            assert_eq!(state, ProgressState::from(name));
        }
    }
}
