//! The offline tools on the directories of stopped hosts.

#![cfg(all(feature = "redb", feature = "wal"))]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use futures_util::future::join_all;
use raft_admin::http::HttpClient;
use raft_admin::server::{Access, AdminOptions, HostAdmin};
use raft_backends::StoreKind;
use raft_conformance::files::read_files;
use raft_core::FormerIncarnations;
use raft_core::host::{GroupInfo, Host, StoredGroup};
use raft_core::id::{GroupId, RecoveryEpoch};
use raft_core::memory::Network;
use raft_core::node::{Node, ProposeOptions};
use raft_core::store::DirectoryPerGroup;
use raft_core::store::StableRecord as _;
use raft_core::{MembershipChange, ReadMode};
use serde_json::Value;

use crate::common::{Last, fetch, listen, raftctl, says, until, voters};
use crate::place::Place;
use crate::site::serve;

impl Place {
    pub(crate) async fn start(&self, ids: &[u64]) -> Vec<Host> {
        let (network, mut hosts) = (Network::new(), Vec::new());
        for id in ids.iter().copied() {
            let (store, transport) = (self.store(id).open_host().unwrap(), network.transport(id));
            let machines = Box::new(|_: &GroupInfo| Ok(Last::default()));
            let host = Host::builder_boxed(id, store, Box::new(transport), machines);
            hosts.push(host.start().await.unwrap());
        }
        hosts
    }

    /// Host 1 with the group 0, the group 7 with a snapshot in a file, the group 8 with a small one, and a tombstone of 9.
    pub(crate) async fn with_one_host(kind: StoreKind) -> Self {
        let place = Self::new(kind);
        let hosts = place.start(&[1]).await;
        for (group, bytes) in [(0, 1), (7, 70_000), (8, 1), (9, 1)] {
            create(&hosts[0], group, 1).await;
            let command = format!("write of {group}{}", ".".repeat(bytes));
            let node = write(&hosts[0], group, command).await;
            node.snapshot().await.unwrap();
        }
        hosts[0].destroy(GroupId::new(9)).await.unwrap();
        stop(hosts).await;
        // Its size would make each comparison of the files slow.
        drop(fs::remove_dir_all(place.path("1/reserve")));
        place
    }

    /// Runs `raftctl`. It must end with this code, and print these words.
    #[track_caller]
    pub(crate) fn run(&self, command: &str, code: i32, words: &str) -> String {
        let output = raftctl(command).current_dir(self.root.path()).output();
        says(&output.unwrap(), code, words)
    }

    pub(crate) fn json(&self, command: &str) -> Value {
        let output = raftctl(command).current_dir(self.root.path()).output();
        serde_json::from_slice(&output.unwrap().stdout).unwrap()
    }

    fn files(&self) -> BTreeMap<String, Vec<u8>> {
        read_files(self.root.path()).unwrap()
    }

    /// Flips a bit in every copy of `text` in the files with this ending.
    pub(crate) fn flip(&self, ending: &str, text: &str) {
        self.flip_in("", ending, text);
    }

    /// As [`Place::flip`], within one directory.
    pub(crate) fn flip_in(&self, directory: &str, ending: &str, text: &str) {
        let files = read_files(&self.path(directory)).unwrap().into_iter();
        for (name, mut bytes) in files.filter(|(name, _)| name.ends_with(ending)) {
            while let Some(at) = bytes
                .windows(text.len())
                .position(|it| it == text.as_bytes())
            {
                bytes[at] ^= 1;
                fs::write(self.path(directory).join(&name), &bytes).unwrap();
            }
        }
    }

    /// Corrupts every copy of `text` in the database of a host.
    fn corrupt_text(&self, id: u64, text: &str) {
        drop(fs::remove_dir_all(self.path(id).join("reserve")));
        self.flip_in(&id.to_string(), "", text);
    }

    fn rebuild(&self, id: u64) {
        drop(self.store(id).open_or_rebuild_host().unwrap());
    }

    /// The number of different commands of [`Place::with_commands`] in the log of group 7 on a host.
    pub(crate) fn commands(&self, id: u64) -> usize {
        let host = self.store(id).open_host_read_only().unwrap();
        let mut stores = host.open(GroupId::new(7)).unwrap();
        let entries = stores.read(stores.bounds().range(), usize::MAX).unwrap();
        let commands = entries.iter().map(|it| it.payload().bytes());
        BTreeSet::from_iter(commands.filter(|it| it.starts_with(b"<7/"))).len()
    }

    /// Stopped hosts whose groups 7 and 8 have the commands `<7/1>` to `<8/4>`.
    pub(crate) async fn with_commands(kind: StoreKind, ids: &[u64]) -> Self {
        let place = Self::new(kind);
        let hosts = place.start(ids).await;
        for group in [7, 8] {
            create(&hosts[0], group, ids.len() as u64).await;
            write(&hosts[0], group, "first".into()).await;
            // They are proposed together, so that they share a frame.
            let propose = |number| write(&hosts[0], group, format!("<{group}/{number}>"));
            join_all((1..=4).map(propose)).await;
            for host in &hosts[1..] {
                write(host, group, "last".into()).await;
            }
        }
        stop(hosts).await;
        place
    }

    /// The groups that `inspect` calls corrupt.
    fn corrupt(&self, flags: &str) -> Vec<u64> {
        let report = self.json(&format!("inspect 1 {flags}"));
        let groups = report["groups"].as_array().unwrap().iter();
        let corrupt = groups.filter(|it| it["corrupt"] == true);
        corrupt.map(|it| it["group"].as_u64().unwrap()).collect()
    }
}

pub(crate) async fn create(host: &Host, group: u64, count: u64) {
    let created = host.create(GroupId::new(group), voters(count));
    created.label(format!("shard\u{a0}{group}")).await.unwrap();
}

/// Proposes a command until this host's replica has applied it.
pub(crate) async fn write(host: &Host, group: u64, command: String) -> Node {
    let write = async || {
        let node = host.node(GroupId::new(group))?;
        let options = ProposeOptions::new().forward();
        node.propose_with(command.clone(), options).await.ok()?;
        node.read_barrier(ReadMode::Linearizable).await.ok()?;
        Some(node)
    };
    until(write, Option::is_some).await.unwrap()
}

pub(crate) async fn stop(hosts: Vec<Host>) {
    for host in hosts {
        host.shutdown().await.unwrap();
    }
}

async fn inspect_lists_and_verifies_the_groups(kind: StoreKind) {
    let place = Place::with_one_host(kind).await;
    let before = place.files();
    let text = place.run("inspect 1 --verify", 0, "4 (3 with a replica, 0 corrupt)");
    assert!(
        text.contains("destroyed") && text.contains("1 of group 0"),
        "{text}"
    );
    let report = place.json("inspect 1 --json");
    let line = &report["groups"][1];
    assert_eq!(
        (&report["host"], &report["whose"]["group"]),
        (&1.into(), &0.into())
    );
    let one = place.json("inspect 1 --group 7 --json");
    assert_eq!(
        (&one["label"], &one["last"]),
        (&line["label"], &line["replica"]["last"])
    );
    assert_eq!(one["label"], "shard\u{a0}7");
    assert_eq!(one["snapshots"][0]["last"], line["replica"]["snapshot"]);
    place.run("inspect 1 --group 8 --entries 1", 0, "voters");
    place.run(
        "inspect 1 --group 9",
        1,
        "only a tombstone of group 9 (destroyed)",
    );
    place.run("inspect 1 --group 5", 1, "no replica of group 5");
    assert!(place.files() == before);

    place.flip(".snap", "write of 7");
    assert!(place.corrupt("--json").is_empty());
    assert_eq!(place.corrupt("--json --verify"), [7]);
    place.run("inspect 1 --group 7 --verify", 1, "self_repair");
    place.run("inspect 1 --group 8 --verify", 0, "every checksum matches");
}

#[tokio::test]
async fn inspect_lists_and_verifies_the_groups_in_a_wal() {
    inspect_lists_and_verifies_the_groups(StoreKind::Wal).await;
}

#[tokio::test]
async fn inspect_lists_and_verifies_the_groups_in_redb() {
    inspect_lists_and_verifies_the_groups(StoreKind::Redb).await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn inspect_lists_and_verifies_the_groups_in_rocksdb() {
    inspect_lists_and_verifies_the_groups(StoreKind::Rocksdb).await;
}

#[tokio::test]
async fn inspect_names_the_groups_that_a_corrupt_log_or_a_missing_snapshot_costs() {
    let place = Place::with_one_host(StoreKind::Wal).await;
    let mut host = place.store(1).open_host().unwrap();
    let mut stores = host.open(GroupId::new(7)).unwrap();
    let last = stores.snapshots.list().unwrap()[0].header.last;
    stores.log.purge_prefix(last).unwrap();
    stores.log.sync().unwrap();
    place.run("inspect 1", 1, "in use");
    drop((stores, host));
    fs::remove_dir_all(place.path("1/host-snapshots")).unwrap();
    place.run(
        "inspect 1",
        1,
        "group 7, the store, its snapshots: none reaches",
    );
    place.run("inspect 1 --group 7", 1, "none reaches");
    place.flip(".segment", "shard\u{a0}8");
    let before = place.files();
    assert_eq!(place.corrupt("--json"), [7, 8]);
    place.run("inspect 1 --group 8", 1, "may have cost it a vote");
    place.run("recover 1 --group 0 --yes", 1, "first repair this host");
    assert!(place.files() == before);
}

#[tokio::test]
async fn a_tool_that_cannot_use_a_host_changes_nothing_and_names_the_alternative() {
    let place = Place::with_one_host(StoreKind::Wal).await;
    drop(place.store(2).open().unwrap());
    drop(DirectoryPerGroup::new(place.path(3), |_| unreachable!()).unwrap());
    let new = r#"[{"id": 1, "address": "a:1"}, {"id": 5, "address": "e:1"}]"#;
    fs::write(place.path("new.json"), new).unwrap();

    let before = place.files();
    for (command, words) in [
        ("migrate --from 1 --to 2 --to-store redb", "is not empty"),
        ("migrate --from 1 --to 1/new --to-store redb", "is within"),
        (
            "migrate --from 2 --to 4 --to-store redb --dry-run",
            "nothing to move",
        ),
        ("recover 2 --lost 3 --yes", "leave --lost"),
        ("migrate --from 2 --to 1 --to-store wal", "a new directory"),
        ("migrate --from 2 --to 3 --to-store wal", "for each group"),
        ("inspect 3", "for each group"),
        ("recover 3 --yes", "for each group"),
        ("recover 1 --yes", "with --group"),
        ("recover 1 --group 7 --from 3 --yes", "for each group"),
        ("recover 1 --group 7 --label other --yes", "has the label"),
        ("recover 1 --group 5 --yes", "no replica of group 5"),
        ("recover 1 --group 7 --new-disks 2 --yes", "add the others"),
        (
            "recover 1 --group 7 --membership new.json --yes",
            "host 5 has no",
        ),
        ("recover 1 --group 7 --yes", "not lost"),
        ("recover 1 --group 9 --yes", "tombstone"),
        ("recover 2 --group 7 --yes", "leave --group out"),
    ] {
        place.run(command, 1, words);
    }
    assert!(place.files() == before && !place.path(4).exists());

    place.run("recover 1 --group 7 --resume --yes", 0, "had not stopped");
    let undo = "recover 1 --group 7 --undo-restore";
    place.run(&format!("{undo} 1"), 0, "Nothing was changed");
    place.run(&format!("{undo} 1 --yes"), 1, "no restore was undone");
    place.run(&format!("{undo} 900 --yes"), 0, "entries removed: 0");
    place.run("recover 1 --group 7 --resume --yes", 0, "was undone");
}

async fn two_survivors_recover_one_group(kind: StoreKind) {
    let place = Place::new(kind);
    let hosts = place.start(&[1, 2, 3, 4]).await;
    create(&hosts[0], 7, 4).await;
    create(&hosts[0], 8, 2).await;
    for host in &hosts {
        write(host, 7, "before".into()).await;
    }
    stop(hosts).await;
    fs::remove_dir_all(place.path(3)).unwrap();

    let last = |id| {
        let last = &place.json(&format!("inspect {id} --group 7 --json"))["last"];
        (last["term"].as_u64(), last["index"].as_u64())
    };
    let (first, second) = if last(1) >= last(2) { (1, 2) } else { (2, 1) };
    let members = r#"[{"id": 1, "address": "a:1"}, {"id": 2, "address": "b:1"}]"#;
    fs::write(place.path("members.json"), members).unwrap();
    let recover = format!("recover {first} --group 7 --membership members.json");
    place.run(&recover, 0, "nothing was changed");

    let unwritable = format!("{recover} --write-plan missing/plan.json --yes");
    place.run(&unwritable, 1, "--write-plan names a different file");

    let epoch = place.json(&format!("{recover} --yes --json"))["epoch"]
        .as_u64()
        .unwrap();
    let follow = format!("recover {second} --follow recovery-group-7-{epoch}.json --yes");
    place.run(&format!("{follow} --group 8"), 1, "is for group 7");
    place.run(&follow, 0, "done");
    for id in [1, 2] {
        let host = place.store(id).open_host_read_only().unwrap();
        let is_behind = |(group, record): (&GroupId, &bytes::Bytes)| {
            let epoch = RecoveryEpoch::new(epoch);
            StoredGroup::record_in_epoch(*group, record, epoch)
                .unwrap()
                .is_some()
        };
        assert_eq!(
            Vec::from_iter(host.catalog().iter().map(is_behind)),
            [false, true]
        );
    }

    // Host 3 is empty, and host 4 still has its replica of the old epoch.
    let hosts = place.start(&[1, 2, 3, 4]).await;
    // To destroy that replica leaves the recovered group alone.
    let deleted = match kind {
        StoreKind::Wal => hosts[3].destroy(GroupId::new(7)).await,
        _ => hosts[3].discard(GroupId::new(7)).await,
    };
    deleted.unwrap();
    let add = async || {
        for host in &hosts[..2] {
            let change = MembershipChange::new()
                .add_voter(3, "c:1")
                .add_voter(4, "d:1");
            drop(host.node(GroupId::new(7))?.change_membership(change).await);
        }
        hosts[2]
            .node(GroupId::new(7))
            .and(hosts[3].node(GroupId::new(7)))
    };
    until(add, Option::is_some).await;
    for host in &hosts {
        let node = write(host, 7, "after".into()).await;
        assert_eq!(node.status().await.unwrap().identity.epoch.get(), epoch);
    }
    write(&hosts[1], 8, "undisturbed".into()).await;
    stop(hosts).await;
    place.run("inspect 1 --verify", 0, "every checksum matches");
}

#[tokio::test]
async fn abandoned_hosts_fence_only_their_replicas_of_the_recovered_group() {
    let place = Place::new(StoreKind::Wal);
    let hosts = place.start(&[1, 2, 3]).await;
    for group in [7, 8] {
        create(&hosts[0], group, 3).await;
        for host in &hosts {
            write(host, group, "before".into()).await;
        }
    }
    stop(hosts).await;
    let advice = place.run("recover 1 --group 7 --yes", 0, "discard-group 7 --host 3");
    assert!(!advice.contains("director"), "{advice}");

    let hosts = place.start(&[1, 2, 3]).await;
    let listening = join_all(hosts.iter().map(|_| listen("http", "/raft"))).await;
    let urls: Vec<String> = listening.iter().map(|(_, url)| url.clone()).collect();
    let served = hosts.iter().zip(listening).map(|(host, (listener, url))| {
        let options = AdminOptions::new(Access::Loopback).url(url).others(&urls);
        let admin = HostAdmin::new(host.clone(), options);
        (serve(listener, admin.router()), admin)
    });
    let served: Vec<_> = served.collect();
    let fenced = |group| {
        let fences = served.iter().map(|(_, it)| it.fence(GroupId::new(group)));
        Vec::from_iter(fences.map(|it| it.check().is_err()))
    };
    until(async || fenced(7), |it| *it == [false, true, true]).await;
    assert_eq!(fenced(8), [false; 3]);
    // Hosts 2 and 3 elect a second leader of group 7.
    let url = format!("{}/hosts", urls[0]);
    let status = async || fetch(&HttpClient::new(), &url).await.1;
    until(status, |it| {
        it.contains(r#""given_up_leaders":1"#)
            && it.contains("works: 3 of 3 hosts answer, and lead 2 groups")
    })
    .await;
    stop(hosts).await;
}

#[tokio::test]
async fn two_survivors_recover_one_group_in_a_wal() {
    two_survivors_recover_one_group(StoreKind::Wal).await;
}

#[tokio::test]
async fn two_survivors_recover_one_group_in_redb() {
    two_survivors_recover_one_group(StoreKind::Redb).await;
}

/// Each host has a different corrupt entry. Those in `rebuilt` have set their stores aside.
async fn entries_that_are_intact_on_any_host_are_recovered(kind: StoreKind, rebuilt: &[u64]) {
    let place = Place::with_commands(kind, &[1, 2, 3]).await;
    for id in 1..=3 {
        place.corrupt_text(id, &format!("<7/{id}>"));
    }
    rebuilt.iter().for_each(|id| place.rebuild(*id));
    let members = r#"[{"id": 1, "address": "a:1"}, {"id": 2, "address": "b:1"}, {"id": 3, "address": "c:1"}]"#;
    fs::write(place.path("members.json"), members).unwrap();
    let recover = "recover 1 --group 7 --from 2 --from 3 --membership members.json";
    let before = place.files();
    place.run("recover 1 --group 7 --yes", 1, "is intact in none of these");
    place.run(recover, 0, "nothing that these directories know of");
    assert!(place.files() == before);
    let epoch = &place.json(&format!("{recover} --yes --json"))["epoch"];
    for id in [2, 3] {
        place.run(
            &format!("recover {id} --follow recovery-group-7-{epoch}.json --yes"),
            0,
            "done",
        );
    }
    let hosts = place.start(&[1, 2, 3]).await;
    write(&hosts[2], 7, "after".into()).await;
    if kind != StoreKind::Rocksdb {
        write(&hosts[2], 8, "undisturbed".into()).await;
    }
    stop(hosts).await;
    assert_eq!(place.commands(3), 4);
}

#[tokio::test]
async fn entries_that_are_intact_in_any_wal_are_recovered() {
    entries_that_are_intact_on_any_host_are_recovered(StoreKind::Wal, &[1, 2]).await;
}

#[tokio::test]
async fn entries_that_are_intact_in_any_redb_are_recovered() {
    entries_that_are_intact_on_any_host_are_recovered(StoreKind::Redb, &[2]).await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn entries_that_are_intact_in_any_rocksdb_are_recovered() {
    entries_that_are_intact_on_any_host_are_recovered(StoreKind::Rocksdb, &[1, 2]).await;
}

#[tokio::test]
async fn a_corrupt_last_entry_is_inspected_where_it_was_set_aside_and_given_up_only_on_request() {
    for kind in [StoreKind::Wal, StoreKind::Redb] {
        let place = Place::with_commands(kind, &[1]).await;
        place.corrupt_text(1, "<7/4>");
        place.rebuild(1);
        place.run("inspect 1", 0, "LOST DATA");
        place.run("inspect 1/damaged-1", 1, "2 (2 with a replica, 1 corrupt)");
        place.run("inspect 1/damaged-1 --group 7", 1, "no intact copy");
        // A store may have been set aside without this file.
        fs::remove_file(place.path("1/damaged-1/raft-format-3")).unwrap();
        place.run("inspect 1/damaged-1", 1, "2 (2 with a replica, 1 corrupt)");
        place.run("recover 1 --group 7 --yes", 1, "--accept-loss");
        place.run("recover 1 --group 7 --accept-loss --yes", 0, "done");
        assert_eq!(place.commands(1), 3, "{kind}");
    }
}

#[tokio::test]
async fn a_lost_label_comes_from_a_different_host_or_from_the_operator() {
    for flags in ["--from 2", "--label orders"] {
        let place = Place::with_commands(StoreKind::Wal, &[1, 2]).await;
        place.corrupt_text(1, "shard\u{a0}7");
        place.run("recover 1 --group 7 --yes", 1, "--label");
        place.run(&format!("recover 1 --group 7 {flags} --yes"), 0, "done");
        let label = flags.strip_prefix("--label ").unwrap_or("shard\u{a0}7");
        assert_eq!(place.json("inspect 1 --group 7 --json")["label"], label);
        let hosts = place.start(&[1]).await;
        write(&hosts[0], 7, "after".into()).await;
        stop(hosts).await;
        assert_eq!(place.commands(1), 4);
    }
}

#[tokio::test]
async fn a_replica_without_its_snapshot_is_replaced_by_the_joined_log_in_an_intact_store() {
    let place = Place::with_commands(StoreKind::Wal, &[1, 2]).await;
    let mut host = place.store(1).open_host().unwrap();
    let mut stores = host.open(GroupId::new(7)).unwrap();
    let range = stores.log.bounds().unwrap().range();
    let first = stores.log.reader().unwrap().read(range, 1).unwrap();
    stores.log.purge_prefix(first[0].link()).unwrap();
    stores.log.sync().unwrap();
    drop((stores, host));
    place.run("recover 1 --group 7 --from 2 --yes", 0, "done");
    assert_eq!(place.commands(1), 4);
    place.run("inspect 1 --verify", 0, "every checksum matches");
    place.run("inspect 1/damaged-group-7-1", 0, "of group 7");
}

#[tokio::test]
async fn the_only_voter_is_recovered_with_its_snapshots_after_its_watermark_was_lost() {
    for kind in [StoreKind::Wal, StoreKind::Redb] {
        let place = Place::with_one_host(kind).await;
        fs::remove_file(place.path("1/floor")).unwrap();
        for group in [7, 8] {
            place.run(
                &format!("recover 1 --group {group} --yes"),
                0,
                "through entry",
            );
        }
        let hosts = place.start(&[1]).await;
        for group in [7, 8] {
            write(&hosts[0], group, "after".into()).await;
        }
        stop(hosts).await;
    }
}

#[tokio::test]
async fn a_destroyed_group_in_an_earlier_rebuild_is_not_joined_with_its_namesake() {
    let place = Place::with_commands(StoreKind::Wal, &[1]).await;
    place.corrupt_text(1, "<8/1>");
    place.rebuild(1);
    fs::rename(place.path(1), place.path("earlier")).unwrap();
    let hosts = place.start(&[1]).await;
    create(&hosts[0], 7, 1).await;
    write(&hosts[0], 7, "<7/new>".into()).await;
    stop(hosts).await;
    fs::rename(place.path("earlier/damaged-1"), place.path("1/damaged-1")).unwrap();
    fs::remove_file(place.path("1/floor")).unwrap();
    place.run("recover 1 --group 7 --yes", 0, "done");
    assert_eq!(place.commands(1), 1);
}

#[tokio::test]
async fn the_copy_of_a_discarded_replica_supplies_a_corrupt_entry() {
    let place = Place::with_commands(StoreKind::Wal, &[1, 2, 3]).await;
    let hosts = place.start(&[1, 2, 3]).await;
    write(&hosts[1], 7, "last".into()).await;
    write(&hosts[0], 7, "last".into()).await;
    let discard = async || hosts[1].discard(GroupId::new(7)).await;
    until(discard, Result::is_ok).await.unwrap();
    stop(hosts).await;
    place.corrupt_text(1, "<7/2>");
    place.run(
        "recover 1 --group 7 --from 2/set-aside/7-1 --yes",
        0,
        "done",
    );
    assert_eq!(place.commands(1), 4);
}

#[tokio::test]
async fn the_reason_of_a_rebuild_does_not_forbid_the_start() {
    for kind in [StoreKind::Wal, StoreKind::Redb] {
        let place = Place::with_commands(kind, &[1, 2, 3]).await;
        place.corrupt_text(1, "<7/1>");
        let mut store = place.store(1).open_or_rebuild_host().unwrap();
        let stores = store.open(GroupId::new(7)).unwrap();
        let reason = FormerIncarnations::load(stores.stable.as_ref())
            .unwrap()
            .unwrap()
            .reason;
        assert!(
            reason.contains("corrupt") && !reason.contains("do not start"),
            "{reason}"
        );
    }
}
