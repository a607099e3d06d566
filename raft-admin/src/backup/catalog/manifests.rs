//! Reads all manifests in a backup location, and merges them into one list of groups.
//!
//! There may be several: each rebuild of the cluster directory starts a new one, and so does each
//! other cluster with the same name.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};

use super::history::History;
use super::store::BackupLocation;
use crate::backup::document;
use crate::backup::file::Header;
use crate::backup::manifest::{Layout, Manifest, PREFIX, SavedGroup, directory_of, is_manifest};
use crate::erased::{IntoTree as _, sort_by};

/// How often to list the manifests before giving up. A running schedule replaces its manifest, so a
/// listed one may be gone when it is read.
const LISTINGS_MAX: usize = 5;
/// The cluster directory id to assume for a manifest whose file name has none, such as that of
/// `raftctl backup`.
pub(super) const UNKNOWN_DIRECTORY: u64 = 0;

#[derive(Default)]
pub(crate) struct Manifests {
    /// The id of the cluster. `None` if neither a manifest nor the caller names one.
    pub(crate) cluster: Option<String>,
    pub(crate) cluster_name: Option<String>,
    /// The time of the newest manifest. `None` if there is none.
    pub(crate) created_at: Option<String>,
    /// The time at which `raftctl backup` began to write the folder. `None` for the destination of a schedule.
    pub(crate) requested_at: Option<String>,
    /// Whether that command has not finished successfully, so that groups may be missing.
    pub(crate) is_incomplete: bool,
    /// The error for each corrupt manifest.
    pub(crate) unreadable: Vec<String>,
    /// The [cluster](History::cluster) of each cluster directory.
    clusters: BTreeMap<u64, u64>,
    /// The listed groups, by id, bootstrap id and cluster. Their lists of backups are empty.
    groups: BTreeMap<(u64, Option<String>, u64), History>,
    /// The groups of [`Layout::Files`].
    single_files: BTreeMap<u64, SavedGroup>,
}

impl Manifests {
    /// An empty set of manifests. If `cluster` is given, only its backups count.
    pub(super) fn none(cluster: Option<&str>) -> Self {
        Self {
            cluster: cluster.map(str::to_owned),
            ..Self::default()
        }
    }

    pub(super) async fn read(store: &BackupLocation, preferred: Option<&str>) -> io::Result<Self> {
        for _ in 1..LISTINGS_MAX {
            match Self::read_once(store, preferred).await {
                Err(error) if error.kind() == ErrorKind::NotFound => {} // Its successor is in the next listing.
                read => return read,
            }
        }
        Self::read_once(store, preferred).await
    }

    async fn read_once(store: &BackupLocation, preferred: Option<&str>) -> io::Result<Self> {
        let names = match &store.manifest {
            Some(name) => vec![name.clone()],
            None => store.root.list(PREFIX).await?,
        };

        let mut all = Self::none(preferred);
        let mut found = Vec::new();
        for name in names.iter().filter(|it| is_manifest(it)) {
            match document::read::<Manifest>(&*store.root, name).await {
                Ok(manifest) => found.push((name, manifest)),
                Err(error) if error.kind() == ErrorKind::InvalidData => {
                    all.unreadable.push(format!("{name}: {error}"));
                }
                Err(error) => return Err(io::Error::new(error.kind(), format!("{name}: {error}"))),
            }
        }

        sort_by(&mut found, |(_, one), (_, other)| {
            one.created_at.cmp(&other.created_at)
        });
        if found.iter().any(|(_, it)| Some(&*it.cluster) == preferred) {
            found.retain(|(_, it)| Some(&*it.cluster) == preferred);
        }

        let newest = found
            .iter()
            .map(|(name, it)| (&it.cluster, name.as_str()))
            .into_map();
        if newest.len() > 1 {
            let names = Vec::from_iter(newest.into_values()).join(", ");
            return Err(io::Error::other(format!(
                "it has the backups of several clusters. Name the manifest of one: {names}"
            )));
        }

        let found: Vec<_> = found
            .into_iter()
            .map(|(name, it)| (directory_of(name).unwrap_or(UNKNOWN_DIRECTORY), it))
            .collect();
        all.clusters = clusters_of(&found);
        for (directory, manifest) in found {
            all.add(all.cluster_of(directory).unwrap_or(directory), manifest);
        }
        Ok(all)
    }

    /// Adds a manifest. Call this in the order of the manifests' times.
    fn add(&mut self, cluster: u64, manifest: Manifest) {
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
                    .entry((group.id, group.bootstrap_id.clone(), cluster))
                    .or_default();
                known.cluster = Some(cluster);
                known.is_destroyed = is_destroyed;
                // Keep the earlier values, because a rebuilt cluster directory may know less.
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
            .range((id, None, 0)..)
            .map(|(_, it)| it)
            .take_while(move |it| it.group.id == id)
    }

    /// The [cluster](History::cluster) of a cluster directory. `None` if that has no manifest here.
    pub(super) fn cluster_of(&self, directory: u64) -> Option<u64> {
        self.clusters.get(&directory).copied()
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

/// Maps each cluster directory to its cluster, given the manifests in the order of their times.
///
/// Two directories belong to one cluster if they list a group with the same bootstrap id. A rebuilt
/// directory has a new id but the same groups, whereas a restore into a different cluster creates
/// groups with new bootstrap ids.
fn clusters_of(manifests: &[(u64, Manifest)]) -> BTreeMap<u64, u64> {
    let mut clusters = BTreeMap::<u64, u64>::new();
    let mut first_listed_by = BTreeMap::new();

    for (directory, manifest) in manifests {
        let mut related = BTreeSet::from([*directory]);
        for group in manifest.groups.iter().chain(&manifest.destroyed) {
            if let Some(bootstrap_id) = &group.bootstrap_id {
                let first = first_listed_by.entry((group.id, bootstrap_id));
                related.insert(*first.or_insert(*directory));
            }
        }

        let known: BTreeSet<u64> = related
            .iter()
            .filter_map(|it| clusters.get(it).copied())
            .collect();
        let merged = known.first().copied().unwrap_or(*directory);
        for cluster in clusters.values_mut().filter(|it| known.contains(it)) {
            *cluster = merged;
        }
        clusters.insert(*directory, merged);
    }
    clusters
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing(bootstrap_ids: &[Option<&str>]) -> Manifest {
        let mut manifest = Manifest::new("ab".into(), None, Layout::Scheduled, 0);
        manifest
            .groups
            .extend(bootstrap_ids.iter().map(|it| SavedGroup {
                bootstrap_id: it.map(str::to_owned),
                ..SavedGroup::default()
            }));
        manifest
    }

    #[test]
    fn cluster_directories_with_a_group_in_common_are_of_one_cluster() {
        let manifests = [
            (7, listing(&[Some("a"), None])),
            (5, listing(&[Some("b"), None])),
            (3, listing(&[Some("a"), Some("c")])),
            (4, listing(&[Some("c")])),
        ];
        assert_eq!(
            clusters_of(&manifests),
            BTreeMap::from([(7, 7), (5, 5), (3, 7), (4, 7)])
        );
    }
}
