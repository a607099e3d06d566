//! Real hosts: many groups share a port and its connections, and lone nodes become hosts one at a
//! time.

use std::time::Duration;

use raft_core::change::MembershipChange;
use raft_core::config::Config;
use raft_core::host::{GroupInfo, Host};
use raft_core::id::{ClusterId, GroupId};
use raft_core::membership::Membership;
use raft_core::memory::MemoryHostStores;
use raft_core::node::{Node, ProposeOptions, RoleName, TransferTarget};
use tokio::time::{interval, timeout};

use super::TIMEOUT;
use super::joining::{Counter, bind};
use super::kind::Carrier;

fn config() -> Config {
    let mut config = Config::default();
    // On an overloaded machine every round trip may take longer than the default, and then no
    // election ends.
    config.election_timeout = Duration::from_secs(1);
    config.trailing_entries = 0;
    config
}

async fn start_host(id: u64, stores: &MemoryHostStores, transport: Carrier) -> Host {
    let machines = |_: &GroupInfo| Ok(Counter::default());
    let builder = Host::builder(id, stores.open(), transport, machines).config(config());
    let started = builder.cluster(ClusterId::from_name("test")).start();
    started.await.unwrap()
}

fn address(transport: &Carrier) -> String {
    transport.listen_address().to_string()
}

/// Repeats an attempt until it succeeds, because the leader may change at any time.
async fn eventually<T>(what: &str, attempt: impl AsyncFn() -> Option<T>) -> T {
    let mut ticks = interval(Duration::from_millis(10));
    let attempts = async {
        loop {
            ticks.tick().await;
            if let Some(done) = attempt().await {
                return done;
            }
        }
    };
    timeout(TIMEOUT, attempts).await.expect(what)
}

/// Proposes a command, and returns the number of commands so far.
async fn count(node: &Node) -> u64 {
    let propose = async || {
        node.propose_with("a", ProposeOptions::default().forward())
            .await
            .ok()
    };
    let applied = eventually("a command is committed", propose).await;
    str::from_utf8(&applied.response).unwrap().parse().unwrap()
}

async fn replica(host: &Host, group: GroupId) -> Node {
    eventually("the host has the group", async || host.node(group)).await
}

#[tokio::test]
async fn the_groups_of_hosts_share_their_connections_and_a_new_member_gets_a_snapshot() {
    let transports: Vec<Carrier> = (1..=3).map(|id| bind(id, "127.0.0.1:0")).collect();
    let mut hosts = Vec::new();
    for (id, transport) in (1..).zip(&transports) {
        hosts.push(start_host(id, &MemoryHostStores::new(), transport.clone()).await);
    }
    let members = Membership::of_voters((1_u64..=2).zip(transports.iter().map(address))).unwrap();
    let groups = (1..=20).map(GroupId::new);
    for group in groups.clone() {
        hosts[0].create(group, members.clone()).await.unwrap();
    }
    for group in groups {
        count(&replica(&hosts[1], group).await).await;
    }
    // A stall opens a further connection for a moment.
    let shared = async || (transports[0].stats().outbound_open <= 2).then_some(());
    eventually("one connection for each lane is open", shared).await;

    let group = GroupId::new(7);
    let pair = [
        replica(&hosts[0], group).await,
        replica(&hosts[1], group).await,
    ];
    for node in &pair {
        count(node).await;
        node.snapshot().await.unwrap();
    }
    let change = MembershipChange::new().add_voter(3, address(&transports[2]));
    eventually("the third host is added", async || {
        for node in &pair {
            // Only the leader accepts it.
            if node.ensure_membership(change.clone()).await.is_ok() {
                return Some(());
            }
        }
        None
    })
    .await;
    assert!(count(&replica(&hosts[2], group).await).await >= 4);
    let received = async || (transports[2].stats().snapshots_received > 0).then_some(());
    eventually("the snapshot is counted", received).await;
    for host in &hosts {
        host.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn lone_nodes_become_hosts_one_at_a_time_while_their_group_commits() {
    let group = GroupId::new(7);
    let transports: Vec<Carrier> = (1..=3).map(|id| bind(id, "127.0.0.1:0")).collect();
    let members = Membership::of_voters((1_u64..).zip(transports.iter().map(address))).unwrap();
    let disks: Vec<MemoryHostStores> = (1..=3).map(|_| MemoryHostStores::new()).collect();
    let mut nodes = Vec::new();
    for (id, (disk, transport)) in (1_u64..).zip(disks.iter().zip(&transports)) {
        let stores = disk.group(group).open();
        let builder = Node::builder(id, stores, transport.clone(), Counter::default())
            .cluster(ClusterId::from_name("test"))
            .config(config())
            .group(group)
            .initial_membership(members.clone());
        nodes.push(builder.start().await.unwrap());
    }

    let (mut hosts, mut last) = (Vec::new(), count(&nodes[0]).await);
    for (at, id) in (0..3).zip(1..) {
        nodes[at].shutdown().await.unwrap();
        transports[at].ended().await;
        let transport = bind(id, &address(&transports[at]));
        let host = start_host(id, &disks[at], transport).await;
        nodes[at] = replica(&host, group).await;
        hosts.push(host);

        // Each member leads once, so that entries pass in both directions between hosts and lone
        // nodes.
        for node in &nodes {
            eventually("the member leads", async || {
                for other in &nodes {
                    let _ = other
                        .transfer_leadership(TransferTarget::Node(node.id()))
                        .await;
                }
                (node.watch().borrow().role == RoleName::Leader).then_some(())
            })
            .await;
            for node in &nodes {
                let next = count(node).await;
                assert!(next > last, "a command was lost");
                last = next;
            }
        }
    }

    for host in &hosts {
        host.shutdown().await.unwrap();
    }
}
