//! Resolves `--group` to a group id, using the catalog of a stopped host, where no cluster
//! directory can be asked.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use raft_backends::{StoreConfig, StoreSettings};
use raft_core::host::StoredGroup;
use raft_core::id::GroupId;
use raft_core::internal::stores::LOST_RECORD;
use raft_core::recover::Remains;
use raft_core::store::ReadOnlyHostStore;

use super::hosted;
use crate::cli::bulk::some_of;
use crate::cli::failure::{Failure, OrFail as _};
use crate::group_ref::{Candidate, GroupRef};

/// The id of the group that `group` refers to. A rebuild may have lost the group, so this also
/// searches the stores that were set aside.
pub(super) fn find(store: &StoreConfig, group: &GroupRef) -> Result<GroupId, Failure> {
    let mut found = select(&hosted::read(store)?, group);
    let is_settled = match group.id() {
        Some(id) => found.contains(&id),
        None => !found.is_empty(),
    };

    if !is_settled {
        let settings = StoreSettings::of(store);
        for earlier in set_aside(&store.directory)?
            .iter()
            .filter_map(|directory| settings.detect(directory))
        {
            if hosted::is_of_host(&earlier) {
                found.extend(select(&hosted::read(&earlier)?, group));
            }
        }
    }

    match group.id() {
        // The store of a node that the host has adopted has no catalog, so the caller may still find the id.
        Some(id) if found.contains(&id) || found.is_empty() => Ok(GroupId::new(id)),
        Some(_) | None => only_one(&found, group),
    }
}

/// The ids in the host's catalog that `group` refers to.
fn select(host: &ReadOnlyHostStore, group: &GroupRef) -> BTreeSet<u64> {
    // A lost record has no label, but its id still shows whether it belongs to the name.
    let lost = host
        .catalog()
        .iter()
        .filter(|(_, record)| *record == LOST_RECORD)
        .filter_map(|(id, _)| Some(Candidate::new(id.get(), group.name()?)));

    let labels = labels(host);
    let stored = labels.iter().map(|(id, label)| Candidate::new(*id, label));
    group.select(stored.chain(lost))
}

/// The id and the label of each group in the catalog. The label is empty for a tombstone, and for a lost or corrupt record.
pub(super) fn labels(host: &ReadOnlyHostStore) -> Vec<(u64, String)> {
    host.catalog()
        .iter()
        .map(|(id, record)| {
            let stored = StoredGroup::decode(*id, record).unwrap_or_default();
            (id.get(), stored.label)
        })
        .collect()
}

/// Fails unless exactly one id was `found` for `group`.
pub(super) fn only_one(found: &BTreeSet<u64>, group: &GroupRef) -> Result<GroupId, Failure> {
    match Vec::from_iter(found).as_slice() {
        [] => Err(hosted::no_replica(group)),
        [id] => Ok(GroupId::new(**id)),
        several => Err(Failure::new(format!(
            "several groups of this host have had the name {group}: give one of the ids {} to --group",
            some_of(several)
        ))),
    }
}

fn set_aside(directory: &Path) -> Result<Vec<PathBuf>, Failure> {
    let cannot = || format!("cannot read {}", directory.display());
    let mut paths = Vec::new();
    for entry in directory.read_dir().or_fail(cannot)? {
        let path = entry.or_fail(cannot)?.path();
        if Remains::is_set_aside(&path) {
            paths.push(path);
        }
    }
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_of_several_replicas_selects_none() {
        let name = GroupRef::Name("acme".into());
        let failure = only_one(&BTreeSet::from([8, 9]), &name).unwrap_err();
        assert!(failure.to_string().contains("the ids 8, 9"), "{failure}");
    }
}
