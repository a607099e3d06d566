//! Requests that change the membership or the leader.

use raft_core::change::MembershipChange;
use raft_core::id::LogId;
use raft_core::membership::Priority;
use serde::{Deserialize, Serialize};

/// A membership change. All parts take effect atomically, so one request can replace a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ChangeRequest {
    /// Voters to add. Each is a learner until it has caught up.
    pub add: Vec<NewMember>,
    /// Learners to add.
    pub add_learners: Vec<NewMember>,
    /// Learners that become voters.
    pub promote: Vec<u64>,
    /// Voters that become learners.
    pub demote: Vec<u64>,
    /// Members to remove.
    pub remove: Vec<u64>,
    /// Members with new addresses.
    pub set_address: Vec<NewMember>,
    /// New leadership priorities, by member id.
    pub set_priority: Vec<(u64, Priority)>,
    /// Aborts the change that is in progress.
    pub abort: bool,
    /// Rejects the change unless the current membership is still the one in this log entry, taken
    /// from [`NodeReport::membership_at`](super::NodeReport::membership_at). This guards against
    /// acting on a stale view.
    pub unchanged_since: Option<LogId>,
}

/// A member and its address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewMember {
    /// The member.
    pub id: u64,
    /// The address where the other nodes reach it.
    pub address: String,
}

/// The response to a completed membership change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    /// The index of the entry that contains the membership.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
}

/// A request to transfer the leadership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TransferRequest {
    /// The next leader. Without it, the current leader chooses the most suitable node.
    pub to: Option<u64>,
}

/// The response to a completed leadership transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transferred {
    /// The new leader.
    pub leader: u64,
}

impl ChangeRequest {
    #[doc(hidden)]
    pub fn change(self) -> MembershipChange {
        let mut change = match self.abort {
            true => MembershipChange::abort(),
            false => MembershipChange::new(),
        };
        if let Some(entry) = self.unchanged_since {
            change = change.if_unchanged_since(entry);
        }

        for NewMember { id, address } in self.add {
            change = change.add_voter(id, address);
        }
        for NewMember { id, address } in self.add_learners {
            change = change.add_learner(id, address);
        }

        for NewMember { id, address } in self.set_address {
            change = change.set_address(id, address);
        }
        for (id, priority) in self.set_priority {
            change = change.set_priority(id, priority);
        }

        change = self
            .promote
            .into_iter()
            .fold(change, MembershipChange::promote);
        change = self
            .demote
            .into_iter()
            .fold(change, MembershipChange::demote);
        self.remove
            .into_iter()
            .fold(change, MembershipChange::remove)
    }
}
