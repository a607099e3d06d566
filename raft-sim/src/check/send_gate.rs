//! Checks that a node persists before it promises: a vote or an acknowledgement leaves only when
//! the sender's disk has it (thesis §3.8).

use raft_core::id::LogIndex;
use raft_core::message::{Body, Message};

use super::{CheckResult, Checks, broken};
use crate::node::disk::Image;

impl Checks {
    /// Compares a message that is about to leave with the sender's disk.
    ///
    /// A later term on the disk is enough for every earlier promise, because the node cannot return to the
    /// earlier term.
    pub(crate) fn leaves(&mut self, message: &Message, disk: &Image) -> CheckResult {
        let (from, to, term) = (message.from, message.to, message.term);
        let sender = (from, message.incarnation);
        let (on_disk, term_on_disk) = (disk.hard_state, disk.term());

        let is_backed = match &message.body {
            Body::Vote { .. } => {
                self.voted(sender, term, from)?;
                term_on_disk > term || (on_disk.term == term && on_disk.vote == Some(from))
            }
            Body::VoteReply { granted: true } => {
                self.voted(sender, term, to)?;
                term_on_disk > term || (on_disk.term == term && on_disk.vote == Some(to))
            }
            Body::AppendAccepted { matched: through } | Body::SnapshotInstalled { through } => {
                let is_stored = *through == LogIndex::ZERO || disk.last() >= *through;
                term_on_disk > term || (term_on_disk == term && is_stored)
            }
            // These messages promise nothing about the disk.
            Body::PreVote { .. }
            | Body::PreVoteReply { .. }
            | Body::VoteReply { granted: false }
            | Body::Append { .. }
            | Body::AppendRejected { .. }
            | Body::Heartbeat { .. }
            | Body::HeartbeatReply { .. }
            | Body::TimeoutNow
            | Body::PrepareToLead
            | Body::ReadyToLead
            | Body::MemberMoved { .. }
            | Body::ReadIndex { .. }
            | Body::ReadIndexReply { .. }
            | Body::Propose { .. }
            | Body::ProposeReply { .. }
            | Body::Responses { .. } => true,
        };
        if is_backed {
            return Ok(());
        }

        let last = disk.last();
        let detail = format!("{message:?} leaves, but the disk has {on_disk} and log {last}");
        broken("durable before sent", detail)
    }
}
