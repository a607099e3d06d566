//! `inspect` for a host's data directory: lists its groups, as a table or as JSON.

use std::fmt;
use std::path::{Path, PathBuf};

use indicatif::ProgressBar;
use raft_backends::StoreConfig;
use raft_core::host::{StoredGroup, StoredState};
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::cluster::INTERNAL_LABEL;
use raft_core::internal::stores::unnamed_loss;
use raft_core::recover::Remains;
use raft_core::store::{ReadOnlyHostStore, ReadOnlyStores, StoreError};
use raft_core::{FormerIncarnations, HardState, Identity};
use serde::Serialize;

use super::report::{Corruption, Link, Report};
use super::scan::{Bars, look_at_snapshots, note_corruption, scan};
use crate::cli::terminal::{Table, progress, thousands};

#[derive(Debug, Serialize)]
pub(super) struct HostReport {
    directory: PathBuf,
    store: &'static str,
    /// `None` if no group records it.
    host: Option<u64>,
    groups: Vec<GroupRow>,
    /// Whether all entries and snapshots were read completely.
    verified: bool,
    /// The file that records a rebuild which may have lost groups without a trace.
    unnamed_loss: Option<PathBuf>,
    #[serde(rename = "damage")]
    pub(super) corruption: Vec<Corruption>,
}

/// The fields of a [`HostReport`] together with those of one group's report.
#[derive(Debug, Serialize)]
pub(super) struct WithGroups {
    #[serde(flatten)]
    first: Report,
    unnamed_loss: Option<PathBuf>,
    host: Option<u64>,
    groups: Vec<GroupRow>,
}

#[derive(Debug, Serialize)]
struct GroupRow {
    group: u64,
    label: String,
    /// A [`StoredState`], or `unknown` if the group's record is corrupt.
    state: &'static str,
    corrupt: bool,
    /// `None` for a tombstone, and for a replica that cannot be read.
    replica: Option<ReplicaSummary>,
}

#[derive(Debug, Serialize)]
struct ReplicaSummary {
    /// Whether a rebuild has emptied the replica, and its repair is not complete.
    lost_data: bool,
    recovery_epoch: Option<u64>,
    term: Option<u64>,
    last: Link,
    entries: u64,
    /// The last entry of the newest snapshot.
    snapshot: Option<Link>,
}

impl HostReport {
    pub(super) fn of(
        store: &StoreConfig,
        host: &ReadOnlyHostStore,
        verify: bool,
    ) -> Result<Self, StoreError> {
        let mut report = Self {
            directory: store.directory.clone(),
            store: store.name().as_str(),
            host: None,
            groups: Vec::with_capacity(host.catalog().len()),
            verified: verify,
            unnamed_loss: unnamed_loss(&store.directory),
            corruption: host.damage().map(Corruption::of).into_iter().collect(),
        };
        let bar = progress("reading groups", host.catalog().len() as u64);
        for (group, record) in bar.wrap_iter(host.catalog().iter()) {
            report.add(host, *group, record)?;
        }
        bar.finish_and_clear();
        Ok(report)
    }

    fn add(
        &mut self,
        host: &ReadOnlyHostStore,
        group: GroupId,
        record: &[u8],
    ) -> Result<(), StoreError> {
        let mut corruption = Vec::new();
        let mut is_affected = false;
        let found = note_corruption(
            StoredGroup::decode(group, record).map(Some),
            &mut corruption,
        )?;
        let (node, state) = found.as_ref().map(|it| (it.node, it.state)).unzip();
        self.host = self.host.or(node.flatten().map(NodeId::get));

        let stores = match (state == Some(StoredState::Replica)).then(|| host.open(group)) {
            // The store's own corruption is reported once, and not for each of its groups.
            Some(Err(error)) if error.is_damage() && host.damage().is_some() => {
                is_affected = true;
                None
            }
            opened => note_corruption(opened.transpose(), &mut corruption)?,
        };
        let replica = stores.map(|stores| {
            ReplicaSummary::of(&self.directory, stores, self.verified, &mut corruption)
        });

        self.groups.push(GroupRow {
            group: group.get(),
            label: found.map(|it| it.label).unwrap_or_default(),
            state: state.map_or("unknown", StoredState::as_str),
            replica: replica.transpose()?,
            corrupt: is_affected || !corruption.is_empty(),
        });
        corruption
            .iter_mut()
            .for_each(|it| it.group = Some(group.get()));
        self.corruption.append(&mut corruption);
        Ok(())
    }

    /// Whether the stores of a replica could be opened.
    pub(super) fn has_intact_replica(&self, group: GroupId) -> bool {
        let mut lines = self.groups.iter();
        lines.any(|it| it.group == group.get() && it.replica.is_some())
    }
}

impl WithGroups {
    pub(super) fn new(mut first: Report, all: HostReport) -> Self {
        first.corruption = all.corruption;
        Self {
            first,
            unnamed_loss: all.unnamed_loss,
            host: all.host,
            groups: all.groups,
        }
    }
}

impl ReplicaSummary {
    fn of(
        directory: &Path,
        mut stores: ReadOnlyStores,
        verify: bool,
        corruption: &mut Vec<Corruption>,
    ) -> Result<Self, StoreError> {
        let hidden: Bars = |_, _| ProgressBar::hidden();
        let identity = note_corruption(stores.record::<Identity>(), corruption)?;
        let vote = note_corruption(stores.record::<HardState>(), corruption)?;
        let former = note_corruption(stores.record::<FormerIncarnations>(), corruption)?;
        let snapshots = look_at_snapshots(&stores, verify, hidden, corruption)?;
        if verify {
            scan(&mut stores, hidden, corruption)?;
        }
        let bounds = stores.bounds();
        let purged = bounds.purged.id.index;
        let snapshot = snapshots.into_iter().next();
        let snapshot = snapshot.map(|it| it.last);
        check_snapshot_reaches(
            directory,
            &bounds.purged.into(),
            snapshot.as_ref(),
            corruption,
        );
        Ok(Self {
            lost_data: former.is_some_and(|it| it.is_rebuilding()),
            recovery_epoch: identity.map(|it| it.epoch.get()),
            term: vote.map(|it| it.term.get()),
            last: bounds.last.into(),
            entries: bounds.last.id.index.distance_from(purged),
            snapshot,
        })
    }
}

/// Records corruption if a replica lacks the snapshot that its log continues from. A deleted
/// snapshot file leaves no other trace.
pub(super) fn check_snapshot_reaches(
    directory: &Path,
    purged: &Link,
    newest: Option<&Link>,
    corruption: &mut Vec<Corruption>,
) {
    if Remains::is_set_aside(directory) {
        return; // The rebuilt store has kept the intact snapshots.
    }
    if newest.map_or(0, Link::index) < purged.index() && corruption.is_empty() {
        let detail = format!(
            "none reaches entry {}, after which the log begins",
            purged.index()
        );
        corruption.push(Corruption::new("the store", "its snapshots".into(), detail));
    }
}

impl fmt::Display for HostReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let or_none = |number: Option<u64>| number.map_or("none".to_owned(), |it| it.to_string());
        let count = |counts: fn(&GroupRow) -> bool| {
            thousands(self.groups.iter().filter(|it| counts(it)).count() as u64)
        };

        let mut table = Table::plain();
        table.row(["directory", &self.directory.display().to_string()]);
        table.row(["store", self.store]);
        table.row([
            "host",
            &self.host.map_or("unknown".into(), |it| it.to_string()),
        ]);
        let replicas = count(|it| it.state == StoredState::Replica.as_str());
        let all = count(|_| true);
        let corrupt = count(|it| it.corrupt);
        table.row([
            "groups",
            &format!("{all} ({replicas} with a replica, {corrupt} corrupt)"),
        ]);
        writeln!(f, "{table}")?;

        let mut table = Table::new([
            "group",
            "state",
            "epoch",
            "term",
            "last entry",
            "entries",
            "snapshot",
            "label",
        ]);
        for line in &self.groups {
            let state = match &line.replica {
                _ if line.corrupt => "CORRUPT",
                Some(replica) if replica.lost_data => "LOST DATA",
                Some(_) | None => line.state,
            };
            let stored = line.replica.as_ref().map(|it| {
                [
                    or_none(it.recovery_epoch),
                    or_none(it.term),
                    it.last.to_string(),
                    thousands(it.entries),
                    or_none(it.snapshot.as_ref().map(Link::index)),
                ]
            });

            let cells = [line.group.to_string(), state.to_owned()].into_iter();
            let cells = cells.chain(stored.unwrap_or_default());
            let label = line.label.replace(INTERNAL_LABEL, "(directory)");
            table.row(cells.chain([label]));
        }
        if !self.groups.is_empty() {
            writeln!(f, "\n{table}")?;
        }

        if let Some(note) = &self.unnamed_loss {
            writeln!(
                f,
                "\na rebuild may have lost whole groups: read {}",
                note.display()
            )?;
        }
        for corruption in &self.corruption {
            writeln!(f, "\n{corruption}")?;
        }

        match (self.corruption.is_empty(), self.verified) {
            (true, true) => write!(f, "\neverything was read, and every checksum matches"),
            (true, false) => write!(
                f,
                "\nno corruption was found; --verify reads all entries and snapshots, and --group N shows one group"
            ),
            (false, _) => Ok(()),
        }
    }
}
