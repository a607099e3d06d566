//! The methods that let many replicas share a host: its queues, its settings, and its heartbeats in
//! place of their own.

use std::sync::Arc;

use crate::config::Config;
use crate::consensus::Raft;
use crate::consensus::hosted::Contact;
use crate::id::{LogIndex, NodeId};
use crate::replica::api::events::NodeEvent;
use crate::replica::api::latency::SharedLatencies;
use crate::replica::published::DELEGATED;
use crate::replica::{Queues, Replica};
use crate::report::RoleName;
use crate::time::Timestamp;

impl Replica {
    /// Makes this one of many replicas, which share their settings and their histograms.
    pub(crate) fn join_host(&mut self, config: &Arc<Config>, latencies: SharedLatencies) {
        self.is_hosted = true;
        self.raft.share_config(config);
        self.latency.measured = latencies;
    }

    /// Frees the memory that an idle replica does not need.
    pub(crate) fn shrink(&mut self) {
        if self.raft.shrink() {
            self.pending.proposals.shrink();
            self.latency.shrink();
            self.held.take_if(|held| held.is_empty());
        }
    }

    /// Sets the time, and borrows the host's queues until [`Self::end_input`].
    #[inline]
    pub(crate) fn begin_input(&mut self, now: Timestamp, queues: &mut Option<Box<Queues>>) {
        self.now = now;
        // An idle core may have handled no event for a long time, so its status would use an old
        // time.
        self.raft.note_time(now);
        std::mem::swap(&mut self.queues, queues);
    }

    #[inline]
    pub(crate) fn end_input(&mut self, queues: &mut Option<Box<Queues>>) {
        std::mem::swap(&mut self.queues, queues);
        // Only a replica that has stopped leaves anything in the queues.
        if self.stop.is_some() {
            *queues = None;
        }
    }

    /// Whether an event or an output may be waiting.
    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        let Some(queues) = &self.queues else {
            return false;
        };
        !(queues.events.is_empty() && queues.follow_ups.is_empty() && queues.outputs.is_empty())
    }

    /// The core, for the host's inputs that have no effects.
    pub(crate) fn raft_mut(&mut self) -> &mut Raft {
        &mut self.raft
    }

    /// The index through which the state machine has applied the log.
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Tells the core how its host knows that a member is alive.
    pub fn set_contact(&mut self, peer: NodeId, contact: Contact) {
        self.raft.set_contact(self.now, peer, contact);
        match (self.raft.leadership().role, contact) {
            (RoleName::Leader, Contact::Down) => {
                if self.silence.lose(peer) {
                    self.publish(NodeEvent::PeerSilent(peer));
                }
            }
            (RoleName::Follower, Contact::Delegated) => self.publish_leader_heard(DELEGATED),
            _ => self.publish_end_of_delegation(),
        }
    }

    /// Publishes when `peer` was really last `heard`, if it is the leader. The failure of a link
    /// between hosts is detected only some time later, and that delay must not count as contact
    /// with the leader.
    pub(crate) fn publish_end_of_link(&mut self, peer: NodeId, heard: Timestamp) {
        if self.shows_delegation && self.raft.leadership().leader == Some(peer) {
            self.publish_leader_heard(heard.as_nanos().saturating_add(1));
        }
    }

    /// If the host's heartbeats no longer stand in for the leader's (the *delegation* has ended),
    /// publishes the current time as the last leader contact. The link still works, so the leader
    /// counts as heard until now.
    pub(crate) fn publish_end_of_delegation(&mut self) {
        let leader = self.raft.leadership().leader;
        if self.shows_delegation && !leader.is_some_and(|leader| self.raft.is_delegated(leader)) {
            self.publish_leader_heard(self.now.as_nanos().saturating_add(1));
        }
    }

    /// Tells the handles whether requests should avoid this replica.
    pub(crate) fn publish_slow(&mut self, is_slow: bool) {
        // An unnecessary write would invalidate the readers' cache line.
        if std::mem::replace(&mut self.shows_slow, is_slow) != is_slow {
            self.published.set_slow(is_slow);
        }
    }
}
