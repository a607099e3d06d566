//! The first step of every recovery: reads and verifies the contents of a node's stores, and
//! changes nothing.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::error::RecoverError;
use super::open_jump::before_open_jump;
use crate::config::Config;
use crate::consensus::Recovery;
use crate::entry::{Entry, Payload};
use crate::hard_state::{HardState, Identity};
use crate::id::{ChainLink, LogId, LogIndex};
use crate::membership::Membership;
use crate::restoration::Restoration;
use crate::snapshot::SnapshotMeta;
use crate::store::walk::{check_last, continued, for_each_entry};
use crate::store::{
    LogBounds, LogReader, MigrationMarker, ReadOnlyStores, SnapshotStore, StableRecord, StoreError,
    Stores,
};
use crate::time::ClusterTime;

/// The contents of a node's stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    /// The owner of the stores.
    pub identity: Identity,
    /// Term and vote.
    pub hard_state: HardState,
    /// The last entry of the newest snapshot.
    pub snapshot: Option<LogId>,
    /// The index through which everything is known to be committed, because a snapshot contains it
    /// or a later entry says so.
    pub committed: LogIndex,
    /// The last purged entry. The log begins after it.
    pub purged: ChainLink,
    /// The last entry, or that of the snapshot if the log ends before it. If the restore of a
    /// backup ends with an entry that skips the log ahead (a *jump*), and this node has not applied
    /// it, then that entry and the later ones do not count: a recovery removes them.
    pub last: ChainLink,
    /// The group's time at the last entry.
    pub time: ClusterTime,
    /// The membership in force.
    pub membership: Membership,
    /// The entry with that membership.
    pub membership_at: LogId,
    /// The entries that are not known to be committed.
    pub uncertain: Uncertain,
}

/// Entries that are not known to be committed. A majority may have them, or no other node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uncertain {
    /// The number of commands among them.
    pub commands: u64,
    /// The number of memberships among them.
    pub memberships: u64,
    /// The size of their records, in bytes.
    pub bytes: u64,
}

impl Found {
    /// The indexes of the entries that are not known to be committed.
    pub fn uncertain_range(&self) -> Range<LogIndex> {
        self.committed.next()..self.last.id.index.next()
    }
}

/// Reads and verifies everything.
pub(super) fn survey(stores: &Stores) -> Result<Found, RecoverError> {
    let stable = stores.stable.as_ref();
    MigrationMarker::check(stable)?;
    let (hard_state, identity) = (HardState::load(stable)?, Identity::load(stable)?);
    let (bounds, mut reader) = (stores.log.bounds()?, stores.log.reader()?);
    let snapshots = stores.snapshots.as_ref();
    look(hard_state, identity, bounds, reader.as_mut(), snapshots)
}

/// The same for stores that were opened for reading only.
pub(super) fn survey_read_only(stores: &mut ReadOnlyStores) -> Result<Found, RecoverError> {
    let relocation = stores.record::<MigrationMarker>()?;
    relocation.map_or(Ok(()), MigrationMarker::permit)?;
    let (hard_state, identity, bounds) = (stores.record()?, stores.record()?, stores.bounds());
    let (reader, snapshots) = stores.parts();
    look(hard_state, identity, bounds, reader, snapshots)
}

fn look(
    hard_state: Option<HardState>,
    identity: Option<Identity>,
    bounds: LogBounds,
    reader: &mut dyn LogReader,
    snapshots: &dyn SnapshotStore,
) -> Result<Found, RecoverError> {
    let list = snapshots.list()?;
    let is_empty = list.is_empty() && hard_state.is_none() && bounds.last == ChainLink::ORIGIN;
    let identity = match identity {
        _ if is_empty => return Err(RecoverError::Empty),
        Some(identity) => identity,
        None => return Err(RecoverError::NoIdentity),
    };
    let hard_state = hard_state.unwrap_or_default();

    let base = base(snapshots, list, bounds.purged.id)?;
    let bounds = match &base {
        Some(base) => continued(bounds, reader, base.header.last)?,
        None => bounds,
    };
    let header = base.as_ref().map(|base| &base.header);
    let bounds = before_open_jump(bounds, reader, base.as_ref().map(SnapshotMeta::id))?;

    let recovery = Recovery::new(&Config::default(), hard_state, base.clone(), bounds.purged)?;
    let mut scan = Scan {
        recovery,
        committed: header.map_or(LogIndex::ZERO, |header| header.last.id.index),
        time: header.map_or(ClusterTime::ZERO, |header| header.time),
        membership: header.map(|header| (header.membership_at, (*header.membership).clone())),
        uncertain: VecDeque::new(),
    };
    for_each_entry(reader, bounds.range(), |entry| scan.see(entry))?;
    check_last(&bounds, scan.recovery.last())?;

    let Some((membership_at, membership)) = scan.membership else {
        return Err(RecoverError::NoMembership(identity.node));
    };
    Ok(Found {
        identity,
        hard_state,
        snapshot: base.as_ref().map(SnapshotMeta::id),
        purged: bounds.purged,
        last: bounds.last,
        time: scan.time,
        membership,
        membership_at,
        committed: scan.committed,
        uncertain: scan
            .uncertain
            .iter()
            .fold(Uncertain::default(), Uncertain::with),
    })
}

/// The newest intact snapshot that the log continues, as when a node starts.
fn base(
    snapshots: &dyn SnapshotStore,
    list: Vec<SnapshotMeta>,
    purged: LogId,
) -> Result<Option<SnapshotMeta>, RecoverError> {
    let mut corruption = None;
    let reaches = |meta: &SnapshotMeta| meta.id().index >= purged.index;
    for meta in list.into_iter().filter(reaches) {
        match verify(snapshots, &meta) {
            Ok(()) => return Ok(Some(meta)),
            Err(error) if error.is_damage() => drop(corruption.get_or_insert(error)),
            Err(error) => return Err(error.into()),
        }
    }
    match corruption {
        Some(error) if purged != LogId::ORIGIN => Err(error.into()),
        _ => Ok(None),
    }
}

/// Reads a snapshot to its end, which verifies it.
pub(super) fn verify(snapshots: &dyn SnapshotStore, meta: &SnapshotMeta) -> Result<(), StoreError> {
    let (_, mut data) = snapshots.open(meta.id())?;
    let read = io::copy(&mut data, &mut io::sink());
    read.map(drop)
        .map_err(|error| StoreError::damaged("snapshots", meta.to_string(), &error))
}

/// The state of one pass over the log.
struct Scan {
    recovery: Recovery,
    committed: LogIndex,
    time: ClusterTime,
    membership: Option<(LogId, Membership)>,
    /// One item for each entry that is not known to be committed.
    uncertain: VecDeque<Uncertain>,
}

impl Uncertain {
    fn with(self, more: &Self) -> Self {
        Self {
            commands: self.commands + more.commands,
            memberships: self.memberships + more.memberships,
            bytes: self.bytes + more.bytes,
        }
    }
}

impl Scan {
    fn see(&mut self, entry: Entry) -> Result<(), RecoverError> {
        let mut uncertain = Uncertain {
            bytes: entry.record_bytes() as u64,
            ..Uncertain::default()
        };
        match entry.payload() {
            Payload::Command(_) => uncertain.commands = 1,
            Payload::Restoration { part, .. } if matches!(**part, Restoration::End { .. }) => {
                uncertain.commands = 1;
            }
            Payload::Membership { membership, .. } => {
                uncertain.memberships = 1;
                let known = self.membership.as_ref().map(|(at, _)| at.index);
                if known.is_none_or(|at| at < entry.index()) {
                    self.membership = Some((entry.id(), (**membership).clone()));
                }
            }
            Payload::Blank | Payload::Restoration { .. } => {}
        }

        if entry.index() > self.committed {
            self.uncertain.push_back(uncertain);
        }
        // `entry.committed()` is always before the entry itself.
        while self.committed < entry.committed() && self.uncertain.pop_front().is_some() {
            self.committed = self.committed.next();
        }

        self.time = entry.time();
        Ok(self.recovery.replay(entry)?)
    }
}
