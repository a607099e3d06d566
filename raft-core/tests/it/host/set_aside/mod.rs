//! The copies that a host sets aside before it deletes a replica.

mod site;
mod state_on_disk;

use std::fs;
use std::path::Path;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use raft_core::host::{GroupError, GroupState, Host, ReplicaCopy};
use raft_core::id::LogIndex;
use raft_core::internal::stores::LOST_RECORD;
use raft_core::memory::MemoryHostStores;
use raft_core::node::Node;
use raft_core::store::HostStore as _;
use raft_test_support::{
    Books, Hosts, TIMEOUT, assert_matches, assert_says, fails, group, lines, members, soon,
    succeeds, write,
};
use tokio::time::sleep;

use self::site::Site;

const MINUTE: Duration = Duration::from_secs(60);

/// Creates a group of one voter, with three lines in its snapshot and three after it.
async fn create(host: &Host, number: u64) -> Node {
    let node = succeeds(
        host.create(group(number), members(1))
            .label("orders")
            .into_future(),
    )
    .await;
    write(&node, 0..3).await;
    succeeds(node.snapshot()).await;
    write(&node, 3..6).await;
    node
}

/// Leaves copy 1 of group 1 on a stopped host.
async fn site_with_copy() -> Site {
    let site = Site::new();
    let host = site.start(1, Books::default()).await;
    create(&host, 1).await;
    succeeds(host.discard(group(1))).await;
    succeeds(host.shutdown()).await;
    site
}

async fn await_leader(node: &Node) {
    drop(
        soon(node.watch().wait_for(|it| it.leader.is_some()))
            .await
            .unwrap(),
    );
}

/// Group 1 has the lines of [`create`], and takes one more.
async fn assert_continues(host: &Host, books: &Books) {
    let node = host.node(group(1)).unwrap();
    await_leader(&node).await;
    write(&node, 6..7).await;
    assert_eq!(books.lines(1), Some(lines(0..7)));
    let summary = succeeds(host.group(group(1))).await.unwrap();
    assert_eq!(&*summary.info.label, "orders");
}

#[tokio::test(start_paused = true)]
async fn the_last_replica_comes_back_after_a_restart_and_only_once() {
    let site = site_with_copy().await;
    let books = Books::default();
    let host = site.start(1, books.clone()).await;
    let copies = succeeds(host.copies(0)).await;
    assert_eq!(copies[0].cause, "discarded");
    assert_eq!(copies[0].problem, None);
    assert_eq!(succeeds(host.copies(1)).await, []);
    assert_matches!(
        fails(host.bring_back(group(2), 1)).await,
        GroupError::UnknownCopy { .. }
    );
    succeeds(host.bring_back(group(1), 1)).await;
    assert_continues(&host, &books).await;
    assert_eq!(succeeds(host.status()).await.groups.deleted, 0);
    // The incarnation has promised more by now.
    assert!(site.names().is_empty());
    assert_matches!(
        fails(host.bring_back(group(1), 1)).await,
        GroupError::UnknownCopy { .. }
    );
}

#[tokio::test(start_paused = true)]
async fn a_crash_at_any_step_leaves_either_the_replica_or_its_copy() {
    for moments in 0.. {
        let site = Site::new();
        let books = Books::default();
        let host = site.start(1, books.clone()).await;
        create(&host, 1).await;
        site.moments_left.store(moments, SeqCst);
        let is_done = soon(host.discard(group(1))).await.is_ok()
            && soon(host.bring_back(group(1), 1)).await.is_ok();
        drop(soon(host.shutdown()).await);
        fs::create_dir_all(site.path("1-9.tmp")).unwrap();

        let host = site.start(1, books.clone()).await;
        sleep(TIMEOUT).await;
        if host.node(group(1)).is_none() {
            assert_eq!(site.names(), ["1-1"], "{moments}");
            succeeds(host.bring_back(group(1), 1)).await;
        }
        assert!(site.names().is_empty(), "{moments}");
        assert_continues(&host, &books).await;
        if is_done {
            assert!(moments >= 8, "each direction changes the catalog twice");
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_expires_on_an_idle_host_only_while_its_group_works() {
    let mut hosts = Hosts::unstarted(3);
    hosts.limits.set_aside_age_max = 2 * MINUTE;
    let mut hosts = hosts.and_groups(1).await;
    hosts.write(1..=1, 0..2).await;
    succeeds(hosts.host(3).discard(group(1))).await;
    hosts.holds(3, 1, 0..2).await;
    sleep(MINUTE).await;

    hosts.shut_down(1).await;
    hosts.shut_down(2).await;
    sleep(2 * MINUTE).await;
    let copies = hosts.status(3).await.health.copies;
    assert_eq!((copies.overdue, copies.groups), (1, [group(1)].into()));

    hosts.start(1).await;
    sleep(2 * MINUTE).await;
    assert_eq!(succeeds(hosts.host(3).copies(0)).await, []);
}

/// Whether each copy has expired.
async fn expired(host: &Host) -> Vec<bool> {
    let copies = succeeds(host.copies(0)).await;
    copies
        .iter()
        .map(|it| it.expires_in == Some(Duration::ZERO))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_does_not_fit_is_kept_until_there_is_room_or_it_is_erased() {
    let mut site = site_with_copy().await;
    site.limits.set_aside_bytes_max = 24 << 10;
    let host = site.start(1, Books::default()).await;
    for number in [2, 3] {
        create(&host, number).await;
        assert_says(
            &fails(host.discard(group(number))).await,
            "set_aside_bytes_max",
        );
    }
    assert_eq!(site.names(), ["1-1"]);
    succeeds(host.erase(group(3))).await;
    succeeds(host.drop_copy(group(1), 1)).await;
    sleep(MINUTE).await;
    let summary = succeeds(host.group(group(2))).await.unwrap();
    assert_says(summary.problem.unwrap(), "set aside");
    succeeds(host.restart(group(2))).await;
    succeeds(host.discard(group(2))).await;
    assert_eq!(site.names(), ["2-4"]);
}

#[cfg(target_os = "linux")]
#[tokio::test(start_paused = true)]
async fn no_copy_is_written_to_a_full_disk() {
    let mut site = site_with_copy().await;
    let host = site.start(1, Books::default()).await;
    create(&host, 2).await;
    succeeds(host.shutdown()).await;
    site.config.disk_reserve = 1 << 60;
    let host = site.start(1, Books::default()).await;
    assert_says(&fails(host.discard(group(2))).await, "nearly full");
    assert_says(&fails(host.bring_back(group(1), 1)).await, "nearly full");
    assert_eq!(site.names(), ["1-1"]);
}

#[tokio::test(start_paused = true)]
async fn a_start_with_a_lower_limit_expires_the_oldest_copies() {
    let mut site = site_with_copy().await;
    let host = site.start(1, Books::default()).await;
    create(&host, 2).await;
    succeeds(host.discard(group(2))).await;
    site.limits.set_aside_bytes_max = succeeds(host.copies(1)).await[0].bytes;
    succeeds(host.shutdown()).await;
    let host = site.start(1, Books::default()).await;
    sleep(TIMEOUT).await;
    assert_eq!(expired(&host).await, [true, false]);
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_copy_is_not_brought_back_and_stays() {
    for part in ["description", "snapshot", "log"] {
        let site = site_with_copy().await;
        let path = site.path("1-1").join(part);
        let intact = fs::read(&path).unwrap();
        let mut flipped = intact.clone();
        *flipped.last_mut().unwrap() ^= 1;
        for corrupt in [&flipped, &intact[..intact.len() / 3]] {
            fs::write(&path, corrupt).unwrap();
            let host = site.start(1, Books::default()).await;
            assert_says(&fails(host.bring_back(group(1), 1)).await, "corrupt");
            assert!(succeeds(host.group(group(1))).await.is_none());
            assert_says(&fails(host.bring_back(group(1), 1)).await, "corrupt");
            succeeds(host.shutdown()).await;
        }
        fs::write(&path, intact).unwrap();
        let books = Books::default();
        let host = site.start(1, books.clone()).await;
        succeeds(host.bring_back(group(1), 1)).await;
        assert_continues(&host, &books).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_replica_leaves_every_intact_entry_and_comes_back_without_its_vote() {
    let site = Site::new();
    let host = site.start(1, Books::default()).await;
    let former = create(&host, 1).await;
    let last = succeeds(former.status()).await.raft.last.index;
    let corrupt = LogIndex::new(last.get() - 1);
    site.corrupt.store(corrupt.get(), SeqCst);
    succeeds(host.discard(group(1))).await;
    site.corrupt.store(0, SeqCst);

    let (copy, mut stores) = ReplicaCopy::open(&site.path("1-1")).unwrap();
    assert_says(copy.problem.unwrap(), "a bit has flipped");
    assert!(stores.read(corrupt..last, 1).unwrap_err().is_damage());
    assert_eq!(stores.read(last..last.next(), 1).unwrap()[0].index(), last);
    let node = succeeds(host.bring_back(group(1), 1)).await;
    assert_ne!(node.identity().incarnation, former.identity().incarnation);
    assert_eq!(
        succeeds(node.status()).await.raft.last.index.next(),
        corrupt
    );
    assert_eq!(site.names(), ["1-1"]);
}

#[tokio::test(start_paused = true)]
async fn the_copy_of_a_different_host_is_not_brought_back() {
    let mut site = site_with_copy().await;
    site.stores = MemoryHostStores::new();
    let host = site.start(2, Books::default()).await;
    assert_says(
        &fails(host.bring_back(group(1), 1)).await,
        "belongs to host 1",
    );
}

#[tokio::test(start_paused = true)]
async fn a_copy_replaces_an_empty_replica_which_needs_no_copy() {
    let mut site = site_with_copy().await;
    site.stores = MemoryHostStores::new();
    let books = Books::default();
    let host = site.start(1, books.clone()).await;
    let create = host.create(group(1), members(2)).within(TIMEOUT);
    assert_matches!(fails(create.into_future()).await, GroupError::NoLeader(_));
    succeeds(host.bring_back(group(1), 1)).await;
    assert!(site.names().is_empty());
    assert_continues(&host, &books).await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_replaces_no_replica_with_data() {
    let hosts = Hosts::with_groups(3, 1).await;
    hosts.write(1..=1, 0..3).await;
    succeeds(hosts.host(3).discard(group(1))).await;
    hosts.holds(3, 1, 0..3).await;
    assert_says(
        &fails(hosts.host(3).bring_back(group(1), 1)).await,
        "may have data",
    );
    assert_eq!(hosts.state(3, 1).await, Some(GroupState::Follower));
    succeeds(hosts.host(3).drop_copy(group(1), 1)).await;
}

/// Lets one host destroy group 1 while it is cut off. Host 1 leads, so it first appends the
/// destruction.
async fn destroy_without_quorum(hosts: &Hosts, id: u64) {
    hosts.write(1..=1, 0..3).await;
    hosts.become_idle().await;
    hosts.network.isolate(id);
    succeeds(hosts.host(id).destroy(group(1))).await;
    hosts.network.heal();
}

#[tokio::test(start_paused = true)]
async fn a_group_that_was_destroyed_without_a_quorum_comes_back_one_host_at_a_time() {
    for (destroyer, order) in [(1, [1, 2]), (1, [2, 1]), (3, [1, 2]), (3, [3, 2])] {
        let hosts = Hosts::with_groups(3, 1).await;
        destroy_without_quorum(&hosts, destroyer).await;
        for id in 1..=3 {
            hosts.reaches(id, 1, None).await;
            assert_eq!(
                succeeds(hosts.host(id).copies(0)).await[0].cause,
                "destroyed"
            );
        }
        for id in order {
            succeeds(hosts.host(id).bring_back(group(1), 1)).await;
            sleep(20 * TIMEOUT).await;
        }
        hosts.write(1..=1, 3..5).await;
        // The leader repairs the third replica.
        for id in 1..=3 {
            hosts.holds(id, 1, 0..5).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_destruction_that_waits_for_room_goes_on_by_itself() {
    let mut hosts = Hosts::unstarted(3);
    hosts.limits.set_aside_bytes_max = 24 << 10;
    let hosts = hosts.and_groups(2).await;
    succeeds(hosts.host(2).discard(group(2))).await;
    destroy_without_quorum(&hosts, 3).await;
    hosts.reaches(2, 1, GroupState::Stopped).await;
    sleep(5 * TIMEOUT).await;
    hosts.holds(2, 1, 0..3).await;
    succeeds(hosts.host(2).drop_copy(group(2), 1)).await;
    hosts.reaches(2, 1, None).await;
    assert_eq!(succeeds(hosts.host(2).copies(0)).await[0].group, group(1));
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_had_lost_its_label_comes_back_and_waits_for_it() {
    let site = Site::new();
    let host = site.start(1, Books::default()).await;
    create(&host, 1).await;
    succeeds(host.shutdown()).await;
    site.stores.open().put(group(1), LOST_RECORD).unwrap();
    let books = Books::default();
    let host = site.start(1, books.clone()).await;
    succeeds(host.discard(group(1))).await;
    assert_matches!(
        fails(host.bring_back(group(1), 1)).await,
        GroupError::LabelLost(_)
    );
    assert!(!books.calls(1).contains(&"open"));
    let create = host
        .create(group(1), members(1))
        .label("orders")
        .if_absent();
    succeeds(create.into_future()).await;
    assert_continues(&host, &books).await;
}

/// Puts the copy of format 1 in place, which [`site_with_copy`] has written. Never change its
/// files.
fn site_with_fixture() -> Site {
    let site = Site::new();
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/copy-1");
    fs::create_dir_all(site.path("1-1")).unwrap();
    for part in ["description", "snapshot", "log"] {
        fs::copy(fixture.join(part), site.path("1-1").join(part)).unwrap();
    }
    site
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_format_1_comes_back() {
    let mut site = site_with_fixture();
    site.limits.set_aside_age_max = Duration::MAX;
    let books = Books::default();
    let host = site.start(1, books.clone()).await;
    succeeds(host.bring_back(group(1), 1)).await;
    assert_continues(&host, &books).await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_ages_while_its_host_is_stopped() {
    // The fixture is dated 2020.
    let site = site_with_fixture();
    let host = site.start(1, Books::default()).await;
    sleep(TIMEOUT).await;
    assert_eq!(expired(&host).await, [true]);

    // It is the last data of its group.
    succeeds(host.bring_back(group(1), 1)).await;
}
