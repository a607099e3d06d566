//! A state machine that rejects a snapshot.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use raft_core::config::Config;
use raft_core::node::StopReason;
use raft_core::state_machine::StateMachineError;
use raft_core::store::SnapshotRead;
use raft_test_support::{
    Altered, Book, Cluster, assert_matches, cluster_test, next_snapshot, on_snapshot_open, soon,
};

/// Accepts commands, and rejects every snapshot.
fn stubborn() -> Altered {
    let mut machine = Altered::new(Book::that_may_block());
    machine.restore = Some(Box::new(|_, from| {
        from.read_exact(&mut [0])?;
        Err(StateMachineError::new("told not to restore"))
    }));
    machine
}

/// A snapshot that is counted while it is open.
struct Opened(Box<dyn SnapshotRead>, Arc<AtomicUsize>);

impl Read for Opened {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        self.0.read(buffer)
    }
}

impl SnapshotRead for Opened {}

impl Drop for Opened {
    fn drop(&mut self) {
        self.1.fetch_sub(1, Ordering::SeqCst);
    }
}

/// The node stops, and leaves nothing open. The snapshot is already in its store, so a machine that
/// accepts it can continue from there.
#[cluster_test(start_paused = true)]
async fn a_machine_that_does_not_restore_stops_the_node_and_a_better_one_goes_on() {
    let mut config = Config::default();
    config.snapshot_entries = 10;
    config.trailing_entries = 2;
    let mut cluster = Cluster::start_with(3, config, Book::new).await;
    let leader = cluster.leader().await;
    let follower = cluster.other_than(leader);

    cluster.stop_node(follower).await;
    let mut events = cluster.node(leader).events();
    cluster.write(leader, 0..40).await;
    next_snapshot(&mut events).await;

    let open = Arc::new(AtomicUsize::new(0));
    for start in 0..4 {
        let count = Arc::clone(&open);
        let hook = move |stores| {
            let count = Arc::clone(&count);
            on_snapshot_open(stores, move |snapshots, last| {
                let (meta, data) = snapshots.open(last)?;
                count.fetch_add(1, Ordering::SeqCst);
                Ok((meta, Box::new(Opened(data, Arc::clone(&count)))))
            })
        };
        let machine = stubborn();
        let said = match cluster
            .builder(follower, machine)
            .stores(hook)
            .start()
            .await
        {
            Ok(node) => {
                let reason = soon(node.stopped()).await;
                assert_matches!(reason, StopReason::StateMachine(_));
                reason.to_string()
            }
            Err(error) => error.to_string(),
        };

        assert!(
            said.contains("told not to restore"),
            "start {start}: {said}"
        );
        assert_eq!(open.load(Ordering::SeqCst), 0, "start {start}");
    }

    cluster.start_node(follower).await;
    cluster.book(follower).has(40).await;
    assert_eq!(cluster.book(follower).lines(), cluster.book(leader).lines());
}
