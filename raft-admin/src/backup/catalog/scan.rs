//! Sorts the files of one group id into histories, by their first lines.

use std::io::{self, ErrorKind};

use super::history::{Backup, History};
use super::manifests::Manifests;
use super::store::{Location, Store};
use crate::backup::file::{Header, Verifier};
use crate::backup::manifest::{SavedGroup, file_of};
use crate::backup::name::{Name, parse_rfc3339};
use crate::cluster::Subject;

/// The backups that a caller needs. Each costs a request to a bucket.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Depth {
    All,
    /// For each history, the last one at or before this time.
    Latest(Option<u64>),
}

pub(super) struct Scan<'a> {
    store: &'a Store,
    manifests: &'a Manifests,
    id: u64,
    histories: Vec<History>,
    /// The files whose first line cannot be read.
    unreadable: Vec<Backup>,
}

impl<'a> Scan<'a> {
    pub(super) fn new(store: &'a Store, manifests: &'a Manifests, id: u64) -> Self {
        Self {
            store,
            manifests,
            id,
            histories: manifests.of_group(id).cloned().collect(),
            unreadable: Vec::new(),
        }
    }

    pub(super) async fn run(mut self, has_folder: bool, depth: Depth) -> io::Result<Vec<History>> {
        if self.manifests.single_file(self.id).is_some() {
            let began = self
                .manifests
                .requested_at
                .as_deref()
                .and_then(parse_rfc3339);
            let backup = Backup {
                location: Location {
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

        // Such a file may be the one that is meant. It must fail its group, so that an earlier state is not restored unnoticed.
        if self.histories.is_empty() && !self.unreadable.is_empty() && self.store.manifest.is_none()
        {
            let mut unknown = History::default();
            unknown.group.id = self.id;
            self.histories.push(unknown);
        }
        for backup in self.unreadable {
            let last_before = |it: &&mut History| it.latest(Some(backup.time)).map(|it| it.time);
            if let Some(history) = self.histories.iter_mut().max_by_key(last_before) {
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

        let mut backups: Vec<_> = files
            .into_iter()
            .filter_map(|file| self.by_name(file))
            .collect();
        backups.sort_by_key(|it| it.time);

        // The oldest file and the newest one show the histories that no manifest lists.
        let mut backups = backups.into_iter();
        for backup in [backups.next(), backups.next_back()].into_iter().flatten() {
            self.add(backup).await;
        }
        for backup in backups.rev() {
            if self.needs(&backup, depth) {
                self.add(backup).await;
            }
        }
        Ok(())
    }

    /// A scheduled backup as its name describes it. Its state may be a moment later.
    fn by_name(&self, file: String) -> Option<Backup> {
        let name = Name::of_any_group(&file)?;
        Some(Backup {
            location: Location {
                folder: Some(self.id),
                file,
            },
            time: name.time,
            epoch: name.epoch,
            index: name.index,
            bytes: None,
        })
    }

    fn needs(&self, backup: &Backup, depth: Depth) -> bool {
        let Depth::Latest(at) = depth else {
            return true;
        };

        let order = |it: &Backup| (it.epoch, it.index, it.time);
        let is_superseded = match self.histories.as_slice() {
            [only] => only.latest(at).is_some_and(|it| order(it) > order(backup)),
            _ => false,
        };
        at.is_none_or(|at| backup.time <= at) && !is_superseded
    }

    async fn add(&mut self, mut backup: Backup) {
        let is_scheduled = backup.location.folder.is_some();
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

        if let Some(history) = self.history_of(bootstrap_of(header), &verifier) {
            history.backups.push(backup);
        }
    }

    /// `None` if the file's group is not in the manifest that the command line names.
    fn history_of(
        &mut self,
        bootstrap_id: Option<String>,
        file: &Verifier,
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

        let label = file
            .hosted()
            .filter(|_| self.store.manifest.is_none())?
            .label;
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

pub(super) fn bootstrap_of(header: &Header) -> Option<String> {
    let membership = &header.backup.snapshot.header.membership;
    membership.founding().map(|it| it.to_string())
}
