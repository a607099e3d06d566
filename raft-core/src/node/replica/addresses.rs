//! Checks new addresses, and acts on what the transport learns about the nodes that dial it.

use super::Replica;
use super::stated_addresses::change_of;
use crate::address::AddressForm;
use crate::change::{ChangeError, MembershipChange};
use crate::consensus::{Event, RoleName};
use crate::id::{LogIndex, NodeId, RecoveryEpoch};
use crate::node::events::NodeEvent;
use crate::time::Timestamp;

impl Replica {
    /// Tells the form of the transport's addresses, and the address at which others reach this node if its settings say so.
    pub(crate) fn set_addressing(&mut self, form: AddressForm, own: Option<String>) {
        self.stated_addresses.form = form;
        self.own_address = own;
        self.state_own_address();
    }

    pub(super) fn state_own_address(&mut self) {
        if let Some(address) = self.own_address.clone() {
            self.state_address(self.identity.node, &address);
        }
    }

    /// `node` has stated its address. In a host most replicas have it in their membership, and keep no copy.
    pub(crate) fn state_address(&mut self, node: NodeId, address: &str) {
        if !self.is_hosted || self.stated_addresses.is_news(node, address) {
            self.stated_addresses.state(node, address.to_owned());
        }
    }

    /// On a leader: checks the addresses that a change brings. The core finds every other fault of the change.
    pub(super) fn check_addresses(&self, change: &MembershipChange) -> Result<(), ChangeError> {
        let status = self.raft.status();
        let next = change.first_step(&status.membership, status.membership_at);
        let Some(next) = next
            .ok()
            .filter(|_| status.leadership.role == RoleName::Leader)
        else {
            return Ok(());
        };
        let form = self.stated_addresses.form;
        let checked = form.check_members(&next, Some(&status.membership));
        checked.map_err(ChangeError::InvalidAddress)
    }

    /// Acts on members that have moved: a leader records their new addresses, and a follower tells its
    /// leader.
    pub(super) fn record_address_changes(&mut self) {
        if self.addresses_deadline().is_none_or(|due| self.now < due) {
            return;
        }
        if self.raft.leadership().role != RoleName::Leader {
            // Only a leader can tell that a report is false, so a former one would repeat it forever.
            self.stated_addresses.doubt_hearsay(|_| true);
            for (node, address) in self.stated_addresses.due(self.now) {
                self.push_event(Event::MemberMoved { node, address });
            }
            return;
        }
        let (status, silence) = (self.raft.status(), self.raft.config().election_timeout);
        self.stated_addresses.doubt_hearsay(|node| {
            let mut peers = status.peers.iter();
            node == status.id || peers.any(|peer| peer.id == node && peer.last_contact < silence)
        });
        if let Some(change) = change_of(&self.stated_addresses.due(self.now)) {
            log!(self, info, ?change, "members have moved");
            // No caller waits for the answer. A refused change is requested again later.
            self.push_event(Event::ChangeRequested(change));
        }
    }

    /// The time at which this node looks again for members that have moved, if there is a leader.
    pub(super) fn addresses_deadline(&self) -> Option<Timestamp> {
        let leader = self.raft.leadership().leader;
        self.stated_addresses
            .deadline()
            .filter(|_| leader.is_some())
    }

    pub(super) fn on_duplicate(&mut self, node: NodeId, address: String, duplicate: String) {
        self.counters.duplicate_nodes += 1;
        log!(self, warn,
            peer = %node,
            address,
            duplicate,
            "two processes claim to be the same node. The group keeps the one at `address`, and rejects the one at \
             `duplicate`: stop that copy, or stop the other one if the node is to move"
        );
        self.publish(NodeEvent::DuplicateNode {
            node,
            address,
            duplicate,
        });
    }

    /// Tells the program that this node can join a recovered group, if it has nothing but an initial membership.
    pub(super) fn on_later_epoch(&mut self, epoch: RecoveryEpoch) {
        let status = self.raft.status();
        let is_empty = status.last.index <= LogIndex::FIRST && status.snapshot.is_none();
        if is_empty && self.published.later_epoch.get() < Some(epoch) {
            log!(self, warn,
                %epoch,
                "this node has no data, and its group was recovered: it joins when it starts again with this \
                 recovery epoch (NodeBuilder::recovery_epoch)"
            );
            self.published.later_epoch.replace(Some(epoch));
        }
    }
}
