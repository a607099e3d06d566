//! Checks that a leader wastes no bandwidth: on a link without losses it sends each entry once,
//! unless the follower reports it missing. A link is exempt for the term once a fault has affected
//! it.

use std::collections::BTreeMap;

use raft_core::consensus::{Effect, Raft};
use raft_core::id::{LogIndex, NodeId, Term};
use raft_core::membership::Membership;
use raft_core::message::{Body, Message};

use super::{CheckResult, broken};

/// The entries that leaders have sent to each follower.
#[derive(Clone, Debug, Default)]
pub(crate) struct SentOnce {
    links: BTreeMap<(NodeId, NodeId), Sent>,
}

/// The entries that the leader of a term has sent to one follower.
#[derive(Clone, Copy, Debug, Default)]
struct Sent {
    term: Term,
    /// Whether a message between the two was lost or repeated, or one of the nodes was down.
    is_disturbed: bool,
    /// Whether the follower has accepted entries of this leader. From then on the leader knows where the
    /// logs agree.
    is_agreed: bool,
    /// Whether the follower has rejected entries since it last accepted some. The leader then
    /// probes for the point where the logs agree, and may rightly send the entries of a probe
    /// twice.
    is_probed: bool,
    /// The last entry that was sent since the logs agree, other than in a probe.
    through: LogIndex,
}

impl SentOnce {
    /// Checks a message as it leaves its sender.
    pub(crate) fn leaves(&mut self, message: &Message) -> CheckResult {
        let Body::Append { entries, .. } = &message.body else {
            return Ok(());
        };
        let sent = self.of(message.from, message.to, message.term);
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return Ok(());
        };
        if !sent.is_agreed || sent.is_disturbed {
            return Ok(());
        }
        if first.index() <= sent.through {
            let detail = format!(
                "node {} sends {} to {} again, in {}, though it has sent all through {} and nothing was lost",
                message.from,
                first.id(),
                message.to,
                message.term,
                sent.through
            );
            return broken("every entry travels once", detail);
        }
        if !sent.is_probed {
            sent.through = last.index();
        }
        Ok(())
    }

    /// Records a follower's reply as it arrives at a running leader.
    pub(crate) fn arrives(&mut self, message: &Message) {
        match &message.body {
            Body::AppendAccepted { .. } => {
                let sent = self.of(message.to, message.from, message.term);
                (sent.is_agreed, sent.is_probed) = (true, false);
            }
            // The hint is the follower's last entry. Later entries may be sent again, even if they
            // were only still in flight.
            Body::AppendRejected { hint, .. } => {
                let sent = self.of(message.to, message.from, message.term);
                sent.through = sent.through.min(hint.index);
                sent.is_probed = true;
            }
            _ => {} // This message says nothing about the follower's log.
        }
    }

    /// Exempts the link between two nodes, because a message on it was lost or duplicated.
    pub(crate) fn is_disturbed(&mut self, one: NodeId, other: NodeId) {
        for link in [(one, other), (other, one)] {
            self.links.entry(link).or_default().is_disturbed = true;
        }
    }

    /// Exempts the links to members that `effects` add. A node that is added again may have an
    /// empty disk, so its leader forgets what the node had.
    pub(crate) fn meets_members(
        &mut self,
        leader: NodeId,
        before: &Membership,
        effects: &[Effect],
    ) {
        for effect in effects {
            if let Effect::MembershipChanged { membership, .. } = effect {
                let members = membership.members().keys();
                for added in members.filter(|member| !before.contains(**member)) {
                    self.is_disturbed(leader, *added);
                }
            }
        }
    }

    /// Exempts the links that the leader considers down, because it starts over with those
    /// followers.
    pub(crate) fn note_contacts(&mut self, leader: NodeId, raft: &Raft) {
        for ((from, to), sent) in &mut self.links {
            sent.is_disturbed |= *from == leader && raft.is_down(*to);
        }
    }

    /// Exempts all links of a node that has stopped or has a new disk.
    pub(crate) fn is_down(&mut self, node: NodeId) {
        for (link, sent) in &mut self.links {
            sent.is_disturbed |= link.0 == node || link.1 == node;
        }
    }

    /// The record of this leadership. A later term of the leader starts a new one.
    fn of(&mut self, leader: NodeId, follower: NodeId, term: Term) -> &mut Sent {
        let sent = self.links.entry((leader, follower)).or_default();
        if term > sent.term {
            *sent = Sent {
                term,
                ..Sent::default()
            };
        }
        sent
    }
}
