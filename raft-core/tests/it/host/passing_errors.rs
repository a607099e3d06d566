//! Transient errors and crashes on a host, which must leave nothing behind.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use raft_core::host::{GroupInfo, GroupState};
use raft_core::store::HostStore as _;
use raft_test_support::{
    Altered, Book, Hosts, TIMEOUT, count_down, fails, group, members, soon, succeeds,
};
use tokio::runtime::Handle;
use tokio::time::Instant;

#[tokio::test(start_paused = true)]
async fn a_replica_whose_machine_fails_is_restarted_with_growing_pauses() {
    let mut hosts = Hosts::with_groups(3, 1).await;
    hosts.shut_down(3).await;

    let failures = Arc::new(AtomicUsize::new(6));
    let book = Book::new();
    let shared = book.clone();
    let machines = move |_: &GroupInfo| {
        let failures = Arc::clone(&failures);
        let mut machine = Altered::new(shared.clone());
        machine.before_apply = Box::new(move |_| assert!(!count_down(&failures), "no space"));
        Ok(machine)
    };
    let builder = hosts.host_builder(3, machines).runtime(Handle::current());
    let _host = succeeds(builder.start()).await;

    let began = Instant::now();
    hosts.write(1..=1, 0..1).await;
    hosts.until(async || book.lines().len() == 1).await;
    assert!(began.elapsed() >= 63 * TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_stores_fail_is_restarted() {
    let hosts = Hosts::with_groups(3, 1).await;
    let node = hosts.node(2, 1);
    let stores = hosts.disks[&2].stores.group(group(1));
    stores.fail_writes();
    hosts.write(1..=1, 0..2).await;
    soon(node.stopped()).await;

    stores.crash();
    hosts.holds(2, 1, 0..2).await;
    hosts.reaches(2, 1, GroupState::Follower).await;
}

#[tokio::test(start_paused = true)]
async fn the_record_of_a_new_replica_is_durable_before_its_machine_is_opened() {
    let hosts = Hosts::unstarted(1);
    let stores = hosts.disks[&1].stores.clone();
    let opened = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&opened);
    let machines = move |_: &GroupInfo| {
        count.fetch_add(1, SeqCst);
        stores.crash();
        Ok(Book::new())
    };
    let builder = hosts.host_builder(1, machines).runtime(Handle::current());
    let host = succeeds(builder.start()).await;

    fails(host.create(group(1), members(1)).into_future()).await;
    drop(soon(host.shutdown()).await);
    assert_eq!(opened.load(SeqCst), 1);
    assert_eq!(hosts.disks[&1].open().catalog().unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_declined_replica_does_not_return_after_a_restart() {
    let mut hosts = Hosts::with_groups(1, 0).await;
    hosts.books[&1].state().failing.insert(1);
    fails(hosts.host(1).create(group(1), members(1)).into_future()).await;
    hosts.shut_down(1).await;

    hosts.books[&1].state().failing.clear();
    hosts.start(1).await;
    assert_eq!(hosts.state(1, 1).await, None);
    succeeds(hosts.host(1).create(group(1), members(1)).into_future()).await;
}
