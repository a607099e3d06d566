//! Validates the addresses in a membership change, records members that have moved, and lets a node
//! without data follow its group into a later recovery epoch.

use crate::address::AddressForm;
use crate::change::{ChangeError, MembershipChange};
use crate::consensus::Event;
use crate::id::{NodeId, RecoveryEpoch, Term};
use crate::replica::Replica;
use crate::replica::api::events::NodeEvent;
use crate::replica::output::Output;
use crate::replica::stated_addresses::change_of;
use crate::report::{RaftStatus, RoleName};
use crate::time::Timestamp;

impl Replica {
    /// Sets the form of the transport's addresses, and this node's advertised address if it has
    /// one.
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

    /// Records the address that `node` has announced for itself. On a host, most replicas already
    /// have that address in their membership, and keep no copy.
    pub(crate) fn state_address(&mut self, node: NodeId, address: &str) {
        if !self.is_hosted || self.stated_addresses.is_news(node, address) {
            self.stated_addresses.state(node, address.to_owned());
        }
    }

    /// On a leader: validates the addresses in a change. The core validates everything else.
    pub(super) fn check_addresses(&self, change: &MembershipChange) -> Result<(), ChangeError> {
        let status = self.raft.status();
        if status.leadership.role != RoleName::Leader {
            return Ok(());
        }

        if let Ok(next) = change.first_step(&status.membership, status.membership_at) {
            let form = self.stated_addresses.form;
            let checked = form.check_members(&next, Some(&status.membership));
            checked.map_err(ChangeError::InvalidAddress)?;
        }

        // A silent member counts for no quorum until it is heard again, so any address is safe for
        // it. Nobody dials a sole member, so its old address may be a dummy.
        let is_alone = status.membership.members().len() == 1;
        let is_in_doubt = |(node, address): &(NodeId, &str)| {
            !is_alone
                && self.answers(&status, *node)
                && !self.stated_addresses.has_stated(*node, address)
        };
        match change.unchecked_moves(&status.membership).find(is_in_doubt) {
            Some((node, address)) => Err(ChangeError::StillAnswers {
                node,
                address: address.to_owned(),
            }),
            None => Ok(()),
        }
    }

    /// On a leader: whether `node` is this one, or was heard within an election timeout.
    fn answers(&self, status: &RaftStatus, node: NodeId) -> bool {
        let silence = self.raft.config().election_timeout;
        let mut peers = status.peers.iter();
        node == status.id || peers.any(|peer| peer.id == node && peer.last_contact < silence)
    }

    /// Acts on members that have moved: a leader records their new addresses, and a follower tells its
    /// leader.
    pub(super) fn record_address_changes(&mut self) {
        if self.addresses_deadline().is_none_or(|due| self.now < due) {
            return;
        }
        if self.raft.leadership().role != RoleName::Leader {
            // Only a leader can tell that a second-hand address is false. So forget such addresses
            // here, or a former leader would report them permanently.
            self.stated_addresses.doubt_hearsay(|_| true);
            for (node, address) in self.stated_addresses.due(self.now) {
                self.push_event(Event::MemberMoved { node, address });
            }
            return;
        }
        let status = self.raft.status();
        let members = status.membership.members().keys().copied();
        let answering = Vec::from_iter(members.filter(|node| self.answers(&status, *node)));
        self.stated_addresses
            .doubt_hearsay(|node| answering.contains(&node));
        if let Some(change) = change_of(&self.stated_addresses.due(self.now)) {
            log!(self, info, ?change, "members have moved");
            // No caller waits for the answer. A rejected change is requested again later.
            self.push_event(Event::ChangeRequested(change));
        }
    }

    /// The time at which this node looks again for members that have moved, if there is a leader.
    pub(crate) fn addresses_deadline(&self) -> Option<Timestamp> {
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

    /// On a lone node: a node of a later recovery epoch has dialed. A host restarts its replica in that epoch instead.
    pub(super) fn on_later_epoch(&mut self, epoch: RecoveryEpoch) {
        if !self.raft.may_join_epoch(epoch) {
            return;
        }

        log!(self, info, %epoch, "this node has no data, and joins the recovery epoch of its group");
        self.identity.epoch = epoch;
        self.published.later_epoch.replace(Some(epoch));
        self.output(Output::JoinEpoch(epoch));
        self.push_event(Event::EpochJoined(epoch));

        // The state machine may have applied commands that the recovery has discarded. A restart in
        // the new epoch would detect the same (see `startup/outlived.rs`).
        if Term::ZERO < self.kept_term && self.kept_term < epoch.first_term() {
            self.raft.set_outlived();
            self.verifying.get_or_insert_default();
            self.review_reads();
        }
    }
}
