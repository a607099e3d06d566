//! Under a service, a member that cannot understand an entry waits for an upgrade.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::internal::cluster::{BuildId, BuildLedger};
use raft_core::internal::program::not_understood;
use raft_core::node::{Outcome, ProposeOptions, ReadError, ReadMode, TransferTarget};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::CommandVersions;
use raft_core::{Committed, MembershipChange, SnapshotView, StateMachine, StateMachineError};
use raft_test_support::{
    Book, Cluster, assert_matches, assert_says, cluster_test, fails, id, lines, soon, succeeds,
    until,
};
use tokio::time::timeout;

/// A command that the old program cannot decode, and that no version holds back.
const RELAXED: &str = "a long line";
/// A command of version 1.
const VERSIONED: &str = "a new line";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Release {
    Old,
    New,
}

struct Program(Book, Release);

impl StateMachine for Program {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        match batch.iter().find(|it| it.command == RELAXED) {
            Some(unknown) if self.1 == Release::Old => {
                Err(not_understood(format!("entry {} is too long", unknown.id)))
            }
            _ => self.0.apply(batch),
        }
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.0.snapshot()
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        self.0.restore(meta, from)
    }

    fn command_versions(&self) -> CommandVersions {
        CommandVersions::new(self.1 as u16, |command| Some((command == VERSIONED).into()))
    }
}

/// Only a service gives its nodes a ledger.
fn ledger(release: Release) -> Arc<BuildLedger> {
    let build = BuildId::of(&[release as u8]);
    Arc::new(BuildLedger::for_new_directory(build))
}

async fn start(cluster: &mut Cluster, node: u64, release: Release) {
    let builder = |cluster: &Cluster, book| {
        cluster
            .builder(node, Program(book, release))
            .ledger(&ledger(release))
    };
    cluster.start_by(node, builder).await;
}

async fn restart(cluster: &mut Cluster, node: u64, release: Release) {
    cluster.stop_node(node).await;
    start(cluster, node, release).await;
}

/// Three nodes with three lines and a short log.
async fn cluster_of(releases: [Release; 3]) -> Cluster {
    let mut cluster = Cluster::unstarted(3);
    cluster.config.snapshot_entries = 10;
    cluster.config.trailing_entries = 0;
    for (node, release) in (1..).zip(releases) {
        start(&mut cluster, node, release).await;
    }

    cluster.bootstrapped().await;
    cluster.write_at_leader(0..3).await;
    cluster.all_have(3).await;
    cluster
}

async fn lead(cluster: &Cluster, node: u64) {
    let attempt = async || {
        let leader = cluster.node(cluster.leader().await);
        drop(
            leader
                .transfer_leadership(TransferTarget::Node(id(node)))
                .await,
        );
        cluster.leader().await
    };
    until(attempt, |leader| *leader == node).await;
}

async fn waits(cluster: &Cluster, node: u64) {
    succeeds(cluster.node(node).wait_for(|it| it.unknown_entry.is_some())).await;
}

#[cluster_test(start_paused = true)]
async fn an_old_majority_waits_and_follows_the_member_that_understands() {
    let mut cluster = cluster_of([Release::New, Release::Old, Release::Old]).await;
    lead(&cluster, 2).await;

    // The old leader commits the command, and hands over.
    let forward = ProposeOptions::new().forward();
    let entry = succeeds(cluster.node(1).propose_with(RELAXED, forward)).await;
    succeeds(cluster.node(1).wait_for(|it| it.outdated == [id(2), id(3)])).await;
    cluster.write(1, 3..30).await;

    let old = cluster.node(2);
    let status = succeeds(old.status()).await;
    assert_says(status.unknown_entry.unwrap(), &entry.id.to_string());
    assert!(status.raft.applied < entry.id.index && status.raft.purged < entry.id.index);
    assert!(status.counters.entries_applied < 20, "entries pile up");
    assert!(!old.is_fit_to_serve());
    assert_matches!(
        fails(old.read_barrier(ReadMode::Local)).await,
        ReadError::Outdated
    );
    assert_says(fails(old.snapshot()).await, "waits for an upgrade");

    restart(&mut cluster, 3, Release::Old).await;
    waits(&cluster, 3).await;
    restart(&mut cluster, 1, Release::New).await;
    until(async || cluster.leader().await, |leader| *leader == 1).await;

    for node in [2, 3] {
        restart(&mut cluster, node, Release::New).await;
    }
    let expected = [lines(0..3), vec![RELAXED.to_owned()], lines(3..30)].concat();
    cluster.all_reach(&expected).await;
}

#[cluster_test(start_paused = true)]
async fn the_callers_of_a_member_that_begins_to_wait_are_answered() {
    let cluster = cluster_of([Release::New, Release::Old, Release::Old]).await;
    lead(&cluster, 2).await;

    let error = fails(cluster.node(2).propose(RELAXED)).await;
    assert_eq!(error.outcome(), Outcome::Unknown);

    let error = fails(cluster.node(2).propose("a line")).await;
    assert_eq!(error.outcome(), Outcome::NeverApplied);
}

#[cluster_test(start_paused = true)]
async fn a_waiting_member_that_has_to_lead_sends_its_snapshot_and_hands_over() {
    let mut cluster = cluster_of([Release::New, Release::Old, Release::New]).await;
    lead(&cluster, 1).await;
    cluster.stop_node(3).await;
    let behind = succeeds(cluster.node(1).status()).await.raft.last.index;
    let write = async || {
        cluster.write(1, 0..10).await;
        succeeds(cluster.node(2).status()).await.raft.purged
    };
    until(write, |purged| *purged > behind).await;

    succeeds(cluster.node(1).propose(RELAXED)).await;
    waits(&cluster, 2).await;
    let expected = cluster.stop_node(1).await;

    start(&mut cluster, 3, Release::New).await;
    until(async || cluster.leader().await, |leader| *leader == 3).await;
    cluster.book(3).begins_with(&expected).await;
}

#[cluster_test(start_paused = true)]
async fn a_member_waits_with_a_snapshot_that_it_cannot_use_and_keeps_its_vote() {
    let mut cluster = cluster_of([Release::New; 3]).await;
    lead(&cluster, 1).await;
    cluster.stop_node(3).await;
    let behind = succeeds(cluster.node(1).propose(VERSIONED)).await.id.index;
    let write = async || {
        cluster.write(1, 0..10).await;
        succeeds(cluster.node(1).status()).await.raft.purged
    };
    until(write, |purged| *purged > behind).await;

    start(&mut cluster, 3, Release::Old).await;
    waits(&cluster, 3).await;
    restart(&mut cluster, 3, Release::Old).await;
    let status = succeeds(cluster.node(3).status()).await;
    assert_says(status.unknown_entry.unwrap(), "command version 1");

    cluster.stop_node(2).await;
    cluster.write(1, 0..1).await;
    restart(&mut cluster, 3, Release::New).await;
    cluster.book(3).begins_with(&cluster.book(1).lines()).await;
}

/// Node 4 joins with a program that is too old for the log. The change must wait until that node is
/// upgraded.
async fn waits_for_the_upgrade_of_node_4(change: MembershipChange) {
    let mut cluster = cluster_of([Release::New; 3]).await;
    lead(&cluster, 1).await;
    succeeds(cluster.node(1).propose(VERSIONED)).await;

    let join = |release| {
        move |cluster: &Cluster, book| {
            cluster
                .builder_that_joins(4, Program(book, release))
                .ledger(&ledger(release))
        }
    };
    cluster.start_by(4, join(Release::Old)).await;
    let leader = cluster.node(1).clone();
    let mut change = Box::pin(leader.change_membership(change));
    assert!(timeout(Duration::from_secs(10), &mut change).await.is_err());
    assert_eq!(succeeds(leader.status()).await.outdated, [id(4)]);

    cluster.stop_node(4).await;
    cluster.start_by(4, join(Release::New)).await;
    soon(change).await.unwrap();
}

#[cluster_test(start_paused = true)]
async fn a_program_that_is_too_old_for_the_log_gets_no_vote() {
    let addition = MembershipChange::new().add_voter(4, "memory:4");
    waits_for_the_upgrade_of_node_4(addition).await;
}

#[cluster_test(start_paused = true)]
async fn a_program_that_is_too_old_for_the_log_replaces_no_voter() {
    let replacement = MembershipChange::new().add_voter(4, "memory:4").remove(3);
    waits_for_the_upgrade_of_node_4(replacement).await;
}

#[cluster_test(start_paused = true)]
async fn a_node_without_a_service_stops_at_such_an_entry() {
    let mut cluster = cluster_of([Release::New; 3]).await;
    cluster.stop_node(3).await;
    let bare = |cluster: &Cluster, book| cluster.builder(3, Program(book, Release::Old));
    cluster.start_by(3, bare).await;
    lead(&cluster, 1).await;

    succeeds(cluster.node(1).propose(RELAXED)).await;
    assert_says(soon(cluster.node(3).stopped()).await, "is too long");
}

/// Node 1 leads, and is the only one that serves.
async fn cluster_with_one_new_member() -> Cluster {
    let cluster = cluster_of([Release::New, Release::Old, Release::Old]).await;
    lead(&cluster, 1).await;

    succeeds(cluster.node(1).propose(RELAXED)).await;
    succeeds(cluster.node(1).wait_for(|it| it.outdated == [id(2), id(3)])).await;
    cluster
}

#[cluster_test(start_paused = true)]
async fn the_last_voter_that_serves_stays_until_a_different_one_does() {
    let mut cluster = cluster_with_one_new_member().await;
    let node = cluster.node(1).clone();

    let long = 20 * node.config().election_timeout;
    let removal = node.change_membership(MembershipChange::new().remove(1));
    assert!(timeout(long, removal).await.is_err());
    cluster.write(1, 3..5).await;

    restart(&mut cluster, 2, Release::New).await;
    let upgraded = cluster.node(2);
    succeeds(upgraded.wait_for(|it| !it.raft.membership.contains(id(1)))).await;
    restart(&mut cluster, 3, Release::New).await;
    cluster.write_at_leader(5..6).await;
}

#[cluster_test(start_paused = true)]
async fn a_voter_that_waits_for_an_upgrade_holds_up_no_removal() {
    let cluster = cluster_with_one_new_member().await;

    let removal = MembershipChange::new().remove(2);
    succeeds(cluster.node(1).change_membership(removal)).await;
    cluster.write(1, 3..5).await;
}
