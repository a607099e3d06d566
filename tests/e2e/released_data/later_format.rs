//! Data of a later build is reported as such, stays unchanged, and is never rebuilt.

use std::fs;
use std::path::{Path, PathBuf};

use raft_backends::{OpenError, StoreKind};
use raft_core::entry::{Entry, Payload, Proposal};
use raft_core::id::{ChainLink, ClusterId, GroupId, LogIndex, Term};
use raft_core::memory::Network;
use raft_core::node::Node;
use raft_core::restoration::Restoration;
use raft_core::sessions::Sessions;
use raft_core::store::{FileSnapshotStore, SnapshotStore as _, StoreError, stored_entry};
use raft_core::time::ClusterTime;
use raft_kv::kv::KvMachine;
use raft_test_support::assert_matches;

use super::{FIRST, FOURTH, Fixture, SECOND};
use crate::common::{image, refused};

const STORES: [StoreKind; 2] = [StoreKind::Wal, StoreKind::Redb];

fn assert_format<T>(result: Result<T, OpenError>, versions: &str) {
    let error = result.map(drop).unwrap_err();
    let is_format = |source: &StoreError| matches!(source, StoreError::Format { .. });
    assert!(
        matches!(&error, OpenError::Store { source, .. }
            if is_format(source) && source.to_string().contains(versions)),
        "{error:?}"
    );
}

fn only_file(directory: &Path, extension: &str) -> PathBuf {
    let files = image(directory).into_keys();
    let mut files = files.filter(|file| file.extension().is_some_and(|it| it == extension));
    files.next().unwrap()
}

fn a_later_directory_is_left_alone(store: StoreKind) {
    let fixture = Fixture::new(SECOND, store);
    fs::write(fixture.path("1/raft-format-3"), "").unwrap();
    // No checksum of this build holds for the later one's files.
    fs::write(fixture.path("1/floor"), "later").unwrap();
    fs::remove_file(fixture.path("1/lock")).unwrap();
    let (before, stores) = (image(&fixture.path(1)), fixture.stores(1));
    let versions = "has format 3, this build reads 1 and 2";
    assert_format(stores.open(), versions);
    assert_format(stores.open_read_only(), versions);
    assert_format(stores.rebuild("a test"), versions);
    assert!(image(&fixture.path(1)) == before);
}

#[test]
fn a_later_directory_is_neither_opened_nor_rebuilt() {
    STORES.into_iter().for_each(a_later_directory_is_left_alone);
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_later_directory_of_rocksdb_is_neither_opened_nor_rebuilt() {
    a_later_directory_is_left_alone(StoreKind::Rocksdb);
}

#[test]
fn a_later_snapshot_of_any_layout_stops_a_rebuild() {
    for store in STORES {
        for rest in [&[][..], &[0xff; 64], &[0; 64]] {
            let fixture = Fixture::new(SECOND, store);
            let file = only_file(&fixture.path("1/snapshots"), "snap");
            fs::write(file, [b"raftsnap\x03\0\0\0", rest].concat()).unwrap();
            let before = image(&fixture.path(1));
            let rebuilt = fixture.stores(1).rebuild("a test");
            assert_format(rebuilt, "has format 3, this build reads 1 and 2");
            assert!(image(&fixture.path(1)) == before);
        }
    }
}

#[test]
fn a_flipped_bit_in_a_snapshots_version_is_corruption() {
    let fixture = Fixture::new(FIRST, StoreKind::Redb);
    let file = only_file(&fixture.path("1/snapshots"), "snap");
    let intact = fs::read(&file).unwrap();
    for bit in 64..96 {
        let mut bytes = intact.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        fs::write(&file, bytes).unwrap();
        let snapshots = FileSnapshotStore::open(fixture.path("1/snapshots")).unwrap();
        assert_eq!(snapshots.damaged().unwrap().len(), 1);
    }
}

#[test]
fn a_later_segment_of_any_layout_is_no_corruption() {
    let fixture = Fixture::new(SECOND, StoreKind::Wal);
    let file = only_file(&fixture.path("1/raft.wal"), "segment");
    fs::write(file, [&b"raftwal4"[..], &[7; 100]].concat()).unwrap();
    assert_format(fixture.stores(1).open(), "has format 4");
    assert_format(fixture.stores(1).rebuild("a test"), "has format 4");
    assert!(!fixture.path("1/damaged-1").exists());
}

#[test]
fn an_intact_entry_of_a_later_format_is_no_corruption() {
    let entry = Fixture::new(SECOND, StoreKind::Redb).entries(3).remove(0);
    let mut record = Vec::new();
    entry.encode_into(&mut record);
    record[0] = 4;
    let read = |record: &[u8]| stored_entry("log", entry.index(), Some(record)).unwrap_err();
    assert!(read(&record).is_damage());
    let check = crc32c::crc32c(&record[..48]);
    record[48..52].copy_from_slice(&check.to_le_bytes());
    assert!(matches!(read(&record), StoreError::Format { .. }));
}

/// Gives an entry in a WAL an unknown kind. Its frame stays intact, because the header ends with its own CRC.
fn change_kind(directory: &Path, entry: &Entry) {
    let known = entry.header();
    let mut later = known;
    later[1] = 9;
    let check = crc32c::crc32c(&later[..48]);
    later[48..].copy_from_slice(&check.to_le_bytes());

    for (file, mut bytes) in image(directory) {
        if let Some(at) = bytes.windows(known.len()).position(|it| it == known) {
            bytes[at..at + later.len()].copy_from_slice(&later);
            fs::write(file, bytes).unwrap();
        }
    }
}

#[tokio::test]
async fn an_unknown_kind_of_entry_in_a_wal_is_no_corruption() {
    let entries = Fixture::new(FOURTH, StoreKind::Wal).entries(3);
    for entry in [&entries[0], &entries[8], entries.last().unwrap()] {
        let fixture = Fixture::new(FOURTH, StoreKind::Wal);
        change_kind(&fixture.path(3), entry);
        let stores = match fixture.stores(3).open() {
            Ok(stores) => stores,
            failed => {
                assert_format(failed, "with kind 9");
                continue;
            }
        };

        let machine = Sessions::new(KvMachine::new().0);
        let error = Node::builder(3, stores, Network::new().transport(3), machine)
            .cluster(ClusterId::from_name("fixture"))
            .start()
            .await
            .unwrap_err();
        assert!(
            !error.is_damage() && error.to_string().contains("with kind 9"),
            "{error}"
        );
    }
}

#[test]
fn an_unknown_kind_of_entry_in_the_wal_of_a_host_is_no_corruption() {
    let fixture = Fixture::new(&format!("{FOURTH}-hosts"), StoreKind::Wal);
    let read = || {
        let host = fixture.stores(1).open_host_read_only().unwrap();
        assert!(host.damage().is_none());
        let mut stores = host.open(GroupId::new(u64::MAX))?;
        stores.read(stores.bounds().range(), usize::MAX)
    };

    change_kind(&fixture.path(1), &read().unwrap()[8]);
    drop(fixture.stores(1).open_host().unwrap());
    assert_matches!(read(), Err(StoreError::Format { .. }));
}

#[test]
fn an_unknown_part_of_a_restore_is_no_corruption() {
    let payload = Payload::Restoration {
        part: Restoration::Abort {
            begin: LogIndex::FIRST,
        }
        .into(),
        encoded: vec![99; 9].into(),
    };
    let entry = Entry::new(
        ChainLink::ORIGIN,
        Term::new(1),
        ClusterTime::ZERO,
        Proposal::new(payload),
    );
    let mut record = Vec::new();
    entry.encode_into(&mut record);
    assert_matches!(
        stored_entry("log", entry.index(), Some(&record)),
        Err(StoreError::Format { .. })
    );
}

#[cfg(feature = "tcp")]
#[tokio::test]
async fn a_server_does_not_repair_later_data() {
    let fixture = Fixture::new(FIRST, StoreKind::Redb);
    fs::write(fixture.path("1/raft-format-3"), "").unwrap();
    let before = image(&fixture.path(1));
    let (raft_ports, client_ports) = crate::common::free_decades();
    let addresses = |id: u16| (10 * raft_ports + id, 10 * client_ports + id);
    let (raft, clients) = addresses(1);
    let mut text = format!(
        "cluster = 'fixture'\nid = 1\nhttp = '127.0.0.1:{clients}'\n\
         [raft]\nlisten = '127.0.0.1:{raft}'\ndirectory = '{}'\nstore = 'redb'\ntransport = 'tcp'\n",
        fixture.path(1).display()
    );
    for id in 1..=3 {
        let (raft, clients) = addresses(id);
        text += &format!("[peers.{id}]\nraft = '127.0.0.1:{raft}'\nhttp = '127.0.0.1:{clients}'\n");
    }
    fs::write(fixture.path("1.toml"), text).unwrap();
    let versions = "has format 3, this build reads 1 and 2";
    refused(&fixture.path("1.toml"), &[versions]).await;
    assert!(image(&fixture.path(1)) == before);
}
