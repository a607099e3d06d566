//! Finds the backups of a cluster in a folder or a bucket.
//!
//! The files are the authority: each one names its group, its bootstrap id and its time. The manifests add how a group was placed,
//! and whether it was deleted or restored. A destination has one for each cluster directory that has written to it, and all count.

mod history;
mod manifests;
mod scan;
mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::Path;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};

pub(crate) use self::history::{Backup, Choice, History, choose};
pub(crate) use self::manifests::Manifests;
pub(crate) use self::scan::Depth;
use self::scan::{Scan, bootstrap_of};
pub(crate) use self::store::SOURCE_HELP;
use self::store::Store;
use super::file::Header;
use super::manifest::SavedGroup;
use super::stream::Pieces;
use crate::cluster::Subject;

/// The number of groups whose files are read at the same time.
const READS_MAX: usize = 64;
/// Missing files share one text, so that they are reported in one line.
pub(crate) const NO_BACKUP: &str = "the folder has no backup of it: use a different backup, or complete this one with `backup` while the group runs";

pub(crate) struct Catalog {
    store: Store,
    pub(crate) manifests: Manifests,
    /// The groups that have a folder of scheduled backups.
    folders: BTreeSet<u64>,
    /// The id and the label of every group in a manifest or a folder.
    pub(crate) groups: BTreeSet<(u64, String)>,
}

impl Catalog {
    /// Reads the manifests. If several clusters share the source, only the backups of `cluster` count.
    pub(crate) async fn open(source: &Path, cluster: Option<&str>) -> io::Result<Self> {
        let store = Store::open(source)?;
        let manifests = Manifests::read(&store, cluster).await?;
        let folders = store.root.folders("g").await?;

        let mut catalog = Self {
            groups: manifests
                .all()
                .map(|it| (it.group.id, it.group.label.clone()))
                .collect(),
            folders: folders
                .iter()
                .filter_map(|it| it.strip_prefix('g')?.parse().ok())
                .collect(),
            manifests,
            store,
        };

        // A group's first backup may precede the manifest that lists it.
        let unlisted = catalog
            .folders
            .iter()
            .filter(|id| catalog.manifests.of_group(**id).next().is_none())
            .map(|id| (*id, Depth::Latest(None)));
        let found = catalog.histories(unlisted.collect()).await?;
        let found = found.into_values().flatten();
        catalog
            .groups
            .extend(found.map(|it| (it.group.id, it.group.label)));

        if catalog.groups.is_empty() && catalog.manifests.created_at.is_none() {
            let reason = catalog.manifests.unreadable.pop().unwrap_or_else(|| {
                "it has no manifest, and no scheduled backups of this cluster's hosts: name a different folder, or one file and its --group".to_owned()
            });
            return Err(io::Error::other(reason));
        }
        Ok(catalog)
    }

    /// The histories of the groups with these ids.
    pub(crate) async fn histories(
        &self,
        groups: BTreeMap<u64, Depth>,
    ) -> io::Result<BTreeMap<Subject, Vec<History>>> {
        let mut scans = stream::iter(groups)
            .map(|(id, depth)| {
                Scan::new(&self.store, &self.manifests, id).run(self.folders.contains(&id), depth)
            })
            .buffered(READS_MAX);

        let mut histories = BTreeMap::<Subject, Vec<History>>::new();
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

    /// Reads a whole backup, and checks that it is intact and of this group.
    pub(crate) async fn verify(&self, group: &SavedGroup, backup: &Backup) -> io::Result<Header> {
        let verified = async {
            let verifier = self.store.read(&backup.location, |_| false).await?;
            let hosted = verifier.hosted();
            let header = verifier.finish()?;

            let is_same_state = if backup.location.folder.is_some() {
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
