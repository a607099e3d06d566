//! The data of a release's hosts opens, whole, on every store.

mod journal;
mod running;
mod write;

use std::collections::BTreeMap;

use raft_backends::{StoreKind, StoreName};
use raft_core::host::{GroupError, StoredGroup, StoredState};
use raft_core::id::GroupId;
use raft_core::{Identity, Membership};
use tempfile::TempDir;

use self::running::{
    CHECKPOINTS, DESTROYED, DISCARDED, Hosts, LIVE, MOVED, PLACEHOLDERS, SNAPSHOTS, until,
};
use super::engine::PAIRS;
use super::{FOURTH, SIXTH, THIRD, unpack};

macro_rules! fixtures {
    ($($(#[$condition:meta])* $name:ident: $release:ident on $store:expr;)*) => {$(
        $(#[$condition])*
        mod $name {
            use super::*;

            #[tokio::test]
            async fn a_host_without_peers_starts_with_all_that_it_has_stored() {
                Fixture::new($release, $store).starts_alone().await;
            }

            #[tokio::test]
            async fn a_lagging_host_gets_the_stored_entries_snapshots_and_checkpoints() {
                Fixture::new($release, $store).serves_whole().await;
            }
        }
    )*};
}

fixtures! {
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

/// An unpacked copy of the directories of three hosts.
struct Fixture {
    hosts: Hosts,
    _directory: TempDir,
}

impl Fixture {
    fn new(release: &str, store: impl Into<StoreName>) -> Self {
        let store = store.into();
        let directory = raft_conformance::directory();
        unpack(&format!("{release}-hosts"), store, directory.path());
        Self {
            hosts: Hosts::new(store, directory.path()),
            _directory: directory,
        }
    }

    /// No peer can replace what a host fails to read.
    async fn starts_alone(mut self) {
        for id in 1..=3 {
            self.assert_catalog(id);
            let store = self.hosts.store(id).open_host_read_only().unwrap();
            let mut stored = Vec::new();
            for (group, _) in replicas_of(id) {
                let stores = store.open(group).unwrap();
                let identity: Identity = stores.record().unwrap().unwrap();
                stored.push((identity, stores.bounds().range().end));
            }
            drop(store);

            self.start(id).await;
            let host = self.hosts.host(id);
            for (identity, end) in stored {
                let status = host.node(identity.group).unwrap().status().await.unwrap();
                assert_eq!(status.identity, identity);
                assert_eq!(status.raft.last.index.next(), end);
            }
            let alone = Membership::of_voters([(id, "here")]).unwrap();
            let again = host.create(DESTROYED, alone).await;
            assert!(matches!(again, Err(GroupError::Deleted(_))), "{again:?}");
            self.hosts.stop(id).await;
            self.assert_catalog(id);
        }
    }

    /// All hosts have every number once and accept a further one, also after a restart.
    async fn serves_whole(mut self) {
        for group in [SNAPSHOTS, PLACEHOLDERS, CHECKPOINTS] {
            let stores = |id| self.hosts.store(id).open_host_read_only().unwrap();
            let log = |id| stores(id).open(group).unwrap().bounds().range();
            assert!(log(3).end < log(1).start, "host 3 needs a snapshot");
        }
        for last in [21, 22] {
            for id in 1..=3 {
                self.start(id).await;
            }
            for (group, _) in LIVE {
                // The first two repeat named requests, of a snapshot and of the log.
                self.hosts.append(group, [10, 20, last]).await;
            }
            for id in 1..=3 {
                for (group, _) in replicas_of(id) {
                    let numbers = self.hosts.running[&id].journals.numbers(group);
                    let expected = Vec::from_iter(1..=last);
                    assert_eq!(numbers, expected, "group {group} on host {id}");
                }
                self.hosts.stop(id).await;
                self.assert_catalog(id);
            }
        }
    }

    async fn start(&mut self, id: u64) {
        self.hosts.start(id).await;
        let host = self.hosts.host(id);
        for (group, label) in replicas_of(id) {
            until(host, async || host.node(group).is_some()).await;
            let summary = host.group(group).await.unwrap().unwrap();
            assert_eq!(&*summary.info.label, label);
        }
    }

    fn assert_catalog(&self, id: u64) {
        let mut expected = BTreeMap::new();
        expected.insert(DESTROYED, (StoredState::Destroyed, String::new()));
        if id == 1 {
            expected.insert(DISCARDED, (StoredState::Discarded, String::new()));
        }
        if id == 3 {
            expected.insert(MOVED, (StoredState::Removed, String::new()));
        }
        for (group, label) in replicas_of(id) {
            expected.insert(group, (StoredState::Replica, label.to_owned()));
        }
        let store = self.hosts.store(id).open_host_read_only().unwrap();
        assert!(store.damage().is_none(), "{:?}", store.damage());
        let found = store.catalog().iter().map(|(group, record)| {
            let stored = StoredGroup::decode(*group, record).unwrap();
            (*group, (stored.state, stored.label))
        });
        assert_eq!(BTreeMap::from_iter(found), expected, "host {id}");
    }
}

/// The groups of which a host has a replica, with their labels.
fn replicas_of(id: u64) -> impl Iterator<Item = (GroupId, &'static str)> {
    let live = LIVE.into_iter();
    live.filter(move |(group, _)| *group != MOVED || id != 3)
}
