//! A group that has lost its quorum permanently, and is recovered by its operator.

use raft_core::id::{NodeId, RecoveryEpoch};
use raft_core::membership::Membership;
use raft_core::recover::{RecoveryPlan, follow, force_membership, join, plan};
use raft_core::store::StableRecord;
use raft_core::{FormerIncarnations, Identity, MembershipChange, StateMachine};
use raft_test_support::{
    Book, Cluster, Disk, Ledger, Member, cluster_test, lines, members, succeeds, until,
};

/// Three stopped nodes with twenty lines. Returns the one that will survive, and the others.
async fn stopped() -> (Cluster, u64, Vec<u64>) {
    let (mut cluster, survivor) = Cluster::with_lines(3, 0..20).await;
    cluster.all_have(20).await;
    cluster.stop_all().await;
    let lost = (1..=3).filter(|id| *id != survivor).collect();
    (cluster, survivor, lost)
}

fn recover(cluster: &Cluster, survivor: u64, members: &[u64]) -> RecoveryPlan {
    let voters = members.iter().map(|id| (*id, format!("memory:{id}")));
    let membership = Membership::of_voters(voters).unwrap();
    let mut stores = cluster.disks[&survivor].open_replica();
    let plan = plan(&stores, membership).unwrap();
    let others = members.iter().filter(|id| **id != survivor);
    let plan = plan.with_new_disks(others.map(|id| NodeId::new(*id)));
    force_membership(&mut stores, &plan).unwrap();
    plan
}

/// Starts a node with new stores. A recovered group ignores an initial membership.
async fn start_new(cluster: &mut Cluster, id: u64, epoch: RecoveryEpoch) {
    cluster.disks.insert(id, Disk::default());
    let build = |it: &Cluster, book| {
        let builder = it.builder_that_joins(id, book).recovery_epoch(epoch);
        match epoch > RecoveryEpoch::default() {
            true => builder.initial_membership(members(5)),
            false => builder,
        }
    };
    cluster.start_by(id, build).await;
    let node = cluster.members[&id].replica().await;
    assert_eq!(node.identity().epoch, epoch);
}

#[cluster_test(start_paused = true)]
async fn a_survivor_goes_on_alone_with_every_entry_it_had() {
    let (mut cluster, survivor, _) = stopped().await;
    let plan = recover(&cluster, survivor, &[survivor]);
    cluster.start_node(survivor).await;
    assert_eq!(cluster.leader().await, survivor);
    cluster.write(survivor, 20..25).await;
    assert_eq!(cluster.book(survivor).lines(), lines(0..25));
    let status = cluster.node(survivor).status().await.unwrap();
    let membership = status.raft.membership;
    assert_eq!(membership.voters(), plan.membership.voters());
    assert_eq!(cluster.node(survivor).identity().epoch, plan.epoch);
}

#[cluster_test(start_paused = true)]
async fn a_survivor_goes_on_with_new_peers_on_empty_stores() {
    let (mut cluster, survivor, _) = stopped().await;
    let plan = recover(&cluster, survivor, &[survivor, 4, 5]);
    cluster.start_node(survivor).await;
    for id in [4, 5] {
        start_new(&mut cluster, id, plan.epoch).await;
    }
    assert_eq!(cluster.leader().await, survivor);
    cluster.write(survivor, 20..22).await;
    for id in [4, 5] {
        cluster.book(id).has(22).await;
        assert_eq!(cluster.book(id).lines(), cluster.book(survivor).lines());
    }
}

/// The lost nodes return. They have a majority of their own, and elect a leader. Neither side hears
/// the other.
#[cluster_test(start_paused = true)]
async fn the_old_majority_that_comes_back_is_not_heard() {
    let (mut cluster, survivor, lost) = stopped().await;
    recover(&cluster, survivor, &[survivor]);
    cluster.start_node(survivor).await;
    assert_eq!(cluster.leader().await, survivor);
    cluster.write(survivor, 20..21).await;
    for id in &lost {
        cluster.start_node(*id).await;
    }
    let old = cluster.leader_other_than(survivor).await;
    assert!(lost.contains(&old));
    succeeds(cluster.node(old).propose("astray")).await;
    cluster.write(survivor, 21..30).await;
    assert_eq!(cluster.book(survivor).lines(), lines(0..30));
    for id in lost {
        cluster.book(id).has(21).await;
        assert_eq!(cluster.book(id).lines()[20], "astray");
    }
}

/// Without the recovery epoch of the group, a new node looks like one of the old ones.
#[cluster_test(
    start_paused = true,
    lone = "a host takes the epoch from its invitation"
)]
async fn a_new_peer_of_the_wrong_epoch_is_not_heard_until_it_has_the_right_one() {
    let (mut cluster, survivor, _) = stopped().await;
    let plan = recover(&cluster, survivor, &[survivor, 4]);
    cluster.start_node(survivor).await;
    start_new(&mut cluster, 4, RecoveryEpoch::default()).await;
    tokio::time::advance(std::time::Duration::from_secs(10)).await;
    assert!(cluster.node(survivor).watch().borrow().leader.is_none());
    cluster.stop_node(4).await;
    start_new(&mut cluster, 4, plan.epoch).await;
    assert_eq!(cluster.leader().await, survivor);
    cluster.book(4).has(20).await;
}

#[cluster_test(start_paused = true)]
async fn two_of_five_recover_together_and_keep_their_data() {
    let mut cluster = Cluster::start(5).await;
    let leader = cluster.leader().await;
    let behind = cluster.other_than(leader);
    cluster.write(leader, 0..5).await;
    cluster.book(behind).has(5).await;
    cluster.network.isolate(behind);
    cluster.write(leader, 5..10).await;
    cluster.stop_all().await;
    cluster.network.heal();
    let plan = recover(&cluster, leader, &[leader, behind]);
    follow(&mut cluster.disks[&behind].open_replica(), &plan).unwrap();
    for id in [leader, behind] {
        cluster.start_node(id).await;
    }
    assert_eq!(cluster.leader().await, leader);
    cluster.write(leader, 10..12).await;
    cluster.book(behind).has(12).await;
    assert_eq!(cluster.book(behind).lines(), cluster.book(leader).lines());
}

/// Both other nodes follow the recovery, and start before the recovered node. They are a majority
/// of the membership that they have, but their decisions would be lost when the recovered node
/// starts.
#[cluster_test(start_paused = true)]
async fn followers_wait_for_the_recovered_node() {
    let (mut cluster, _, _) = stopped().await;
    // The last nodes to stop may have elected each other.
    let last = |id: &u64| {
        cluster.disks[id]
            .open_replica()
            .log
            .bounds()
            .unwrap()
            .last
            .id
    };
    let survivor = (1..=3).max_by_key(last).unwrap();
    let others: Vec<u64> = (1..=3).filter(|id| *id != survivor).collect();
    let plan = recover(&cluster, survivor, &[1, 2, 3]);
    for id in &others {
        follow(&mut cluster.disks[id].open_replica(), &plan).unwrap();
        cluster.start_node(*id).await;
    }
    tokio::time::advance(std::time::Duration::from_secs(30)).await;
    for id in &others {
        let status = cluster.node(*id).status().await.unwrap();
        assert_eq!(status.raft.leadership.leader, None);
        assert!(status.raft.leadership.term < plan.term());
    }
    cluster.start_node(survivor).await;
    cluster.write_at_leader(20..25).await;
    cluster.all_have(25).await;
}

/// The configuration of a new node still has the initial membership, and does not mention the
/// recovery.
#[cluster_test(start_paused = true)]
async fn a_node_that_joined_a_plan_bootstraps_no_group() {
    let (mut cluster, survivor, _) = stopped().await;
    let plan = recover(&cluster, survivor, &[survivor, 4]);
    let disk = Disk::default();
    let book = Book::new();
    join(&mut disk.open_replica(), &plan, NodeId::new(4)).unwrap();
    let node = cluster
        .builder(4, book.clone())
        .disk(&disk)
        .initial_membership(members(5));
    let node = node.start().await.unwrap();
    assert_eq!(node.identity().epoch, plan.epoch);
    let status = node.status().await.unwrap();
    assert_eq!(status.raft.last.index.get(), 0);
    cluster.disks.insert(4, disk);
    cluster.members.insert(4, Member::new(node, book));
    cluster.start_node(survivor).await;
    assert_eq!(cluster.leader().await, survivor);
    cluster.book(4).has(20).await;
}

#[cluster_test(start_paused = true)]
async fn a_state_that_is_ahead_of_the_recovered_log_becomes_that_of_every_member() {
    let mut cluster = Cluster::unstarted(3);
    let ledgers = [(); 3].map(|()| Ledger::default());
    let start = async |cluster: &mut Cluster, count| {
        for (id, ledger) in (1..=count).zip(&ledgers) {
            cluster
                .start_by(id, |it, _| it.builder(id, ledger.clone()))
                .await;
        }
    };
    let reaches = async |ledger: &Ledger, count| {
        until(async || ledger.lines(), |it| *it == lines(0..count)).await
    };
    start(&mut cluster, 3).await;
    cluster.bootstrapped().await;
    cluster.write_at_leader(0..5).await;
    reaches(&ledgers[0], 5).await;
    let lost_from = ledgers[0].last_applied().unwrap().index;
    cluster.write_at_leader(5..10).await;
    reaches(&ledgers[0], 10).await;
    cluster.stop_node(1).await;
    cluster.write_at_leader(10..20).await;
    reaches(&ledgers[1], 20).await;
    cluster.stop_all().await;

    for id in [1, 2] {
        let mut log = cluster.disks[&id].open_replica().log;
        log.truncate_suffix(lost_from).unwrap();
        log.sync().unwrap();
    }
    let plan = recover(&cluster, 1, &[1, 2]);
    follow(&mut cluster.disks[&2].open_replica(), &plan).unwrap();

    for count in [11, 12] {
        start(&mut cluster, 2).await;
        cluster.write_at_leader(count - 1..count).await;
        for ledger in &ledgers[..2] {
            reaches(ledger, count).await;
        }
        cluster.stop_all().await;
    }
}

#[cluster_test(
    start_paused = true,
    lone = "a host restarts its replica in the later epoch"
)]
async fn a_state_that_outlasts_its_log_is_replaced_when_its_node_joins_a_recovered_group() {
    let mut cluster = Cluster::unstarted(3);
    let ledgers = [(); 3].map(|()| Ledger::default());
    let start = async |cluster: &mut Cluster, id: u64, ledger: &Ledger| {
        let ledger = ledger.clone();
        cluster
            .start_by(id, |cluster, _| cluster.builder(id, ledger))
            .await;
    };
    let reaches = async |ledger: &Ledger, expected: Vec<String>| {
        until(async || ledger.lines(), |now| *now == expected).await
    };
    for (id, ledger) in (1..).zip(&ledgers) {
        start(&mut cluster, id, ledger).await;
    }
    cluster.bootstrapped().await;
    cluster.write_at_leader(0..5).await;
    reaches(&ledgers[0], lines(0..5)).await;
    cluster.stop_node(1).await;
    cluster.write_at_leader(100..130).await;
    reaches(&ledgers[1], [lines(0..5), lines(100..130)].concat()).await;
    cluster.stop_all().await;

    recover(&cluster, 1, &[1]);
    start(&mut cluster, 1, &ledgers[0]).await;
    cluster.write_at_leader(5..7).await;

    // Node 2 has lost its log, and keeps the commands that the recovery has given up.
    let identity = Identity::load(&*cluster.disks[&2].open_replica().stable).unwrap();
    cluster.disks.insert(2, Disk::default());
    let former = FormerIncarnations::new(identity, None, "rot");
    former
        .save(&mut *cluster.disks[&2].open_replica().stable)
        .unwrap();
    start(&mut cluster, 2, &ledgers[1]).await;

    let change = MembershipChange::new().add_voter(2, "memory:2");
    succeeds(cluster.node(1).ensure_membership(change)).await;
    succeeds(cluster.node(2).caught_up()).await;
    assert_eq!(ledgers[1].lines(), lines(0..7));
}
