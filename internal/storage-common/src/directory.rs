//! Creates, opens and rebuilds a node's data directory, in the same way for every store.
//!
//! A node that silently starts with an empty log can vote twice in a term, and lose committed
//! entries. So the rules here tell a new directory from one that has lost its log, and replace a
//! corrupt store only by one that records the loss. A store supplies its file names and two
//! functions through [`Format`].

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use raft_core::internal::stores::{
    WriteSize, beside, holds_data, host_format_files, names_in, publish_folder, record_format,
    reject_any_other_store, share_host_directory, with_reserve,
};
use raft_core::recover::Remains;
use raft_core::store::records::StableRecords;
use raft_core::store::{
    DirectoryLock, DirectoryPerGroup, FileSnapshotStore, Rebuild, SnapshotStore, StoreError,
    Watermark, WatermarkRecord, create_directory, sync_directory,
};

/// The name of the watermark's file.
pub const WATERMARK: &str = "floor";

/// The name of the directory of snapshots.
pub(crate) const SNAPSHOTS: &str = "snapshots";

/// The files of one kind of store. A store implements `create` and `salvage`, and calls `prepare`
/// and `rebuild`.
pub trait Format: Sized {
    /// The name of the file or directory with the log and the stable records.
    const NAME: &'static str;
    /// What error messages call that file or directory, such as "log".
    const NOUN: &'static str;
    /// The other names that a rebuild moves aside.
    const COMPANIONS: &'static [&'static str] = &[WATERMARK];

    /// Creates an empty log with these stable records at `path`, where an earlier attempt may have
    /// left files.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    fn create(&self, path: &Path, stable: &StableRecords) -> Result<(), StoreError>;

    /// Reads the stable records that are still readable in a corrupt store, without changing it.
    ///
    /// # Errors
    /// [`StoreError`] if they are unreadable.
    fn salvage(&self, paths: &Paths) -> Result<StableRecords, StoreError>;

    /// Whether groups other than group zero were opened in the directory, even if the log is
    /// unreadable.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    fn has_other_groups(_directory: &Path) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// Rejects a directory that belongs to a different kind of store. Every open and every rebuild
    /// calls this first, before it takes the lock.
    ///
    /// # Errors
    /// [`StoreError::Misuse`], [`StoreError::Io`].
    fn reject_other_store(directory: &Path) -> Result<(), StoreError> {
        reject_any_other_store(directory, Self::NAME)
    }

    /// Locks the directory, completes an interrupted rebuild, and creates the store if the
    /// directory is new.
    ///
    /// # Errors
    /// [`StoreError::InUse`], [`StoreError::Damaged`] if the store is missing from a used
    /// directory, [`StoreError::Io`].
    fn prepare(&self, directory: &Path) -> Result<(Paths, DirectoryLock), StoreError> {
        Self::reject_other_store(directory)?;
        create_directory(directory)?;
        let lock = DirectoryLock::acquire(directory)?;
        record_format(directory)?;
        Ok((prepare_locked(self, directory, &lock)?, lock))
    }

    /// Moves the store aside, and creates an empty one that records the node's former incarnations.
    ///
    /// # Errors
    /// Those of [`Rebuild`], and [`StoreError::Misuse`] if other groups share the store.
    fn rebuild(&self, directory: &Path, reason: &str) -> Result<(), StoreError> {
        Self::reject_other_store(directory)?;
        create_directory(directory)?;
        let lock = DirectoryLock::acquire(directory)?;
        let paths = Paths::new::<Self>(directory);
        if Self::has_other_groups(directory)? {
            return Err(StoreError::Misuse {
                place: paths.place(),
                detail: "cannot rebuild a log that other groups share, because they would lose their votes. Remove the node \
                         from all groups, and add it again with an empty directory. Keep this directory until the node has caught up"
                    .to_owned(),
            });
        }
        let rebuild = Rebuild::new(directory, &lock, Self::NAME, Self::COMPANIONS);
        rebuild.begin(reason, || self.salvage(&paths))?;
        record_format(directory)?;
        rebuild.finish(|stable| create_atomically(self, &paths, stable))
    }
}

/// The files of a store.
#[derive(Debug)]
pub struct Paths {
    /// The file or directory with the log and the stable records.
    pub main: PathBuf,
    /// The watermark's file.
    pub watermark: PathBuf,
    /// The directory of group zero's snapshots.
    pub snapshots: PathBuf,
    noun: &'static str,
}

impl Paths {
    /// The files of a store of the format `F` in `directory`.
    pub fn new<F: Format>(directory: &Path) -> Self {
        Self {
            main: directory.join(F::NAME),
            watermark: directory.join(WATERMARK),
            snapshots: directory.join(SNAPSHOTS),
            noun: F::NOUN,
        }
    }

    /// The store's name in errors.
    pub fn place(&self) -> String {
        self.main.display().to_string()
    }

    /// Opens the watermark of a store with this many commits, and creates it for a new store.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if the watermark is corrupt, or missing from a used store;
    /// [`StoreError::Io`].
    pub fn open_watermark(
        &self,
        commits: u64,
        lock: &DirectoryLock,
    ) -> Result<Watermark, StoreError> {
        match self.has_watermark(commits)? {
            true => Watermark::open(&self.watermark),
            false => Watermark::create(&self.watermark, lock),
        }
    }

    /// Compares the state that was found in the store with the watermark, without writing.
    ///
    /// # Errors
    /// As [`Self::open_watermark`], also if the store is behind its watermark.
    pub fn check_watermark(&self, found: WatermarkRecord) -> Result<(), StoreError> {
        match self.has_watermark(found.commits)? {
            true => WatermarkRecord::read(&self.watermark)?.check(&self.place(), found),
            false => Ok(()),
        }
    }

    /// The watermark is created right after the store, so only a store without commits may lack it.
    fn has_watermark(&self, commits: u64) -> Result<bool, StoreError> {
        let exists = exists(&self.watermark)?;
        if exists || commits == 0 {
            return Ok(exists);
        }
        let place = self.watermark.display().to_string();
        let detail = format!(
            "the file is missing, but the {} has {commits} commits",
            self.noun
        );
        Err(StoreError::damaged(place, "the watermark", &detail))
    }
}

/// Whether something is at `path`.
///
/// # Errors
/// [`StoreError::Io`] if the system cannot tell.
pub fn exists(path: &Path) -> Result<bool, StoreError> {
    raft_core::internal::stores::exists(path)
}

/// Completes an interrupted rebuild, and creates the store if the directory is new.
pub(crate) fn prepare_locked<F: Format>(
    format: &F,
    directory: &Path,
    lock: &DirectoryLock,
) -> Result<Paths, StoreError> {
    let paths = Paths::new::<F>(directory);
    let rebuild = Rebuild::new(directory, lock, F::NAME, F::COMPANIONS);
    rebuild.finish(|stable| create_atomically(format, &paths, stable))?;
    if !holds_data(&paths.main)? {
        reject_if_used::<F>(directory, &paths)?;
        create_atomically(format, &paths, &StableRecords::new())?;
    }
    Ok(paths)
}

/// Whether the directory has the format of a host.
///
/// # Errors
/// [`StoreError::Io`].
pub fn is_of_host(directory: &Path) -> Result<bool, StoreError> {
    let [host, _] = host_format_files(directory);
    exists(&host)
}

/// Takes the shared lock of a host's directory, so that no host can start while a tool reads it.
///
/// # Errors
/// As [`DirectoryLock::share`], and [`StoreError::Misuse`] if it is not the directory of a host.
pub fn share_with_readers(directory: &Path) -> Result<DirectoryLock, StoreError> {
    let lock = share_host_directory(directory)?;
    // A store that a host has set aside may lack its format file.
    let is_kept_by_host = Remains::is_set_aside(directory) && is_of_host(&directory.join(".."))?;
    match is_kept_by_host || is_of_host(directory)? {
        true => Ok(lock),
        false => Err(StoreError::Misuse {
            place: directory.display().to_string(),
            detail: "it is not the directory of a host: `open_read_only` opens that of a lone node"
                .to_owned(),
        }),
    }
}

/// Rejects a directory of [`DirectoryPerGroup`]. A new store in it would hide the groups that are
/// there.
///
/// # Errors
/// [`StoreError::Misuse`], [`StoreError::Io`].
pub fn reject_directory_per_group<F: Format>(directory: &Path) -> Result<(), StoreError> {
    // A store that exists may have a state machine with directories of those names beside it.
    if !DirectoryPerGroup::is_in(directory)
        || is_of_host(directory)?
        || holds_data(&directory.join(F::NAME))?
    {
        return Ok(());
    }
    Err(StoreError::Misuse {
        place: directory.display().to_string(),
        detail: "it has a directory for each group: open it with `DirectoryPerGroup`, or `migrate` it to an empty directory".to_owned(),
    })
}

/// Durably marks a locked directory as a host's. From then on, a lone node cannot open it.
///
/// # Errors
/// [`StoreError::Io`].
pub fn mark_as_host(directory: &Path) -> Result<(), StoreError> {
    let [host, lone] = host_format_files(directory);
    let place = |path: &Path| path.display().to_string();
    with_reserve(directory, WriteSize::Small, || {
        let created = File::create(&host).and_then(|file| file.sync_all());
        created.map_err(StoreError::io(place(&host), "create"))?;
        sync_directory(directory)
    })?;
    match fs::remove_file(&lone) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        done => done.map_err(StoreError::io(place(&lone), "remove")),
    }
}

/// Creates the store under a temporary name, because a crash meanwhile could leave files that never
/// open.
fn create_atomically<F: Format>(
    format: &F,
    paths: &Paths,
    stable: &StableRecords,
) -> Result<(), StoreError> {
    let temporary = beside(&paths.main, &format!("{}.tmp", F::NAME));
    temporary.parent().map_or(Ok(()), create_directory)?;
    format.create(&temporary, stable)?;
    publish_folder(&temporary, &paths.main)
}

/// Fails if a store was used in the directory before. With an empty log, the node would vote and
/// acknowledge as if it had never promised anything.
fn reject_if_used<F: Format>(directory: &Path, paths: &Paths) -> Result<(), StoreError> {
    let trace = if exists(&paths.watermark)? {
        "its watermark (`floor`)"
    } else if is_of_host(directory)? {
        "the format file of a host"
    } else if !FileSnapshotStore::open(&paths.snapshots)?
        .list()?
        .is_empty()
    {
        "a snapshot"
    } else if has_snapshots_of_host(paths)? {
        "a folder with the snapshots of a host"
    } else if F::has_other_groups(directory)? {
        "another group"
    } else {
        return Ok(());
    };
    let detail = match exists(&paths.main)? {
        true => format!("its folder is empty, but {trace} exists"),
        false => format!("it is missing, but {trace} exists"),
    };
    Err(StoreError::damaged(
        paths.place(),
        format!("the whole {}", F::NOUN),
        &detail,
    ))
}

/// Whether a snapshot folder contains the numbered folders of a host's groups. Such a folder can be
/// on a separate disk, and so outlive its data directory.
fn has_snapshots_of_host(paths: &Paths) -> Result<bool, StoreError> {
    const OF_WAL: &str = "host-snapshots";
    let folders = [
        paths.snapshots.clone(),
        paths.snapshots.with_file_name(OF_WAL),
        beside(&paths.snapshots, OF_WAL),
    ];

    for folder in folders {
        if names_in(&folder)?
            .iter()
            .any(|name| name.parse::<u8>().is_ok())
        {
            return Ok(true);
        }
    }
    Ok(false)
}
