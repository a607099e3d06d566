//! Groups whose state is in memory, and whose members each compute a different initial state.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::entry::Entry;
use raft_core::internal::states::with_stored_first_state;
use raft_core::message::Body;
use raft_core::sessions::Sessions;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::Committed;
use raft_core::{Membership, ReadMode, SnapshotView, StateMachine, StateMachineError};
use raft_test_support::{
    Cluster, GROUP, add_voter, cluster_test, found_if_new, is_hosted, soon, succeeds, until,
};

/// A text to which each command is appended. Clones share it.
#[derive(Clone)]
struct Text {
    text: Arc<Mutex<String>>,
    snapshots: Snapshots,
    restores: Arc<AtomicU64>,
}

#[derive(Clone, Copy)]
enum Snapshots {
    Work,
    AreDeclined,
    Fail,
    Panic,
}

impl Text {
    fn new(initial: &str) -> Self {
        Self {
            text: Arc::new(Mutex::new(initial.to_owned())),
            snapshots: Snapshots::Work,
            restores: Arc::default(),
        }
    }
}

impl StateMachine for Text {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let commands = batch
            .iter()
            .map(|entry| String::from_utf8_lossy(&entry.command));
        self.text.lock().extend(commands);
        Ok(vec![Bytes::new(); batch.len()])
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        match self.snapshots {
            Snapshots::Work => Ok(SnapshotView::of_bytes(self.text.lock().clone())),
            Snapshots::AreDeclined => Ok(SnapshotView::declined("not now")),
            Snapshots::Fail => Err(StateMachineError::new("not at all")),
            Snapshots::Panic => panic!("not written yet"),
        }
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        self.restores.fetch_add(1, Ordering::Relaxed);
        *self.text.lock() = std::io::read_to_string(from)?;
        Ok(())
    }
}

async fn start(cluster: &mut Cluster, node: u64, text: &Text) {
    let machine = with_stored_first_state(text.clone());
    cluster
        .start_by(node, |cluster, _| cluster.builder(node, machine))
        .await;
}

/// Starts three nodes, whose initial states are `word` and their id.
async fn start_all(cluster: &mut Cluster, word: &str) -> [Text; 3] {
    let texts = [1, 2, 3].map(|node| Text::new(&format!("{word} {node}")));
    for (node, text) in (1..).zip(&texts) {
        start(cluster, node, text).await;
    }
    texts
}

/// The answer of a linearizable read.
async fn served(cluster: &Cluster, node: u64, text: &Text) -> String {
    let replica = cluster.members[&node].replica().await;
    let barrier = async || soon(replica.read_barrier(ReadMode::Linearizable)).await;
    until(barrier, Result::is_ok).await.unwrap();
    text.text.lock().clone()
}

async fn assert_all_serve(cluster: &Cluster, texts: &[Text], expected: &str) {
    for (node, text) in (1..).zip(texts) {
        assert_eq!(served(cluster, node, text).await, expected, "node {node}");
    }
}

async fn append(cluster: &Cluster, command: &'static str) {
    let attempt = async || soon(cluster.node(cluster.leader().await).propose(command)).await;
    until(attempt, Result::is_ok).await.unwrap();
}

#[cluster_test(start_paused = true)]
async fn the_first_state_is_the_leaders_and_no_restart_changes_it() {
    let mut cluster = Cluster::unstarted(3);
    let texts = start_all(&mut cluster, "key").await;
    let first = format!("key {}", cluster.leader().await);
    assert_all_serve(&cluster, &texts, &first).await;

    cluster.stop_all().await;
    let texts = start_all(&mut cluster, "idle").await;
    assert_all_serve(&cluster, &texts, &first).await;

    append(&cluster, "!").await;
    cluster.stop_all().await;
    let texts = start_all(&mut cluster, "changed").await;
    assert_all_serve(&cluster, &texts, &format!("{first}!")).await;
    assert_eq!(succeeds(cluster.node(1).status()).await.raft.snapshot, None);
}

#[cluster_test(start_paused = true)]
async fn a_sole_voter_stores_its_first_state_for_itself_and_for_later_members() {
    let mut cluster = Cluster::unstarted(1);
    start(&mut cluster, 1, &Text::new("first")).await;
    found_if_new(cluster.node(1)).await;
    append(&cluster, "!").await;

    cluster.stop_node(1).await;
    let texts = [Text::new("changed"), Text::new("other")];
    start(&mut cluster, 1, &texts[0]).await;
    assert_eq!(served(&cluster, 1, &texts[0]).await, "first!");

    let machine = with_stored_first_state(texts[1].clone());
    cluster
        .start_by(2, |cluster, _| cluster.builder_that_joins(2, machine))
        .await;
    succeeds(cluster.node(1).change_membership(add_voter(2))).await;
    assert_all_serve(&cluster, &texts, "first!").await;
}

#[cluster_test(start_paused = true)]
async fn every_member_restores_the_first_state_also_if_it_equals_its_own() {
    let mut cluster = Cluster::unstarted(3);
    let texts = [""; 3].map(Text::new);
    for (node, text) in (1..).zip(&texts) {
        start(&mut cluster, node, text).await;
    }

    append(&cluster, "!").await;
    assert_all_serve(&cluster, &texts, "!").await;
    assert!(
        texts
            .iter()
            .all(|text| text.restores.load(Ordering::Relaxed) == 1)
    );
}

#[cluster_test(start_paused = true)]
async fn a_group_without_a_stored_first_state_keeps_its_commands() {
    let mut cluster = Cluster::unstarted(3);
    for node in 1..=3 {
        let machine = Sessions::new(Text::new("key"));
        cluster
            .start_by(node, |cluster, _| cluster.builder(node, machine))
            .await;
    }
    append(&cluster, "!").await;

    let texts = ["key"; 3].map(Text::new);
    for (node, text) in (1..).zip(&texts) {
        cluster.stop_node(node).await;
        start(&mut cluster, node, text).await;
        assert_eq!(served(&cluster, node, text).await, "key!");
    }
}

#[cluster_test(start_paused = true)]
async fn a_state_without_a_snapshot_begins_as_it_is() {
    for snapshots in [Snapshots::AreDeclined, Snapshots::Fail, Snapshots::Panic] {
        let mut cluster = Cluster::unstarted(3);
        let texts = ["key"; 3].map(|initial| Text {
            snapshots,
            ..Text::new(initial)
        });
        for (node, text) in (1..).zip(&texts) {
            start(&mut cluster, node, text).await;
        }

        append(&cluster, "!").await;
        assert_all_serve(&cluster, &texts, "key!").await;
        cluster.stop_all().await;
    }
}

/// The first leader's entries reach its followers through the index `reached`, and then it is lost.
async fn lose_the_first_leader_after(reached: u64, restarts: bool) {
    let mut cluster = Cluster::unstarted(3);
    // Each message has one entry, and the state needs several.
    cluster.config.append_bytes_max = 100;
    let word = "long ".repeat(60);
    let is_late = move |entry: &Entry| entry.index().get() > reached;
    cluster.network.lose_when(move |message| {
        matches!(&message.body, Body::Append { entries, .. } if entries.iter().any(is_late))
    });

    let mut texts = [1, 2, 3].map(|node| Text::new(&format!("{word}{node}")));
    let voters = (1..=3).map(|node| (node, format!("memory:{node}")));
    let voters = Membership::of_voters(voters).unwrap();
    for (node, text) in (1..).zip(&texts) {
        let machine = with_stored_first_state(text.clone());
        // The fixture would wait until a hosted group is idle.
        let build = |cluster: &Cluster, _| match is_hosted() {
            true => cluster.builder_that_joins(node, machine),
            false => cluster.builder(node, machine),
        };
        cluster.start_by(node, build).await;
    }
    if let Some(host) = cluster.host_of(1) {
        let create = host.create(GROUP, voters).into_future();
        drop(tokio::spawn(create));
    }

    for node in 1..=3 {
        let replica = cluster.members[&node].replica().await;
        let applied = async || succeeds(replica.status()).await.raft.applied.get();
        until(applied, |applied| *applied == reached).await;
    }
    let lost = cluster.leader().await;
    let read = cluster.node(lost).read_barrier(ReadMode::Linearizable);
    let read = tokio::time::timeout(cluster.config.election_timeout, read).await;
    assert!(!matches!(read, Ok(Ok(_))), "a read precedes the state");

    cluster.network.isolate(lost);
    cluster.stop_node(lost).await;
    let others = Vec::from_iter((1..=3).filter(|node| *node != lost));
    for (node, text) in (1..).zip(&mut texts) {
        if restarts && node != lost {
            cluster.stop_node(node).await;
            *text = Text::new(&format!("{word}{node}"));
            start(&mut cluster, node, text).await;
        }
    }
    cluster.network.heal();

    let index = |node: u64| usize::try_from(node - 1).unwrap();
    let first = served(&cluster, others[0], &texts[index(others[0])]).await;
    assert!(others.iter().any(|node| first == format!("{word}{node}")));

    texts[index(lost)] = Text::new("changed");
    start(&mut cluster, lost, &texts[index(lost)]).await;
    assert_all_serve(&cluster, &texts, &first).await;
    cluster.stop_all().await;
}

#[cluster_test(start_paused = true)]
async fn the_next_leader_provides_a_first_state_that_is_missing_or_incomplete() {
    for reached in [2, 4] {
        for restarts in [false, true] {
            Box::pin(lose_the_first_leader_after(reached, restarts)).await;
        }
    }
}
