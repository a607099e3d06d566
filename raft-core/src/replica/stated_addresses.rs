//! Keeps the membership's addresses correct when a member moves, without an operator. The member
//! announces its new address, and the leader proposes the change.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::address::AddressForm;
use crate::change::MembershipChange;
use crate::id::{LogIndex, NodeId};
use crate::membership::Membership;
use crate::time::Timestamp;

/// The addresses that members state, compared with those in the membership.
///
/// Each member states its own address to every node that it connects to, and the transport has verified its
/// identity. So if a machine moves, only its own settings have to be changed.
#[derive(Clone, Debug)]
pub(super) struct StatedAddresses {
    stated: BTreeMap<NodeId, Stated>,
    /// The membership in force, and the index of its entry.
    membership: Arc<Membership>,
    at: LogIndex,
    /// Whether a member's stated address differs from the one in the membership.
    is_owed: bool,
    /// No change is requested before this time.
    next: Timestamp,
    /// The pause between two changes.
    pause: Duration,
    /// Addresses of a different form are ignored.
    pub(super) form: AddressForm,
}

#[derive(Clone, Debug, Default)]
struct Stated {
    address: String,
    /// Whether the address is second-hand: reported by a different member, and not by the member
    /// itself.
    is_hearsay: bool,
    /// The address that the member itself has stated last. Unlike `address`, no membership replaces it.
    first_hand: Option<String>,
    /// The address that this node has last requested for the member.
    asked: Option<String>,
    /// The time at which the membership took that address.
    changed: Option<Timestamp>,
}

/// The pause between two changes of the same member's address. Otherwise two nodes that claim to be the
/// same member could fill the log.
const CHANGES_APART: Duration = Duration::from_secs(10);
/// The limit on the number of stored addresses. No group has that many members.
const NODES_MAX: usize = 1_024;

impl StatedAddresses {
    /// For a node that knows this membership.
    pub(super) fn new(membership: &Arc<Membership>, pause: Duration) -> Self {
        Self {
            stated: BTreeMap::new(),
            membership: Arc::clone(membership),
            at: LogIndex::ZERO,
            is_owed: false,
            next: Timestamp::ZERO,
            pause,
            form: AddressForm::default(),
        }
    }

    /// Sets the pause between two changes.
    pub(super) fn set_pause(&mut self, pause: Duration) {
        self.pause = pause;
    }

    /// Another member reports the address that `node` has stated to it. An address that `node` states here
    /// itself has precedence.
    pub(super) fn hear(&mut self, node: NodeId, address: String) {
        let in_force = address_of(&self.membership, node);
        let stated = self.stated.get(&node);
        if stated.is_none_or(|stated| Some(&stated.address) == in_force) {
            // The report is not second-hand if the member has stated the same address here before.
            // That address may have been overwritten since, because a node that catches up mistakes
            // old memberships for newer information.
            let is_confirmed =
                stated.is_some_and(|stated| stated.first_hand.as_ref() == Some(&address));
            self.note(node, address, !is_confirmed);
        }
    }

    /// `node` has stated its address.
    pub(super) fn state(&mut self, node: NodeId, address: String) {
        self.note(node, address, false);
    }

    /// Whether `address` is the last one that `node` has stated to this node itself.
    pub(super) fn has_stated(&self, node: NodeId, address: &str) -> bool {
        let stated = self.stated.get(&node);
        stated.is_some_and(|stated| stated.first_hand.as_deref() == Some(address))
    }

    /// Whether `address` is worth recording: the membership has `node` at a different address, or
    /// the node has stated one before.
    pub(super) fn is_news(&self, node: NodeId, address: &str) -> bool {
        self.stated.contains_key(&node)
            || address_of(&self.membership, node).is_some_and(|known| known != address)
    }

    fn note(&mut self, node: NodeId, address: String, is_hearsay: bool) {
        if let Err(reason) = self.form.check(&address) {
            tracing::debug!(%node, reason, "ignored the address that a member states");
        } else if self.stated.len() < NODES_MAX || self.stated.contains_key(&node) {
            let stated = self.stated.entry(node).or_default();
            if !is_hearsay {
                stated.first_hand = Some(address.clone());
            }
            (stated.address, stated.is_hearsay) = (address, is_hearsay);
            self.compare();
        }
    }

    /// Forgets the second-hand address of each member that `answers` this node. Such a member has
    /// not stated that address here, so the report is about a duplicate of it. If the report was
    /// true, the follower repeats it.
    pub(super) fn doubt_hearsay(&mut self, answers: impl Fn(NodeId) -> bool) {
        for (node, stated) in &mut self.stated {
            if let Some(address) =
                address_of(&self.membership, *node).filter(|_| stated.is_hearsay && answers(*node))
            {
                stated.address.clone_from(address);
                stated.is_hearsay = false;
            }
        }
        self.compare();
    }

    /// Records that the membership of the entry at this index is in force. If it changes a member's
    /// address, that address replaces the stated one, unless this node has requested the change, or
    /// the membership has returned to an earlier entry.
    pub(super) fn learn(&mut self, now: Timestamp, at: LogIndex, membership: &Arc<Membership>) {
        let is_newer = at > self.at;
        self.at = at;
        let former = std::mem::replace(&mut self.membership, Arc::clone(membership));
        for (node, stated) in &mut self.stated {
            let address = address_of(&self.membership, *node);
            if !is_newer || address == address_of(&former, *node) {
                continue;
            }
            if address == stated.asked.as_ref() {
                stated.changed = Some(now);
            } else if let Some(address) = address {
                stated.address.clone_from(address);
                // Otherwise this address would outlast a later membership that has the requested one.
                stated.asked = None;
            }
        }
        self.compare();
    }

    /// The members whose address differs from the membership, if it is time to act on that. A leader
    /// [changes their addresses](change_of), and a follower tells its leader. If this has no effect, they
    /// are due again after a pause.
    pub(super) fn due(&mut self, now: Timestamp) -> Vec<(NodeId, String)> {
        let mut moved = Vec::new();
        if !self.is_owed || now < self.next {
            return moved;
        }
        self.next = now + self.pause;
        for (node, stated) in &mut self.stated {
            let is_recent = |changed| now.since(changed) < CHANGES_APART;
            let address = address_of(&self.membership, *node);
            if address.is_none_or(|address| *address == stated.address)
                || stated.changed.is_some_and(is_recent)
            {
                continue;
            }
            stated.asked = Some(stated.address.clone());
            moved.push((*node, stated.address.clone()));
        }
        moved
    }

    /// The time at which members may be [due](Self::due), if nothing else happens.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.is_owed.then_some(self.next)
    }

    fn compare(&mut self) {
        let mut stated = self.stated.iter();
        self.is_owed = stated.any(|(node, stated)| {
            let address = address_of(&self.membership, *node);
            address.is_some_and(|address| *address != stated.address)
        });
    }
}

/// The change of membership that gives members their new addresses.
pub(super) fn change_of(moved: &[(NodeId, String)]) -> Option<MembershipChange> {
    let none = MembershipChange::new();
    let each = |change: MembershipChange, (node, address): &(NodeId, String)| {
        change.set_address(*node, address)
    };
    (!moved.is_empty()).then(|| moved.iter().fold(none, each))
}

fn address_of(membership: &Membership, node: NodeId) -> Option<&String> {
    membership
        .members()
        .get(&node)
        .map(|member| &member.address)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::LogId;

    /// A node that knows a group of three. Its membership follows the changes that it requests.
    struct Group {
        membership: Arc<Membership>,
        at: LogIndex,
        stated: StatedAddresses,
    }

    impl Group {
        fn new() -> Self {
            let membership = Membership::of_voters([(1, "a:1"), (2, "b:1"), (3, "c:1")]).unwrap();
            let membership = Arc::new(membership);
            let stated = StatedAddresses::new(&membership, Duration::from_millis(300));
            Self {
                membership,
                at: LogIndex::FIRST,
                stated,
            }
        }

        fn says(&mut self, node: u64, address: &str) {
            self.stated.state(NodeId::new(node), address.into());
        }

        fn due(&mut self, now: Timestamp) -> Option<MembershipChange> {
            change_of(&self.stated.due(now))
        }

        fn take_over(&mut self, now: Timestamp, change: &MembershipChange) {
            let next = change.first_step(&self.membership, LogId::ORIGIN);
            self.membership = Arc::new(next.unwrap());
            self.at = self.at.next();
            self.stated.learn(now, self.at, &self.membership);
        }
    }

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_millis(millis)
    }

    #[test]
    fn a_member_that_has_moved_is_written_down_and_a_refusal_is_not_the_end() {
        let mut group = Group::new();
        group.says(1, "a:1");
        group.says(9, "x:1");
        assert_eq!(group.stated.deadline(), None);
        group.says(2, "b:2");
        let expected = MembershipChange::new().set_address(2, "b:2");
        assert_eq!(group.due(at(2)).as_ref(), Some(&expected));
        assert_eq!(group.due(at(3)), None);
        let again = group.stated.deadline().unwrap();
        assert_eq!(group.due(again).as_ref(), Some(&expected));
        group.take_over(again, &expected);
        assert_eq!(group.stated.deadline(), None);
    }

    #[test]
    fn what_a_member_said_before_the_membership_changed_is_forgotten() {
        let mut group = Group::new();
        group.says(2, "b:1");
        group.take_over(at(1), &MembershipChange::new().set_address(2, "b:2"));
        assert_eq!(group.stated.deadline(), None);
    }

    #[test]
    fn a_change_that_was_taken_back_is_asked_for_again() {
        let mut group = Group::new();
        let before = (group.at, group.membership.clone());
        group.says(2, "b:2");
        let change = group.due(at(1)).unwrap();
        group.take_over(at(1), &change);
        group.stated.learn(at(2), before.0, &before.1);
        assert!(group.stated.deadline().is_some());
    }

    #[test]
    fn what_others_pass_on_counts_less_than_what_a_member_says_itself() {
        let mut group = Group::new();
        group.says(2, "b:1");
        group.stated.hear(NodeId::new(2), "b:2".into());
        let expected = MembershipChange::new().set_address(2, "b:2");
        assert_eq!(group.due(at(1)).as_ref(), Some(&expected));
        group.says(2, "b:3");
        group.stated.hear(NodeId::new(2), "b:2".into());
        let expected = MembershipChange::new().set_address(2, "b:3");
        let due = group.stated.deadline().unwrap();
        assert_eq!(group.due(due).as_ref(), Some(&expected));
    }

    #[test]
    fn a_reported_address_counts_only_for_a_member_that_is_silent() {
        let mut group = Group::new();
        group.says(1, "a:2");
        group.stated.hear(NodeId::new(2), "b:2".into());
        group.stated.hear(NodeId::new(3), "c:2".into());
        group.stated.doubt_hearsay(|node| node.get() != 3);
        let expected = MembershipChange::new()
            .set_address(1, "a:2")
            .set_address(3, "c:2");
        assert_eq!(group.due(at(1)), Some(expected));
    }

    #[test]
    fn a_node_that_catches_up_does_not_ask_for_an_address_that_it_has_passed() {
        let mut group = Group::new();
        group.says(2, "b:3");
        let change = group.due(at(1)).unwrap();
        group.take_over(at(2), &MembershipChange::new().set_address(2, "b:2"));
        group.take_over(at(3), &change);
        assert_eq!(group.stated.deadline(), None);
    }

    #[test]
    fn a_report_counts_if_the_member_has_stated_the_same_before_this_node_caught_up() {
        let mut group = Group::new();
        group.says(2, "b:3");
        group.take_over(at(1), &MembershipChange::new().set_address(2, "b:2"));
        group.stated.hear(NodeId::new(2), "b:3".into());
        group.stated.doubt_hearsay(|_| true);
        let expected = MembershipChange::new().set_address(2, "b:3");
        assert_eq!(group.due(at(2)), Some(expected));
    }

    #[test]
    fn a_malformed_address_is_ignored() {
        let mut group = Group::new();
        group.stated.form = AddressForm::HostPort;
        group.says(2, "no port");
        group.stated.hear(NodeId::new(3), "c".repeat(300) + ":1");
        assert_eq!(group.stated.deadline(), None);
    }

    #[test]
    fn two_nodes_that_take_themselves_for_one_member_do_not_fill_the_log() {
        let (mut group, mut changes) = (Group::new(), 0);
        for millis in 0..60_000 {
            group.says(2, &format!("b:{}", 2 + millis % 2));
            if let Some(change) = group.due(at(millis)) {
                changes += 1;
                group.take_over(at(millis), &change);
            }
        }
        assert!((1..=7).contains(&changes), "{changes} changes in a minute");
    }
}
