//! `inspect` and `recover` on directories whose logs are corrupt.

#![cfg(all(feature = "redb", feature = "wal", feature = "certs"))]

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_backends::{StoreConfig, StoreKind};
use raft_conformance::files::read_files;
use raft_core::entry::{Entry, Payload, Proposal};
use raft_core::id::{ChainLink, ClusterId, GroupId, Incarnation, NodeId, RecoveryEpoch, Term};
use raft_core::membership::Membership;
use raft_core::memory::Network;
use raft_core::node::Node;
use raft_core::snapshot::SnapshotHeader;
use raft_core::store::StableRecord as _;
use raft_core::time::ClusterTime;
use raft_core::{HardState, Identity};
use tempfile::TempDir;

use crate::common::{Last, leader_of, raftctl, says};

/// The directories of three stopped nodes with the same twenty entries.
struct Group {
    place: TempDir,
    kind: StoreKind,
    entries: Vec<Entry>,
}

fn members() -> Membership {
    Membership::of_voters((1..=3).map(|id| (id, format!("node-{id}:7000")))).unwrap()
}

fn identity(node: u64) -> Identity {
    Identity {
        cluster: ClusterId::from_name("salvage"),
        group: GroupId::default(),
        node: NodeId::new(node),
        incarnation: Incarnation::new(node),
        epoch: RecoveryEpoch::default(),
    }
}

impl Group {
    fn new(kind: StoreKind) -> Self {
        let mut last = ChainLink::ORIGIN;
        let commands = (2..=20).map(|at| Payload::Command(format!("command {at:02}").into()));
        let payloads = [Payload::membership(members()).unwrap()].into_iter();
        let entries = payloads.chain(commands).map(|payload| {
            let entry = Entry::new(
                last,
                Term::new(2),
                ClusterTime::ZERO,
                Proposal::new(payload),
            );
            last = entry.link();
            entry
        });

        let group = Self {
            place: TempDir::new().unwrap(),
            kind,
            entries: entries.collect(),
        };

        for node in 1..=3 {
            let mut stores = group.store(node).open().unwrap();
            identity(node).save(stores.stable.as_mut()).unwrap();
            let (term, vote) = (Term::new(2), None);
            HardState { term, vote }
                .save(stores.stable.as_mut())
                .unwrap();
            for commit in group.entries.chunks(7) {
                stores.log.append(commit).unwrap();
                stores.log.sync().unwrap();
            }
        }

        group
    }

    fn path(&self, name: impl std::fmt::Display) -> PathBuf {
        self.place.path().join(name.to_string())
    }

    fn store(&self, node: u64) -> StoreConfig {
        StoreConfig::new(self.kind, self.path(node))
    }

    /// Flips a bit in every copy of `text` in a node's files.
    fn flip(&self, node: u64, text: &str) {
        let mut flipped = 0;
        for (name, mut bytes) in read_files(&self.path(node)).unwrap() {
            let is_text = |window: &[u8]| window == text.as_bytes();
            while let Some(at) = bytes.windows(text.len()).position(is_text) {
                *bytes.get_mut(at).unwrap() ^= 1;
                fs::write(self.path(node).join(&name), &bytes).unwrap();
                flipped += 1;
            }
        }
        assert!(flipped > 0, "{text}");
    }

    /// Gives a node a snapshot through an entry.
    fn snapshot(&self, node: u64, index: usize) {
        let header = SnapshotHeader {
            last: self.entries.get(index - 1).unwrap().link(),
            time: ClusterTime::ZERO,
            membership: Arc::new(members()),
            membership_at: self.entries.first().unwrap().id(),
            command_version: 0,
        };
        let stores = self.store(node).open().unwrap();
        let mut sink = stores.snapshots.create(&header).unwrap();
        write!(sink, "state {index}").unwrap();
        sink.finish().unwrap();
    }

    /// Runs `raftctl` in the group's directory. It must end with this code, and print these words.
    #[track_caller]
    fn run(&self, command: &str, code: i32, words: &str) {
        let output = raftctl(command).current_dir(&self.place).output();
        says(&output.unwrap(), code, words);
    }

    /// The entries of a node, without the membership that a recovery has appended.
    fn recovered(&self, node: u64) -> Vec<Entry> {
        let mut stores = self.store(node).open_read_only().unwrap();
        let mut entries = stores.read(stores.bounds().range(), usize::MAX).unwrap();
        entries.retain(|entry| entry.term() == Term::new(2));
        entries
    }

    fn plan(&self) -> String {
        let names = fs::read_dir(self.place.path()).unwrap();
        let mut names = names.map(|it| it.unwrap().file_name().into_string().unwrap());
        names.find(|name| name.starts_with("recovery-")).unwrap()
    }
}

fn files(directory: &Path) -> impl PartialEq {
    read_files(directory).unwrap()
}

#[tokio::test]
async fn three_logs_with_a_different_corrupt_entry_each_lose_nothing() {
    for kind in [StoreKind::Wal, StoreKind::Redb] {
        let group = Group::new(kind);
        for (node, text) in [(1, "command 09"), (2, "command 10"), (3, "command 20")] {
            group.flip(node, text);
        }
        drop(group.store(2).rebuild("a flipped bit").unwrap());
        let members = (1..=3).map(|id| format!(r#"{{"id": {id}, "address": "node-{id}:7000"}}"#));
        let members = members.collect::<Vec<_>>().join(",");
        fs::write(group.path("members"), format!("[{members}]")).unwrap();
        let recover = "recover 1 --from 2 --from 3 --membership members";
        let before = files(group.place.path());
        group.run(recover, 0, "missing          nothing");
        assert!(before == files(group.place.path()), "a dry run wrote");
        group.run(&format!("{recover} --yes"), 0, "done: node 1");
        assert_eq!(group.recovered(1), group.entries);
        for node in [2, 3] {
            let follow = format!("recover {node} --follow {} --yes", group.plan());
            group.run(&follow, 0, "follows node 1");
        }

        let (network, mut nodes) = (Network::new(), Vec::new());
        for id in 1..=3 {
            assert!(group.path(id).join("damaged-1").exists());
            let stores = group.store(id).open().unwrap();
            let builder = Node::builder(id, stores, network.transport(id), Last::default());
            nodes.push(builder.cluster(identity(id).cluster).start().await.unwrap());
        }
        leader_of(&nodes).await;
        nodes[0].propose("after the recovery").await.unwrap();
        for node in nodes {
            node.shutdown().await.unwrap();
        }
    }
}

#[test]
fn a_log_that_was_set_aside_is_shown_around_its_gap() {
    let group = Group::new(StoreKind::Wal);
    group.flip(1, "command 09");
    group.flip(1, "command 10");
    drop(group.store(1).rebuild("a flipped bit").unwrap());
    for words in [
        "entries 9 to 10: no intact copy",
        "20 of term 2",
        "1 of group 0",
        "places: 2",
    ] {
        group.run("inspect 1/damaged-1", 1, words);
    }
    group.run("inspect 1/damaged-1 --entries 11..21", 0, "20");
    group.run("recover 1/damaged-1", 1, "the node's directory");
}

#[test]
fn an_entry_that_is_intact_nowhere_is_named_and_given_up_only_on_request() {
    let group = Group::new(StoreKind::Wal);
    for node in [1, 2] {
        group.flip(node, "command 15");
    }
    let before = files(group.place.path());
    group.run("recover 1 --from 2", 0, "MISSING          entry 15");
    group.run("recover 1 --json", 0, "\"start\": 15");
    group.run("recover 1 --from 2 --yes", 1, "--accept-loss");
    assert!(before == files(group.place.path()));
    group.run("recover 1 --yes --accept-loss", 0, "5 intact");
    assert_eq!(Some(&group.recovered(1)[..]), group.entries.get(..14));
}

#[test]
fn the_newest_intact_snapshot_of_any_node_replaces_the_entries_before_it() {
    let group = Group::new(StoreKind::Wal);
    group.snapshot(1, 18);
    group.snapshot(2, 12);
    group.flip(1, "state 18");
    for node in [1, 2] {
        group.flip(node, "command 05");
    }
    group.run("recover 1 --from 2 --yes", 0, "entry 12.2, from");
    assert_eq!(Some(&group.recovered(1)[..]), group.entries.get(12..));
    group.run("inspect 1 --verify", 0, "every checksum matches");
}

#[test]
fn a_corrupt_newest_snapshot_gives_way_to_the_one_before_it() {
    let group = Group::new(StoreKind::Wal);
    group.snapshot(1, 12);
    group.snapshot(1, 18);
    group.flip(1, "state 18");
    group.run("recover 1 --yes", 0, "through entry 12.2");
    assert_eq!(group.recovered(1), group.entries);
}

#[test]
fn directories_of_a_different_cluster_or_an_earlier_epoch_are_not_joined() {
    let group = Group::new(StoreKind::Wal);
    let stranger = Identity {
        cluster: ClusterId::from_name("different"),
        ..identity(3)
    };
    let mut stores = group.store(3).open().unwrap();
    stranger.save(stores.stable.as_mut()).unwrap();
    group.run("recover 1 --from 3", 1, "in use");
    drop(stores);
    group.run("recover 1 --from 3", 1, "does not fit");
    group.run("recover 1 --from nowhere", 1, "holds no store");
    group.run("recover 2 --yes", 0, "done");
    group.run("recover 2 --from 1", 0, "left out");
    group.run("recover 1 --from 2", 1, "has given up its data");
}
