//! Recovers a log when no single member has an intact one: joins the intact parts of several
//! directories.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::{fmt, io};

use super::chain::{Candidates, Chain, name};
use super::error::RecoverError;
use super::remains::{Remains, view};
use super::snapshots::Snapshots;
use super::strays::fill_gaps;
use super::survey::verify;
use crate::checkpoint::stub::Stub;
use crate::entry::Entry;
use crate::hard_state::{HardState, Identity};
use crate::id::{ChainLink, Incarnation, LogIndex, NodeId, Term};
use crate::snapshot::SnapshotMeta;
use crate::store::rng::entropy;
use crate::store::support::paths::place;
use crate::store::walk::for_each_entry;
use crate::store::{
    MigrationMarker, ReadOnlyStores, SnapshotStore, StableRecord, StoreError, Stores,
};

/// The newest intact snapshot of several directories, and the entries after it that are intact in
/// any of them. The log ends before the first entry that is intact nowhere. Its `Display` text is a
/// human-readable report.
#[derive(Debug)]
pub struct JoinedLog {
    /// The node that gets the log.
    identity: Identity,
    /// The greatest term that was found.
    term: Term,
    /// The snapshot, and its directory.
    snapshot: Option<(SnapshotMeta, Snapshots)>,
    /// Whether the snapshot is a placeholder: it records only a position, and the data exists only
    /// in the node's state machine.
    is_placeholder: bool,
    /// The snapshots of the node that gets the log.
    own_snapshots: Snapshots,
    needs_rebuild: bool,
    /// The joined entries, up to the first gap.
    chain: Chain,
    /// The gaps that no directory could fill.
    missing: Vec<Range<LogIndex>>,
    /// The number of intact entries after the first missing one.
    unusable: usize,
    /// The nodes that have lost data.
    new_disks: BTreeSet<NodeId>,
    /// A line of the report for each directory.
    sources: Vec<String>,
}

/// The number of entries per fsync when the joined log is written.
const BATCH_ENTRIES: usize = 256;
/// The report names no more gaps than this.
const GAPS_SHOWN: usize = 10;

impl JoinedLog {
    /// Joins directories into a log for one node. `own` are that node's directory, and then the
    /// stores that were [set aside](Remains::set_aside) in it. `others` are those of other members.
    /// Directories of an earlier recovery epoch are left out. Changes nothing.
    ///
    /// # Errors
    /// [`RecoverError::NoIdentity`] if none of `own` names its node, [`RecoverError::NotJoinable`]
    /// if the directories do not belong together, [`RecoverError::Store`].
    pub fn new(own: Vec<Remains>, others: Vec<Remains>) -> Result<Self, RecoverError> {
        let owner = own.iter().find_map(|remains| remains.records.identity);
        let (Some(owner), Some(first)) = (owner, own.first()) else {
            return Err(RecoverError::NoIdentity);
        };

        let own_snapshots = first.snapshots.clone();
        let is_corrupt = first.is_corrupt;
        let (directory, own_purged) = (place(&first.directory), first.records.bounds.purged);
        let owned: Vec<PathBuf> = own
            .iter()
            .map(|remains| remains.snapshots.directory.clone())
            .collect();

        let mut all: Vec<Remains> = own.into_iter().chain(others).collect();
        let identity = latest_epoch(owner, &all)?;
        let is_current = |remains: &Remains| {
            let found = remains.records.identity;
            found.is_none_or(|found| found.epoch == identity.epoch)
        };
        let sources = all
            .iter()
            .map(|remains| describe(remains, is_current(remains)))
            .collect();
        let lost = all.iter().filter(|remains| remains.has_lost_data());
        let lost = lost.filter_map(|remains| Some(remains.records.identity?.node));
        let new_disks = lost.collect();
        all.retain(is_current);

        let snapshots = list_snapshots(&all)?;
        let mut ends: Vec<ChainLink> = snapshots.iter().map(|(meta, _)| meta.header.last).collect();
        let snapshot = first_usable(snapshots, &owned)?;
        let is_placeholder = snapshot.as_ref().map_or(Ok(false), is_placeholder)?;
        let base = snapshot.as_ref().map(|(meta, _)| meta.header.last);
        let base = base.unwrap_or(ChainLink::ORIGIN);

        let (mut candidates, mut term) = (Candidates::default(), Term::ZERO);
        let with_strays: Vec<PathBuf> = all.iter().filter_map(Remains::with_strays).collect();
        for remains in all {
            ends.push(remains.records.bounds.last);
            term = term.max(remains.records.hard_state.unwrap_or_default().term);
            add_entries(&mut candidates, remains)?;
        }
        let mut chain = candidates.chain(directory, base, ends);
        fill_gaps(&mut chain, &with_strays)?;

        Ok(Self {
            identity,
            term: term.max(chain.bounds.last.id.term),
            snapshot,
            is_placeholder,
            own_snapshots,
            needs_rebuild: is_corrupt || own_purged.id.index > base.id.index,
            missing: chain.gaps(),
            unusable: chain.end_at_first_gap(),
            chain,
            new_disks,
            sources,
        })
    }

    /// The entries that are known to have existed, and are intact in none of the directories. The
    /// first of them ends the log.
    pub fn missing(&self) -> &[Range<LogIndex>] {
        &self.missing
    }

    /// The nodes that [have lost data](Remains::has_lost_data), for
    /// [`RecoveryPlan::with_new_disks`](super::RecoveryPlan::with_new_disks).
    pub fn new_disks(&self) -> impl Iterator<Item = NodeId> {
        self.new_disks.iter().copied()
    }

    /// Whether the node's store is too corrupt to take the log. Then rebuild the store, which moves
    /// its files aside, and join again.
    pub fn needs_rebuild(&self) -> bool {
        self.needs_rebuild
    }

    /// The stores as they will be after [`JoinedLog::write_to`], for
    /// [`plan_read_only`](super::plan_read_only).
    ///
    /// # Errors
    /// [`RecoverError::NoBeginning`], [`RecoverError::Store`].
    pub fn preview(&self) -> Result<ReadOnlyStores, RecoverError> {
        self.check_beginning()?;
        let snapshots = self.snapshot.as_ref().map(|(_, directory)| directory);
        let snapshots = snapshots.unwrap_or(&self.own_snapshots);
        let (identity, hard_state) = (Some(self.identity), Some(self.hard_state()));
        Ok(view(self.chain.clone(), identity, hard_state, snapshots)?)
    }

    /// Closes the store of the host that gets the log, so that it can be opened for
    /// [`JoinedLog::write_to`]. Call [`JoinedLog::preview`] and [`JoinedLog::copy_to`] before,
    /// because they may read its snapshots. A lone node's store is never kept open.
    pub fn close_own_store(&mut self) {
        self.own_snapshots = Snapshots::of_files(self.own_snapshots.directory.clone());
        if let Some((_, from)) = &mut self.snapshot
            && from.directory == self.own_snapshots.directory
        {
            *from = self.own_snapshots.clone();
        }
    }

    /// Writes the node's identity, the snapshot and the log to empty stores, durably. This
    /// temporary copy preserves them while a hosted replica that [needs a
    /// rebuild](Self::needs_rebuild) is erased. Never start a node on the copy: it lacks the vote.
    ///
    /// # Errors
    /// [`RecoverError::NotEmpty`], [`RecoverError::NoBeginning`], [`RecoverError::Store`].
    pub fn copy_to(&self, stores: &mut Stores) -> Result<(), RecoverError> {
        self.check_beginning()?;
        if stores.has_state()? {
            return Err(RecoverError::NotEmpty(self.identity.node));
        }
        self.identity.save(stores.stable.as_mut())?;
        self.hard_state().save(stores.stable.as_mut())?;
        if let Some((meta, from)) = &self.snapshot {
            copy_snapshot(meta, from, stores.snapshots.as_ref())?;
        }
        Ok(self.write_entries(stores)?)
    }

    /// Gives the snapshot and the log to the node's stores, durably. Entries there that contradict
    /// the log are removed, as a leader would remove them. The group is recovered by a
    /// [`plan`](super::plan) that is made afterwards. After a crash, join and write again.
    ///
    /// # Errors
    /// [`RecoverError::NoBeginning`]. [`RecoverError::Store`], also if the stores belong to a
    /// different node or [need a rebuild](Self::needs_rebuild).
    pub fn write_to(&self, stores: &mut Stores) -> Result<(), RecoverError> {
        self.check_beginning()?;
        let stable = stores.stable.as_mut();
        MigrationMarker::check(stable)?;
        let found = Identity::load(stable)?;
        let owner = |identity: Identity| (identity.cluster, identity.group, identity.node);
        if self.needs_rebuild || found.is_some_and(|found| owner(found) != owner(self.identity)) {
            let detail = "the log was not joined for these stores: rebuild them if they are corrupt, and join again";
            return Err(StoreError::misuse("the joined log", detail).into());
        }

        let new = || Incarnation::new(entropy().max(1));
        let identity = Identity {
            incarnation: found.map_or_else(new, |found| found.incarnation),
            ..self.identity
        };
        identity.save(stable)?;
        if HardState::load(stable)?.is_none_or(|own| own.term < self.term) {
            self.hard_state().save(stable)?;
        }

        if let Some((meta, from)) = &self.snapshot
            && from.directory != self.own_snapshots.directory
        {
            copy_snapshot(meta, from, stores.snapshots.as_ref())?;
        }
        Ok(self.write_entries(stores)?)
    }

    fn check_beginning(&self) -> Result<(), RecoverError> {
        match self.chain.bounds.last == ChainLink::ORIGIN {
            true => Err(RecoverError::NoBeginning),
            false => Ok(()),
        }
    }

    fn hard_state(&self) -> HardState {
        let (term, vote) = (self.term, None);
        HardState { term, vote }
    }

    fn write_entries(&self, stores: &mut Stores) -> Result<(), StoreError> {
        let log = stores.log.as_mut();
        log.purge_prefix(self.chain.bounds.purged)?;
        log.sync()?;
        let range = log.bounds()?.range();
        let mut next = range.start;
        for_each_entry(log.reader()?.as_mut(), range, |own| {
            if self.chain.entries.get(&next).map(Entry::link) == Some(own.link()) {
                next = next.next();
            }
            Ok::<(), StoreError>(())
        })?;
        log.truncate_suffix(next)?;
        let new = self.chain.entries.range(next..);
        let new: Vec<Entry> = new.map(|(_, entry)| entry.clone()).collect();
        for batch in new.chunks(BATCH_ENTRIES) {
            log.append(batch)?;
            log.sync()?;
        }
        log.sync()
    }
}

fn copy_snapshot(
    meta: &SnapshotMeta,
    from: &Snapshots,
    to: &dyn SnapshotStore,
) -> Result<(), StoreError> {
    let snapshots = from.open()?;
    let (_, mut data) = snapshots.open(meta.id())?;
    let mut sink = to.create(&meta.header)?;
    let copied = io::copy(&mut data, &mut sink);
    copied.map_err(StoreError::io(place(&from.directory), "copy a snapshot"))?;
    sink.finish().map(drop)
}

/// The identity of `owner`, with the latest recovery epoch that any directory has. The first of
/// `all` is the owner's directory. Fails if a directory belongs to a different group, or if the
/// owner has data of an earlier epoch.
fn latest_epoch(owner: Identity, all: &[Remains]) -> Result<Identity, RecoverError> {
    let mut epoch = owner.epoch;
    for remains in all {
        let found = remains.records.identity.unwrap_or(owner);
        if (found.cluster, found.group) != (owner.cluster, owner.group) {
            return Err(not_joinable(remains, format!("it belongs to {found}")));
        }
        epoch = epoch.max(found.epoch);
    }
    if let Some(own) = all.first().filter(|_| owner.epoch < epoch) {
        let has_snapshot = !list_snapshots(std::slice::from_ref(own))?.is_empty();
        if has_snapshot || own.records.bounds.last != ChainLink::ORIGIN {
            let reason = format!("the recovery that began epoch {epoch} has given up its data");
            return Err(not_joinable(own, reason));
        }
    }
    Ok(Identity { epoch, ..owner })
}

fn add_entries(candidates: &mut Candidates, mut remains: Remains) -> Result<(), RecoverError> {
    for entry in std::mem::take(&mut remains.records.entries) {
        let id = entry.id();
        if !candidates.add(entry) {
            let reason =
                format!("it has a different entry {id}, so its group was bootstrapped separately");
            return Err(not_joinable(&remains, reason));
        }
    }
    Ok(())
}

fn not_joinable(remains: &Remains, reason: String) -> RecoverError {
    let directory = place(&remains.directory);
    RecoverError::NotJoinable { directory, reason }
}

/// The snapshots with their directories, the newest first.
fn list_snapshots(all: &[Remains]) -> Result<Vec<(SnapshotMeta, Snapshots)>, StoreError> {
    let mut found = Vec::new();
    for Remains { snapshots, .. } in all {
        let listed = snapshots.open()?.list()?;
        found.extend(listed.into_iter().map(|meta| (meta, snapshots.clone())));
    }
    found.sort_by_key(|(meta, _)| Reverse(meta.id().index));
    Ok(found)
}

/// The first intact snapshot. A stub (a snapshot that only points to data in the state machine's
/// files) is usable only from the node's `own` directories, because a different node's files are
/// not copied.
fn first_usable(
    snapshots: Vec<(SnapshotMeta, Snapshots)>,
    own: &[PathBuf],
) -> Result<Option<(SnapshotMeta, Snapshots)>, StoreError> {
    for (meta, from) in snapshots {
        let store = from.open()?;
        if !own.contains(&from.directory) && Stub::of(store.as_ref(), &meta)?.is_some() {
            continue;
        }
        match verify(store.as_ref(), &meta) {
            Err(error) if error.is_damage() => {}
            verified => return verified.map(|()| Some((meta, from))),
        }
    }
    Ok(None)
}

fn is_placeholder((meta, from): &(SnapshotMeta, Snapshots)) -> Result<bool, StoreError> {
    let stub = Stub::of(from.open()?.as_ref(), meta)?;
    Ok(matches!(stub, Some(Stub::Placeholder(_))))
}

fn describe(remains: &Remains, is_current: bool) -> String {
    let owner = remains.records.identity;
    let node = owner.map_or("an unknown node".to_owned(), |owner| {
        format!("node {}", owner.node)
    });
    let count = remains.records.entries.len();
    let state = match (is_current, remains.is_corrupt) {
        (false, _) => "left out, because a later recovery has given it up".to_owned(),
        (true, true) => format!("corrupt, {count} intact entries"),
        (true, false) => format!("{count} entries"),
    };
    format!("{}: {node}, {state}", place(&remains.directory))
}

impl fmt::Display for JoinedLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "directories")?;
        for source in &self.sources {
            writeln!(f, "  {source}")?;
        }

        writeln!(f, "joined log")?;
        if let Some((meta, from)) = &self.snapshot {
            writeln!(
                f,
                "  snapshot         through entry {}, from {}",
                meta.id(),
                place(&from.directory)
            )?;
        }
        writeln!(f, "  last entry       {}", self.chain.bounds.last)?;
        if self.missing.is_empty() {
            return writeln!(
                f,
                "  missing          nothing that these directories know of"
            );
        }

        for gap in self.missing.iter().take(GAPS_SHOWN) {
            writeln!(f, "  MISSING          {}", name(gap))?;
        }
        if let more @ 1.. = self.missing.len().saturating_sub(GAPS_SHOWN) {
            writeln!(f, "  MISSING          {more} more ranges")?;
        }

        writeln!(
            f,
            "  the log ends before the first missing entry, so {} intact entries after it are lost too. The directory \
             of a different member may have the missing ones",
            self.unusable
        )?;
        match self.is_placeholder {
            true => writeln!(
                f,
                "  the snapshot is a placeholder, so only the state machine's database has the state. If that has \
                 applied a missing entry, the node cannot start on this log. Keep the database, and start a new \
                 cluster from it: see docs/reference/rare-failures.md"
            ),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::checkpoint::store::NodeSnapshots;
    use crate::memory::fixtures::{header, link};
    use crate::store::FileSnapshotStore;

    #[test]
    fn the_placeholder_of_a_different_node_is_no_snapshot() {
        let root = tempfile::tempdir().unwrap();
        let header = header(link(1, 1, 0));
        let store = Arc::new(FileSnapshotStore::open(root.path()).unwrap());
        let stored = NodeSnapshots::new(store, None).store_placeholder(&header, &[], None);
        let listed = vec![(stored.unwrap(), Snapshots::of_files(root.path().to_owned()))];
        assert!(first_usable(listed.clone(), &[]).unwrap().is_none());
        let own = [root.path().to_owned()];
        assert!(is_placeholder(&first_usable(listed, &own).unwrap().unwrap()).unwrap());
    }
}
