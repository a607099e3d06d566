//! Changes the membership of a running group.

use tokio::sync::oneshot;

use super::handle::Node;
use crate::change::{ChangeError, MembershipChange, Remaining};
use crate::id::{LogId, NodeId};
use crate::membership::Peer;
use crate::replica::api::error::{ChangeMembershipError, ReadError, StopReason};
use crate::replica::requests::request::Request;
use crate::report::{ChangeRefusal, RoleName};
use crate::transport::AddressProbe;

/// # Membership
impl Node {
    /// Changes the membership, and returns the entry of the final membership when that is committed. Only
    /// the leader does this; a later leader completes the change.
    ///
    /// A new voter is first added as a learner, and is promoted when it has the log. A healthy
    /// voter is removed only when the new voters have also applied the log. So a new voter that is
    /// unreachable, or whose state machine hangs, delays the change: cancel it with
    /// [`MembershipChange::abort`]. New addresses must have the transport's
    /// [form](crate::address::AddressForm).
    ///
    /// # Errors
    /// [`ChangeMembershipError`]. It says whether the change has begun.
    #[doc(alias("propose_conf_change", "ProposeConfChange", "reconfigure"))]
    pub async fn change_membership(
        &self,
        mut change: MembershipChange,
    ) -> Result<LogId, ChangeMembershipError> {
        use ChangeMembershipError::{Refused, Stopped};

        let mut has_waited = false;
        loop {
            let (reply, answer) = oneshot::channel();
            let result = self.ask(Request::Change(change.clone(), reply), answer);
            let result = result.await.map_err(Stopped)?;
            let Err(Refused(ChangeRefusal::Invalid(ChangeError::StillAnswers { node, address }))) =
                &result
            else {
                return result;
            };

            if self.reaches(*node, address).await.map_err(Stopped)? {
                change.reached.push(*node);
            } else if std::mem::replace(&mut has_waited, true) {
                return result;
            } else {
                // A member that was stopped a moment ago counts as silent only after this time.
                let silence = self.shared.config().election_timeout;
                self.status_within(u64::MAX, silence)
                    .await
                    .map_err(Stopped)?;
            }
        }
    }

    /// Whether the process at `address` is the one that this leader knows as `node`.
    async fn reaches(&self, node: NodeId, address: &str) -> Result<bool, StopReason> {
        let status = self.status_after(0).await?;
        let raft = &status.raft;
        let incarnation = match raft.peers.iter().find(|peer| peer.id == node) {
            Some(peer) => peer.incarnation,
            None => (node == raft.id).then_some(raft.incarnation),
        };
        let member = raft.membership.members().get(&node);
        let Some((member, incarnation)) = member.zip(incarnation) else {
            return Ok(false);
        };

        let Some(transport) = self.shared.host.transport() else {
            return Ok(false);
        };
        let member = Peer {
            id: node,
            address: member.address.clone(),
        };
        let (probe, confirmed) =
            AddressProbe::new(status.identity, member, incarnation, address.to_owned());
        transport.probe_address(probe);
        // A handle must not keep the transport of a stopped node.
        drop(transport);
        Ok(confirmed.await.is_ok())
    }

    /// As [`Node::change_membership`], but idempotent, so it is safe to repeat after any error and on any later leader.
    /// If the membership already is as `change` would leave it, nothing is written. If a change in progress leads there,
    /// the call waits for that one.
    ///
    /// | step | if the node is a member | if it is not |
    /// |---|---|---|
    /// | `add_voter` | sets its address, and promotes it | adds it |
    /// | `add_learner` | sets its address; a voter keeps its vote | adds it |
    /// | `remove` | removes it | does nothing |
    ///
    /// A member that still answers keeps its address, unless it is [reached at the new one](ChangeError::StillAnswers). So a second
    /// machine with the same ID does not take its place.
    ///
    /// Only the result counts, so a change that removes a member and adds it again as it was does nothing.
    ///
    /// # Errors
    /// As [`Node::change_membership`].
    #[doc(alias("idempotent", "AddVoter", "AddNonvoter", "RemoveServer"))]
    pub async fn ensure_membership(
        &self,
        change: MembershipChange,
    ) -> Result<LogId, ChangeMembershipError> {
        use ChangeMembershipError::{Refused, Stopped};
        // The membership of a leader that was replaced may be out of date.
        self.verify_leader().await.map_err(|error| match error {
            ReadError::Stopped(reason) => Stopped(reason),
            ReadError::NotLeader { leader } => Refused(ChangeRefusal::NotLeader(leader)),
            _ => Refused(ChangeRefusal::NotReady),
        })?;

        let mut status = self.status_after(0).await.map_err(Stopped)?;
        loop {
            let (raft, at) = (&status.raft, status.raft.membership_at);
            if raft.leadership.role != RoleName::Leader {
                return Err(Refused(ChangeRefusal::NotLeader(raft.leadership.leader)));
            }

            let remaining = match at.index <= raft.committed {
                true => change.remaining(&raft.membership, at),
                false => Remaining::Wait,
            };
            match remaining {
                Remaining::Nothing => return Ok(at),
                Remaining::Wait => {
                    let steps = status.counters.steps;
                    status = self.status_after(steps).await.map_err(Stopped)?;
                }
                Remaining::Change(rest) => {
                    let result = self.change_membership(rest).await;
                    if !matches!(result, Err(Refused(_))) {
                        return result;
                    }
                    // A concurrent call may have been faster.
                    status = self.status_after(0).await.map_err(Stopped)?;
                    if status.raft.membership_at == at {
                        return result;
                    }
                }
            }
        }
    }
}
