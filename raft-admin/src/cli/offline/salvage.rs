//! Collects what is left of a replica from data directories that may be corrupt, for `recover`.
//!
//! No single directory may have the whole log. So the intact parts (`Remains`) of several are
//! joined: the node's own store, the stores that rebuilds have set aside, and those of other
//! members.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use raft_backends::{StoreConfig, StoreSettings};
use raft_core::FormerIncarnations;
use raft_core::host::ReplicaCopy;
use raft_core::id::GroupId;
use raft_core::internal::stores::LOST_RECORD;
use raft_core::recover::{JoinedLog, RecoverError, Remains, plan_read_only};
use raft_core::store::ReadOnlyStores;

use super::hosted;
use crate::cli::failure::{Failure, OrFail};

/// Whether the store is corrupt, or was rebuilt and has not got its data back. Does not load the
/// log into memory.
pub(crate) fn has_lost_data(store: &StoreConfig) -> Result<bool, Failure> {
    match store.open_read_only() {
        Ok(stores) => Ok(lacks_data(stores)),
        Err(error) if error.is_damage() => Ok(true),
        Err(error) => Err(Failure::of(&error)),
    }
}

/// As [`has_lost_data`], for a replica whose stores open.
pub(super) fn lacks_data(mut stores: ReadOnlyStores) -> bool {
    let has_lost_data = match stores.record::<FormerIncarnations>() {
        Ok(former) => former.is_some_and(|former| former.is_rebuilding()),
        Err(error) => error.is_damage(),
    };
    has_lost_data
        || match plan_read_only(&mut stores, None) {
            Err(RecoverError::Store(error)) => error.is_damage(),
            planned => matches!(planned, Err(RecoverError::Damaged(_))),
        }
}

/// The remains of `directory`, and then those of the stores that were set aside in it.
pub(crate) fn read_with_set_aside(
    directory: &Path,
    settings: &StoreSettings,
) -> Result<Vec<Remains>, Failure> {
    let own = read(directory, settings)?;
    let set_aside = own.set_aside().or_fail(|| cannot_read(directory))?;
    let set_aside = set_aside.iter().map(|directory| read(directory, settings));
    std::iter::once(Ok(own)).chain(set_aside).collect()
}

/// Joins the remains of a node with those of the directories `others`, which may be those of hosts.
pub(crate) fn join(
    own: Vec<Remains>,
    others: &[PathBuf],
    settings: &StoreSettings,
) -> Result<JoinedLog, Failure> {
    let cannot = || "cannot join the logs".to_owned();
    let owner = own.iter().find_map(Remains::identity);
    let owner = owner.ok_or(RecoverError::NoIdentity).or_fail(cannot)?;
    let mut remains = Vec::new();
    for directory in others {
        hosted::reject_unknown_store(directory)?;
        match settings.detect(directory) {
            Some(store) if hosted::is_of_host(&store) => {
                remains.extend(read_hosted(&store, owner.group)?.remains);
            }
            None if ReplicaCopy::is_in(directory) => {
                let copy = ReplicaCopy::open(directory)
                    .and_then(|(_, stores)| Remains::read_copy(directory, stores));
                remains.push(copy.or_fail(|| cannot_read(directory))?);
            }
            None if !directory.join("snapshots").exists() => {
                return Err(Failure::new(format!(
                    "{} holds no store: give --from a copy of a member's whole directory",
                    directory.display()
                )));
            }
            Some(_) | None => remains.extend(read_with_set_aside(directory, settings)?),
        }
    }
    JoinedLog::new(own, remains).or_fail(cannot)
}

/// One group in the directory of a host.
pub(super) struct HostedRemains {
    /// As [`read_with_set_aside`].
    pub(super) remains: Vec<Remains>,
    /// The replica's newest intact record in the catalogs of those stores.
    pub(super) record: Option<Bytes>,
}

/// As [`read_with_set_aside`], for one group of a host.
pub(super) fn read_hosted(store: &StoreConfig, group: GroupId) -> Result<HostedRemains, Failure> {
    let (own, mut record) = read_group(store, group)?;
    let set_aside = own.set_aside().or_fail(|| cannot_read(&store.directory))?;
    let mut remains = Vec::new();
    let settings = StoreSettings::of(store);
    for store in set_aside.iter().rev().filter_map(|it| settings.detect(it)) {
        let is_of_host = hosted::is_of_host(&store);
        let (earlier, its_record) = if is_of_host {
            read_group(&store, group)?
        } else {
            (read(&store.directory, &settings)?, None)
        };
        let is_of_group = earlier
            .identity()
            .map_or(is_of_host, |it| it.group == group);
        if is_of_group && own.replaces(&earlier) {
            record = record.or(its_record);
            remains.push(earlier);
        }
    }
    remains.insert(0, own);
    Ok(HostedRemains { remains, record })
}

fn read_group(store: &StoreConfig, group: GroupId) -> Result<(Remains, Option<Bytes>), Failure> {
    let host = hosted::read(store)?;
    let remains = Remains::read_group(&store.directory, &host, group);
    let remains = remains.or_fail(|| cannot_read(&store.directory))?;
    let is_replica = hosted::find_replica(&host, group).is_ok();
    let record = host
        .catalog()
        .get(&group)
        .filter(|it| is_replica && *it != LOST_RECORD);
    Ok((remains, record.cloned()))
}

fn read(directory: &Path, settings: &StoreSettings) -> Result<Remains, Failure> {
    match settings.detect(directory) {
        Some(store) => store.salvage().map_err(|error| Failure::of(&error)),
        None => Remains::read(directory, None).or_fail(|| cannot_read(directory)),
    }
}

fn cannot_read(directory: &Path) -> String {
    format!("cannot read {}", directory.display())
}
