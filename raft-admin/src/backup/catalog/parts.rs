//! Detects that a backup location holds only some of a cluster's backups, because each host had its
//! own destination.
//!
//! Every host writes a marker file that lists all hosts (see `backup::marks`). A listed host
//! without a marker here has written its backups elsewhere.

use std::collections::BTreeMap;
use std::io;

use super::manifests::Manifests;
use super::store::BackupLocation;
use crate::backup::document;
use crate::backup::marks::{Mark, MarkName};

/// A backup location that may be incomplete, because some of the cluster's hosts have written no
/// marker file there.
pub(crate) struct IncompleteSource {
    /// As [`History::cluster`](super::History::cluster).
    pub(crate) cluster: Option<u64>,
    absent_hosts: Vec<u64>,
}

impl IncompleteSource {
    pub(super) async fn find_all(
        store: &BackupLocation,
        manifests: &Manifests,
    ) -> io::Result<Vec<Self>> {
        let mut by_cluster = BTreeMap::<u64, Vec<MarkName>>::new();
        for name in MarkName::list(&*store.root).await? {
            if manifests
                .cluster
                .as_ref()
                .is_none_or(|it| *it == name.cluster)
            {
                let cluster = manifests.cluster_of(name.directory);
                let marks = by_cluster.entry(cluster.unwrap_or(name.directory));
                marks.or_default().push(name);
            }
        }

        let mut parts = Vec::new();
        for marks in by_cluster.values() {
            // Ignore a marker that cannot be read: its host may just have replaced it, and a
            // corrupt one must not prevent a restore.
            if let Some(newest) = marks.iter().max_by_key(|it| it.time)
                && let Ok(Mark { mut hosts }) = document::read(&*store.root, &newest.file()).await
            {
                hosts.retain(|host| marks.iter().all(|it| it.host != *host));
                parts.extend((!hosts.is_empty()).then(|| Self {
                    cluster: manifests.cluster_of(newest.directory),
                    absent_hosts: hosts.into_iter().collect(),
                }));
            }
        }
        Ok(parts)
    }

    pub(crate) fn warning(&self) -> String {
        let hosts = Vec::from_iter(self.absent_hosts.iter().map(u64::to_string));
        format!(
            "this may be only a part of the backups, so that groups are missing or have newer backups elsewhere. These hosts have left \
             no mark here: {}. If they have their own destinations, first copy all into one",
            hosts.join(", ")
        )
    }
}
