//! A new build of the program may give old commands different results. That must never go
//! unnoticed.

use std::collections::BTreeMap;
use std::io::Read;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::internal::cluster::{BuildId, BuildLedger, StateRepair};
use raft_core::node::{Agreement, ReadMode, Verification};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::DigestView;
use raft_core::{Committed, SnapshotView, StateMachine, StateMachineError};
use raft_test_support::{Book, Cluster, Disk, Recorder, cluster_test, lines, soon, succeeds};
use tokio::time::sleep;

/// Longer than the first two pauses of the schedule. Time is paused.
const QUIET: Duration = Duration::from_secs(23);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Build {
    First,
    /// Writes each line in capitals.
    Shouting,
    /// Has a different digest of the same lines.
    WithNewField,
    WithoutSnapshots,
    WithoutDigest,
    /// Keeps no ledger.
    Untracked,
}

struct Program {
    book: Book,
    build: Build,
}

impl StateMachine for Program {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let mut batch = batch.to_vec();
        if self.build == Build::Shouting {
            for committed in &mut batch {
                committed.command = committed.command.to_ascii_uppercase().into();
            }
        }
        self.book.apply(&batch)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        if self.build == Build::WithoutSnapshots {
            return Ok(SnapshotView::declined("told to decline"));
        }
        self.book.snapshot()
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        self.book.restore(meta, from)
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        let view = self.book.digest_view()?.unwrap();
        Ok(match self.build {
            Build::WithNewField => Some(view.and(|hasher| hasher.add(&[b"new field"]))),
            Build::WithoutDigest => None,
            _ => Some(view),
        })
    }
}

/// Three nodes, for which the test does the part of the service. They keep no copies, so a
/// difference stays.
struct Rollout {
    cluster: Cluster,
    ledgers: BTreeMap<u64, Arc<BuildLedger>>,
    comparisons: Recorder<Verification>,
}

impl Rollout {
    /// All nodes have applied three lines with this build, and were compared. Node 1 leads.
    async fn of(build: Build) -> Self {
        let mut rollout = Self {
            cluster: Cluster::unstarted(3),
            ledgers: BTreeMap::new(),
            comparisons: Recorder::of_comparisons(),
        };
        for node in 1..=3 {
            rollout.launch(node, build).await;
        }

        rollout.cluster.bootstrapped().await;
        rollout.comparisons.watch_all(&rollout.cluster).await;
        rollout.cluster.make_leader(1).await;
        rollout.write(0..3).await;
        assert!(rollout.next_comparison().await.is_unanimous());
        rollout.cluster.become_idle().await;
        rollout
    }

    fn open_ledger(&mut self, node: u64, build: Build) -> Arc<BuildLedger> {
        let build = BuildId::of(&[build as u8]);
        let ledger = Arc::new(match self.ledgers.get(&node) {
            Some(former) => BuildLedger::decode(build, &former.encode()).unwrap(),
            None => BuildLedger::for_new_directory(build),
        });
        self.ledgers.insert(node, Arc::clone(&ledger));
        ledger
    }

    async fn start(&mut self, node: u64, build: Build) {
        self.launch(node, build).await;
        let replica = self.cluster.members[&node].replica().await;
        self.comparisons.watch(replica);
    }

    async fn launch(&mut self, node: u64, build: Build) {
        self.cluster.disks[&node].block_copies();
        let ledger = self.open_ledger(node, build);
        let builder = |cluster: &Cluster, book| {
            let builder = cluster.builder(node, Program { book, build });
            if build == Build::Untracked {
                builder
            } else {
                builder.ledger(&ledger)
            }
        };
        self.cluster.start_by(node, builder).await;
    }

    /// Restarts a node without a snapshot.
    async fn replay(&mut self, node: u64, build: Build) {
        let applied = self.cluster.stop_node(node).await.len();
        self.start(node, build).await;
        self.cluster.book(node).has(applied).await;
        self.cluster.leader().await;
    }

    /// Restarts these nodes in turn, each after an orderly stop.
    async fn upgrade(&mut self, nodes: &[u64], build: Build) {
        for node in nodes {
            succeeds(self.cluster.node(*node).snapshot()).await;
            assert_eq!(self.ledgers[node].groups_to_snapshot(), []);
            self.replay(*node, build).await;
        }
    }

    async fn replace_disk(&mut self, node: u64, build: Build) {
        self.cluster.stop_node(node).await;
        self.cluster.disks.insert(node, Disk::default());
        self.ledgers.remove(&node);
        self.start(node, build).await;
    }

    /// Takes the steps that follow the corruption of a state.
    async fn repair_state(&mut self, node: u64, build: Build) {
        self.cluster.stop_node(node).await;
        let ledger = self.open_ledger(node, build);
        let stand_in = StateRepair::of_files("page 7 is empty", &[])
            .fault
            .stand_in();
        let waiting = succeeds(self.cluster.builder(node, stand_in).ledger(&ledger).start()).await;

        let reason = soon(waiting.stopped()).await;
        assert!(StateRepair::after_stop(&reason).unwrap().has_replacement);
        drop(waiting);
        self.start(node, build).await;
    }

    async fn write(&self, numbers: Range<usize>) {
        self.cluster.write_at_leader(numbers.clone()).await;
        self.cluster.all_have(numbers.end).await;
        self.cluster.become_idle().await;
    }

    /// The first comparison that ends from now on.
    async fn next_comparison(&mut self) -> Verification {
        self.comparisons.take();
        self.comparisons.next_record().await.1
    }

    /// Waits for a comparison that finds all states equal, and asserts that the comparisons then
    /// end.
    async fn ends_unanimous(&mut self) {
        while !self.next_comparison().await.is_unanimous() {}
        self.becomes_idle().await;
    }

    /// Waits for a comparison that outvotes only this member. On a store without a directory it
    /// stays disputed.
    async fn outvotes(&mut self, node: u64) {
        loop {
            let verification = self.next_comparison().await;
            let with = |agreement| members_with(agreement, &verification);
            let outvoted = [with(Agreement::Diverged), with(Agreement::Disputed)].concat();
            if !outvoted.is_empty() && !with(Agreement::Agrees).is_empty() {
                return assert_eq!(outvoted, [node], "{verification}");
            }
        }
    }

    /// Each member that has just started may still ask once.
    async fn becomes_idle(&mut self) {
        sleep(Duration::from_secs(12)).await;
        self.comparisons.take();
        sleep(QUIET).await;
        assert_eq!(self.comparisons.take(), []);
    }
}

fn members_with(agreement: Agreement, verification: &Verification) -> Vec<u64> {
    verification
        .members
        .iter()
        .filter(|member| member.agreement == agreement)
        .map(|member| member.id.get())
        .collect()
}

#[cluster_test(start_paused = true)]
async fn the_same_build_needs_no_snapshot() {
    let mut rollout = Rollout::of(Build::First).await;
    rollout.replay(2, Build::First).await;
    rollout.replace_disk(3, Build::First).await;
    rollout.write(3..5).await;

    assert_eq!(
        succeeds(rollout.cluster.node(3).status())
            .await
            .raft
            .snapshot,
        None
    );
    assert!(rollout.ledgers[&2].is_saved());
}

#[cluster_test(start_paused = true)]
async fn a_rollout_after_a_command_is_compared() {
    let mut rollout = Rollout::of(Build::First).await;
    rollout.write(3..4).await;
    assert_eq!(rollout.ledgers[&1].groups_to_snapshot().len(), 1);

    rollout.upgrade(&[1, 2, 3], Build::Shouting).await;
    rollout.cluster.all_reach(&lines(0..4)).await;
    assert_eq!(rollout.ledgers[&1].groups_to_snapshot(), []);
    rollout.ends_unanimous().await;
}

#[cluster_test(start_paused = true)]
async fn a_rollout_onto_new_disks_is_compared() {
    let mut rollout = Rollout::of(Build::First).await;
    for node in [3, 2, 1] {
        rollout.replace_disk(node, Build::Shouting).await;
        rollout.cluster.all_reach(&lines(0..3)).await;

        if node != 1 {
            // Meanwhile it gets its vote back.
            sleep(Duration::from_secs(3)).await;
        }
    }

    rollout.ends_unanimous().await;
}

#[cluster_test(start_paused = true)]
async fn different_builds_may_agree_and_never_contradict_each_other() {
    for (build, expected) in [
        (Build::Shouting, Agreement::Agrees),
        (Build::WithNewField, Agreement::Unknown),
    ] {
        let mut rollout = Rollout::of(Build::First).await;
        rollout.upgrade(&[3], build).await;

        let verification = succeeds(rollout.cluster.node(1).verify(QUIET)).await;
        assert_eq!(verification.members[2].agreement, expected);
    }
}

#[cluster_test(start_paused = true)]
async fn a_new_replica_gets_a_snapshot_in_place_of_the_commands_of_an_earlier_build() {
    let mut rollout = Rollout::of(Build::First).await;
    rollout.upgrade(&[1, 2, 3], Build::Shouting).await;

    rollout.replace_disk(3, Build::Shouting).await;
    rollout.cluster.all_reach(&lines(0..3)).await;
}

#[cluster_test(start_paused = true)]
async fn a_new_replica_of_a_different_build_gets_a_current_snapshot() {
    let mut rollout = Rollout::of(Build::First).await;
    rollout.cluster.snapshot_all().await;
    rollout.write(3..5).await;

    rollout.replace_disk(3, Build::Shouting).await;
    rollout.cluster.all_reach(&lines(0..5)).await;
}

#[cluster_test(start_paused = true)]
async fn a_new_replica_gets_the_log_if_the_leader_takes_no_snapshot() {
    let mut rollout = Rollout::of(Build::WithoutSnapshots).await;

    rollout.replace_disk(3, Build::First).await;
    rollout.cluster.all_reach(&lines(0..3)).await;

    rollout.replay(3, Build::WithoutSnapshots).await;
    rollout.ends_unanimous().await;
}

#[cluster_test(start_paused = true)]
async fn a_state_is_not_rebuilt_from_the_commands_of_an_earlier_build() {
    let mut rollout = Rollout::of(Build::First).await;
    succeeds(rollout.cluster.node(1).snapshot()).await;
    rollout.write(3..5).await;

    rollout.repair_state(3, Build::Shouting).await;
    rollout.cluster.all_reach(&lines(0..5)).await;
}

#[cluster_test(start_paused = true)]
async fn a_state_is_rebuilt_from_the_log_if_the_leader_takes_no_snapshot() {
    let mut rollout = Rollout::of(Build::WithoutSnapshots).await;

    rollout.repair_state(3, Build::First).await;
    rollout.cluster.all_reach(&lines(0..3)).await;
}

#[cluster_test(start_paused = true)]
async fn a_replay_under_a_new_build_is_compared() {
    let mut rollout = Rollout::of(Build::First).await;
    rollout.upgrade(&[1, 2], Build::Shouting).await;
    rollout.replay(3, Build::Shouting).await;

    rollout.outvotes(3).await;
}

#[cluster_test(start_paused = true)]
async fn a_difference_among_mixed_builds_only_warns_until_somebody_asks() {
    let mut rollout = Rollout::of(Build::First).await;
    rollout.upgrade(&[2], Build::Shouting).await;
    rollout.replay(3, Build::Shouting).await;

    // The member's own request for a further comparison decides nothing either.
    for _ in 0..2 {
        let verification = rollout.next_comparison().await;
        assert_eq!(members_with(Agreement::Disputed, &verification), [3]);
    }
    let disputed = rollout.cluster.node(3);
    succeeds(disputed.read_barrier(ReadMode::Linearizable)).await;

    let leader = rollout.cluster.node(rollout.cluster.leader().await);
    let verification = succeeds(leader.verify(QUIET)).await;
    assert_eq!(members_with(Agreement::Diverged, &verification), [3]);
}

#[cluster_test(start_paused = true)]
async fn a_rollout_is_compared_again_until_all_members_run_the_same_build() {
    let mut rollout = Rollout::of(Build::First).await;
    rollout.replay(3, Build::WithNewField).await;
    for _ in 0..2 {
        let verification = rollout.next_comparison().await;
        assert_eq!(members_with(Agreement::Unknown, &verification), [3]);
    }

    rollout.upgrade(&[1, 2], Build::WithNewField).await;
    rollout.ends_unanimous().await;
}

#[cluster_test(start_paused = true)]
async fn a_write_among_mixed_builds_is_compared_after_the_upgrade_or_the_rollback() {
    for last_build in [Build::Shouting, Build::First] {
        let mut rollout = Rollout::of(Build::First).await;
        rollout.upgrade(&[3], Build::Shouting).await;
        rollout.write(3..4).await;
        assert!(!rollout.next_comparison().await.has_mismatch());

        // No member applies the write again.
        rollout.cluster.snapshot_all().await;
        rollout.cluster.stop_all().await;
        for node in 1..=3 {
            rollout.start(node, last_build).await;
        }

        rollout.outvotes(3).await;
    }
}

#[cluster_test(start_paused = true)]
async fn a_member_that_catches_up_with_the_commands_of_an_earlier_build_is_compared() {
    let mut rollout = Rollout::of(Build::First).await;
    rollout.cluster.snapshot_all().await;
    rollout.cluster.stop_node(3).await;
    rollout.write(3..4).await;
    rollout.upgrade(&[1, 2], Build::Shouting).await;

    rollout.start(3, Build::Shouting).await;
    rollout.outvotes(3).await;
}

#[cluster_test(start_paused = true)]
async fn a_write_beside_a_node_without_a_ledger_is_compared_after_its_upgrade() {
    let mut rollout = Rollout::of(Build::Untracked).await;
    rollout.upgrade(&[1, 2], Build::Shouting).await;
    rollout.cluster.make_leader(1).await;
    rollout.write(3..4).await;
    assert!(!rollout.next_comparison().await.has_mismatch());

    rollout.upgrade(&[3], Build::Shouting).await;
    rollout.outvotes(3).await;
}

#[cluster_test(start_paused = true)]
async fn a_machine_that_has_lost_its_digest_is_tried_only_once() {
    let mut rollout = Rollout::of(Build::First).await;
    for node in 1..=3 {
        rollout.replay(node, Build::WithoutDigest).await;
    }

    let verification = rollout.next_comparison().await;
    assert_eq!(members_with(Agreement::Unknown, &verification), [1, 2, 3]);
    sleep(QUIET).await;
    assert_eq!(rollout.comparisons.take(), []);
}
