//! The input is the segments of a host's log, in the form that `segments.rs` describes.
//!
//! The tools read it, and must foretell the opening and the rebuild. The store then takes further
//! writes.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;

use raft_core::id::GroupId;
use raft_core::recover::Remains;
use raft_core::store::{HostStore, LogBounds, SpaceUse, StoreError};
use raft_store_wal::{open_host, open_host_or_rebuild, open_host_read_only};

use super::segments::{config, contents, directory_of, files, write_more};

/// Returns whether the log was intact, and could be read and continued.
pub(crate) fn run(input: &[u8]) -> bool {
    // The log of a lone node would be adopted, and has a target of its own.
    if files(input)
        .iter()
        .any(|(_, bytes)| matches!(bytes[7], b'1'..=b'3'))
    {
        return false;
    }
    let directory = directory_of(input);
    File::create(directory.path().join("raft-format-3")).unwrap();
    check(directory.path()).unwrap_or_else(|error| {
        assert!(
            error.is_damage() || matches!(error, StoreError::Format { .. }),
            "{error}"
        );
        false
    })
}

fn check(directory: &Path) -> Result<bool, StoreError> {
    let reader = open_host_read_only(directory)?;
    let is_intact = reader.damage().is_none();
    let mut foretold: BTreeMap<GroupId, Option<LogBounds>> = BTreeMap::new();
    for group in reader.catalog().keys().copied() {
        foretold.insert(group, reader.open(group).ok().map(|it| it.bounds()));
        Remains::read_group(directory, &reader, group)?.into_stores()?;
    }
    drop(reader);

    assert_eq!(open_host(directory, &config()).is_ok(), is_intact);
    let mut host = open_host_or_rebuild(directory, &config())?;
    let mut expected = Vec::new();
    for (group, bounds) in foretold {
        let mut stores = host.open(group)?;
        assert!(bounds.is_none_or(|it| it == stores.log.bounds().unwrap()));
        // A host decodes these only when the group needs them.
        stores.has_state()?;
        let mut found = contents(&stores);
        if found.entries.is_none() {
            return Ok(false); // Its replica would not start.
        }
        write_more(&mut stores, &mut found)?;
        expected.push((group, found));
    }

    let mut space = SpaceUse::default();
    space.is_disk_full = true;
    while host.reclaim(space)? {}
    drop(host);

    let mut host = open_host(directory, &config()).unwrap();
    for (group, expected) in expected {
        assert_eq!(contents(&host.open(group).unwrap()), expected);
    }
    Ok(is_intact)
}
