//! Prepares a host's replica for `recover`.
//!
//! Corruption may have taken the replica's data, its catalog record, or both. This module rebuilds
//! both from what is left, here and in the directories of other members.

use std::path::PathBuf;

use bytes::Bytes;
use raft_backends::{StoreConfig, StoreSettings};
use raft_core::Identity;
use raft_core::host::StoredGroup;
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::stores::{LOST_RECORD, recovered_record, unless_corrupt};
use raft_core::recover::{JoinedLog, Remains};
use raft_core::store::ReadOnlyStores;

use super::hosted::{self, OpenReplica};
use super::salvage;
use crate::cli::failure::{Failure, OrFail};
use crate::group_ref::{Candidate, GroupRef};

/// A replica on a stopped host. The value keeps no store open.
pub(super) struct Survivor<'a> {
    store: &'a StoreConfig,
    group: GroupId,
    /// The replica's catalog record. `None` if no store in the directory has an intact one.
    record: Option<Bytes>,
    /// Only known if the replica has lost data, or was joined.
    identity: Option<Identity>,
    pub(super) has_lost_data: bool,
}

impl<'a> Survivor<'a> {
    /// Locates the replica, and changes nothing. Fails if the host has no trace of it, or if the
    /// store is corrupt but this replica is not affected.
    pub(super) fn find(store: &'a StoreConfig, group: GroupId) -> Result<Self, Failure> {
        let host = hosted::read(store)?;
        let mut survivor = Self {
            store,
            group,
            record: None,
            identity: None,
            has_lost_data: true,
        };

        if let Some(record) = host.catalog().get(&group) {
            hosted::find_replica(&host, group)?;
            survivor.record = (record != LOST_RECORD).then(|| record.clone());
            let stores = unless_corrupt(host.open(group)).map_err(|error| Failure::of(&error))?;
            survivor.has_lost_data =
                survivor.record.is_none() || stores.is_none_or(salvage::lacks_data);
        }

        if let Some(corruption) = host.damage().filter(|_| !survivor.has_lost_data) {
            return Err(Failure::new(format!(
                "{corruption}; nothing was changed. Recover a different member, or first repair this host: {}",
                hosted::REPAIR
            )));
        }

        if survivor.record.is_none() {
            survivor.read_remains()?;
        }
        if host.catalog().contains_key(&group) || survivor.identity.is_some() {
            Ok(survivor)
        } else {
            Err(hosted::no_replica(group))
        }
    }

    fn read_remains(&mut self) -> Result<Vec<Remains>, Failure> {
        let found = salvage::read_hosted(self.store, self.group)?;
        self.record = self.record.take().or(found.record);
        self.identity = found.remains.iter().find_map(Remains::identity);
        Ok(found.remains)
    }

    /// The group's name if its record has one, or else its id.
    pub(super) fn name(&self) -> GroupRef {
        let record = self.record.as_deref().unwrap_or_default();
        let stored = StoredGroup::decode(self.group, record).unwrap_or_default();
        Candidate::new(self.group.get(), &stored.label).reference()
    }

    /// The host's id, if the record has it.
    pub(super) fn node(&self) -> Option<NodeId> {
        StoredGroup::decode(self.group, self.record.as_ref()?)
            .ok()?
            .node
    }

    /// Joins what is left of the replica's log with the logs in the directories `others`. The
    /// result keeps the stores open for reading.
    pub(super) fn join(&mut self, others: &[PathBuf]) -> Result<JoinedLog, Failure> {
        salvage::join(self.read_remains()?, others, &StoreSettings::of(self.store))
    }

    /// Replaces a lost record, taking the group's label from the directories `others`, or else from
    /// `given`. The label selects the state machine, so it is never guessed or changed.
    pub(super) fn settle_label(
        &mut self,
        others: &[PathBuf],
        given: Option<&str>,
    ) -> Result<(), Failure> {
        let group = self.group;
        let mut record = self.record.clone();
        let settings = StoreSettings::of(self.store);
        for store in others.iter().filter_map(|other| settings.detect(other)) {
            if record.is_none() && hosted::is_of_host(&store) {
                record = salvage::read_hosted(&store, group)?.record;
            }
        }

        let found = record.map(|it| StoredGroup::decode(group, &it)).transpose();
        let label = match (found.map_err(|error| Failure::of(&error))?, given) {
            (Some(found), Some(given)) if found.label != given => {
                return Err(Failure::new(format!(
                    "group {group} has the label {:?}; nothing was changed. Leave --label out",
                    found.label
                )));
            }
            (Some(found), _) => found.label,
            (None, Some(given)) => given.to_owned(),
            (None, None) => {
                return Err(Failure::new(format!(
                    "the label of group {group} is intact in none of these directories; nothing was changed. Add a \
                     different host's with --from, or give the label that the group was created with by --label"
                )));
            }
        };

        if let (None, Some(identity)) = (&self.record, self.identity) {
            let record = recovered_record(identity, label);
            self.record = Some(record.or_fail(|| "cannot use the label".into())?);
        }
        Ok(())
    }

    pub(super) fn read(&self) -> Result<ReadOnlyStores, Failure> {
        let stores = hosted::read(self.store)?.open(self.group);
        stores.map_err(|error| hosted::failure(&error))
    }

    /// The replica's record. Fails if that is lost.
    pub(super) fn record(&self) -> Result<Bytes, Failure> {
        self.record.clone().ok_or_else(|| {
            Failure::new(format!(
                "this host has lost its record of group {}; nothing was changed. Recover the group without this host, and \
                 add it when the group has a leader",
                self.group
            ))
        })
    }

    pub(super) fn open(&self) -> Result<OpenReplica, Failure> {
        OpenReplica::open(self.store, self.group, self.record()?)
    }

    /// Empties a replica that cannot take the `joined` log, and joins again. No intact part of that log is deleted.
    pub(super) fn rebuild(
        &mut self,
        joined: JoinedLog,
        others: &[PathBuf],
    ) -> Result<JoinedLog, Failure> {
        drop(joined);
        hosted::rebuild_if_corrupt(self.store)?;
        let joined = self.join(others)?;
        let Some(identity) = self.identity.filter(|_| joined.needs_rebuild()) else {
            return Ok(joined);
        };
        // The store opens, so only this replica is corrupt. Copy the joined log aside before
        // erasing it. The next join finds that copy, even after a crash.
        let cannot = || {
            format!(
                "cannot set the corrupt replica of group {} aside",
                identity.group
            )
        };
        let mut copy = self.place_for_copy().open().or_fail(cannot)?;
        joined.copy_to(&mut copy).or_fail(cannot)?;
        drop((copy, joined));
        let mut host = self.store.open_host().or_fail(cannot)?;
        OpenReplica::erase(host.as_mut(), identity).or_fail(cannot)?;
        drop(host);
        self.join(others)
    }

    fn place_for_copy(&self) -> StoreConfig {
        let path = |number: u64| {
            self.store
                .directory
                .join(format!("damaged-group-{}-{number}", self.group))
        };
        let mut number = 1;
        while path(number).exists() {
            number += 1;
        }
        StoreSettings::of(self.store).named(self.store.name(), path(number))
    }
}
