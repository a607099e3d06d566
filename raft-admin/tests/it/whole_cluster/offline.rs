//! `recover` and `migrate` on all groups of a stopped host.

use std::fs;

use futures_util::future::join_all;
use raft_backends::{StoreConfig, StoreKind};
use raft_core::host::{Host, StoredGroup};
use raft_core::id::{GroupId, RecoveryEpoch};
use raft_core::store::WatermarkRecord;
use serde_json::json;

use crate::host_directories::{create, stop, write};
use crate::place::Place;

/// Creates a group on the first `count` hosts, each of which applies a write.
async fn fill(hosts: &[Host], group: u64, count: usize) {
    create(&hosts[0], group, count as u64).await;
    for host in &hosts[..count] {
        write(host, group, "before".into()).await;
    }
}

#[tokio::test]
async fn the_groups_of_the_only_survivor_are_recovered_in_one_commit() {
    const GROUPS: u64 = 30;
    for kind in [StoreKind::Wal, StoreKind::Redb] {
        let place = Place::new(kind);
        let hosts = place.start(&[1, 2]).await;
        join_all((1..=GROUPS).map(|group| fill(&hosts, group, 2))).await;
        fill(&hosts, 0, 1).await;
        stop(hosts).await;
        let commits = || {
            WatermarkRecord::read(&place.path("1/floor"))
                .unwrap()
                .commits
        };

        let before = commits();
        place.run(
            "recover 1 --lost 3 --yes",
            1,
            "may have more recent replicas: 2",
        );
        place.run("recover 1 --lost 1,2 --yes", 1, "host 1 has survived");
        place.run(
            "recover 1 --lost 2 --groups 7,99 --yes",
            1,
            "no group matches 99",
        );
        place.run("recover 1 --group 7 --groups 8 --yes", 2, "--groups");
        place.run("recover 1 --lost 2", 0, "30 of 31 groups have work");
        assert_eq!(commits(), before);

        place.run(
            "recover 1 --lost 2 --groups 7 --yes",
            0,
            "recovered: 1 of 1",
        );
        let for_one = commits() - before;
        place.run(
            "recover 1 --lost 2 --yes",
            0,
            "recovered: 29 of 31; 2 needed nothing",
        );
        assert!(for_one > 0 && commits() - before <= 2 * for_one, "{kind}");

        let stored = place.store(1).open_host_read_only().unwrap();
        for (group, record) in stored.catalog() {
            let newer = StoredGroup::record_in_epoch(*group, record, RecoveryEpoch::new(1));
            assert_eq!(newer.unwrap().is_some(), group.get() == 0);
        }
        drop(stored);
        let hosts = place.start(&[1]).await;
        join_all((0..=GROUPS).map(|group| write(&hosts[0], group, "after".into()))).await;
        stop(hosts).await;
    }
}

#[tokio::test]
async fn several_survivors_agree_on_the_most_recent_replica_in_any_order() {
    let place = Place::new(StoreKind::Wal);
    let mut hosts = place.start(&[1, 2, 3, 4]).await;
    fill(&hosts, 7, 4).await;
    fill(&hosts, 8, 3).await;
    stop(vec![hosts.remove(0)]).await;
    write(&hosts[0], 7, "<7/only on host 2>".into()).await;
    stop(hosts).await;

    place.run("recover 1 --lost 3,4 --yes", 1, "--write-survey");
    place.run("recover 1 --write-survey 1.json", 0, "wrote");
    place.run("recover 2 --write-survey 1.json", 1, "already exists");
    place.run("recover 2 --write-survey 2.json", 0, "wrote");
    place.run(
        "recover 1 --lost 3,4 --surveys 2.json --yes",
        1,
        "survey of this host",
    );
    let recover = |id| format!("recover {id} --lost 3,4 --surveys 1.json 2.json");
    place.run(
        &recover(1),
        0,
        "group 7: would continue with the data of host 2, and voters 1,2",
    );
    for (id, done) in [(1, 1), (1, 0), (2, 1), (2, 0)] {
        let summary = place.json(&format!("{} --yes --json", recover(id)));
        assert_eq!(
            [&summary["done"], &summary["failed"]],
            [&json!(done), &json!({})]
        );
    }

    let hosts = place.start(&[1, 2]).await;
    write(&hosts[0], 7, "after".into()).await;
    let untouched = write(&hosts[0], 8, "after".into()).await;
    assert_eq!(untouched.identity().epoch, RecoveryEpoch::default());
    stop(hosts).await;
    assert_eq!(place.commands(1), 1);
    place.run(&format!("{} --yes", recover(2)), 0, "recovered: 0 of 2");
}

#[tokio::test]
async fn a_survey_is_rejected_after_its_replica_has_changed() {
    let place = Place::with_commands(StoreKind::Wal, &[1, 2]).await;
    place.run("recover 1 --write-survey 1.json", 0, "wrote");
    let hosts = place.start(&[1, 2]).await;
    write(&hosts[0], 7, "later".into()).await;
    stop(hosts).await;
    place.run(
        "recover 1 --lost 2 --surveys 1.json --groups 7 --yes",
        1,
        "changed since its survey",
    );
}

/// The reason why no host starts in a directory.
fn rejection(place: &Place, name: &str, kind: StoreKind) -> String {
    let opened = StoreConfig::new(kind, place.path(name)).open_or_rebuild_host();
    opened.map(drop).unwrap_err().to_string()
}

async fn a_host_moves_to_a_different_store_and_back(kind: StoreKind) {
    let place = Place::with_one_host(StoreKind::Wal).await;
    fs::create_dir_all(place.path("1/machines/7")).unwrap();
    fs::write(place.path("1/machines/7/state.db"), "rows").unwrap();
    let groups = |name| place.json(&format!("inspect {name} --verify --json"))["groups"].clone();
    let before = groups("1");
    let migrate = format!("migrate --from 1 --to new --to-store {kind}");
    place.run(
        &format!("{migrate} --dry-run"),
        0,
        "4 of 4 groups have work",
    );
    assert!(!place.path("new").exists());
    place.run(&migrate, 0, "groups copied: 4 of 4");
    assert_eq!(groups("new"), before);
    assert!(rejection(&place, "1", StoreKind::Wal).contains("was moved to"));
    place.run(
        "migrate --from 1 --to second --to-store wal",
        1,
        "was moved to",
    );

    // A crash after the source was retired, with a part of the copy in its place.
    let source = place.path(1).canonicalize().unwrap();
    fs::write(
        place.path("new/raft-format-unfinished"),
        source.to_str().unwrap(),
    )
    .unwrap();
    fs::create_dir(place.path("new/migrating")).unwrap();
    fs::rename(place.path("new/floor"), place.path("new/migrating/floor")).unwrap();
    assert!(rejection(&place, "new", kind).contains("unfinished copy"));
    place.run(&migrate, 0, "is retired");

    fs::remove_dir_all(place.path(1)).unwrap();
    place.run("migrate --from new --to 1 --to-store wal", 0, "is retired");
    assert_eq!(
        fs::read(place.path("1/machines/7/state.db")).unwrap(),
        b"rows"
    );
    let hosts = place.start(&[1]).await;
    write(&hosts[0], 7, "after".into()).await;
    assert!(hosts[0].destroyed(GroupId::new(9)).await.unwrap().is_some());
    stop(hosts).await;
}

#[tokio::test]
async fn a_host_moves_to_redb_and_back() {
    a_host_moves_to_a_different_store_and_back(StoreKind::Redb).await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn a_host_moves_to_rocksdb_and_back() {
    a_host_moves_to_a_different_store_and_back(StoreKind::Rocksdb).await;
}

#[tokio::test]
async fn the_groups_of_a_host_share_the_commits_of_their_migration() {
    const GROUPS: u64 = 30;
    let place = Place::new(StoreKind::Wal);
    let hosts = place.start(&[1]).await;
    join_all((1..=GROUPS).map(|group| fill(&hosts, group, 1))).await;
    stop(hosts).await;
    let groups = |name| place.json(&format!("inspect {name} --verify --json"))["groups"].clone();
    let before = groups("1");

    for (from, to) in [("1", "redb"), ("redb", "wal")] {
        let migrate = format!("migrate --from {from} --to {to} --to-store {to}");
        place.run(&migrate, 0, "groups copied: 30 of 30");
        let watermark = WatermarkRecord::read(&place.path(to).join("floor")).unwrap();
        // Three are for the groups, and a new WAL has three of its own.
        assert!(watermark.commits <= 6, "{to}: {watermark:?}");
        assert_eq!(groups(to), before);
    }
}

#[tokio::test]
async fn a_host_runs_on_its_old_store_until_every_group_is_copied() {
    let place = Place::with_one_host(StoreKind::Wal).await;
    place.flip(".snap", "write of 7");
    let migrate = "migrate --from 1 --to new --to-store redb";
    place.run(migrate, 1, "not done for 1 of 4 groups");
    assert!(rejection(&place, "new", StoreKind::Redb).contains("unfinished copy"));

    place.flip_in("1", ".snap", "vrite of 7");
    let hosts = place.start(&[1]).await;
    hosts[0].destroy(GroupId::new(0)).await.unwrap();
    for _ in 0..3 {
        write(&hosts[0], 8, "meanwhile".into())
            .await
            .snapshot()
            .await
            .unwrap();
    }
    stop(hosts).await;
    let before = place.json("inspect 1 --verify --json");
    place.run(migrate, 0, "is retired");
    assert_eq!(
        place.json("inspect new --verify --json")["groups"],
        before["groups"]
    );
}

#[tokio::test]
async fn no_group_vanishes_with_a_block_of_a_migrated_wal() {
    const BLOCK_BYTES: usize = 4096;
    let place = Place::with_one_host(StoreKind::Redb).await;
    place.run("migrate --from 1 --to new --to-store wal", 0, "is retired");
    let store = StoreConfig::new(StoreKind::Wal, place.path("new"));
    let mut corruptions = 0;
    for segment in fs::read_dir(place.path("new/raft.wal")).unwrap() {
        let path = segment.unwrap().path();
        let intact = fs::read(&path).unwrap();
        for (number, block) in intact.chunks(BLOCK_BYTES).enumerate() {
            if block == [0; BLOCK_BYTES] {
                continue;
            }
            let mut corrupt = intact.clone();
            corrupt[number * BLOCK_BYTES..][..block.len()].fill(0);
            fs::write(&path, corrupt).unwrap();
            let stored = store.open_host_read_only().unwrap();
            let groups = Vec::from_iter(stored.catalog().keys().map(|group| group.get()));
            assert_eq!(groups, [0, 7, 8, 9], "block {number} of {}", path.display());
            corruptions += usize::from(stored.damage().is_some());
        }
        fs::write(&path, intact).unwrap();
    }
    assert!(corruptions > 0);
}
