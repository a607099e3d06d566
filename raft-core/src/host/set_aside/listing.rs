//! Describes copies to users, and finds the stored ones when a host starts.

use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};

use super::description::{Description, without_advice};
use super::read;
use super::storage::{DESCRIPTION, FOLDER, Name, OVERHEAD_BYTES, Phase, Source, Storage, failed};
use crate::host::catalog::{Catalog, Entry};
use crate::host::stored::StoredGroup;
use crate::id::{GroupId, LogId};
use crate::store::{ReadOnlyStores, StoreError};

/// The copy that a host keeps of a deleted replica.
/// [`Host::bring_back`](crate::host::Host::bring_back) makes it the host's replica again.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias("trash", "quarantine", "undelete"))]
pub struct ReplicaCopy {
    /// The group.
    pub group: GroupId,
    /// The number of the copy on its host, from 1. A later copy has a greater one.
    pub number: u64,
    /// The group's label.
    pub label: String,
    /// The reason for the deletion: `discarded`, `removed` or `destroyed`. Empty if the copy cannot
    /// be read.
    pub cause: String,
    /// The time of the deletion, in seconds since 1970. `None` if the copy is in memory.
    pub made_at: Option<u64>,
    /// The last entry that the replica had. It may not be committed.
    pub last: LogId,
    /// The copy's share of [`set_aside_bytes_max`](crate::host::HostLimits::set_aside_bytes_max),
    /// in bytes.
    pub bytes: u64,
    /// The time until the copy expires. An expired copy stays while its group is not known to be
    /// working. `None` unless a running host has listed it.
    pub expires_in: Option<Duration>,
    /// The reason why the copy is incomplete or cannot be read, as human-readable text.
    pub problem: Option<String>,
    /// The directory of the copy. `None` if it is in memory.
    pub directory: Option<PathBuf>,
}

/// The copies that a host finds when it starts.
#[derive(Debug)]
pub(in crate::host) struct StoredCopies {
    pub(in crate::host) storage: Storage,
    /// Each with its age.
    pub(in crate::host) copies: Vec<(ReplicaCopy, Duration)>,
}

impl ReplicaCopy {
    /// Whether `directory` looks like that of a copy.
    #[doc(hidden)]
    pub fn is_in(directory: &Path) -> bool {
        directory.join(DESCRIPTION).is_file()
    }

    /// Opens the copy in `directory` for reading, also while its host runs. Its number is 0 if the
    /// directory was renamed. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Damaged`], [`StoreError::Io`], and [`StoreError::Format`] for the copy of a
    /// later build.
    pub fn open(directory: &Path) -> Result<(Self, ReadOnlyStores), StoreError> {
        let source = Source::Directory(directory.to_owned());
        let description = read::description(&source)?;
        read::verify_state(&source, &description.contents)?;
        let number = name_of(directory).map_or(0, |(name, _)| name.number);
        let bytes = OVERHEAD_BYTES + size_of(directory)?;
        let copy = Self::of(&description, number, bytes, Some(directory.to_owned()));
        Ok((copy, read::stores(source, &description.contents)))
    }

    pub(super) fn of(
        description: &Description,
        number: u64,
        bytes: u64,
        directory: Option<PathBuf>,
    ) -> Self {
        let stored = StoredGroup::decode(description.group, &description.record);
        let contents = &description.contents;
        let state = contents.state.map(|(applied, _)| {
            format!(
                "; the file `state` has the machine's state at index {}",
                applied.index
            )
        });

        Self {
            group: description.group,
            number,
            label: stored.unwrap_or_default().label,
            cause: description.cause.clone(),
            made_at: description.made_at,
            last: contents.last.id,
            bytes,
            expires_in: None,
            problem: contents
                .loss
                .clone()
                .map(|loss| loss + &state.unwrap_or_default()),
            directory,
        }
    }

    pub(in crate::host) fn name(&self) -> Name {
        Name {
            number: self.number,
            group: self.group,
        }
    }

    /// Describes a copy that was found on the disk. One that cannot be read is listed too, and does
    /// not keep the host from starting.
    fn found(name: Name, directory: PathBuf) -> Self {
        let bytes = OVERHEAD_BYTES + size_of(&directory).unwrap_or(0);
        let error = match read::description(&Source::Directory(directory.clone())) {
            Ok(found) if found.group == name.group => {
                return Self::of(&found, name.number, bytes, Some(directory));
            }
            Ok(found) => format!("it is a copy of group {}", found.group),
            Err(error) => without_advice(&error),
        };
        let modified = directory
            .metadata()
            .and_then(|metadata| metadata.modified())
            .ok();
        Self {
            group: name.group,
            number: name.number,
            label: String::new(),
            cause: String::new(),
            made_at: modified
                .and_then(|time| Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs())),
            last: LogId::ORIGIN,
            bytes,
            expires_in: None,
            problem: Some(error),
            directory: Some(directory),
        }
    }
}

impl StoredCopies {
    /// Lists the copies in the directory of a host's store, and completes what a crash has
    /// interrupted. Blocks.
    pub(in crate::host) fn load(
        directory: Option<PathBuf>,
        catalog: &Catalog,
    ) -> Result<Self, StoreError> {
        let paths = directory
            .as_ref()
            .map_or(Ok(Vec::new()), |root| paths_in(&root.join(FOLDER)))?;
        let storage = Storage::new(directory);

        let mut copies = Vec::new();
        for path in paths {
            let Some((name, phase)) = name_of(&path) else {
                continue;
            };
            match phase {
                Phase::Kept => {}
                Phase::Pending if !is_outdated(name.group, catalog) => {
                    storage.advance(name, phase, Phase::Kept)?;
                }
                Phase::Pending | Phase::Temporary => {
                    storage.remove(name, phase)?;
                    continue;
                }
            }

            let copy = ReplicaCopy::found(name, path.with_extension(""));
            let age = storage
                .date()
                .zip(copy.made_at)
                .map_or(0, |(now, then)| now.saturating_sub(then));
            storage.count(copy.bytes);
            copies.push((copy, Duration::from_secs(age)));
        }

        Ok(Self { storage, copies })
    }
}

/// Whether a pending copy (one that a crash has left unconfirmed) is outdated, because its replica
/// runs again or may have run. A completed deletion also shows that: no deletion completes while
/// its own copy is pending.
fn is_outdated(group: GroupId, catalog: &Catalog) -> bool {
    let found = catalog.entries.iter().find(|(id, _)| *id == group);
    catalog.lost.contains(&group)
        || found.is_some_and(|(_, entry)| matches!(entry, Entry::Replica(_) | Entry::Deleted(_)))
}

fn name_of(path: &Path) -> Option<(Name, Phase)> {
    Name::parse(path.file_name()?.to_str()?)
}

fn paths_in(directory: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let listed =
        fs::read_dir(directory).and_then(|items| items.map(|item| Ok(item?.path())).collect());
    match listed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed.map_err(failed(directory, "list")),
    }
}

/// The total length of the files under `path`. Counting allocated blocks instead could exceed a
/// limit that the copies met when they were written.
fn size_of(path: &Path) -> Result<u64, StoreError> {
    let found = path.metadata().map_err(failed(path, "measure"))?;
    match found.is_dir() {
        true => paths_in(path)?.iter().map(|child| size_of(child)).sum(),
        false => Ok(found.len()),
    }
}
