//! Members compare their states. A state that is corrupt, or has diverged and cannot be replaced,
//! must not spread to other members.

use std::io::Read;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use raft_core::message::Body;
use raft_core::node::{
    Agreement, NodeEvent, ProposeOptions, ReadError, ReadMode, TransferTarget, Verification,
};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::DigestView;
use raft_core::{
    Committed, Config, Node, ProposeError, SnapshotError, SnapshotView, StateMachine,
    StateMachineError,
};
use raft_test_support::{
    Altered, BOOKS, Book, Cluster, Disk, assert_matches, assert_says, cluster_test, event, fails,
    happens, id, known_leader, lines, sampled, soon, succeeds, until,
};
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64;

const HOUR: Duration = Duration::from_secs(3_600);

#[derive(Clone, Copy)]
enum Flaw {
    /// It records this value of its process in place of each command.
    Records(u64),
    Corrupt,
    DigestPanics,
    FreezingPanics,
    /// It is correct, and counts the states that it freezes for a digest.
    CountsDigests(&'static AtomicUsize),
}

struct Flawed(Book, Flaw);

impl Flaw {
    fn check(self) -> Result<(), StateMachineError> {
        match self {
            Self::Corrupt => Err(StateMachineError::corrupt("page 7 is empty", ["book"])),
            Self::Records(_)
            | Self::DigestPanics
            | Self::FreezingPanics
            | Self::CountsDigests(_) => Ok(()),
        }
    }
}

impl StateMachine for Flawed {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let mut batch = batch.to_vec();
        if let Flaw::Records(value) = self.1 {
            for committed in &mut batch {
                committed.command = format!("value {value}").into();
            }
        }
        self.0.apply(&batch)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        let flaw = self.1;
        Ok(self.0.snapshot()?.checked(move || flaw.check()))
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        self.0.restore(meta, from)
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        let flaw = self.1;
        assert!(!matches!(flaw, Flaw::FreezingPanics), "told to panic");
        if let Flaw::CountsDigests(count) = flaw {
            count.fetch_add(1, Ordering::Relaxed);
        }
        let view = self.0.digest_view()?.unwrap();
        Ok(Some(view.and(move |_| {
            assert!(!matches!(flaw, Flaw::DigestPanics), "told to panic");
            flaw.check()
        })))
    }
}

fn short_log() -> Config {
    let mut config = Config::default();
    config.snapshot_entries = 10;
    config.trailing_entries = 0;
    config
}

/// Three nodes with three lines, of which the first nodes have these flaws. None can keep a copy,
/// so none is healed.
async fn with_flaws(flaws: &[Flaw]) -> Cluster {
    let mut cluster = Cluster::unstarted(3);
    cluster.config = short_log();
    let mut flaws = flaws.iter();
    for node in 1..=3 {
        cluster.disks[&node].block_copies();
        match flaws.next() {
            Some(flaw) => {
                cluster
                    .start_by(node, |it, book| it.builder(node, Flawed(book, *flaw)))
                    .await;
            }
            None => cluster.start_node(node).await,
        }
    }
    cluster.bootstrapped().await;
    cluster.write_at_leader(0..3).await;
    cluster.become_idle().await;
    cluster
}

/// Stops the followers once they have caught up, and then the leader, so that no log is shorter
/// than that of node 1. Otherwise node 1 may win the next election: a member that rejects a
/// pre-vote for a shorter log campaigns itself.
async fn stop_leader_last(cluster: &mut Cluster) {
    let leader = cluster.leader().await;
    for follower in (1..=3).filter(|node| *node != leader) {
        let last = succeeds(cluster.node(leader).status()).await.raft.last;
        let node = cluster.node(follower);
        succeeds(node.wait_for(|status| status.raft.durable >= last.index)).await;
        cluster.stop_node(follower).await;
    }

    cluster.stop_node(leader).await;
}

async fn verify(cluster: &Cluster) -> Verification {
    let attempt = async || cluster.node(cluster.leader().await).verify(HOUR).await;
    until(attempt, Result::is_ok).await.unwrap()
}

fn agreements(verification: &Verification) -> Vec<Agreement> {
    verification.members.iter().map(|it| it.agreement).collect()
}

async fn knows_that_first_has_diverged(node: &Node) {
    succeeds(node.wait_for(|status| status.diverged == [id(1)])).await;
}

#[cluster_test(start_paused = true)]
async fn a_diverged_leader_hands_over_and_keeps_its_state_to_itself_until_it_is_replaced() {
    let mut cluster = with_flaws(&[Flaw::Records(7)]).await;
    cluster.make_leader(1).await;
    let found = verify(&cluster).await;
    assert_eq!(
        agreements(&found),
        [Agreement::Diverged, Agreement::Agrees, Agreement::Agrees]
    );
    let leader = cluster.leader_other_than(1).await;
    cluster.become_idle().await;
    assert_matches!(
        fails(cluster.node(1).snapshot()).await,
        SnapshotError::Diverged
    );
    assert_matches!(
        fails(cluster.node(1).verify(HOUR)).await,
        ProposeError::NotLeader { .. }
    );
    fails(
        cluster
            .node(leader)
            .transfer_leadership(TransferTarget::Node(id(1))),
    )
    .await;
    assert_eq!(cluster.stop_node(1).await, ["value 7"; 3]);

    cluster.disks.insert(1, Disk::default());
    cluster.start_node(1).await;
    cluster.all_reach(&lines(0..3)).await;
    succeeds(
        cluster
            .node(leader)
            .wait_for(|status| status.diverged.is_empty()),
    )
    .await;
    succeeds(cluster.node(1).wait_for(|it| it.diverged.is_empty())).await;
    succeeds(cluster.node(1).snapshot()).await;
    assert!(verify(&cluster).await.is_unanimous());
}

#[cluster_test(start_paused = true)]
async fn a_finding_outlasts_purges_and_restarts_and_decides_elections() {
    let mut cluster = with_flaws(&[Flaw::Records(7)]).await;
    cluster.make_leader(2).await;
    let found = verify(&cluster).await;
    for number in 3..60 {
        cluster.write(2, number..number + 1).await;
        cluster.all_have(number + 1).await;
        succeeds(cluster.node(2).snapshot()).await;
    }
    succeeds(
        cluster
            .node(1)
            .wait_for(|status| status.raft.purged > found.index.next()),
    )
    .await;
    for _ in 0..8 {
        stop_leader_last(&mut cluster).await;
        cluster.start_node(1).await;
        assert_eq!(succeeds(cluster.node(1).status()).await.diverged, [id(1)]);
        cluster.start_node(2).await;
        cluster.start_node(3).await;
        assert_ne!(cluster.leader().await, 1);
    }
}

#[cluster_test(start_paused = true)]
async fn a_diverged_member_that_has_to_lead_sends_no_snapshot() {
    let mut cluster = with_flaws(&[Flaw::Records(7)]).await;
    cluster.make_leader(2).await;
    verify(&cluster).await;
    cluster.stop_node(3).await;
    let behind = succeeds(cluster.node(2).status()).await.raft.last.index;
    let write = async || {
        cluster.write(2, 0..10).await;
        succeeds(cluster.node(1).status()).await.raft.purged
    };
    until(write, |purged| *purged > behind).await;
    cluster.stop_node(2).await;
    let mut events = cluster.node(1).events();
    cluster.start_node(3).await;
    happens(
        &mut events,
        |it| matches!(it, NodeEvent::SnapshotNotSent { detail, .. } if detail.contains("diverged")),
    )
    .await;
    cluster.start_node(2).await;
    cluster.book(3).has(13).await;
    cluster.book(3).begins_with(&lines(0..3)).await;
}

#[cluster_test(start_paused = true)]
async fn without_a_majority_every_member_is_named_and_none_is_stopped() {
    let cluster = with_flaws(&[Flaw::Records(1), Flaw::Records(2), Flaw::Corrupt]).await;
    assert_eq!(
        agreements(&verify(&cluster).await),
        [Agreement::Disputed; 3]
    );
    succeeds(
        cluster
            .node(3)
            .wait_for(|status| status.disputed.len() == 3),
    )
    .await;
    succeeds(cluster.node(1).snapshot()).await;
    succeeds(cluster.node(3).status()).await;
}

#[cluster_test(start_paused = true)]
async fn verify_interval_finds_a_diverged_member_of_an_idle_group() {
    let cluster = with_flaws(&[Flaw::Records(7)]).await;
    cluster.make_leader(2).await;
    let mut config = short_log();
    config.verify_interval = Some(Duration::from_secs(5));
    for node in [2, 3] {
        succeeds(cluster.node(node).set_config(config.clone())).await;
    }
    knows_that_first_has_diverged(cluster.node(3)).await;
    let mut events = cluster.node(3).events();
    cluster.make_leader(3).await;
    for _ in 0..2 {
        let has_mismatch = event(&mut events, |it| match it {
            NodeEvent::Verified(found) => Some(found.has_mismatch()),
            _ => None,
        });
        assert!(has_mismatch.await);
    }
}

#[cluster_test(start_paused = true)]
async fn a_corrupt_member_stops_when_a_majority_is_intact() {
    let cluster = with_flaws(&[Flaw::Corrupt]).await;
    cluster.make_leader(1).await;
    assert_says(
        succeeds(cluster.node(1).verify(HOUR)).await,
        "page 7 is empty",
    );
    assert!(soon(cluster.node(1).stopped()).await.is_damage());
    knows_that_first_has_diverged(cluster.node(2)).await;
}

#[cluster_test(start_paused = true)]
async fn corruption_that_a_snapshot_or_a_query_finds_stops_the_node_if_another_is_intact() {
    let cluster = with_flaws(&[Flaw::Corrupt]).await;
    cluster.make_leader(1).await;
    assert_says(fails(cluster.node(1).snapshot()).await, "page 7 is empty");
    assert!(soon(cluster.node(1).stopped()).await.is_damage());

    cluster
        .node(2)
        .report_corruption(Flaw::Corrupt.check().unwrap_err());
    assert!(soon(cluster.node(2).stopped()).await.is_damage());
}

#[cluster_test(start_paused = true)]
async fn a_check_that_fails_on_every_member_is_a_finding_and_stops_none() {
    let cluster = with_flaws(&[Flaw::Corrupt; 3]).await;
    cluster.make_leader(1).await;
    fails(cluster.node(1).snapshot()).await;
    cluster
        .node(2)
        .report_corruption(Flaw::Corrupt.check().unwrap_err());

    let at_leader = async || {
        succeeds(cluster.node(cluster.leader().await).status())
            .await
            .corrupt
    };
    until(at_leader, |corrupt| corrupt.len() == 3).await;
    cluster.write_at_leader(3..6).await;
    for node in 1..=3 {
        succeeds(cluster.node(node).read_barrier(ReadMode::Linearizable)).await;
    }
}

#[cluster_test(start_paused = true)]
async fn agreement_ends_the_doubt_about_all_members() {
    let cluster = with_flaws(&[]).await;
    cluster.all_have(3).await;
    for node in 1..=3 {
        cluster
            .node(node)
            .report_corruption(Flaw::Corrupt.check().unwrap_err());
    }
    assert_says(fails(cluster.node(1).snapshot()).await, "raftctl verify");

    assert!(verify(&cluster).await.is_unanimous());
    for node in 1..=3 {
        succeeds(cluster.node(node).wait_for(|it| it.corrupt.is_empty())).await;
        succeeds(cluster.node(node).snapshot()).await;
    }
}

#[cluster_test(start_paused = true)]
async fn a_diverged_member_answers_no_read_and_no_command() {
    let cluster = with_flaws(&[Flaw::Records(7)]).await;
    cluster.make_leader(2).await;
    verify(&cluster).await;
    let diverged = cluster.node(1);
    knows_that_first_has_diverged(diverged).await;

    assert!(!diverged.is_fit_to_serve());
    for mode in [ReadMode::Linearizable, ReadMode::Lease, ReadMode::Local] {
        assert_matches!(
            fails(diverged.read_barrier(mode)).await,
            ReadError::Diverged
        );
    }
    let forwarded = diverged.propose_with("line", ProposeOptions::new().forward());
    assert_matches!(fails(forwarded).await, ProposeError::NotLeader { .. });
}

#[cluster_test(start_paused = true)]
async fn a_new_log_does_not_end_a_finding() {
    let mut cluster = with_flaws(&[Flaw::Records(7)]).await;
    cluster.make_leader(2).await;
    verify(&cluster).await;
    cluster.stop_node(1).await;
    let mut events = cluster.node(2).events();

    cluster.disks.insert(1, Disk::default());
    cluster.disks[&1].block_copies();
    // Without its digest, no later verification can find the member again.
    cluster
        .network
        .lose_when(|it| it.from == id(1) && matches!(it.body, Body::Responses { .. }));
    cluster
        .start_by(1, |it, book| it.builder(1, Flawed(book, Flaw::Records(7))))
        .await;
    knows_that_first_has_diverged(cluster.members[&1].replica().await).await;

    cluster.network.heal();
    happens(
        &mut events,
        |it| matches!(it, NodeEvent::Verified(found) if found.has_mismatch()),
    )
    .await;
    knows_that_first_has_diverged(cluster.members[&1].replica().await).await;
}

#[cluster_test(start_paused = true)]
async fn a_member_that_has_purged_its_finding_learns_it_before_it_serves_a_read() {
    let mut cluster = with_flaws(&[Flaw::Records(7)]).await;
    cluster.make_leader(2).await;
    let found = verify(&cluster).await;
    succeeds(cluster.node(2).set_config(Config::default())).await;
    // No request to repeat the findings arrives.
    cluster
        .network
        .lose_when(|it| it.to == id(2) && matches!(it.body, Body::Responses { .. }));
    let write = async || {
        cluster.write(2, 0..10).await;
        succeeds(cluster.node(1).status()).await.raft.purged
    };
    until(write, |purged| *purged > found.index.plus(10)).await;

    cluster.stop_node(1).await;
    cluster.start_node(1).await;
    let node = cluster.node(1);
    assert_eq!(succeeds(node.status()).await.diverged, []);
    known_leader(node).await;
    assert_matches!(
        fails(node.read_barrier(ReadMode::Linearizable)).await,
        ReadError::Diverged
    );
}

#[cluster_test(start_paused = true)]
async fn a_restart_repeats_no_verification() {
    static DIGESTS: AtomicUsize = AtomicUsize::new(0);
    let mut cluster = with_flaws(&[]).await;
    cluster.make_leader(2).await;
    verify(&cluster).await;
    let last = succeeds(cluster.node(1).read_barrier(ReadMode::Linearizable)).await;

    // Node 1 replays the first entry of the verification before it learns that the findings are
    // committed.
    cluster.network.isolate(1);
    cluster.stop_node(1).await;
    cluster
        .start_by(1, |it, book| {
            it.builder(1, Flawed(book, Flaw::CountsDigests(&DIGESTS)))
        })
        .await;
    succeeds(
        cluster
            .node(1)
            .read_barrier(ReadMode::AtLeast(last.previous())),
    )
    .await;
    cluster.network.heal();
    succeeds(cluster.node(1).read_barrier(ReadMode::AtLeast(last))).await;
    assert_eq!(DIGESTS.load(Ordering::Relaxed), 0);

    assert_eq!(agreements(&verify(&cluster).await), [Agreement::Agrees; 3]);
    assert_eq!(DIGESTS.load(Ordering::Relaxed), 1);
}

#[cluster_test(start_paused = true)]
async fn a_verification_that_replaces_the_end_of_a_restarted_log_is_not_skipped() {
    let mut cluster = with_flaws(&[]).await;
    cluster.make_leader(1).await;
    cluster.network.isolate(1);
    let lost = soon(cluster.node(1).propose_many(vec![Bytes::from("lost"); 8])).await;
    assert!(lost.iter().all(Result::is_err));
    cluster.stop_node(1).await;
    cluster.leader().await;

    cluster.network.heal();
    cluster.start_node(1).await;
    assert_eq!(agreements(&verify(&cluster).await), [Agreement::Agrees; 3]);
}

#[cluster_test(start_paused = true)]
async fn a_digest_that_panics_everywhere_stops_no_member() {
    let cluster = with_flaws(&[Flaw::FreezingPanics; 3]).await;
    assert_eq!(agreements(&verify(&cluster).await), [Agreement::Unknown; 3]);
}

#[cluster_test(start_paused = true)]
async fn a_member_without_a_digest_is_not_blamed() {
    let mut cluster = with_flaws(&[Flaw::DigestPanics]).await;
    cluster.make_leader(2).await;
    let is_not_compared = async |cluster: &Cluster, reason| {
        let found = verify(cluster).await;
        assert_eq!(
            agreements(&found),
            [Agreement::Unknown, Agreement::Agrees, Agreement::Agrees]
        );
        assert_says(found, reason);
    };
    is_not_compared(&cluster, "told to panic").await;
    cluster.stop_node(1).await;
    cluster
        .start_by(1, |it, book| it.builder(1, Altered::new(book)))
        .await;
    cluster.all_have(3).await;
    cluster.become_idle().await;
    is_not_compared(&cluster, "does not implement").await;
    cluster
        .network
        .lose_when(|it| it.from == id(1) && matches!(it.body, Body::Responses { .. }));
    is_not_compared(&cluster, "has not answered").await;
}

#[cluster_test(start_paused = true)]
async fn correct_members_never_differ_under_faults_and_load() {
    let mut random = Pcg64::seed_from_u64(1);
    for book in BOOKS {
        let mut cluster = Cluster::start_with(3, short_log(), book).await;
        cluster.bootstrapped().await;
        let mut agreed = 0;
        for _ in 0..sampled(25, 500) {
            let leader = cluster.node(cluster.leader().await).clone();
            let victim = 1 + random.next_u64() % 3;

            // Any of these calls may fail.
            let load = async |count| {
                for line in lines(0..count) {
                    let _ = leader.propose(line).await;
                }
            };
            let fault = async {
                load(random.next_u32() as usize % 4).await;
                match random.next_u64() % 4 {
                    0 => cluster.network.isolate(victim),
                    1 => drop(leader.transfer_leadership(TransferTarget::Best).await),
                    2 => {
                        cluster.stop_node(victim).await;
                        cluster.start_node(victim).await;
                    }
                    _ => {}
                }
            };

            let (first, second, (), ()) = tokio::join!(
                leader.verify(HOUR),
                leader.verify(Duration::ZERO),
                load(30),
                fault
            );
            cluster.network.heal();
            for found in [first, second].into_iter().flatten() {
                assert!(!found.has_mismatch(), "{found}");
                agreed += usize::from(agreements(&found).contains(&Agreement::Agrees));
            }
        }

        assert!(agreed > 0);
        until(async || verify(&cluster).await, Verification::is_unanimous).await;
    }
}
