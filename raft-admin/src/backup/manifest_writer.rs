//! Keeps a current manifest beside the scheduled backups of a cluster.
//!
//! Only the directory's leader writes it, and only when the list of groups has changed.

use std::io;

use raft_core::id::GroupId;

use super::config::BackupConfig;
use super::destination::{Destination, open};
use super::document;
use super::manifest::{Manifest, PREFIX, is_manifest};
use super::name::parse_rfc3339;
use crate::cluster::Directory;
use crate::erased::IntoTree as _;

const PAGE: usize = 10_000;

pub(crate) struct ManifestWriter {
    destination: Box<dyn Destination>,
    /// The last file that this host has written or read, with its name.
    last: Option<(String, Manifest)>,
}

impl ManifestWriter {
    pub(crate) fn new(config: &BackupConfig) -> io::Result<Self> {
        Ok(Self {
            destination: open(config)?,
            last: None,
        })
    }

    /// Fills an empty manifest and stores it, if this `host` leads the directory and the groups have changed.
    pub(crate) async fn update(
        &mut self,
        directory: &Directory,
        host: u64,
        mut manifest: Manifest,
    ) -> io::Result<()> {
        let report = directory.report().await;
        let Some(id) = report.group.filter(|_| report.leader == Some(host)) else {
            self.last = None;
            return Ok(());
        };
        fill(&mut manifest, directory).await;
        // Write nothing for a cluster without groups: it may be about to be restored from this
        // destination.
        if !manifest.is_complete || (manifest.groups.is_empty() && manifest.destroyed.is_empty()) {
            return Ok(());
        }
        let series = format!("{PREFIX}_{}_{id}_", manifest.cluster);
        let stored = self.store(&series, manifest).await;
        stored.map_err(|error| {
            io::Error::other(format!(
                "cannot write the manifest to {}: {error}",
                self.destination
            ))
        })
    }

    /// Replaces the files that begin with `series`.
    async fn store(&mut self, series: &str, mut manifest: Manifest) -> io::Result<()> {
        let name = format!("{series}{}.json", manifest.created_at.replace(':', "-"));
        let earlier = self.destination.list(series).await?;
        if self.last.is_none()
            && let Some(name) = earlier.iter().filter(|it| is_manifest(it)).max()
        {
            // If the previous manifest is unreadable, only the times of earlier deletions are lost.
            let stored = document::read(&*self.destination, name).await.ok();
            self.last = stored.map(|it| (name.clone(), it));
        }
        if let Some((_, last)) = &self.last {
            date_deletions(&mut manifest, last);
        }

        let is_current = self.last.as_ref().is_some_and(|(name, last)| {
            earlier.contains(name)
                && last.groups == manifest.groups
                && last.destroyed == manifest.destroyed
        });
        if is_current || earlier.contains(&name) {
            return Ok(());
        }
        document::write(&*self.destination, &name, manifest.clone()).await?;
        self.last = Some((name, manifest));
        for name in earlier {
            self.destination.delete(&name).await?;
        }
        Ok(())
    }
}

/// Gives each deletion the time of the first manifest that shows it, because the cluster directory
/// records no times.
fn date_deletions(manifest: &mut Manifest, last: &Manifest) {
    let known = last
        .destroyed
        .iter()
        .map(|it| (it.id, it.destroyed_at))
        .into_map();
    let now = parse_rfc3339(&manifest.created_at);

    // A record without a bootstrap id stands for a deletion in an earlier cluster, or for a failed creation.
    for group in manifest
        .destroyed
        .iter_mut()
        .filter(|it| it.bootstrap_id.is_some())
    {
        group.destroyed_at = known.get(&group.id).copied().unwrap_or(now);
    }
}

/// Adds all groups of the directory. Leaves the manifest incomplete if the directory is not ready,
/// which `raftctl status` reports.
async fn fill(manifest: &mut Manifest, directory: &Directory) {
    let mut after = None;
    while let Some(page) = directory
        .groups(after, PAGE)
        .await
        .ok()
        .filter(|it| it.is_current)
    {
        for record in &page.groups {
            manifest.add(record);
        }
        after = page.next.map(GroupId::new);
        if after.is_none() {
            manifest.is_complete = true;
            return;
        }
    }
}
