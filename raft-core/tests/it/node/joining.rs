//! The bootstrap of running nodes, idempotent changes of the membership, and the import of a raw
//! snapshot.

use std::io::{Cursor, ErrorKind};
use std::time::Duration;

use raft_core::change::MembershipChange;
use raft_core::id::LogIndex;
use raft_core::membership::Membership;
use raft_core::node::{
    BackupDescription, ChangeMembershipError, ChangeRefusal, FoundError, ProposeError, ReadError,
    ReadMode,
};
use raft_core::sessions::Sessions;
use raft_test_support::{
    AlteredTransport, Book, Cluster, assert_matches, cluster_test, fails, found_if_new, id,
    members, soon, succeeds,
};
use tokio::time::sleep;

#[cluster_test(
    start_paused = true,
    lone = "a host bootstraps a group when it creates it"
)]
async fn running_nodes_bootstrap_when_one_or_all_are_told_their_members() {
    for told in [1, 3] {
        let mut cluster = Cluster::unstarted(0);
        for id in 1..=3 {
            cluster.join(id).await;
        }
        for id in 1..=told {
            succeeds(cluster.node(id).bootstrap(members(3))).await;
        }
        cluster.write_at_leader(0..2).await;
        for member in cluster.members.values() {
            member.book.has(2).await;
            let again = soon(member.node().bootstrap(members(3))).await;
            assert_matches!(again, Err(FoundError::Exists));
        }
    }
}

#[cluster_test(
    start_paused = true,
    lone = "a host bootstraps a group when it creates it"
)]
async fn a_node_that_is_bootstrapped_with_a_placeholder_records_its_advertised_address() {
    let cluster = Cluster::unstarted(1);
    let mut transport = AlteredTransport::new(cluster.network.transport(1));
    transport.stated_address = Some("advertised:1".to_owned());
    let builder = cluster.builder_that_joins(1, Book::new());
    let node = succeeds(builder.transport(transport).start()).await;
    let sole = Membership::of_voters([(1, "placeholder:0")]).unwrap();
    soon(node.bootstrap(sole)).await.unwrap();
    soon(node.found()).await.unwrap();
    let recorded = node.wait_for(|now| {
        let mut members = now.raft.membership.members().values();
        members.all(|member| member.address == "advertised:1")
    });
    soon(recorded).await.unwrap();
}

#[cluster_test(
    start_paused = true,
    lone = "a host bootstraps a group when it creates it"
)]
async fn a_bootstrap_is_checked_and_durable_and_leaves_no_read_waiting() {
    let mut cluster = Cluster::unstarted(0);
    cluster.join(1).await;
    let node = cluster.node(1);
    let others = Membership::of_voters([(2, "b")]).unwrap();
    for invalid in [others, members(1).with_incarnations([(1, 7)])] {
        let error = fails(node.bootstrap(invalid)).await;
        assert_matches!(error, FoundError::InvalidMembership(_));
    }
    let read = node.read_barrier(ReadMode::AtLeast(LogIndex::new(9)));
    let bootstrap = async {
        node.wait_for(|now| now.raft.reads_waiting == 1).await?;
        node.bootstrap(members(1)).await
    };
    let (read, bootstrapped) = soon(async { tokio::join!(read, bootstrap) }).await;
    bootstrapped.unwrap();
    assert_matches!(read, Err(ReadError::NotLeader { .. }));
    let again = soon(node.bootstrap(members(1))).await;
    assert_matches!(again, Err(FoundError::Exists));
    cluster.stop_node(1).await;
    cluster.disks[&1].crash();
    cluster.join(1).await;
    let early = fails(cluster.node(1).propose("early")).await;
    assert_matches!(early, ProposeError::NotLeader { leader: None });
    assert!(!early.to_string().contains("found"), "{early}");
    let status = succeeds(cluster.node(1).wait_for(|now| now.raft.obstacle.is_some())).await;
    let obstacle = status.raft.obstacle.unwrap().to_string();
    assert!(obstacle.contains("Node::found"), "{obstacle}");
    succeeds(cluster.node(1).found()).await;
    cluster.write(1, 0..1).await;
}

#[cluster_test(start_paused = true)]
async fn concurrent_and_repeated_changes_have_the_effect_of_one() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.join(4).await;
    let node = cluster.node(leader);
    let add = || node.ensure_membership(MembershipChange::new().add_voter(4, "memory:4"));
    cluster.network.isolate(4);
    let late = async {
        sleep(Duration::from_secs(1)).await;
        cluster.network.heal();
        add().await
    };
    let all = Box::pin(async { tokio::join!(add(), add(), late) });
    let (one, two, three) = soon(all).await;
    let status = node.status().await.unwrap().raft;
    assert!(status.membership.is_voter(id(4)));
    for at in [one, two, three, soon(add()).await] {
        assert_eq!(at.unwrap(), status.membership_at);
    }
    assert_eq!(node.status().await.unwrap().raft.last, status.last);
    let remove = || node.ensure_membership(MembershipChange::new().remove(4));
    let removed = succeeds(remove()).await;
    assert_eq!(succeeds(remove()).await, removed);
    // A leader that is cut off cannot know that the node is still no member.
    cluster.network.isolate(leader);
    let error = fails(remove()).await;
    let not_leader = ChangeRefusal::NotLeader(None);
    assert_matches!(&error, ChangeMembershipError::Refused(it) if *it == not_leader);
}

const RAW: &str = "one\ntwo";

fn described(last_index: u64) -> BackupDescription {
    let description = BackupDescription::of_raw(RAW.as_bytes(), LogIndex::new(last_index));
    let json = serde_json::to_string(&description.unwrap()).unwrap();
    serde_json::from_str(&json).unwrap()
}

#[cluster_test(start_paused = true)]
async fn a_running_group_imports_raw_bytes_and_continues_above_their_index() {
    let cluster = Cluster::start(3).await;
    let node = cluster.node(cluster.leader().await);
    let restored = soon(node.restore_backup(described(100), Cursor::new(RAW))).await;
    assert!(restored.unwrap().id.index > LogIndex::new(100));
    cluster.all_hold(&["one".into(), "two".into()]).await;
    let error = BackupDescription::of_raw(RAW.as_bytes(), LogIndex::new(u64::MAX));
    assert_eq!(error.unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn a_new_group_with_sessions_begins_with_raw_bytes_at_their_index() {
    let cluster = Cluster::unstarted(1);
    let machine = Sessions::new(Book::new());
    let meta = described(1 << 40).into_meta_for(&machine).unwrap();
    let builder = cluster.builder(1, machine);
    let node = builder.initial_state(meta, Cursor::new(RAW)).start().await;
    let node = node.unwrap();
    found_if_new(&node).await;
    let applied = succeeds(node.propose("three")).await;
    assert!(applied.id.index > LogIndex::new(1 << 40));
    assert_eq!(applied.response, "3");
}
