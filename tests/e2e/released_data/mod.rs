//! The data of every release opens, whole, on every store that the release had. `tests/fixtures/README.md`
//! describes the data.

#[cfg(all(feature = "sqlite", feature = "tcp"))]
mod clusters;
mod engine;
mod hosts;
#[cfg(all(target_os = "linux", target_pointer_width = "64"))]
mod interrupted;
mod jumps;
mod later_format;
#[cfg(feature = "tcp")]
mod services;
mod write;

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process;

use raft_backends::{StoreConfig, StoreKind, StoreName};
use raft_core::config::Config;
use raft_core::entry::{Entry, Payload, Proposal};
use raft_core::id::{ChainLink, ClusterId, LogIndex};
use raft_core::internal::sim::{Call, Reply, Request, Sequence};
use raft_core::membership::Membership;
use raft_core::memory::{MemoryStores, Network};
use raft_core::migrate::{MigrationPaths, migrate};
use raft_core::node::{BackupDescription, Node, ReadMode, RestoreError};
use raft_core::sessions::{Proposer as _, SessionId, Sessions};
use raft_core::snapshot::ContentDigest;
use raft_core::state_machine::StateMachine as _;
use raft_core::store::{FileSnapshotStore, SnapshotStore as _, Stores};
use raft_kv::kv::{Change, Command, KvMachine, SharedState};
use tempfile::TempDir;

use self::engine::PAIRS;
use crate::common::{PATIENCE, bash, image, is_archived_port, succeeds};

const FIRST: &str = "31e95bb";
const SECOND: &str = "ffeac9a";
const THIRD: &str = "d76ded8";
const FOURTH: &str = "ac5156f";
const SIXTH: &str = "66fb2c3";

macro_rules! fixtures {
    ($($(#[$condition:meta])* $name:ident: $release:ident on $store:expr;)*) => {$(
        $(#[$condition])*
        mod $name {
            use super::*;

            #[tokio::test]
            async fn a_lagging_member_gets_the_stored_snapshot() {
                Fixture::new($release, $store).serves_whole([1, 3], 2).await;
            }

            #[tokio::test]
            async fn a_lagging_member_gets_the_stored_entries() {
                Fixture::new($release, $store).serves_whole([2, 3], 1).await;
            }

            #[test]
            fn opening_rewrites_nothing_and_the_members_have_one_chain() {
                Fixture::new($release, $store).opens_in_place();
            }

            #[tokio::test]
            async fn the_backup_is_restored() {
                Fixture::new($release, $store).restores().await;
            }
        }
    )*};
}

fixtures! {
    first_on_redb: FIRST on StoreKind::Redb;
    #[cfg(feature = "rocksdb")]
    first_on_rocksdb: FIRST on StoreKind::Rocksdb;
    second_on_wal: SECOND on StoreKind::Wal;
    second_on_redb: SECOND on StoreKind::Redb;
    #[cfg(feature = "rocksdb")]
    second_on_rocksdb: SECOND on StoreKind::Rocksdb;
    third_on_wal: THIRD on StoreKind::Wal;
    third_on_redb: THIRD on StoreKind::Redb;
    #[cfg(feature = "rocksdb")]
    third_on_rocksdb: THIRD on StoreKind::Rocksdb;
    fourth_on_wal: FOURTH on StoreKind::Wal;
    fourth_on_redb: FOURTH on StoreKind::Redb;
    #[cfg(feature = "rocksdb")]
    fourth_on_rocksdb: FOURTH on StoreKind::Rocksdb;
    sixth_on_an_engine: SIXTH on *PAIRS;
}

#[test]
fn the_ports_in_the_archives_are_withheld_from_tests() {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures");
    let script = r"for archive in *.tar.gz; do tar -xzOf $archive; done |
        LC_ALL=C grep -aoE '127\.0\.0\.1:[0-9]+' | cut -d: -f2 | sort -u";
    let ports = succeeds(&bash(&fixtures, script).output().unwrap());
    assert!(!ports.is_empty());

    for port in ports.lines() {
        assert!(
            is_archived_port(port.parse().unwrap()),
            "add {port} to `is_archived_port`"
        );
    }
}

/// An unpacked copy of the directories of three nodes.
struct Fixture {
    directory: TempDir,
    store: StoreName,
}

impl Fixture {
    fn new(release: &str, store: impl Into<StoreName>) -> Self {
        let store = store.into();
        let directory = TempDir::new().unwrap();
        unpack(release, store, directory.path());
        Self { directory, store }
    }

    fn path(&self, name: impl Display) -> PathBuf {
        self.directory.path().join(format!("{name}"))
    }

    fn stores(&self, id: u64) -> StoreConfig {
        StoreConfig::named(self.store, self.path(id))
    }

    /// The first two nodes elect the one with the longer log. Then all serve, also after a restart.
    async fn serves_whole(self, first: [u64; 2], last: u64) {
        for starts in [[&first[..], &[last]], [&[1, 2, 3], &[]]] {
            let (network, mut nodes, mut states) = (Network::new(), Vec::new(), Vec::new());
            for ids in starts {
                for id in ids {
                    let stores = self.stores(*id).open().unwrap();
                    let (node, state) = start(*id, stores, &network, Config::default()).await;
                    nodes.push(node);
                    states.push(state);
                }
                catch_up(&nodes).await;
            }

            self.repeat_in_session(&nodes).await;
            catch_up(&nodes).await;
            for state in &states {
                assert_keys(state, 40, &[("once", "first"), ("twice", "second")]);
                // Conditions depend on these numbers, and each member began with a different snapshot.
                let keys = |state: &SharedState| -> Vec<u64> {
                    let state = state.read();
                    state.list("", "").map(|key| key.1.changed_by).collect()
                };
                assert_eq!(keys(state), keys(&states[0]));
            }

            for node in nodes {
                let membership = node.status().await.unwrap().raft.membership;
                assert!(membership.founding().is_some());
                node.shutdown().await.unwrap();
            }
        }
        self.assert_one_chain();
    }

    /// Repeats the session's last command, which must get an answer and have no effect.
    async fn repeat_in_session(&self, nodes: &Vec<Node>) {
        let index = fs::read_to_string(self.path("session")).unwrap();
        let request = Request::Execute {
            call: Call {
                session: SessionId::new(LogIndex::new(index.parse().unwrap())),
                sequence: Sequence(2),
                acknowledged_below: Sequence(2),
            },
            command: Command(vec![Change::put("twice", "third")])
                .encode()
                .unwrap(),
        };
        let repeat = async {
            loop {
                match nodes.propose(request.encode(), PATIENCE).await {
                    Ok(applied) => return Reply::decode(&applied.response),
                    Err(_) => catch_up(nodes).await,
                }
            }
        };
        let reply = tokio::time::timeout(PATIENCE, repeat).await.unwrap();
        assert!(matches!(reply, Some(Reply::Applied(_))), "{reply:?}");
    }

    /// Old data is converted when it is read, and stays as it is on the disk.
    fn opens_in_place(self) {
        for id in 1..=3 {
            let snapshots = self.path(id).join("snapshots");
            let before = (self.entries(id), image(&snapshots));
            drop(self.stores(id).open().unwrap());
            assert_eq!((self.entries(id), image(&snapshots)), before);
            assert!(self.path(id).join("raft-format-2").exists());
        }
        let purged = |id| self.stores(id).open_read_only().unwrap().bounds().purged;
        assert!(purged(1).id > purged(2).id && purged(2).id > purged(3).id);
        self.assert_one_chain();
    }

    fn entries(&self, id: u64) -> Vec<Entry> {
        let mut stores = self.stores(id).open_read_only().unwrap();
        stores.read(stores.bounds().range(), usize::MAX).unwrap()
    }

    fn assert_one_chain(&self) {
        let links = |id| -> Vec<ChainLink> { self.entries(id).iter().map(Entry::link).collect() };
        let second = links(2);
        for other in [links(1), links(3)] {
            let pair =
                |link: &ChainLink| Some((*link, *second.iter().find(|it| it.id == link.id)?));
            let pairs: Vec<_> = other.iter().filter_map(pair).collect();
            assert!(!pairs.is_empty());
            assert!(pairs.iter().all(|(one, other)| one == other), "{pairs:?}");
        }
    }

    async fn restores(self) {
        let mut backup = BufReader::new(File::open(self.path("backup")).unwrap());
        let mut line = String::new();
        backup.read_line(&mut line).unwrap();
        let meta: BackupDescription = serde_json::from_str(&line).unwrap();
        let (machine, state) = KvMachine::new();
        let (stores, transport) = (MemoryStores::new().open(), Network::new().transport(1));
        let builder = Node::builder(1, stores, transport, Sessions::new(machine))
            .cluster(ClusterId::from_name("fixture"))
            .initial_membership(Membership::of_voters([(1, "a")]).unwrap());
        let node = builder.start().await.unwrap();
        node.found().await.unwrap();
        catch_up(std::slice::from_ref(&node)).await;
        // These backups have no kind, so only the machine's check rejects that of a different service.
        let (mut foreign, locks) = (meta.clone(), br#"{"last_token":0,"leases":{}}"#);
        let mut digest = ContentDigest::NOTHING;
        digest.add(locks);
        (foreign.snapshot.size, foreign.snapshot.checksum) = (digest.size, digest.checksum);
        let rejected = node.restore_backup(foreign, locks.as_slice()).await;
        assert!(matches!(rejected, Err(RestoreError::Unreadable(_))));
        node.restore_backup(meta, backup).await.unwrap();
        assert_keys(&state, 25, &[("once", "first")]);
    }
}

fn unpack(release: &str, store: impl Display, directory: &Path) {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures");
    let mut tar = process::Command::new("tar");
    tar.arg("-xzf")
        .arg(fixtures.join(format!("{release}-{store}.tar.gz")));
    let unpacked = tar.current_dir(directory).status();
    assert!(unpacked.expect("the test needs tar").success());
}

async fn start(id: u64, stores: Stores, network: &Network, config: Config) -> (Node, SharedState) {
    let (machine, state) = KvMachine::new();
    let builder = Node::builder(id, stores, network.transport(id), Sessions::new(machine));
    let builder = builder.cluster(ClusterId::from_name("fixture"));
    let started = builder.config(config).start();
    (started.await.unwrap(), state)
}

/// Waits until every node has applied all committed entries.
async fn catch_up(nodes: &[Node]) {
    for node in nodes {
        let read = async {
            while node.read_barrier(ReadMode::Linearizable).await.is_err() {
                let mut leadership = node.watch();
                let led = leadership.wait_for(|now| now.leader.is_some()).await;
                drop(led.unwrap());
            }
        };
        tokio::time::timeout(PATIENCE, read).await.unwrap();
    }
}

/// The state has the keys `k1` to `k{last}` without `k7`, and the `others`.
fn assert_keys(state: &SharedState, last: u32, others: &[(&str, &str)]) {
    let numbered = (1..=last).filter(|number| *number != 7);
    let numbered = numbered.map(|number| (format!("k{number}"), format!("v{number}")));
    let others = others
        .iter()
        .map(|&(key, value)| (key.into(), value.into()));
    let mut expected: Vec<(String, String)> = numbered.chain(others).collect();
    expected.sort();
    let state = state.read();
    let found = state.list("", "").map(|(key, stored)| {
        let value = String::from_utf8_lossy(&stored.value);
        (key.to_owned(), value.into_owned())
    });
    assert_eq!(found.collect::<Vec<_>>(), expected);
}

#[tokio::test]
async fn entries_of_the_first_release_move_to_the_write_ahead_log() {
    let old = Fixture::new(FIRST, StoreKind::Redb);
    let new = Fixture {
        directory: TempDir::new().unwrap(),
        store: StoreKind::Wal.into(),
    };
    fs::copy(old.path("session"), new.path("session")).unwrap();
    for id in 1..=3 {
        let entries = old.entries(id);
        let mut from = old.stores(id).open().unwrap();
        let mut to = new.stores(id).open().unwrap();
        let places = MigrationPaths {
            from: "redb",
            to: "wal",
        };
        migrate(&mut from, &mut to, places, &mut |_| ()).unwrap();
        drop(to);
        assert_eq!(new.entries(id), entries);
    }
    new.serves_whole([2, 3], 1).await;
}

/// If this fails, a stored byte has changed: give the format a new version, and add fixtures.
#[test]
fn this_build_writes_the_bytes_of_the_last_release() {
    writes_the_bytes_of(SECOND);
    writes_the_bytes_of(THIRD);
    writes_the_bytes_of(FOURTH);
}

fn writes_the_bytes_of(release: &str) {
    let fixture = Fixture::new(release, StoreKind::Redb);
    let mut previous = ChainLink::ORIGIN;
    for entry in fixture.entries(3) {
        let payload = match entry.payload() {
            Payload::Membership { membership, .. } => {
                Payload::membership(Membership::clone(membership)).unwrap()
            }
            Payload::Command(bytes) => {
                Payload::Command(Command::decode(bytes).unwrap().encode().unwrap())
            }
            other => other.clone(),
        };
        let (term, time, committed) = (entry.term(), entry.time(), entry.committed());
        let again = Entry::after_commit(previous, term, time, committed, Proposal::new(payload));
        assert_eq!(again.header(), entry.header());
        previous = entry.link();
    }

    let (stored, written) = (fixture.path("1/snapshots"), fixture.path("written"));
    let snapshots = FileSnapshotStore::open(&stored).unwrap();
    let newest = snapshots.list().unwrap()[0].id();
    let (meta, mut data) = raft_core::store::SnapshotStore::open(&snapshots, newest).unwrap();
    let mut machine = Sessions::new(KvMachine::new().0);
    machine.restore(&meta, &mut data).unwrap();
    io::copy(&mut data, &mut io::sink()).unwrap();
    let again = FileSnapshotStore::open(&written).unwrap();
    let mut sink = again.create(&meta.header).unwrap();
    machine.snapshot().unwrap().write(&mut sink).unwrap();
    sink.finish().unwrap();
    assert!(
        image(&written)
            .into_values()
            .eq(image(&stored).into_values())
    );
}
