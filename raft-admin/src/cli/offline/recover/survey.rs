//! A *survey* records the state of every replica on a stopped host.
//!
//! The surviving hosts are stopped during a recovery, and cannot ask each other. So the operator
//! copies these files between them, and all decide on the same facts.

use std::collections::BTreeMap;

use raft_backends::StoreConfig;
use raft_core::FormerIncarnations;
use raft_core::host::{StoredGroup, StoredState};
use raft_core::id::{GroupId, NodeId, RecoveryEpoch};
use raft_core::internal::stores::LOST_RECORD;
use raft_core::membership::Membership;
use raft_core::recover::{Found, RecoverError, plan_read_only};
use raft_core::store::{ProtectiveStop, ReadOnlyHostStore};
use serde::{Deserialize, Serialize};

use crate::backup::document::Document;
use crate::cli::failure::Failure;
use crate::cli::offline::hosted;
use crate::cli::terminal::progress;
use crate::group_ref::Candidate;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Survey {
    pub(super) host: NodeId,
    pub(super) groups: BTreeMap<u64, Surveyed>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Surveyed {
    pub(super) label: String,
    pub(super) state: ReplicaState,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ReplicaState {
    Intact(Box<Intact>),
    /// The replica has not received the group's data yet.
    Empty,
    /// The replica may have entries that no other one has, but only an operator can judge that. The
    /// text says why.
    Unusable(String),
    Destroyed,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Intact {
    pub(super) found: Found,
    /// A random epoch that is later than everything that this replica has seen.
    pub(super) next_epoch: RecoveryEpoch,
}

impl Document for Survey {
    const KIND: &'static str = "survey of a host";
    const FORMAT: u64 = 1;
}

impl Survey {
    /// Opens the store once, verifies every replica, and changes nothing.
    pub(super) fn take(store: &StoreConfig) -> Result<Self, Failure> {
        let stored = hosted::read(store)?;
        if let Some(corruption) = stored.damage() {
            return Err(hosted::failure(corruption));
        }

        let mut records = Vec::new();
        for (group, bytes) in stored.catalog() {
            let record = StoredGroup::decode(*group, bytes).map_err(|it| hosted::failure(&it))?;
            records.push((*group, record, bytes == LOST_RECORD));
        }
        let Some(host) = records.iter().find_map(|(_, record, _)| record.node) else {
            return Err(Failure::new(format!(
                "{} has no replicas: name its host in --lost on the other hosts",
                store.directory.display()
            )));
        };

        let bar = progress("reading the replicas", records.len() as u64);
        let mut groups = BTreeMap::new();
        for (group, record, is_record_lost) in bar.wrap_iter(records.into_iter()) {
            let state = match record.state {
                _ if is_record_lost => ReplicaState::Unusable("its record is lost".into()),
                StoredState::Replica => match examine(&stored, group, host) {
                    Ok(state) => state,
                    Err(RecoverError::Empty | RecoverError::NoMembership(_)) => ReplicaState::Empty,
                    Err(error) => ReplicaState::Unusable(error.to_string()),
                },
                StoredState::Destroyed => ReplicaState::Destroyed,
                _ => continue,
            };
            let label = record.label;
            groups.insert(group.get(), Surveyed { label, state });
        }
        bar.finish_and_clear();
        Ok(Self { host, groups })
    }

    /// The groups that have a replica on the host.
    pub(super) fn candidates(&self) -> impl Iterator<Item = Candidate<'_>> {
        let existing = self
            .groups
            .iter()
            .filter(|(_, it)| !matches!(it.state, ReplicaState::Destroyed));
        existing.map(|(id, it)| Candidate::new(*id, &it.label))
    }

    /// The contents of the intact replicas.
    pub(super) fn replicas(&self) -> impl Iterator<Item = &Found> {
        let intact = self.groups.values().filter_map(|it| it.state.intact());
        intact.map(|it| &it.found)
    }

    /// The contents of one replica, if it is intact.
    pub(super) fn found(&self, group: u64) -> Option<&Found> {
        Some(&self.groups.get(&group)?.state.intact()?.found)
    }
}

impl ReplicaState {
    pub(super) fn intact(&self) -> Option<&Intact> {
        match self {
            Self::Intact(intact) => Some(intact),
            Self::Empty | Self::Unusable(_) | Self::Destroyed => None,
        }
    }
}

fn examine(
    stored: &ReadOnlyHostStore,
    group: GroupId,
    host: NodeId,
) -> Result<ReplicaState, RecoverError> {
    let mut stores = stored.open(group)?;
    let former = stores.record::<FormerIncarnations>()?;
    if former.is_some_and(|it| it.is_rebuilding()) {
        return Ok(ReplicaState::Unusable("it has lost data".into()));
    }
    if stores
        .record::<ProtectiveStop>()?
        .is_some_and(|it| !it.is_settled)
    {
        return Ok(ReplicaState::Unusable(
            "it has stopped to protect its data".into(),
        ));
    }
    // Pass a placeholder membership, because the default one needs the host's address, which a
    // replica that is not a member lacks.
    let alone = Membership::of_voters([(host, "unused")]).expect("one voter has an address");
    let plan = plan_read_only(&mut stores, alone)?;
    Ok(ReplicaState::Intact(Box::new(Intact {
        found: plan.found,
        next_epoch: plan.epoch,
    })))
}
