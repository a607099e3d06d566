//! Hosts that keep their groups in the log.

use std::path::Path;
use std::time::Duration;

use raft_core::ReadMode;
use raft_core::host::{GroupInfo, GroupQuery, GroupState, Host};
use raft_core::id::GroupId;
use raft_core::membership::Membership;
use raft_core::memory::Network;
use raft_core::node::{Node, ProposeOptions};
use raft_core::store::HostStore as _;
use raft_store_wal::open_host_or_rebuild;

use crate::shared::rejoin::Book;
use crate::used::{change, open_small, small};

async fn soon<T>(what: impl Future<Output = T>) -> T {
    let ended = tokio::time::timeout(Duration::from_secs(120), what);
    ended.await.expect("it ends")
}

async fn start(id: u64, directory: &Path, network: &Network) -> Host {
    let store = open_host_or_rebuild(directory, &small()).expect("open");
    let machines = |_: &GroupInfo| Ok(Book::default());
    let host = Host::builder(id, store, network.transport(id), machines);
    soon(host.start()).await.expect("it starts")
}

/// Proposes a command until it is applied, and returns all commands of the group. It may be applied
/// more than once.
async fn propose(host: &Host, group: u64, command: &'static str) -> String {
    soon(async {
        let (group, mut events) = (GroupId::new(group), host.events());
        while host.node(group).is_none() {
            events.next().await.expect("it runs");
        }
        let node = host.node(group).expect("it runs");
        loop {
            let mut leadership = node.watch();
            let is_led = leadership.wait_for(|now| now.leader.is_some());
            is_led.await.expect("it runs");
            if let Ok(applied) = node
                .propose_with(command, ProposeOptions::new().forward())
                .await
            {
                let mut text = applied.response.to_vec();
                text.dedup();
                return String::from_utf8(text).expect("text");
            }
        }
    })
    .await
}

#[tokio::test]
async fn hosts_keep_their_groups_through_a_restart_and_repair_a_corrupt_one() {
    let directories = [(); 3].map(|()| raft_conformance::directory());
    for (command, expected) in [("a", "a"), ("b", "ab"), ("c", "abc")] {
        let (network, mut hosts) = (Network::new(), Vec::new());
        for (id, directory) in (1..).zip(&directories) {
            hosts.push(start(id, directory.path(), &network).await);
        }
        for group in 1..=4 {
            if command == "a" {
                let members =
                    Membership::of_voters([(1, "a"), (2, "b"), (3, "c")]).expect("voters");
                let created = hosts[0].create(GroupId::new(group), members);
                soon(created.into_future()).await.expect("created");
            }
        }

        for group in 1..=4 {
            for host in &hosts {
                assert_eq!(propose(host, group, command).await, expected);
                let node = host.node(GroupId::new(group)).expect("it runs");
                // The barrier ends when this replica has applied the command.
                soon(async { while node.read_barrier(ReadMode::Linearizable).await.is_err() {} })
                    .await;
            }
        }

        let node = hosts[0].node(GroupId::new(1)).expect("it runs");
        soon(node.snapshot()).await.expect("a snapshot");
        for host in hosts {
            soon(host.shutdown()).await.expect("an orderly end");
        }
        if command == "b" {
            std::fs::remove_file(directories[2].path().join("floor")).expect("remove");
        }
    }

    assert!(directories[2].path().join("damaged-1").exists());
}

#[tokio::test]
async fn a_tombstone_outlasts_repeated_rebuilds() {
    let directory = raft_conformance::directory();
    let host = start(1, directory.path(), &Network::new()).await;
    let group = GroupId::new(1);
    let members = Membership::of_voters([(1, "a")]).expect("a voter");
    soon(host.create(group, members).into_future())
        .await
        .expect("created");
    soon(host.destroy(group)).await.expect("destroyed");
    soon(host.shutdown()).await.expect("an orderly end");
    let catalog = || {
        let store = open_host_or_rebuild(directory.path(), &small()).expect("open");
        store.catalog().expect("the catalog")
    };
    let before = catalog();
    for aside in ["damaged-1", "damaged-2"] {
        std::fs::remove_file(directory.path().join("floor")).expect("remove");
        assert_eq!(catalog(), before);
        assert!(directory.path().join(aside).exists());
    }
}

/// Proposes until this host's replica has applied the command, and has a snapshot of it.
async fn apply_and_snapshot(host: &Host, group: u64, command: &'static str) {
    propose(host, group, command).await;
    let node = host.node(GroupId::new(group)).expect("it runs");
    soon(async { while node.read_barrier(ReadMode::Linearizable).await.is_err() {} }).await;
    soon(node.snapshot()).await.expect("a snapshot");
}

#[tokio::test]
async fn a_corrupt_snapshot_file_is_replaced_once_the_group_has_a_leader() {
    let directories = [(); 3].map(|()| raft_conformance::directory());
    let path = |id: u64| directories[usize::try_from(id).expect("it is small") - 1].path();
    let (network, mut hosts) = (Network::new(), Vec::new());
    for id in 1..=3 {
        hosts.push(start(id, path(id), &network).await);
    }
    for (group, command) in [(1, &*"a".repeat(65 << 10).leak()), (2, "a")] {
        let members = Membership::of_voters([(1, "a"), (2, "b"), (3, "c")]).expect("voters");
        let created = hosts[0].create(GroupId::new(group), members);
        soon(created.into_future()).await.expect("created");
        apply_and_snapshot(&hosts[2], group, command).await;
    }
    for host in hosts {
        soon(host.shutdown()).await.expect("an orderly end");
    }
    // Without the beginning of the log, the snapshot is the only source of the state.
    let mut store = raft_store_wal::open_host(path(3), &small()).expect("open");
    let mut stores = store.open(GroupId::new(1)).expect("open");
    let last = stores.snapshots.list().expect("list")[0].header.last;
    stores.log.purge_prefix(last).expect("purge");
    stores.log.sync().expect("sync");
    assert!(!store.may_repair());
    drop((stores, store));
    let files = std::fs::read_dir(path(3).join("host-snapshots/1/1")).expect("list");
    let files: Vec<_> = files.map(|it| it.expect("a file").path()).collect();
    for file in &files {
        change(file, |bytes| bytes[30_000] ^= 1);
    }

    let network = Network::new();
    let third = start(3, path(3), &network).await;
    // The replica starts again without its state, so that it can vote.
    let state = async || {
        let page = third.groups(GroupQuery::default()).await.expect("runs");
        page.groups[0].state
    };
    soon(async { while state().await != GroupState::Leaderless {} }).await;
    assert!(third.node(GroupId::new(2)).is_some() && files[0].exists());
    let others = [
        start(1, path(1), &network).await,
        start(2, path(2), &network).await,
    ];

    // It restarts with the leader's state, which ends its earlier handles.
    let is_repaired = async || {
        tokio::task::yield_now().await;
        match third.node(GroupId::new(1)) {
            Some(node) => node.read_barrier(ReadMode::Linearizable).await.is_ok(),
            None => false,
        }
    };
    soon(async { while !is_repaired().await {} }).await;

    apply_and_snapshot(&third, 1, "b").await;
    assert_eq!(propose(&third, 1, "c").await, "abc");
    assert_eq!(propose(&third, 2, "b").await, "ab");
    let counters = soon(third.status()).await.expect("runs").counters;
    assert_eq!(counters.groups_deleted, 0, "the log and the vote stay");
    for host in others.into_iter().chain([third]) {
        soon(host.shutdown()).await.expect("an orderly end");
    }
}

#[tokio::test]
async fn a_host_continues_the_group_of_a_lone_node() {
    let directory = raft_conformance::directory();
    let stores = open_small(directory.path()).expect("open");
    let node = Node::builder(1, stores, Network::new().transport(1), Book::default())
        .group(GroupId::new(7))
        .initial_membership(Membership::of_voters([(1, "a")]).expect("a voter"));
    let node = node.start().await.expect("it starts");
    soon(node.found()).await.expect("founded");
    let mut leadership = node.watch();
    soon(leadership.wait_for(|now| now.role == raft_core::node::RoleName::Leader))
        .await
        .expect("it leads");
    soon(node.propose("a").into_future())
        .await
        .expect("applied");
    soon(node.snapshot()).await.expect("a snapshot");
    node.shutdown().await.expect("an orderly end");
    drop(node);
    let host = start(1, directory.path(), &Network::new()).await;
    assert_eq!(propose(&host, 7, "b").await, "ab");
    soon(host.shutdown()).await.expect("an orderly end");
}
