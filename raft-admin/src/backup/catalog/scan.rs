//! Sorts the backup files of one group id into histories, by reading their first lines.
//!
//! In a bucket each file costs a request, so only the files that the caller needs are read.

use std::io::{self, ErrorKind};

use super::history::{Backup, History};
use super::manifests::Manifests;
use super::store::{BackupLocation, FileLocation};
use crate::backup::file::Header;
use crate::backup::manifest::{SavedGroup, file_of};
use crate::backup::name::{Name, parse_rfc3339, prefix_of};
use crate::cluster::Subject;
use crate::erased::sort_by_key;

/// The backups that a caller needs. Each costs a request to a bucket.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Depth {
    All,
    /// For each history, the last one at or before this time.
    Latest(Option<u64>),
}

pub(super) struct Scan<'a> {
    store: &'a BackupLocation,
    manifests: &'a Manifests,
    id: u64,
    histories: Vec<History>,
    /// The files whose first line cannot be read.
    unreadable: Vec<Backup>,
}

impl<'a> Scan<'a> {
    pub(super) fn new(store: &'a BackupLocation, manifests: &'a Manifests, id: u64) -> Self {
        Self {
            store,
            manifests,
            id,
            histories: manifests.of_group(id).cloned().collect(),
            unreadable: Vec::new(),
        }
    }

    /// `at_root` has the names of the group's scheduled backups that are in no folder.
    pub(super) async fn run(
        mut self,
        has_folder: bool,
        at_root: &[String],
        depth: Depth,
    ) -> io::Result<Vec<History>> {
        if self.manifests.single_file(self.id).is_some() {
            let began = self
                .manifests
                .requested_at
                .as_deref()
                .and_then(parse_rfc3339);
            let backup = Backup {
                location: FileLocation {
                    folder: None,
                    file: file_of(self.id),
                },
                time: began.unwrap_or(0),
                ..Backup::default()
            };
            self.add(backup).await;
        }
        if has_folder {
            self.add_folder(depth).await?;
        }
        self.add_scheduled(None, at_root, depth).await;

        // An unreadable file may be the very one that the operator wants. Keep it in a history, so
        // that its group fails instead of silently getting an earlier state.
        if self.histories.is_empty() && !self.unreadable.is_empty() && self.store.manifest.is_none()
        {
            let mut unknown = History::default();
            unknown.group.id = self.id;
            self.histories.push(unknown);
        }
        for backup in self.unreadable {
            let last_before = |it: &&mut History| it.latest(Some(backup.time)).map(|it| it.time);
            let candidates = self.histories.iter_mut().filter(|it| may_have(it, &backup));
            if let Some(history) = candidates.max_by_key(last_before) {
                history.backups.push(backup);
            }
        }
        Ok(self.histories)
    }

    async fn add_folder(&mut self, depth: Depth) -> io::Result<()> {
        let folder = self.store.folder(self.id);
        let files = folder
            .list("")
            .await
            .map_err(|error| io::Error::other(format!("cannot list {folder}: {error}")))?;

        self.add_scheduled(Some(self.id), &files, depth).await;
        Ok(())
    }

    async fn add_scheduled(&mut self, folder: Option<u64>, files: &[String], depth: Depth) {
        let mut backups: Vec<_> = files
            .iter()
            .filter_map(|file| by_name(folder, file))
            .collect();
        sort_by_key(&mut backups, |it| it.time);

        // Always read the oldest and the newest file, which reveal any history that no manifest
        // lists.
        let mut backups = backups.into_iter();
        for backup in [backups.next(), backups.next_back()].into_iter().flatten() {
            self.add(backup).await;
        }
        for backup in backups.rev() {
            if self.needs(&backup, depth) {
                self.add(backup).await;
            }
        }
    }

    fn needs(&self, backup: &Backup, depth: Depth) -> bool {
        let Depth::Latest(at) = depth else {
            return true;
        };

        let order = |it: &Backup| (it.index, it.time);
        let is_superseded = match self.histories.as_slice() {
            // Skip a file only if a manifest vouches for the history. Otherwise any file may reveal
            // a further cluster, and one of a different epoch may come from a recovered copy.
            [only] if only.cluster.is_some() => only
                .latest(at)
                .is_some_and(|it| it.epoch == backup.epoch && order(it) > order(backup)),
            _ => false,
        };
        at.is_none_or(|at| backup.time <= at) && !is_superseded
    }

    async fn add(&mut self, mut backup: Backup) {
        let is_scheduled = backup.location.is_scheduled();
        let verifier = match self
            .store
            .read(&backup.location, |it| it.header().is_some())
            .await
        {
            // The schedule has just deleted it.
            Err(error) if is_scheduled && error.kind() == ErrorKind::NotFound => return,
            read => read.unwrap_or_default(),
        };
        let Some(header) = verifier.header() else {
            return self.unreadable.push(backup);
        };
        if is_scheduled && !self.manifests.covers(header) {
            return;
        }

        let created_at = header.backup.created_at.as_deref().and_then(parse_rfc3339);
        backup.time = created_at.unwrap_or(backup.time);
        backup.epoch = header.recovery_epoch.unwrap_or(backup.epoch);
        backup.index = header.backup.snapshot.id().index.get();
        backup.bytes = Some(header.backup.snapshot.size);

        let label = match verifier.hosted() {
            Some(hosted) => Some(hosted.label),
            None => backup.location.is_of_lone_node().then(String::new),
        };
        if let Some(history) = self.history_of(bootstrap_of(header), label) {
            history.backups.push(backup);
        }
    }

    /// The history that a file with this bootstrap id belongs to, which is added if it is new.
    /// `None` if the group is not in the manifest that the command line names.
    fn history_of(
        &mut self,
        bootstrap_id: Option<String>,
        label: Option<String>,
    ) -> Option<&mut History> {
        let find = |wanted: Option<&String>| {
            self.histories
                .iter()
                .position(|it| it.group.bootstrap_id.as_ref() == wanted)
        };
        if let Some(at) = find(bootstrap_id.as_ref()).or_else(|| find(None)) {
            let history = self.histories.get_mut(at)?;
            history.group.bootstrap_id = bootstrap_id;
            return Some(history);
        }

        let label = label.filter(|_| self.store.manifest.is_none())?;
        let is_named = matches!(Subject::of(self.id, &label), Subject::Name(_));
        let group = SavedGroup {
            id: self.id,
            name: is_named.then(|| label.clone()),
            label,
            is_pinned: !is_named,
            bootstrap_id,
            ..SavedGroup::default()
        };
        self.histories.push(History {
            group,
            ..History::default()
        });
        self.histories.last_mut()
    }
}

/// Describes a scheduled backup by its file name alone. The time in its header may be slightly
/// later.
fn by_name(folder: Option<u64>, file: &str) -> Option<Backup> {
    let name = Name::of_any_group(file)?;
    Some(Backup {
        location: FileLocation {
            folder,
            file: file.to_owned(),
        },
        time: name.time,
        epoch: name.epoch,
        index: name.index,
        bytes: None,
    })
}

/// Whether a file that cannot be read may belong to a history. Services that share a folder may be unable to read each other's files.
fn may_have(history: &History, unreadable: &Backup) -> bool {
    let location = &unreadable.location;
    let has_prefix = |it: &Backup| prefix_of(&it.location.file) == prefix_of(&location.file);

    !location.is_of_lone_node()
        || history.backups.is_empty()
        || history.backups.iter().any(has_prefix)
}

pub(super) fn bootstrap_of(header: &Header) -> Option<String> {
    let membership = &header.backup.snapshot.header.membership;
    membership.founding().map(|it| it.to_string())
}
