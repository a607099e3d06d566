//! Keeps a member in the quorum when its program is too old to understand a committed entry.
//!
//! The replica waits for an upgrade instead of stopping. It still votes, stores entries, and sends
//! the snapshot that it has. It applies nothing, answers no client, and transfers its leadership.
//! None of this is stored: after a restart, the same program halts at the same entry.

use crate::id::NodeId;
use crate::replica::Replica;
use crate::replica::deferred::FollowUp;
use crate::replica::verification::message::Need;

impl Replica {
    /// The applier has halted. `unknown_entry` has the reason, as text.
    #[cold]
    pub(crate) fn await_upgrade(&mut self, unknown_entry: Box<str>) {
        tracing::error!(
            group = %self.identity.group,
            "this replica waits for an upgrade, and serves nothing until a program starts that understands its log: {unknown_entry}"
        );

        self.verifying().remedies.unknown_entry = Some(unknown_entry);
        self.raft.set_outdated();
        self.restores = 0;

        self.review_reads();
        if let Some(rejection) = self.snapshot_rejection() {
            self.snapshotting.reject_all(&rejection);
        }
    }

    /// Answers the callers that wait for the state machine, once the core has seen the proposals of this turn.
    pub(super) fn abandon_proposals(&mut self) {
        self.flush();
        self.queues().follow_ups.push_back(FollowUp::Outdated);
    }

    /// The entry at which this replica waits for an upgrade, and the reason, as text.
    pub(crate) fn unknown_entry(&self) -> Option<&str> {
        self.verifying.as_ref()?.remedies.unknown_entry.as_deref()
    }

    /// Whether a member is known to wait for an upgrade.
    #[inline]
    pub(crate) fn is_outdated(&self, node: NodeId) -> bool {
        let Some(verifying) = &self.verifying else {
            return false;
        };
        if node == self.identity.node {
            return verifying.remedies.unknown_entry.is_some();
        }

        let request = verifying.remedies.requests.get(&node);
        request.is_some_and(|request| request.need == Need::Upgrade)
    }

    pub(crate) fn outdated_members(&self) -> Vec<NodeId> {
        let members = self.raft.membership_in_force().1.members().keys();
        members
            .copied()
            .filter(|id| self.is_outdated(*id))
            .collect()
    }
}
