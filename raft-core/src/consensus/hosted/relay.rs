//! Spares an idle group a round of heartbeats after each commit. The leader sends the new commit
//! index in a heartbeat that needs no reply. This applies only to a *delegated* follower: one whose
//! liveness the hosts track in place of the group (`hosted`).
//!
//! The link between the hosts carries such a *relayed* heartbeat, and either delivers it or ends
//! the delegation. The follower checks it like any other heartbeat. If the follower has anything
//! new to report, it ends the delegation instead of replying. Whenever the delegation ends, the
//! leader sends an ordinary round.
//!
//! A relayed heartbeat belongs to no round, so it confirms no read and renews no lease.

use crate::consensus::Raft;
use crate::consensus::state::role::Role;
use crate::consensus::state::timer::Timer;
use crate::id::{LogId, NodeId, Term};
use crate::message::Message;

impl Raft {
    /// Whether this node leads, and its next step sends the regular heartbeats.
    #[inline]
    pub(crate) fn is_heartbeat_due(&self) -> bool {
        let due = self.state.timers.deadline(Timer::Heartbeat);
        due.is_some_and(|due| due <= self.state.now)
    }

    /// Takes the heartbeat for `peer`, if its only purpose is to tell the commit index. The caller
    /// must give it to the link.
    pub(crate) fn take_relayed_heartbeat(&mut self, peer: NodeId) -> Option<Message> {
        let Role::Leader(leader) = &mut self.role else {
            return None;
        };
        let body = leader.take_relayed_heartbeat(&self.state, peer)?;
        Some(self.state.message(peer, body))
    }

    /// Whether a relayed heartbeat should be passed to this core. It is unnecessary if the
    /// delegation has ended, or if an ordinary heartbeat with a later commit index has overtaken
    /// it.
    pub(crate) fn takes_relayed_heartbeat(&self, from: NodeId, term: Term, commit: LogId) -> bool {
        self.state.term() == term && self.is_delegated(from) && commit >= self.state.relied_on
    }
}
