//! Lets a leader report when a member stops answering heartbeats, and when it resumes. Each change
//! is reported once.

use std::time::Duration;

use crate::collections::node_map::NodeMap;
use crate::id::NodeId;
use crate::membership::Membership;
use crate::time::Timestamp;

/// The state of each member in the current leadership.
pub(super) struct Silence {
    members: NodeMap<Contact>,
    /// A member is silent after this time without an answer.
    limit: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Contact {
    Answered,
    AwaitedSince(Timestamp),
    Silent,
}

impl Silence {
    pub(super) fn new(membership: &Membership, election_timeout: Duration) -> Self {
        let mut silence = Self {
            members: NodeMap::default(),
            limit: Duration::ZERO,
        };
        silence.learn(membership);
        silence.set_election_timeout(election_timeout);
        silence
    }

    /// The limit is half of the timeout, so that a leader reports the members whose silence makes it step down.
    pub(super) fn set_election_timeout(&mut self, election_timeout: Duration) {
        self.limit = election_timeout / 2;
    }

    pub(super) fn learn(&mut self, membership: &Membership) {
        self.members.retain(|node, _| membership.contains(*node));
        for node in membership.members().keys() {
            let known = self.members.get(node).copied();
            self.members
                .insert(*node, known.unwrap_or(Contact::Answered));
        }
    }

    /// Returns whether the member has become silent.
    pub(super) fn heartbeat_sent(&mut self, to: NodeId, now: Timestamp) -> bool {
        let Some(contact) = self.members.get_mut(&to) else {
            return false;
        };
        match *contact {
            Contact::Answered => *contact = Contact::AwaitedSince(now),
            Contact::AwaitedSince(since) if now.since(since) >= self.limit => {
                *contact = Contact::Silent;
                return true;
            }
            Contact::AwaitedSince(_) | Contact::Silent => {}
        }
        false
    }

    /// The member cannot be reached. Returns whether it has become silent.
    pub(super) fn lose(&mut self, node: NodeId) -> bool {
        let contact = self.members.get_mut(&node);
        contact
            .is_some_and(|contact| std::mem::replace(contact, Contact::Silent) != Contact::Silent)
    }

    /// Returns whether the member was silent.
    pub(super) fn heartbeat_answered(&mut self, from: NodeId) -> bool {
        let contact = self.members.get_mut(&from);
        contact
            .is_some_and(|contact| std::mem::replace(contact, Contact::Answered) == Contact::Silent)
    }

    /// Returns the members that have become silent since the last heartbeat.
    pub(super) fn leadership_lost(&mut self, now: Timestamp) -> Vec<NodeId> {
        let mut silent = Vec::new();
        for (node, contact) in self.members.iter_mut() {
            if let Contact::AwaitedSince(since) = std::mem::replace(contact, Contact::Answered)
                && now.since(since) >= self.limit
            {
                silent.push(*node);
            }
        }
        silent
    }
}
