//! Hosts that state their own addresses.

use std::io;
use std::sync::{Arc, OnceLock};

use raft_core::consensus::TransferTarget;
use raft_core::host::Host;
use raft_core::id::NodeId;
use raft_core::membership::Peer;
use raft_core::message::Message;
use raft_core::transport::{Envelope, HostIdentity, Inbox, OutboundSnapshot, Transport};
use raft_core::{Identity, MembershipChange};
use tokio::runtime::Handle;
use tokio::time::sleep;

use super::support::{Hosts, TIMEOUT, group};
use crate::node::support::{members, succeeds};

/// A transport that states an address, and lends its inbox to the test.
struct Stating<T> {
    inner: T,
    address: String,
    inbox: Arc<OnceLock<Inbox>>,
}

impl<T: Transport> Transport for Stating<T> {
    fn start(&self, local: Identity, inbox: Inbox) -> io::Result<()> {
        self.inner.start(local, inbox)
    }

    fn start_host(&self, local: HostIdentity, inbox: Inbox) -> io::Result<()> {
        self.inbox.get_or_init(|| inbox.clone());
        self.inner.start_host(local, inbox)
    }

    fn send_envelope(&self, to: &Peer, envelope: Envelope) {
        self.inner.send_envelope(to, envelope);
    }

    fn send(&self, to: &Peer, message: Message) {
        self.inner.send(to, message);
    }

    fn send_snapshot(&self, to: &Peer, snapshot: OutboundSnapshot) {
        self.inner.send_snapshot(to, snapshot);
    }

    fn stop(&self) {
        self.inner.stop();
    }

    fn stated_address(&self) -> Option<String> {
        Some(self.address.clone())
    }
}

async fn start_stating(hosts: &mut Hosts, id: u64) -> Inbox {
    let inbox = Arc::default();
    let transport = Stating {
        inner: hosts.network.transport(id),
        address: format!("memory:{id}"),
        inbox: Arc::clone(&inbox),
    };
    let (store, books) = (hosts.disks[&id].open(), hosts.books[&id].clone());
    let builder = Host::builder(id, store, transport, books).runtime(Handle::current());
    hosts.running.insert(id, succeeds(builder.start()).await);
    inbox.get().unwrap().clone()
}

/// The address of a member of group 1, according to host 1.
async fn address_of(hosts: &Hosts, id: u64) -> String {
    let status = hosts.node(1, 1).status().await.unwrap();
    let members = status.raft.membership.members();
    members[&NodeId::new(id)].address.clone()
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_records_the_address_that_it_states() {
    let mut hosts = Hosts::unstarted(2);
    hosts.start(1).await;
    start_stating(&mut hosts, 2).await;
    succeeds(hosts.host(1).create(group(1), members(2)).into_future()).await;
    hosts.become_idle().await;
    let outdated = MembershipChange::new().set_address(2, "former:2");
    hosts.change(1, 1, outdated).await;
    hosts.become_idle().await;
    assert_eq!(address_of(&hosts, 2).await, "former:2");
    succeeds(
        hosts
            .node(1, 1)
            .transfer_leadership(TransferTarget::Node(NodeId::new(2))),
    )
    .await;
    let is_recorded = async || address_of(&hosts, 2).await == "memory:2";
    hosts.until(is_recorded).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_member_keeps_its_address_until_its_host_is_heard() {
    let mut hosts = Hosts::unstarted(2);
    let inbox = start_stating(&mut hosts, 1).await;
    succeeds(hosts.host(1).create(group(1), members(1)).into_future()).await;
    inbox.address_stated(NodeId::new(2), "stated:2".to_owned());
    hosts.become_idle().await;
    let add = MembershipChange::new().add_learner(2, "given:2");
    hosts.change(1, 1, add).await;
    sleep(10 * TIMEOUT).await;
    assert_eq!(address_of(&hosts, 2).await, "given:2");
    hosts.start(2).await;
    let is_recorded = async || address_of(&hosts, 2).await == "stated:2";
    hosts.until(is_recorded).await;
}
