//! The file `sqlite.cache` of the fixture `wiki`.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use raft_core::host::{GroupInfo, StateMachines as _};
use raft_core::id::{GroupId, LogId};
use raft_sqlite::{Databases, Options};

use super::wiki::{AddPage, NAME};
use super::{FIFTH, Nodes};
use crate::released_data::SIXTH;

thread_local! {
    /// The number of connections that this thread has opened.
    static CONNECTIONS: Cell<usize> = const { Cell::new(0) };
}

#[test]
fn a_cache_of_format_1_has_the_positions_of_the_databases() {
    has_the_positions(FIFTH, b"raft-sqlite cache 1\n");
}

#[test]
fn a_cache_of_format_2_has_the_positions_of_the_databases() {
    has_the_positions(SIXTH, b"raft-sqlite cache 2\n");
}

fn has_the_positions(release: &str, header: &[u8]) {
    let nodes = Nodes::unpacked(1, release, NAME);
    let states = nodes.path("1/states");
    let stored = fs::read(nodes.path("1/sqlite.cache")).unwrap();

    // A bare host has its cache beside the databases, so it finds none yet.
    let of_databases = positions(&states);
    assert_eq!(of_databases.len(), 2);
    assert!(of_databases.values().all(Option::is_some));

    let valid = revalidate(&stored, header, &states);
    fs::write(states.join("sqlite.cache"), valid).unwrap();
    CONNECTIONS.set(0);
    assert_eq!(positions(&states), of_databases);
    assert_eq!(CONNECTIONS.get(), 0, "the cache is ignored");
}

/// Opens each group that has a database, and returns its last applied entry.
fn positions(states: &Path) -> BTreeMap<u64, Option<LogId>> {
    let mut options = Options::new(NAME);
    options.on_connect = |_| {
        CONNECTIONS.set(CONNECTIONS.get() + 1);
        Ok(())
    };
    let databases = Databases::<AddPage>::new(states, options);

    let mut positions = BTreeMap::new();
    for item in fs::read_dir(states).unwrap() {
        let item = item.unwrap();
        if item.path().join("sqlite.db").exists() {
            let id = item.file_name().to_str().unwrap().parse().unwrap();
            let machine = databases.open(&GroupInfo::new(GroupId::new(id), ""));
            positions.insert(id, machine.unwrap().last_applied());
        }
    }
    positions
}

/// Gives the frames of a cache the inodes and times of the unpacked files. Otherwise none of them would count.
fn revalidate(cache: &[u8], header: &[u8], states: &Path) -> Vec<u8> {
    let mut valid = header.to_vec();
    let mut rest = cache.strip_prefix(header).unwrap();
    while let Some((length, after_length)) = rest.split_first_chunk() {
        let (body, later_frames) = after_length[4..].split_at(u32::from_le_bytes(*length) as usize);
        rest = later_frames;

        let mut body = body.to_vec();
        let group = u64::from_le_bytes(*body.first_chunk().unwrap());
        let folder = states.join(group.to_string());
        let database = folder.join("sqlite.db");
        if database.exists() {
            let metadata = [metadata_of(&folder), metadata_of(&database)].concat();
            body[8..][..metadata.len()].copy_from_slice(&metadata);
        }

        // Only format 2 leaves a WAL, whose metadata ends the frame.
        let wal = folder.join("sqlite.db-wal");
        if wal.exists() {
            let metadata = metadata_of(&wal);
            body.truncate(body.len() - metadata.len());
            body.extend(metadata);
        }

        valid.extend(length);
        valid.extend(crc32c::crc32c(&body).to_le_bytes());
        valid.extend(body);
    }
    valid
}

fn metadata_of(path: &Path) -> Vec<u8> {
    let metadata = fs::metadata(path).unwrap();
    let nanoseconds = u32::try_from(metadata.mtime_nsec()).unwrap();
    [
        metadata.ino().to_le_bytes().as_slice(),
        &metadata.len().to_le_bytes(),
        &metadata.mtime().to_le_bytes(),
        &nanoseconds.to_le_bytes(),
    ]
    .concat()
}
