//! Finds a cluster's backups in a folder or a bucket, for `raftctl restore`, `backups` and
//! `inspect`.
//!
//! The backup files are the authority: each one names its group, its bootstrap id and its time. The
//! manifests add how a group was placed, whether it was deleted or restored, and its cluster. A
//! destination has one manifest for each cluster directory that has written to it.
//!
//! Lone nodes write no manifest, and put their backups at the root instead of into a folder for
//! each group.

mod history;
mod manifests;
mod parts;
mod scan;
mod source;
mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::Path;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};

pub(crate) use self::history::{Backup, Choice, Histories, History, choose};
pub(crate) use self::manifests::Manifests;
use self::parts::IncompleteSource;
pub(crate) use self::scan::Depth;
use self::scan::{Scan, bootstrap_of};
pub(crate) use self::source::{ChosenCluster, ClusterChoice, RestoreWish, RunningGroup};
use self::store::BackupLocation;
pub(crate) use self::store::{SOURCE_HELP, has_scheduled_backups, is_source};
use super::file::Header;
use super::manifest::SavedGroup;
use super::name::group_of;
use super::stream::Pieces;
use crate::erased::IntoTree as _;

/// The number of groups whose files are read concurrently.
const READS_MAX: usize = 64;
/// The error for a missing file. It names no group, so that all such groups are reported in one
/// line.
pub(crate) const NO_BACKUP: &str = "the folder has no backup of it: use a different backup, or complete this one with `backup` while the group runs";

pub(crate) struct Catalog {
    store: BackupLocation,
    pub(crate) manifests: Manifests,
    pub(crate) parts: Vec<IncompleteSource>,
    /// The groups that have a folder of scheduled backups.
    folders: BTreeSet<u64>,
    /// The files of lone nodes, by group.
    at_root: BTreeMap<u64, Vec<String>>,
    /// The id and the label of every group in a manifest or a folder.
    pub(crate) groups: BTreeSet<(u64, String)>,
}

impl Catalog {
    /// Reads the manifests. If several clusters share the source, only the backups of `cluster` count.
    pub(crate) async fn open(source: &Path, cluster: Option<&str>) -> io::Result<Self> {
        let store = BackupLocation::open(source)?;
        let manifests = Manifests::read(&store, cluster).await?;
        let folders = store.root.folders("g").await?;

        let mut catalog = Self {
            groups: manifests
                .all()
                .map(|it| (it.group.id, it.group.label.clone()))
                .into_set(),
            folders: folders
                .iter()
                .filter_map(|it| it.strip_prefix('g')?.parse().ok())
                .collect(),
            at_root: BTreeMap::new(),
            parts: IncompleteSource::find_all(&store, &manifests).await?,
            manifests,
            store,
        };

        // A group's first backup may precede the manifest that lists it.
        let unlisted = catalog
            .folders
            .iter()
            .copied()
            .filter(|id| catalog.manifests.of_group(*id).next().is_none())
            .collect();
        catalog.add_groups(unlisted).await?;

        if catalog.groups.is_empty() && catalog.manifests.created_at.is_none() {
            return catalog.with_files_of_lone_nodes().await;
        }
        Ok(catalog)
    }

    /// As [`Self::open`], but ignores everything that hosts have written into the source.
    pub(crate) async fn of_lone_nodes(source: &Path, cluster: Option<&str>) -> io::Result<Self> {
        let empty = Self {
            store: BackupLocation::open(source)?,
            manifests: Manifests::none(cluster),
            parts: Vec::new(),
            folders: BTreeSet::new(),
            at_root: BTreeMap::new(),
            groups: BTreeSet::new(),
        };
        empty.with_files_of_lone_nodes().await
    }

    /// Adds the backups of lone nodes. Fails if there are none.
    async fn with_files_of_lone_nodes(mut self) -> io::Result<Self> {
        for file in self.store.root.list("").await? {
            if let Some(id) = group_of(&file) {
                self.at_root.entry(id).or_default().push(file);
            }
        }
        let ids = self.at_root.keys().copied().collect();
        self.add_groups(ids).await?;
        if !self.groups.is_empty() {
            return Ok(self);
        }

        let has_others = !self.at_root.is_empty() || !self.folders.is_empty();
        let reason = if has_others && self.manifests.cluster.is_some() {
            "it has no backups of this cluster. To copy those of a different one, add --any-cluster"
        } else {
            "it has no manifest, and no scheduled backups: name a different folder, or one file"
        };
        let unreadable = self.manifests.unreadable.pop();
        Err(io::Error::other(unreadable.as_deref().unwrap_or(reason)))
    }

    /// Adds the groups with these ids, taking their labels from their backup files.
    async fn add_groups(&mut self, ids: Vec<u64>) -> io::Result<()> {
        let wanted = ids.into_iter().map(|id| (id, Depth::Latest(None)));
        let found = self.histories(wanted.into_map()).await?;

        let found = found.into_values().flatten();
        self.groups
            .extend(found.map(|it| (it.group.id, it.group.label)));
        Ok(())
    }

    /// The histories of the groups with these ids.
    pub(crate) async fn histories(&self, groups: BTreeMap<u64, Depth>) -> io::Result<Histories> {
        let mut scans = stream::iter(groups)
            .map(|(id, depth)| {
                let has_folder = self.folders.contains(&id);
                let at_root = self.at_root.get(&id).map_or(&[][..], Vec::as_slice);
                Scan::new(&self.store, &self.manifests, id).run(has_folder, at_root, depth)
            })
            .buffered(READS_MAX);

        let mut histories = Histories::new();
        while let Some(found) = scans.try_next().await? {
            for history in found {
                histories
                    .entry(history.group.subject())
                    .or_default()
                    .push(history);
            }
        }
        Ok(histories)
    }

    /// The first line of a backup. `None` if it cannot be read.
    pub(crate) async fn header(&self, backup: &Backup) -> Option<Header> {
        let read = self
            .store
            .read(&backup.location, |it| it.header().is_some());
        read.await.ok()?.header().cloned()
    }

    /// Reads a whole backup, and checks that it is intact and of this group.
    pub(crate) async fn verify(&self, group: &SavedGroup, backup: &Backup) -> io::Result<Header> {
        let verified = async {
            let verifier = self.store.read(&backup.location, |_| false).await?;
            let hosted = verifier.hosted();
            let header = verifier.finish()?;

            let is_same_state = if backup.location.is_scheduled() {
                group.bootstrap_id == bootstrap_of(&header)
            } else {
                let checksum = self
                    .manifests
                    .single_file(group.id)
                    .and_then(|it| it.state_checksum);
                checksum.is_none_or(|it| it == header.backup.snapshot.checksum)
            };
            if !is_same_state
                || !self.manifests.covers(&header)
                || hosted.is_some_and(|it| it.group != group.id)
            {
                return Err(io::Error::other(
                    "it belongs to a different group or backup: use a different copy",
                ));
            }
            Ok(header)
        };

        verified.await.map_err(|error| match error.kind() {
            ErrorKind::NotFound => io::Error::new(ErrorKind::NotFound, NO_BACKUP),
            kind => io::Error::new(kind, format!("{}: {error}", backup.location)),
        })
    }

    /// The file of a backup, with `header` in place of its first line.
    pub(crate) async fn read_as(&self, backup: &Backup, header: &Header) -> io::Result<Pieces> {
        let mut is_in_first_line = true;
        let state = self
            .store
            .pieces(&backup.location)
            .await?
            .map_ok(move |piece| {
                if !is_in_first_line {
                    return piece;
                }
                let end = piece.iter().position(|byte| *byte == b'\n');
                is_in_first_line = end.is_none();
                piece.slice(end.map_or(piece.len(), |at| at + 1)..)
            });

        let line = header.to_line(None)?;
        Ok(stream::iter([Ok(line.into())]).chain(state).boxed())
    }
}
