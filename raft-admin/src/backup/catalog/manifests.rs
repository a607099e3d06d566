//! Combines the manifests of one cluster.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};

use super::history::History;
use super::store::Store;
use crate::backup::file::Header;
use crate::backup::manifest::{Layout, Manifest, PREFIX, SavedGroup, is_manifest};

/// A running schedule replaces its manifest, so a listed one may be gone when it is read.
const LISTINGS_MAX: usize = 5;

#[derive(Default)]
pub(crate) struct Manifests {
    /// The id of the cluster. `None` if neither a manifest nor the caller names one.
    pub(crate) cluster: Option<String>,
    pub(crate) cluster_name: Option<String>,
    /// The time of the newest manifest. `None` if there is none.
    pub(crate) created_at: Option<String>,
    /// The time at which `raftctl backup` began to write the folder. `None` for the destination of a schedule.
    pub(crate) requested_at: Option<String>,
    /// Whether that command has not succeeded, so that groups may be missing.
    pub(crate) is_incomplete: bool,
    /// The reason for each manifest that is corrupt.
    pub(crate) unreadable: Vec<String>,
    /// By id and bootstrap id, without backups.
    groups: BTreeMap<(u64, Option<String>), History>,
    /// The groups of [`Layout::Files`].
    single_files: BTreeMap<u64, SavedGroup>,
}

impl Manifests {
    pub(super) async fn read(store: &Store, preferred: Option<&str>) -> io::Result<Self> {
        for _ in 1..LISTINGS_MAX {
            match Self::read_once(store, preferred).await {
                Err(error) if error.kind() == ErrorKind::NotFound => {} // Its successor is in the next listing.
                read => return read,
            }
        }
        Self::read_once(store, preferred).await
    }

    async fn read_once(store: &Store, preferred: Option<&str>) -> io::Result<Self> {
        let names = match &store.manifest {
            Some(name) => vec![name.clone()],
            None => store.root.list(PREFIX).await?,
        };

        let mut all = Self {
            cluster: preferred.map(str::to_owned),
            ..Self::default()
        };
        let mut found = Vec::new();
        for name in names.iter().filter(|it| is_manifest(it)) {
            match Manifest::read(&*store.root, name).await {
                Ok(manifest) => found.push((name, manifest)),
                Err(error) if error.kind() == ErrorKind::InvalidData => {
                    all.unreadable.push(format!("{name}: {error}"));
                }
                Err(error) => return Err(io::Error::new(error.kind(), format!("{name}: {error}"))),
            }
        }

        found.sort_by(|(_, one), (_, other)| one.created_at.cmp(&other.created_at));
        if found.iter().any(|(_, it)| Some(&*it.cluster) == preferred) {
            found.retain(|(_, it)| Some(&*it.cluster) == preferred);
        }

        let newest =
            BTreeMap::from_iter(found.iter().map(|(name, it)| (&it.cluster, name.as_str())));
        if newest.len() > 1 {
            let names = Vec::from_iter(newest.into_values()).join(", ");
            return Err(io::Error::other(format!(
                "it has the backups of several clusters. Name the manifest of one: {names}"
            )));
        }

        for (_, manifest) in found {
            all.add(manifest);
        }
        Ok(all)
    }

    /// Adds a manifest that is later than all before.
    fn add(&mut self, manifest: Manifest) {
        if manifest.layout == Layout::Files {
            self.requested_at = Some(manifest.created_at.clone());
            self.single_files
                .extend(manifest.groups.iter().map(|it| (it.id, it.clone())));
        }
        self.cluster = Some(manifest.cluster);
        self.cluster_name = manifest.cluster_name;
        self.created_at = Some(manifest.created_at);
        self.is_incomplete |= !manifest.is_complete;

        for (groups, is_destroyed) in [(manifest.groups, false), (manifest.destroyed, true)] {
            for group in groups {
                let known = self
                    .groups
                    .entry((group.id, group.bootstrap_id.clone()))
                    .or_default();
                known.is_destroyed = is_destroyed;
                // A rebuilt cluster directory may know less.
                known.group = SavedGroup {
                    restored_at: group.restored_at.or(known.group.restored_at),
                    destroyed_at: known.group.destroyed_at.or(group.destroyed_at),
                    ..group
                };
            }
        }
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &History> {
        self.groups.values()
    }

    /// The groups that have had this id.
    pub(crate) fn of_group(&self, id: u64) -> impl Iterator<Item = &History> {
        self.groups
            .range((id, None)..)
            .map(|(_, it)| it)
            .take_while(move |it| it.group.id == id)
    }

    /// The group, if its backup is a file beside the manifest.
    pub(super) fn single_file(&self, id: u64) -> Option<&SavedGroup> {
        self.single_files.get(&id)
    }

    /// Whether a backup is of this cluster.
    pub(super) fn covers(&self, header: &Header) -> bool {
        self.cluster.is_none() || self.cluster == header.backup.cluster.map(|it| it.to_string())
    }
}
