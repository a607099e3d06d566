//! The copy of a replica whose state is in its state machine, behind a placeholder or as a
//! checkpoint.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};

use parking_lot::Mutex;
use raft_core::host::{GroupError, GroupInfo, Host, ReplicaCopy, StateMachines};
use raft_core::sessions::{SessionLimits, execute_named};
use raft_core::time::ClusterTime;
use raft_core::{Node, StateMachine, StateMachineError};
use raft_test_support::{
    Book, POLL, Shelf, assert_matches, assert_says, fails, group, members, soon, succeeds,
};
use tokio::time::sleep;

use super::site::Site;
use super::{MINUTE, await_leader};

/// The machine of the only group.
#[derive(Clone)]
struct OneShelf(Arc<Mutex<Shelf>>);

impl OneShelf {
    fn get(&self) -> Shelf {
        self.0.lock().clone()
    }
}

impl StateMachines for OneShelf {
    fn open(&self, _: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        Ok(Box::new(self.get().machine()))
    }

    fn delete(&self, _: &GroupInfo) -> Result<(), StateMachineError> {
        *self.0.lock() = Shelf::new(true);
        Ok(())
    }

    fn may_block(&self) -> bool {
        false
    }
}

async fn add(node: &Node, name: u128) {
    let limits = SessionLimits::default();
    succeeds(execute_named(
        node,
        name,
        Vec::new(),
        limits,
        ClusterTime::ZERO,
        MINUTE,
    ))
    .await;
}

/// A group with ten commands, of which the first ones are purged behind a placeholder.
async fn start() -> (Site, Host, OneShelf) {
    let mut site = Site::new();
    site.config.snapshot_entries = 4;
    site.config.trailing_entries = 0;
    site.config.snapshots_retained = 1;
    let shelf = OneShelf(Arc::new(Mutex::new(Shelf::new(true))));
    let host = site.start(1, shelf.clone()).await;
    let node = succeeds(host.create(group(1), members(1)).into_future()).await;
    for name in 1..=9 {
        add(&node, name).await;
    }
    soon(async {
        while node.status().await.unwrap().raft.purged.get() == 0 {
            sleep(POLL).await;
        }
    })
    .await;
    let mut config = site.config.clone();
    config.snapshot_entries = 1_000;
    succeeds(node.set_config(config)).await;
    add(&node, 10).await;
    (site, host, shelf)
}

#[tokio::test(start_paused = true)]
async fn the_state_of_a_deleted_machine_comes_back_with_its_sessions() {
    for has_checkpoint in [false, true] {
        let (_site, host, shelf) = start().await;
        if has_checkpoint {
            succeeds(host.node(group(1)).unwrap().snapshot()).await;
        }
        succeeds(host.discard(group(1))).await;
        assert_eq!(shelf.get().count(), 0);
        let node = succeeds(host.bring_back(group(1), 1)).await;
        await_leader(&node).await;
        for name in [1, 10, 11] {
            add(&node, name).await;
        }
        assert_eq!(shelf.get().count(), 11);
    }
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_does_not_give_its_state_is_not_deleted() {
    let (site, host, shelf) = start().await;
    shelf.get().calls.declines.store(true, Relaxed);
    assert_matches!(
        fails(host.discard(group(1))).await,
        GroupError::NotSetAside { .. }
    );
    assert_eq!(shelf.get().count(), 10);
    assert!(site.names().is_empty());
    succeeds(host.restart(group(1))).await;
}

#[tokio::test(start_paused = true)]
async fn a_state_that_the_log_no_longer_leads_to_is_kept_in_a_file() {
    let (site, host, _) = start().await;
    let last = succeeds(host.node(group(1)).unwrap().status())
        .await
        .raft
        .last
        .index;
    site.corrupt.store(last.get(), SeqCst);
    succeeds(host.discard(group(1))).await;
    let (copy, _) = ReplicaCopy::open(&site.path("1-1")).unwrap();
    assert_says(copy.problem.unwrap(), &format!("state at index {last}"));
    assert_says(&fails(host.bring_back(group(1), 1)).await, "too little");
}

#[tokio::test(start_paused = true)]
async fn the_files_of_a_corrupt_machine_are_copied_as_they_are() {
    let (site, host, _) = start().await;
    succeeds(host.shutdown()).await;
    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("state.db");
    std::fs::write(&file, "pages").unwrap();
    let corrupt =
        move |_: &GroupInfo| Err::<Book, _>(StateMachineError::corrupt("page 7 is empty", [&file]));
    let host = site.start(1, corrupt).await;
    let error = fails(host.restart(group(1))).await;
    assert_matches!(error, GroupError::NotStarted { ref source, .. } if source.is_damage());
    succeeds(host.discard(group(1))).await;
    let copy = site.path(&site.names()[0]).join("files/state.db");
    assert_eq!(std::fs::read(copy).unwrap(), b"pages");
}
