//! Salvages the records and entries of a corrupt database for a rebuild or a recovery. redb cannot
//! be trusted with such a file, so this walks the B-trees through `pages`.

use std::collections::BTreeMap;
use std::path::Path;

use raft_core::id::{GroupId, LogIndex};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{StoreError, stored_entry};
use raft_storage_common::{FoundEntry, LONE_KEY, Records, SalvagedDatabase};
use redb::TableHandle;

use crate::pages::{Pages, Pair, Pointer};
use crate::tables::{ENTRIES, RECORDS};

const ENTRY_KEY_BYTES: usize = 16;

/// Reads the whole file once, and keeps the places of each key's entries.
pub(crate) fn salvage(path: &Path) -> Result<SalvagedDatabase, StoreError> {
    let pages = Pages::open(path)?;
    let mut found = SalvagedDatabase::new(Records::new());
    pages.walk(pages.table(RECORDS.name(), None)?, |pair| {
        let name = String::from_utf8_lossy(pair.key).into_owned();
        // A corrupt name may have become that of a different record.
        if pair.is_verified || !found.records.contains_key(&name) {
            found.records.insert(name.clone(), pair.value.to_vec());
        }
        if pair.is_verified {
            found.current.insert(name);
        }
    })?;

    let mut leaves: BTreeMap<GroupId, Vec<Pointer>> = BTreeMap::new();
    pages.walk(
        pages.table(ENTRIES.name(), Some(ENTRY_KEY_BYTES))?,
        |pair| {
            if let Some((key, _)) = entry_key(&pair) {
                let known = leaves.entry(key).or_default();
                if known.last() != Some(&pair.leaf) {
                    known.push(pair.leaf);
                }
            }
        },
    )?;

    found.entries = Box::new(move |key| {
        let mut entries = Vec::new();
        for leaf in leaves.get(&key).into_iter().flatten() {
            pages.walk(Some(*leaf), |pair| entries.extend(entry_of(key, &pair)))?;
        }
        Ok(entries)
    });
    Ok(found)
}

/// The stable records of a lone node.
pub(crate) fn salvage_stable(path: &Path) -> Result<StableRecords, StoreError> {
    let pages = Pages::open(path)?;
    let place = path.display().to_string();
    let name = records::stable_name(LONE_KEY);

    // The record has a checksum of its own, so it may be intact in a corrupt page.
    let mut found = None;
    pages.walk(pages.table(RECORDS.name(), None)?, |pair| {
        if pair.key == name.as_bytes()
            && (pair.is_verified || found.is_none())
            && let Ok(stable) = records::decode_stable(&place, LONE_KEY, pair.value)
        {
            found = Some(stable);
        }
    })?;

    // A crash may have torn the newest commit. redb would then open the one before.
    if found.is_none() && !pages.was_closed() {
        pages.walk(pages.table_before(RECORDS.name())?, |pair| {
            if pair.key == name.as_bytes() && pair.is_verified {
                found = records::decode_stable(&place, LONE_KEY, pair.value).ok();
            }
        })?;
    }
    records::present(&place, &name, found)
}

fn entry_key(pair: &Pair<'_>) -> Option<(GroupId, LogIndex)> {
    let key = u64::from_le_bytes(*pair.key.first_chunk()?);
    let index = u64::from_le_bytes(*pair.key.last_chunk()?);
    Some((GroupId::new(key), LogIndex::new(index)))
}

fn entry_of(key: GroupId, pair: &Pair<'_>) -> Option<FoundEntry> {
    let (_, index) = entry_key(pair).filter(|(found, _)| *found == key)?;
    let entry = stored_entry("", index, Some(pair.value)).ok()?;
    Some(match pair.is_verified {
        true => FoundEntry::Certain(entry),
        false => FoundEntry::Doubtful(entry),
    })
}
