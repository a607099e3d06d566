//! The records of the directory. The order of their fields and variants is part of the stored
//! format.
//!
//! A *census* is the phase in which every host reports its groups to a new, rebuilt or recovered
//! directory. The `cluster` module defines the other terms.

use std::collections::BTreeMap;
use std::ops::Bound;

use raft_core::id::{FoundingId, GroupId};
use raft_core::internal::cluster::ReplicaView;
use serde::{Deserialize, Serialize};

use super::restores::{Holder, Lineage, RestoreTable};
use crate::api::directory::{GroupRecord, HostRecord, HostState, RecordState};
use crate::api::restore::Subject;
use crate::group_name::{ids_of, is_name_of};

/// The directory's replicated data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DirectoryData {
    /// The directory's own recovery epoch at the start of the last census. `None` before the first
    /// census.
    pub(crate) census_epoch: Option<u64>,
    /// Whether that census has finished. Until then, a group without a record may still exist.
    pub(crate) is_complete: bool,
    pub(crate) hosts: BTreeMap<u64, HostEntry>,
    pub(crate) groups: BTreeMap<u64, GroupEntry>,
    /// Whether `Command::Upgrade` was applied, so that commands of format 2 are always admitted.
    pub(crate) is_upgraded: bool,
    pub(crate) restores: RestoreTable,
}

/// The settings of a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Profile {
    pub(crate) address: String,
    pub(crate) url: Option<String>,
    pub(crate) zone: String,
    pub(crate) weight: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HostEntry {
    /// The effective settings. An operator may have overridden the host's own.
    pub(crate) profile: Profile,
    /// The settings that the host itself last registered. `None` if it never has, in which case it
    /// may be running without a directory.
    pub(crate) stated: Option<Profile>,
    pub(crate) state: HostState,
    /// Whether the host's removal also moves its replicas of pinned groups.
    pub(crate) moves_pinned: bool,
    /// Counts operator changes and retirements. Among the copies of former directories, the record
    /// with the highest count is the latest.
    pub(crate) decisions: u64,
    /// Whether the host has reported its groups since the census began, or since it joined.
    pub(crate) has_reported: bool,
    /// Whether the census is waiting for that report.
    pub(crate) is_awaited: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GroupEntry {
    pub(crate) label: String,
    /// Whether the label is the group's name.
    pub(crate) is_named: bool,
    /// Whether the caller has chosen the id, so that a failed creation cannot be retried under a
    /// different one.
    pub(crate) has_given_id: bool,
    /// Whether the record is based only on a host's catalog. Set only during a census.
    pub(crate) is_tentative: bool,
    pub(crate) phase: Phase,
    /// The number of voters that placement maintains. `None` if the group is pinned: an operator
    /// chooses its members.
    pub(crate) replicas: Option<u8>,
    /// The bootstrap id, which tells apart groups with the same id. `None` until it is reported.
    pub(crate) bootstrap: Option<FoundingId>,
    pub(crate) members: Members,
    /// The hosts whose replica differs from the record, and how. Each host maintains its own note.
    pub(crate) notes: BTreeMap<u64, Note>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// No caller has been given the group yet.
    Creating,
    Live,
    /// The creation was abandoned, so no caller ever gets the group.
    Abandoned,
    /// An operator or a single member says that the group is gone. A report from any leader of the
    /// group revives it.
    Forgotten,
    /// The group has committed its destruction.
    Destroyed,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Members {
    pub(crate) voters: Vec<u64>,
    pub(crate) learners: Vec<u64>,
    /// The committed entry that has this membership. Zero unless a leader has reported it.
    pub(crate) as_of: Position,
}

/// A position in a group's log. A recovery may reuse indexes, so the epoch is compared first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) epoch: u64,
    pub(crate) index: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Note {
    /// The host is a member, and has no replica.
    Missing,
    /// The host is a member, and has no replica because one member has destroyed the group without
    /// a quorum.
    DestroyedAlone,
    /// The host has a replica with a different bootstrap id.
    Rival,
}

impl DirectoryData {
    /// The groups that claim a name, the oldest first. Outside a census there is at most one.
    pub(crate) fn claims<'a>(
        &'a self,
        name: &str,
    ) -> impl DoubleEndedIterator<Item = (u64, &'a GroupEntry)> {
        let in_range = self.groups.range(ids_of(name)).map(|(id, it)| (*id, it));
        in_range.filter(move |(_, it)| it.claims_name() && it.label == name)
    }

    /// The group that callers get for a name.
    pub(crate) fn named(&self, name: &str) -> Option<(u64, &GroupEntry)> {
        if self.is_name_reserved(name) {
            return None;
        }

        // A tentative record is based only on a host's catalog, and may describe an abandoned
        // creation.
        self.claims(name)
            .rfind(|(_, it)| it.phase == Phase::Live && !it.is_tentative)
    }

    /// Whether a restore has reserved this name, so that clients must not get its group.
    pub(crate) fn is_name_reserved(&self, name: &str) -> bool {
        self.restores.has_reservations()
            && self.restores.is_reserved(&Subject::Name(name.to_owned()))
    }

    /// Whether a restore has reserved the group with this id, so that clients must not get it.
    pub(crate) fn is_group_reserved(&self, id: u64) -> bool {
        if !self.restores.has_reservations() {
            return false;
        }

        let label = self.groups.get(&id).map_or("", |it| &it.label);
        self.restores.is_reserved(&Subject::of(id, label))
    }

    /// The group that has a name or an id, whether it is reserved or not.
    pub(crate) fn holder(&self, subject: &Subject) -> Option<Holder> {
        let (id, entry) = match subject {
            Subject::Name(name) => self.claims(name).next_back()?,
            Subject::Id(id) => (*id, self.groups.get(id).filter(|it| it.exists())?),
        };
        Some(Holder {
            lineage: entry.lineage(id),
            is_live: entry.phase == Phase::Live,
        })
    }

    /// The id for the next creation of a name. It is greater than all earlier ones, so a census can
    /// tell which creation is the latest.
    pub(crate) fn next_id(&self, name: &str) -> Option<u64> {
        let ids = ids_of(name);
        let last = self.groups.range(ids.clone()).next_back();
        let next = last.map_or(*ids.start(), |(id, _)| id + 1);
        ids.contains(&next).then_some(next)
    }

    pub(crate) fn groups_after(
        &self,
        after: Option<u64>,
    ) -> impl Iterator<Item = (u64, &GroupEntry)> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.groups
            .range((from, Bound::Unbounded))
            .map(|(id, it)| (*id, it))
    }

    pub(crate) fn record(&self, group: u64) -> Option<GroupRecord> {
        let entry = self.groups.get(&group)?;
        Some(GroupRecord {
            is_restoring: entry.exists() && self.is_group_reserved(group),
            last_restore: self.restores.last_restore(entry.lineage(group)),
            ..entry.record(group)
        })
    }

    pub(crate) fn is_active(&self, host: u64) -> bool {
        self.hosts
            .get(&host)
            .is_some_and(|it| it.state == HostState::Active)
    }

    pub(crate) fn is_retired(&self, host: u64) -> bool {
        self.hosts
            .get(&host)
            .is_some_and(|it| it.state == HostState::Retired)
    }

    /// Whether any group has this host as a member.
    pub(crate) fn is_in_use(&self, host: u64) -> bool {
        self.groups
            .values()
            .any(|it| it.exists() && it.members.contains(host))
    }

    /// The hosts that the census waits for.
    pub(crate) fn awaited(&self) -> Vec<u64> {
        let awaited = self.hosts.iter().filter(|(_, it)| it.is_awaited);
        awaited.map(|(id, _)| *id).collect()
    }
}

impl HostEntry {
    pub(crate) fn record(&self, id: u64, is_heard: bool) -> HostRecord {
        HostRecord {
            id,
            address: self.profile.address.clone(),
            url: self.profile.url.clone(),
            zone: self.profile.zone.clone(),
            weight: self.profile.weight,
            state: self.state,
            moves_pinned: self.moves_pinned,
            is_silent: !is_heard && self.state != HostState::Retired,
        }
    }
}

impl GroupEntry {
    /// A pinned group without members.
    pub(crate) fn new(id: u64, label: &str, phase: Phase) -> Self {
        Self {
            label: label.to_owned(),
            is_named: is_name_of(GroupId::new(id), label),
            has_given_id: false,
            is_tentative: false,
            phase,
            replicas: None,
            bootstrap: None,
            members: Members::default(),
            notes: BTreeMap::new(),
        }
    }

    /// Builds a tentative record from a replica. A named group is placed on at least `replicas`
    /// hosts, and any other is pinned.
    pub(crate) fn of_replica(view: &ReplicaView, replicas: u8) -> Self {
        let mut entry = Self::new(view.info.id.get(), &view.info.label, Phase::Live);
        entry.is_tentative = true;
        entry.members = Members::of(view);
        let voters = u8::try_from(entry.members.voters.len()).unwrap_or(u8::MAX);
        entry.replicas = entry.is_named.then_some(replicas.max(voters));
        entry
    }

    pub(crate) fn exists(&self) -> bool {
        matches!(self.phase, Phase::Creating | Phase::Live)
    }

    /// Whether the id can never be used again. A forgotten group's id stays free, so that its
    /// backup can be restored.
    pub(crate) fn is_id_spent(&self) -> bool {
        matches!(self.phase, Phase::Abandoned | Phase::Destroyed)
    }

    pub(crate) fn claims_name(&self) -> bool {
        self.is_named && self.exists()
    }

    /// Whether a replica or tombstone with this bootstrap id is known to belong to a different
    /// group.
    pub(crate) fn differs_from(&self, bootstrap: Option<FoundingId>) -> bool {
        self.bootstrap
            .zip(bootstrap)
            .is_some_and(|(own, other)| own != other)
    }

    /// Whether a different group has the same id or the same name.
    pub(crate) fn has_conflict(&self, id: u64) -> bool {
        let has_lost_name = !self.is_named && is_name_of(GroupId::new(id), &self.label);
        has_lost_name || self.rivals().next().is_some()
    }

    /// The hosts that have a replica with this id and a different bootstrap id.
    pub(crate) fn rivals(&self) -> impl Iterator<Item = u64> {
        self.notes
            .iter()
            .filter(|(_, note)| **note == Note::Rival)
            .map(|(host, _)| *host)
    }

    /// Whether one member has destroyed this live group without a quorum, and no voter is left that could overrule it.
    pub(crate) fn is_destroyed_alone(&self) -> bool {
        self.phase == Phase::Live
            && self
                .notes
                .values()
                .any(|note| *note == Note::DestroyedAlone)
            && self
                .members
                .voters
                .iter()
                .all(|voter| self.notes.contains_key(voter))
            && self.rivals().next().is_none()
    }

    fn lineage(&self, id: u64) -> Lineage {
        Lineage {
            id,
            bootstrap: self.bootstrap,
        }
    }

    /// The record without the fields about restores, which [`DirectoryData::record`] adds.
    pub(crate) fn record(&self, id: u64) -> GroupRecord {
        GroupRecord {
            id,
            name: self.is_named.then(|| self.label.clone()),
            label: self.label.clone(),
            state: match self.phase {
                Phase::Creating => RecordState::Creating,
                Phase::Live => RecordState::Live,
                Phase::Abandoned | Phase::Forgotten | Phase::Destroyed => RecordState::Destroyed,
            },
            is_id_spent: self.is_id_spent(),
            bootstrap_id: self.bootstrap.map(|it| it.to_string()),
            replicas: self.replicas,
            voters: self.members.voters.clone(),
            learners: self.members.learners.clone(),
            missing: self
                .members
                .all()
                .filter(|it| self.notes.contains_key(it))
                .collect(),
            is_restoring: false,
            last_restore: None,
        }
    }
}

impl Members {
    /// The latest members that a replica knows, without a position.
    pub(crate) fn of(view: &ReplicaView) -> Self {
        let mut members = Self::default();
        let Some(membership) = &view.membership else {
            return members;
        };
        for id in membership.members().keys() {
            match membership.voters().contains(id) {
                true => members.voters.push(id.get()),
                false => members.learners.push(id.get()),
            }
        }
        members
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = u64> {
        self.voters.iter().chain(&self.learners).copied()
    }

    pub(crate) fn contains(&self, host: u64) -> bool {
        self.all().any(|it| it == host)
    }
}
