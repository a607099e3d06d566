//! Writes the hosts' fixtures of a release. `tests/fixtures/README.md` describes their content.

use std::path::Path;

use raft_core::id::GroupId;
use raft_core::{Membership, MembershipChange, Node};

use super::running::{
    CHECKPOINTS, DESTROYED, DISCARDED, Hosts, LIVE, MOVED, PLACEHOLDERS, SNAPSHOTS, until,
};
use crate::released_data::write::stores;

#[tokio::test]
#[ignore = "writes the fixtures of a release; see tests/fixtures/README.md"]
async fn fixtures_are_written() {
    let out = std::env::var("FIXTURES").expect("FIXTURES names the directory to write");
    for store in stores() {
        let directory = Path::new(&out).join(format!("hosts-{store}"));
        write(Hosts::new(store, &directory)).await;
    }
}

async fn write(mut hosts: Hosts) {
    for id in 1..=3 {
        hosts.start(id).await;
    }
    for (group, label) in LIVE {
        let voters: &[u64] = if group == MOVED { &[1, 3] } else { &[1, 2, 3] };
        create(&hosts, group, label, voters).await;
    }
    leave_tombstones(&hosts).await;
    hosts.stop(3).await;

    for node in hosts.nodes(PLACEHOLDERS) {
        let mut config = node.config();
        config.snapshot_entries = 6;
        node.set_config(config).await.unwrap();
    }
    for (group, _) in LIVE {
        hosts.append(group, 6..=15).await;
    }
    for node in [hosts.nodes(SNAPSHOTS), hosts.nodes(CHECKPOINTS)].concat() {
        let mut config = node.config();
        config.snapshots_retained = 1;
        node.set_config(config).await.unwrap();
        node.snapshot().await.unwrap();
    }
    for (group, _) in LIVE {
        hosts.append(group, 16..=20).await;
    }
    hosts.stop(2).await;
    hosts.stop(1).await;
}

async fn create(hosts: &Hosts, group: GroupId, label: &str, voters: &[u64]) -> Node {
    let voters = voters.iter().map(|id| (*id, format!("host-{id}")));
    let membership = Membership::of_voters(voters).unwrap();
    let created = hosts.host(1).create(group, membership).label(label).await;
    hosts.append(group, 1..=5).await;
    created.unwrap()
}

async fn leave_tombstones(hosts: &Hosts) {
    let change = MembershipChange::new().add_voter(2, "host-2").remove(3);
    let leader = hosts.host(1).node(MOVED).unwrap();
    leader.change_membership(change).await.unwrap();

    create(hosts, DESTROYED, "destroyed", &[1, 2, 3]).await;
    hosts.host(1).destroy(DESTROYED).await.unwrap();

    create(hosts, DISCARDED, "discarded", &[1]).await;
    hosts.host(1).discard(DISCARDED).await.unwrap();

    for (id, group) in [(3, MOVED), (2, DESTROYED), (3, DESTROYED)] {
        let host = hosts.host(id);
        until(host, async || host.group(group).await.unwrap().is_none()).await;
    }
}
