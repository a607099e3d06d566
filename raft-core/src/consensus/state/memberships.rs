//! The memberships in the log. The newest one is in force, whether it is committed or not
//! (thesis §4.1).

use std::sync::{Arc, LazyLock};

use crate::id::{FoundingId, Incarnation, LogId, LogIndex, NodeId};
use crate::membership::Membership;

/// The memberships in the log. If the entry of the newest one is truncated, the one before is in
/// force again.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Memberships {
    /// The memberships with their entries, the oldest first.
    history: Vec<(LogId, Arc<Membership>)>,
    /// The node whose log this is. `None` while the log is being recovered.
    node: Option<NodeId>,
    in_force: InForce,
}

/// The newest membership, with the facts about it that every step needs. They are cached here,
/// because on a host with many groups each lookup would cause several CPU cache misses.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct InForce {
    at: LogId,
    membership: Arc<Membership>,
    founding: Option<FoundingId>,
    own_incarnation: Option<Incarnation>,
    is_being_destroyed: bool,
}

/// The membership of a node that knows none.
static NOBODY: LazyLock<Arc<Membership>> = LazyLock::new(|| Arc::new(Membership::nobody()));

impl Memberships {
    /// A history that begins with the membership of a snapshot, if there is one.
    pub(crate) fn new(base: Option<(LogId, Arc<Membership>)>) -> Self {
        Self {
            in_force: InForce::of(base.as_ref(), None),
            history: base.into_iter().collect(),
            node: None,
        }
    }

    /// Sets the node whose log this is, so that its recorded incarnation can be cached.
    pub(crate) fn of_node(mut self, node: NodeId) -> Self {
        self.node = Some(node);
        self.note_change();
        self
    }

    /// The membership in force. If the log has none, it has no members, and no node can be elected.
    pub(crate) fn current(&self) -> &Arc<Membership> {
        &self.in_force.membership
    }

    /// The entry of the membership in force.
    pub(crate) fn current_at(&self) -> LogId {
        self.in_force.at
    }

    /// The bootstrap ID in the membership in force.
    pub(crate) fn founding(&self) -> Option<FoundingId> {
        self.in_force.founding
    }

    /// The incarnation that the membership in force records for this node.
    pub(crate) fn own_incarnation(&self) -> Option<Incarnation> {
        self.in_force.own_incarnation
    }

    /// Whether the membership in force destroys the group.
    pub(crate) fn is_being_destroyed(&self) -> bool {
        self.in_force.is_being_destroyed
    }

    /// The last committed membership and all later ones. A node that loses its vote by a later one
    /// may still be needed to commit that one (thesis figure 4.6).
    pub(crate) fn since(&self, committed: LogIndex) -> impl Iterator<Item = &Membership> {
        let last_committed = self
            .history
            .partition_point(|(at, _)| at.index <= committed)
            .saturating_sub(1);
        let since = self.history.iter().skip(last_committed);
        since.map(|(_, membership)| &**membership)
    }

    /// The entry of the newest committed membership.
    pub(crate) fn committed_at(&self, committed: LogIndex) -> Option<LogId> {
        self.committed(committed).map(|(at, _)| *at)
    }

    /// The newest committed membership, with its entry.
    pub(crate) fn committed(&self, committed: LogIndex) -> Option<&(LogId, Arc<Membership>)> {
        self.history.iter().rfind(|(at, _)| at.index <= committed)
    }

    /// A membership was appended with the entry `at`.
    pub(crate) fn push(&mut self, at: LogId, membership: Arc<Membership>) {
        self.history.retain(|(known, _)| known.index < at.index);
        self.history.reserve_exact(1);
        self.history.push((at, membership));
        self.note_change();
    }

    /// The entry at `from` and all later ones were removed. Returns whether another membership is
    /// in force now.
    pub(crate) fn truncate(&mut self, from: LogIndex) -> bool {
        let before = self.history.len();
        self.history.retain(|(at, _)| at.index < from);
        self.note_change();
        self.history.len() != before
    }

    /// The log was purged through `index`, or is committed through it. Forgets the memberships
    /// before the one that was in force there.
    pub(crate) fn forget_before(&mut self, index: LogIndex) {
        let in_force = self.history.partition_point(|(at, _)| at.index <= index);
        self.history.drain(..in_force.saturating_sub(1));
    }

    /// A snapshot replaces the log.
    pub(crate) fn reset(&mut self, at: LogId, membership: Arc<Membership>) {
        self.history = vec![(at, membership)];
        self.note_change();
    }

    fn note_change(&mut self) {
        self.in_force = InForce::of(self.history.last(), self.node);
    }

    /// Checks that the cached facts match the newest membership.
    pub(crate) fn check(&self, node: NodeId) {
        assert_eq!(self.in_force, InForce::of(self.history.last(), Some(node)));
    }
}

impl InForce {
    fn of(newest: Option<&(LogId, Arc<Membership>)>, node: Option<NodeId>) -> Self {
        let (at, membership) = newest
            .cloned()
            .unwrap_or_else(|| (LogId::ORIGIN, Arc::clone(&NOBODY)));
        Self {
            at,
            founding: membership.founding(),
            own_incarnation: node.and_then(|node| membership.incarnation(node)),
            is_being_destroyed: membership.is_being_destroyed(),
            membership,
        }
    }
}
