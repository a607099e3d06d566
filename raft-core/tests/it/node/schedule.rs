//! The members' states are compared on a schedule, without any request, unless the group is idle.

use std::time::Duration;

use raft_core::id::LogIndex;
use raft_core::internal::cluster::fingerprint;
use raft_core::node::Verification;
use raft_test_support::{
    Altered, Cluster, Disk, Recorder, SlowDigest, cluster_test, is_hosted, succeeds,
};
use tokio::time::{Instant, sleep};

/// Longer than the first two pauses.
const QUIET: Duration = Duration::from_secs(23);

/// A group with its comparisons.
struct Watched {
    cluster: Cluster,
    comparisons: Recorder<Verification>,
    since: Instant,
}

impl Watched {
    async fn start() -> Self {
        Self::of(Cluster::start(3).await).await
    }

    /// Node 1 leads.
    async fn of(cluster: Cluster) -> Self {
        // Otherwise the first comparison reads the executable, for a time that depends on the
        // machine.
        fingerprint();

        cluster.bootstrapped().await;
        cluster.make_leader(1).await;
        let comparisons = Recorder::of_comparisons();
        comparisons.watch_all(&cluster).await;
        Self {
            cluster,
            comparisons,
            since: Instant::now(),
        }
    }

    async fn start_node(&mut self, node: u64) {
        self.cluster.start_node(node).await;
        self.comparisons.watch(self.cluster.node(node));
    }

    async fn restart_from_snapshots(&mut self) {
        self.cluster.all_have(1).await;
        self.cluster.snapshot_all().await;
        self.cluster.stop_all().await;
        for node in 1..=3 {
            self.start_node(node).await;
        }
    }

    /// Writes a line each second.
    async fn keep_busy(&self, seconds: u64) {
        for _ in 0..seconds {
            self.cluster.write_at_leader(0..1).await;
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Asserts the seconds at which comparisons have ended since the last call. One may be late by
    /// `delay_max`, because the ten seconds count from the next command or election.
    #[track_caller]
    fn was_compared_at(&mut self, expected: &[u64], delay_max: u64) {
        let since = std::mem::replace(&mut self.since, Instant::now());
        let records = self.comparisons.take().into_iter();
        let times = Vec::from_iter(records.map(|(time, _)| time - since));

        let is_near = |(time, expected): (&Duration, &u64)| {
            (*expected..=expected + delay_max)
                .contains(&(*time + Duration::from_millis(500)).as_secs())
        };
        let is_as_expected =
            times.len() == expected.len() && times.iter().zip(expected).all(is_near);
        assert!(is_as_expected, "{times:?} instead of {expected:?}");
    }

    async fn log_end(&self) -> LogIndex {
        let leader = self.cluster.node(self.cluster.leader().await);
        succeeds(leader.status()).await.raft.last.index
    }

    async fn gets_no_entry(&self) {
        let before = self.log_end().await;
        sleep(QUIET).await;
        assert_eq!(self.log_end().await, before);
    }
}

#[cluster_test(start_paused = true)]
async fn a_busy_group_is_compared_after_ten_seconds_and_then_at_doubling_pauses() {
    let mut group = Watched::start().await;

    group.keep_busy(90).await;
    group.was_compared_at(&[10, 20, 40, 80], 1);
}

#[cluster_test(start_paused = true)]
async fn an_idle_group_gets_no_entry_until_its_next_command() {
    let mut group = Watched::start().await;
    group.gets_no_entry().await;
    group.was_compared_at(&[], 0);

    group.keep_busy(1).await;
    sleep(Duration::from_secs(11)).await;
    group.gets_no_entry().await;
    group.was_compared_at(&[10], 0);

    group.keep_busy(1).await;
    sleep(Duration::from_secs(11)).await;
    group.was_compared_at(&[10], 0);
}

#[cluster_test(start_paused = true)]
async fn a_compared_group_gets_no_entry_after_a_restart_from_snapshots() {
    let mut group = Watched::start().await;
    group.keep_busy(1).await;
    group.comparisons.next_record().await;

    group.restart_from_snapshots().await;
    group.gets_no_entry().await;
}

#[cluster_test(start_paused = true)]
async fn a_restart_does_not_forget_the_commands_since_the_last_comparison() {
    let mut group = Watched::start().await;
    group.keep_busy(12).await;

    group.restart_from_snapshots().await;
    group.was_compared_at(&[10], 0);
    sleep(QUIET).await;
    group.was_compared_at(&[10], 2);
}

#[cluster_test(start_paused = true)]
async fn a_machine_without_a_digest_gets_no_entry() {
    let mut cluster = Cluster::unstarted(3);
    for node in 1..=3 {
        let builder = |cluster: &Cluster, book| cluster.builder(node, Altered::new(book));
        cluster.start_by(node, builder).await;
    }
    let group = Watched::of(cluster).await;

    group.keep_busy(1).await;
    group.gets_no_entry().await;
}

#[cluster_test(start_paused = true)]
async fn a_sole_member_gets_no_entry() {
    let group = Watched::of(Cluster::start(1).await).await;

    group.keep_busy(1).await;
    group.gets_no_entry().await;
}

#[cluster_test(start_paused = true)]
async fn the_start_of_a_follower_resets_the_pauses() {
    let mut group = Watched::start().await;
    group.keep_busy(45).await;

    group.cluster.stop_node(3).await;
    group.start_node(3).await;
    group.was_compared_at(&[10, 20, 40], 1);
    group.keep_busy(45).await;
    group.was_compared_at(&[10, 20, 40], 2);
}

#[cluster_test(start_paused = true)]
async fn a_new_leader_compares_the_commands_of_the_former_one() {
    let mut group = Watched::start().await;
    group.keep_busy(15).await;

    group.cluster.make_leader(2).await;
    group.was_compared_at(&[10], 0);
    sleep(QUIET).await;
    group.was_compared_at(&[10], 1);
}

#[cluster_test(start_paused = true)]
async fn a_member_that_has_installed_a_snapshot_is_compared() {
    let mut cluster = Cluster::unstarted(3);
    cluster.config.trailing_entries = 0;
    for node in 1..=3 {
        cluster.start_node(node).await;
    }
    let mut group = Watched::of(cluster).await;
    group.keep_busy(1).await;
    group.comparisons.next_record().await;

    group.cluster.stop_node(3).await;
    group.cluster.snapshot_all().await;
    group.cluster.disks.insert(3, Disk::default());
    group.cluster.start_node(3).await;
    group.cluster.all_have(1).await;

    group.was_compared_at(&[], 0);
    sleep(QUIET).await;
    group.was_compared_at(&[10], 1);
}

#[cluster_test(start_paused = true)]
async fn a_comparison_is_repeated_until_it_has_covered_every_member() {
    let mut group = Watched::start().await;
    group.cluster.network.isolate(3);
    group.keep_busy(1).await;

    // Each waits ten election timeouts for the silent member.
    sleep(Duration::from_secs(29)).await;
    group.was_compared_at(&[10, 20], 4);

    group.cluster.network.heal();
    assert!(group.comparisons.next_record().await.1.is_unanimous());
    sleep(Duration::from_secs(12)).await;
    group.gets_no_entry().await;
}

#[cluster_test(start_paused = true)]
async fn a_slow_digest_takes_at_most_a_hundredth_of_the_time() {
    const DIGEST: Duration = Duration::from_millis(200);
    let mut cluster = Cluster::unstarted(3);
    for node in 1..=3 {
        let builder =
            |cluster: &Cluster, book| cluster.builder(node, SlowDigest::new(book, DIGEST));
        cluster.start_by(node, builder).await;
    }
    let mut group = Watched::of(cluster).await;

    // A host leaves room for the comparisons that the other two may lead.
    let second = if is_hosted() { 70 } else { 30 };
    group.keep_busy(second + 8).await;
    group.was_compared_at(&[10, second], 4);
}
