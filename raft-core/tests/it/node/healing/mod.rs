//! A member whose state differs keeps a copy of it, and takes the state of the majority or the
//! leader.

mod diverging;
mod interruptions;
mod obstacles;
mod report;

use std::fs::{self, File};
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_core::StateMachine as _;
use raft_core::internal::sim::typed_node;
use raft_core::node::{NodeEvent, ReadError, ReadMode, Status};
use raft_core::sessions::Sessions;
use raft_core::typed::Durable;
use raft_test_support::{
    Cluster, Recorder, Shelf, assert_matches, cluster_test, fails, id, snapshot_of, soon, succeeds,
    until,
};
use tokio::time::sleep;

use self::diverging::{COMMON, Diverging, differ_on, lines_in_copy, own_line, with_data_directory};

/// Proposes 10 commands a second for this time, whichever node leads. Returns those that are
/// acknowledged.
async fn load(group: &Diverging, seconds: u32, command: impl Fn(u32) -> String) -> Vec<String> {
    let mut acknowledged = Vec::new();
    for command in (0..10 * seconds).map(command) {
        let leader = group.node(group.leader().await);
        if soon(leader.propose(command.clone())).await.is_ok() {
            acknowledged.push(command);
        }
        sleep(Duration::from_millis(100)).await;
    }
    acknowledged
}

#[cluster_test(start_paused = true)]
async fn a_minority_keeps_a_copy_and_takes_the_state_of_the_majority() {
    let mut group = Diverging::differing("3").await;
    let mut comparisons = Recorder::of_comparisons();
    comparisons.watch_all(&group).await;

    let (_, healed) = group.healings.next_record().await;
    assert_eq!(healed.node, id(3));
    assert_eq!(healed.index, comparisons.next_record().await.1.index);
    assert_eq!(lines_in_copy(&healed), [own_line(3)]);

    assert_eq!(group.all_report(1).await, [healed]);
    group.all_reach(&[COMMON.into()]).await;
    assert!(group.copies(1).is_empty() && group.copies(2).is_empty());
    assert!(group.quirks(2).replaced.is_empty());
}

#[cluster_test(start_paused = true)]
async fn a_leader_that_differs_hands_over_and_is_healed() {
    let group = Diverging::differing("1").await;

    let report = group.all_report(1).await;
    assert_eq!(report[0].node, id(1));
    assert_eq!(lines_in_copy(&report[0]), [own_line(1)]);
    group.all_reach(&[COMMON.into()]).await;
    group.make_leader(1).await;
}

#[cluster_test(start_paused = true)]
async fn without_a_majority_all_take_the_state_of_the_leader() {
    let group = Diverging::differing("123").await;
    group.make_leader(2).await;

    for healed in group.all_report(2).await {
        assert_eq!(lines_in_copy(&healed), [own_line(healed.node.get())]);
    }
    group.all_reach(&[own_line(2)]).await;
    assert!(group.copies(2).is_empty());
}

#[cluster_test(start_paused = true)]
async fn under_load_the_copy_is_exactly_the_replaced_state_and_no_write_is_lost() {
    let group = Diverging::differing("3").await;

    // Writes continue between the freezing of the copy and the snapshot.
    let gate = group.quirks(3).gate.clone();
    gate.close();
    let slow_copy = async {
        group.shows(3, |status| status.is_healing).await;
        sleep(Duration::from_secs(2)).await;
        gate.open();
    };
    let writes = load(&group, 15, |number| format!("line {number}"));
    let (written, ()) = tokio::join!(writes, slow_copy);
    assert_eq!(written.len(), 150);

    let report = group.all_report(1).await;
    assert_eq!(group.quirks(3).replaced, [lines_in_copy(&report[0])]);
    let expected = [vec![COMMON.into()], written].concat();
    group.all_reach(&expected).await;
}

#[cluster_test(start_paused = true)]
async fn a_member_answers_no_read_until_it_is_healed_but_still_counts_for_the_quorum() {
    let mut group = Diverging::differing("3").await;
    group.quirks(3).gate.close();
    group.shows(3, |status| status.is_healing).await;

    for mode in [ReadMode::Linearizable, ReadMode::Local] {
        let error = fails(group.node(3).read_barrier(mode)).await;
        assert_matches!(error, ReadError::Diverged);
    }
    group.stop_node(2).await;
    group.write(1, 0..3).await;

    group.quirks(3).gate.open();
    group.book(3).holds(&group.book(1).lines()).await;
    group.all_report(1).await;
    succeeds(group.node(3).read_barrier(ReadMode::Linearizable)).await;
}

#[cluster_test(start_paused = true)]
async fn a_machine_on_disk_is_healed_and_its_copy_can_be_restored() {
    let mut cluster = Cluster::unstarted(3);
    let shelves = [(); 3].map(|()| Shelf::new(true));
    for (node, shelf) in (1..).zip(&shelves) {
        shelf.calls.has_digest.store(true, Ordering::Relaxed);
        let builder = |cluster: &Cluster, _| {
            let builder = cluster.builder(node, shelf.machine());
            builder.stores(with_data_directory(&cluster.disks[&node]))
        };
        cluster.start_by(node, builder).await;
    }
    cluster.bootstrapped().await;
    cluster.make_leader(1).await;

    let leader = typed_node::<Sessions<Durable<Shelf>>>(cluster.node(1).clone());
    for _ in 0..3 {
        succeeds(leader.propose(&())).await;
    }
    until(async || shelves[2].count(), |count| *count == 3).await;
    fs::write(shelves[2].directory.current().join("4"), "stray").unwrap();

    let is_healed = |status: &Status| status.healed.len() == 1 && status.diverged.is_empty();
    let status = until(async || succeeds(cluster.node(3).status()).await, is_healed).await;
    assert_eq!(shelves.each_ref().map(Shelf::count), [3; 3]);

    let (restored, meta) = (Shelf::new(false), snapshot_of(cluster.node(1)).await);
    let mut copy = File::open(&status.healed[0].copy).unwrap();
    restored.machine().restore(&meta, &mut copy).unwrap();
    assert_eq!(restored.count(), 4);
}

#[cluster_test(start_paused = true)]
async fn a_program_that_keeps_diverging_is_healed_at_doubling_pauses_and_keeps_three_copies() {
    let mut group = Diverging::differing("3").await;
    let interval = Some(Duration::from_secs(2));
    group
        .set_config(|config| config.verify_interval = interval)
        .await;
    load(&group, 90, |_| differ_on("3")).await;

    let (times, healings): (Vec<_>, Vec<_>) = group.healings.take().into_iter().unzip();
    let pauses = times.windows(2).map(|pair| pair[1] - pair[0]);
    let pauses = Vec::from_iter(pauses.map(|pause| pause.as_secs_f64().round()));
    assert_eq!(pauses, [10.0, 20.0, 40.0]);

    let report = group.status(1).await.healed;
    assert_eq!(report, [healings[0].clone(), healings[3].clone()]);
    let copies = group.copies(3);
    assert!(copies.len() <= 3, "{copies:?}");
    assert!(report.iter().all(|healed| copies.contains(&healed.copy)));
    assert!(!group.status(1).await.has_faulty_digest);
}

/// Asserts that the fault is found once, after one healing of each of these nodes, and that all
/// members serve from then on.
async fn finds_faulty_digest(salted: &[u64], load_seconds: u32) -> Diverging {
    let mut group = Diverging::unstarted();
    group.builds.extend((1..=3).map(|node| (node, "salted")));
    for node in salted {
        group.quirks(*node).has_salt = true;
    }
    let group = group.and_differing("").await;
    let mut alarms = Recorder::new(|event| matches!(event, NodeEvent::FaultyDigest).then_some(()));
    alarms.watch_all(&group).await;

    load(&group, load_seconds, |_| COMMON.into()).await;
    if load_seconds > 0 {
        assert!(group.status(1).await.has_faulty_digest);
    }
    for node in 1..=3 {
        group.shows(node, |status| status.has_faulty_digest).await;
    }

    load(&group, 25, |_| COMMON.into()).await;
    group.verify().await;
    sleep(Duration::from_secs(3)).await;
    group.all_report(salted.len()).await;
    for node in 1..=3 {
        succeeds(group.node(node).read_barrier(ReadMode::Linearizable)).await;
        let healings = usize::from(salted.contains(&node));
        assert_eq!(group.quirks(node).replaced.len(), healings);
    }
    assert_eq!(alarms.take().len(), 1);
    group
}

#[cluster_test(start_paused = true)]
async fn a_faulty_digest_is_reported_once_and_ends_the_healing_until_the_build_changes() {
    let mut group = finds_faulty_digest(&[3], 0).await;

    group.stop_all().await;
    group.quirks(3).has_salt = false;
    group.builds.extend((1..=3).map(|node| (node, "fixed")));
    group.start_all().await;
    group.differ_on("2").await;

    assert_eq!(group.all_report(1).await[0].node, id(2));
    assert!(!group.status(1).await.has_faulty_digest);
}

#[cluster_test(start_paused = true)]
async fn a_faulty_digest_is_found_under_load() {
    finds_faulty_digest(&[2, 3], 18).await;
}
