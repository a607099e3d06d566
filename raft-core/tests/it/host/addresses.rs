//! Hosts that advertise their own addresses, for example after a move.

use std::sync::Arc;

use raft_core::MembershipChange;
use raft_core::host::Host;
use raft_core::id::NodeId;
use raft_core::node::TransferTarget;
use raft_core::transport::Inbox;
use raft_test_support::{AlteredTransport, Disk, Hosts, TIMEOUT, group, members, succeeds};
use tokio::runtime::Handle;
use tokio::time::sleep;

pub(super) async fn start_stating(hosts: &mut Hosts, id: u64) -> Inbox {
    let mut transport = AlteredTransport::new(hosts.network.transport(id));
    transport.stated_address = Some(format!("memory:{id}"));
    let inbox = Arc::clone(&transport.inbox);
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

/// Its replica starts with a membership that has the right address, so it has nothing to report.
#[tokio::test(start_paused = true)]
async fn a_host_that_returns_to_the_address_in_its_log_is_recorded_there() {
    let mut hosts = Hosts::unstarted(3);
    let inbox = start_stating(&mut hosts, 1).await;
    start_stating(&mut hosts, 2).await;
    hosts.start(3).await;
    succeeds(hosts.host(1).create(group(1), members(3)).into_future()).await;
    hosts.become_idle().await;
    hosts.shut_down(2).await;
    let moved = MembershipChange::new().set_address(2, "elsewhere:2");
    hosts.change(1, 1, moved).await;
    start_stating(&mut hosts, 2).await;
    hosts.become_idle().await;
    assert_eq!(address_of(&hosts, 2).await, "elsewhere:2");
    inbox.address_stated(NodeId::new(2), "memory:2".to_owned());
    let is_recorded = async || address_of(&hosts, 2).await == "memory:2";
    hosts.until(is_recorded).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_learns_the_addresses_that_its_host_has_heard_before() {
    let mut hosts = Hosts::unstarted(3);
    hosts.start(1).await;
    hosts.start(2).await;
    let inbox = start_stating(&mut hosts, 3).await;
    succeeds(hosts.host(1).create(group(1), members(2)).into_future()).await;
    // This group links host 3 with host 2.
    succeeds(hosts.host(3).create(group(2), members(3)).into_future()).await;
    inbox.address_stated(NodeId::new(2), "stated:2".to_owned());
    hosts.become_idle().await;
    let add = MembershipChange::new().add_voter(3, "memory:3");
    hosts.change(1, 1, add).await;
    // A leader doubts a follower's report about a member that answers it.
    let to = TransferTarget::Node(NodeId::new(3));
    succeeds(hosts.node(1, 1).transfer_leadership(to)).await;
    let is_recorded = async || address_of(&hosts, 2).await == "stated:2";
    hosts.until(is_recorded).await;
}

/// The leader believes the report, because the member has stated the same address to the leader's
/// host.
#[tokio::test(start_paused = true)]
async fn a_new_replica_reports_that_its_host_has_moved() {
    let mut hosts = Hosts::unstarted(3);
    let inbox = start_stating(&mut hosts, 1).await;
    hosts.start(2).await;
    hosts.start(3).await;
    succeeds(hosts.host(1).create(group(1), members(3)).into_future()).await;
    inbox.address_stated(NodeId::new(2), "memory:2".to_owned());
    hosts.become_idle().await;
    hosts.crash(2).await;
    hosts.disks.insert(2, Disk::default());
    let outdated = MembershipChange::new().set_address(2, "former:2");
    hosts.change(1, 1, outdated).await;
    start_stating(&mut hosts, 2).await;
    let is_recorded = async || address_of(&hosts, 2).await == "memory:2";
    hosts.until(is_recorded).await;
}

#[tokio::test(start_paused = true)]
async fn a_former_leader_does_not_repeat_the_reports_of_others() {
    let mut hosts = Hosts::unstarted(3);
    let leader = start_stating(&mut hosts, 1).await;
    let follower = start_stating(&mut hosts, 2).await;
    hosts.start(3).await;
    succeeds(hosts.host(1).create(group(1), members(3)).into_future()).await;
    hosts.become_idle().await;
    hosts.shut_down(3).await;
    // The leader records the first address. The report of the second comes too soon after that, and
    // is then outdated.
    for (inbox, address) in [
        (&leader, "first:3"),
        (&follower, "second:3"),
        (&follower, "first:3"),
    ] {
        inbox.address_stated(NodeId::new(3), address.to_owned());
        sleep(5 * TIMEOUT).await;
    }
    let to = TransferTarget::Node(NodeId::new(2));
    succeeds(hosts.node(1, 1).transfer_leadership(to)).await;
    sleep(50 * TIMEOUT).await;
    assert_eq!(address_of(&hosts, 3).await, "first:3");
}

/// The host's own heartbeats try all known addresses in turn, because a lone node answers none of
/// them.
#[tokio::test(start_paused = true)]
async fn a_lone_member_gets_its_messages_at_the_address_in_the_membership() {
    let mut hosts = Hosts::unstarted(1);
    let transport = AlteredTransport::new(hosts.network.transport(1));
    let inbox = Arc::clone(&transport.inbox);
    let addressed = Arc::clone(&transport.addressed);
    let store = hosts.disks[&1].open();
    let builder = Host::builder(1, store, transport, hosts.books[&1].clone());
    let host = succeeds(builder.runtime(Handle::current()).start()).await;
    succeeds(host.create(group(1), members(1)).into_future()).await;
    hosts.running.insert(1, host);
    hosts
        .change(1, 1, MembershipChange::new().add_learner(2, "former:2"))
        .await;
    inbox.get().unwrap().lone_node(2.into());
    hosts
        .change(1, 1, MembershipChange::new().set_address(2, "present:2"))
        .await;
    addressed.lock().clear();
    sleep(10 * TIMEOUT).await;
    assert_eq!(Vec::from_iter(addressed.lock().iter()), ["present:2"]);
}
