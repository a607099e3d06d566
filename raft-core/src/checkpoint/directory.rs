//! [`StateDirectory`], which holds a state machine's database and its checkpoints, and switches to
//! a restored database atomically.
//!
//! ```text
//! lock                  held while the directory is open
//! active                names the database that is the state
//! state-N/              that database; any other is unfinished or replaced
//! checkpoint-N/         `manifest` and `files/`; it counts only if a snapshot in the node's store names it
//!                       (while a backup is restored, its files grow: see `spool.rs`)
//! incoming/             the files of a checkpoint that is being received, named by their hashes
//! ```
//!
//! A directory is complete and durable before `active` or a snapshot names it, and each of those
//! changes by one rename. So a crash leaves the old state or the new one.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::SystemTime;

use parking_lot::{Mutex, MutexGuard};

use super::files::{
    Digester, FileDigest, Temporary, at, copy, corrupt, link_or_copy, names, remove_needless,
    sync_directory, sync_file,
};
use super::manifest::{Listed, Manifest, invalid};
use super::reader::{CheckpointReader, Hold};
use crate::machine_error::StateMachineError;
use crate::store::StoreError;
use crate::store::rng::entropy;
use crate::store::support::directory::{create_directory, publish};
use crate::store::support::lock::DirectoryLock;
use crate::store::support::names::{ACTIVE, FIRST_STATE};

/// The first word of `active`.
const FORMAT: &str = "raftstate1";
const STATE: &str = "state-";
const CHECKPOINT: &str = "checkpoint-";
const MANIFEST: &str = "manifest";
const FILES: &str = "files";

/// The directory in which a state machine keeps its database, so that its snapshots can be
/// [checkpoints](crate::checkpoint). Clones share it. It is locked against other processes until
/// the last one, and the node, are dropped.
///
/// | the machine | calls |
/// |---|---|
/// | opens its database | [`current`](Self::current) |
/// | takes a snapshot | [`checkpoint`](Self::checkpoint) |
/// | restores a snapshot | [`restore`](Self::restore) |
///
/// It also returns a clone from
/// [`StateMachine::state_directory`](crate::state_machine::StateMachine::state_directory). Every
/// method blocks.
#[derive(Clone, Debug)]
pub struct StateDirectory(Arc<OpenDirectory>);

#[derive(Debug)]
struct OpenDirectory {
    path: PathBuf,
    /// Tells from a file's name whether the database never changes that file.
    is_immutable: fn(&str) -> bool,
    /// The directory of the active database.
    current: Mutex<PathBuf>,
    /// The numbers of the checkpoints that are in use, and so must not be removed.
    holds: Mutex<Vec<Weak<u64>>>,
    /// The cached digests of the latest checkpoint's immutable files, so that the next checkpoint
    /// reads only new files.
    known: Mutex<BTreeMap<FileStamp, FileDigest>>,
    /// Set if a reader has found a corrupt file. The cached digests in `known` are then discarded.
    doubt: Arc<AtomicBool>,
    /// The serial number of the latest incoming transfer. Only that transfer may use the directory
    /// `incoming`.
    receiver: Mutex<u64>,
    _lock: DirectoryLock,
}

/// Identifies an immutable file without reading it: modification time, name, size and inode.
type FileStamp = (SystemTime, String, u64, u64);

/// A point-in-time state that consists of files. Return it from `snapshot` as a
/// [`SnapshotView`](crate::state_machine::SnapshotView), which implements `From<Checkpoint>`. If it
/// is dropped, its files are removed.
#[derive(Debug)]
pub struct Checkpoint {
    home: StateDirectory,
    directory: Temporary,
    hold: Hold,
}

/// A database with the state of a snapshot. It replaces the machine's state when it is
/// [committed](NewState::commit), and is removed if it is dropped before.
#[derive(Debug)]
#[must_use = "the state is replaced only by `commit`"]
pub struct NewState {
    home: StateDirectory,
    directory: Temporary,
}

impl StateDirectory {
    /// Opens the directory, and creates it if it is missing. Removes what a crash has left
    /// unfinished.
    ///
    /// `is_immutable` gets a file's name, and returns whether the database never changes that file,
    /// for instance `|name| name.ends_with(".sst")`. Immutable files are shared by hard links, and
    /// a member that has one does not receive it again. The others are copied.
    ///
    /// # Errors
    /// I/O errors. An error that wraps a [`StoreError`] means that the directory is in use,
    /// corrupt, or of a newer format.
    pub fn open(path: impl Into<PathBuf>, is_immutable: fn(&str) -> bool) -> io::Result<Self> {
        let path = path.into();
        create_directory(&path).map_err(io::Error::other)?;
        let lock = DirectoryLock::acquire(&path).map_err(io::Error::other)?;
        let mut states = names(&path)?;
        states.retain(|name| name.starts_with(STATE));
        let active = read_active(&path, &states)?;
        for name in states.iter().filter(|name| **name != active) {
            remove_needless(&path.join(name));
        }
        Ok(Self(Arc::new(OpenDirectory {
            current: Mutex::new(path.join(active)),
            path,
            is_immutable,
            holds: Mutex::default(),
            known: Mutex::default(),
            doubt: Arc::default(),
            receiver: Mutex::default(),
            _lock: lock,
        })))
    }

    /// The directory of the database. It exists, and is empty at first. It is a different one after
    /// each [restore](Self::restore).
    pub fn current(&self) -> PathBuf {
        self.0.current.lock().clone()
    }

    /// Takes a checkpoint. `create` gets a path that does not exist. It makes a directory there
    /// with the files of the current state, and no subdirectories. Those files must not change
    /// afterwards, and need not be fsynced.
    ///
    /// # Errors
    /// I/O errors, and the errors of `create`.
    pub fn checkpoint<E>(
        &self,
        create: impl FnOnce(&Path) -> Result<(), E>,
    ) -> io::Result<Checkpoint>
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let checkpoint = self.begin_checkpoint()?;
        create(&checkpoint.files()).map_err(io::Error::other)?;
        Ok(checkpoint)
    }

    /// Makes a database from the stream of a checkpoint, verified and durable. If this directory
    /// has that checkpoint, its files are used, and the rest of the stream is not read.
    ///
    /// # Errors
    /// I/O errors, and the errors of `from`; `InvalidData` if the bytes are not an intact
    /// checkpoint. The current state stays.
    pub fn restore(&self, from: &mut dyn Read) -> io::Result<NewState> {
        let manifest = Manifest::read(from)?;
        let mut stored = self.checkpoints()?.into_iter();
        let directory = match stored.find_map(|number| self.adopt(number, &manifest).ok()) {
            Some(adopted) => adopted,
            None => self.unpack(&manifest, from)?,
        };
        sync_directory(&directory.path)?;
        sync_directory(&self.0.path)?;
        let home = self.clone();
        Ok(NewState { home, directory })
    }

    /// Makes a database from the files of the stored checkpoint `number`. Fails unless that
    /// checkpoint has the manifest `wanted` and is intact.
    fn adopt(&self, number: u64, wanted: &Manifest) -> io::Result<Temporary> {
        let (manifest, files, _hold) = self.load(number)?;
        if manifest.encoded != wanted.encoded {
            return Err(ErrorKind::NotFound.into());
        }
        let state = self.begin_state()?;
        for Listed { name, digest } in &manifest.files {
            let (from, to) = (files.join(name), state.path.join(name));
            if self.digest(&from, &stamp(&files, name)?)? != *digest {
                return Err(corrupt(&from, "the file has a wrong checksum"));
            }
            match self.is_immutable(name) {
                true => link_or_copy(&from, &to)?,
                false => copy(&from, &to)?,
            }
        }
        Ok(state)
    }

    fn unpack(&self, manifest: &Manifest, from: &mut dyn Read) -> io::Result<Temporary> {
        let state = self.begin_state()?;
        for Listed { name, digest } in &manifest.files {
            let path = state.path.join(name);
            let mut file = File::create_new(&path).map_err(at(&path))?;
            let copied = Digester::copy(&mut from.take(digest.content.size), &mut file);
            if copied.map_err(at(&path))?.digest() != *digest {
                return Err(invalid(format!("file {name:?} is truncated or corrupt")));
            }
            file.sync_all().map_err(at(&path))?;
        }
        Ok(state)
    }

    fn begin_state(&self) -> io::Result<Temporary> {
        Temporary::create(self.0.path.join(format!("{STATE}{:016x}", entropy())))
    }

    /// Creates the directory of a new checkpoint. Its subdirectory `files` is not created yet.
    pub(super) fn begin_checkpoint(&self) -> io::Result<Checkpoint> {
        let hold = self.hold(entropy().max(1));
        Ok(Checkpoint {
            home: self.clone(),
            directory: Temporary::create(self.path_of(*hold))?,
            hold,
        })
    }

    /// Opens a stored checkpoint. Returns its manifest, the directory of its files, and a `Hold`
    /// that keeps it from being removed.
    pub(super) fn load(&self, number: u64) -> io::Result<(Manifest, PathBuf, Hold)> {
        let (hold, directory) = (self.hold(number), self.path_of(number));
        let path = directory.join(MANIFEST);
        let manifest = File::open(&path).and_then(|mut file| Manifest::read(&mut file));
        let manifest = manifest.map_err(|error| match error.kind() {
            ErrorKind::NotFound | ErrorKind::UnexpectedEof | ErrorKind::InvalidData => {
                corrupt(&path, &error.to_string())
            }
            _ => at(&path)(error),
        })?;
        Ok((manifest, directory.join(FILES), hold))
    }

    /// Removes the checkpoints that are not in use, and that no snapshot refers to. `named` returns
    /// the numbers of those that snapshots refer to.
    pub(super) fn sweep(
        &self,
        named: impl FnOnce() -> Result<BTreeSet<u64>, StoreError>,
    ) -> io::Result<()> {
        let mut needless = self.checkpoints()?;
        if needless.is_empty() {
            return Ok(());
        }
        // A new checkpoint has a `Hold` until a snapshot refers to it. So read the holds before
        // calling `named`. In the other order, a checkpoint could be missed in both lists.
        let holds = self.0.holds.lock();
        let held: Vec<u64> = holds
            .iter()
            .filter_map(|hold| Some(*hold.upgrade()?))
            .collect();
        let named = named().map_err(io::Error::other)?;
        needless.retain(|number| !held.contains(number) && !named.contains(number));
        for number in &needless {
            // Without its manifest, the checkpoint cannot be opened after the lock is released.
            let _ = fs::remove_file(self.path_of(*number).join(MANIFEST));
        }
        drop(holds);
        for number in needless {
            self.remove_checkpoint(number);
        }
        Ok(())
    }

    pub(super) fn remove_checkpoint(&self, number: u64) {
        remove_needless(&self.path_of(number));
    }

    fn hold(&self, number: u64) -> Hold {
        let (hold, mut holds) = (Arc::new(number), self.0.holds.lock());
        holds.retain(|hold| hold.strong_count() > 0);
        holds.push(Arc::downgrade(&hold));
        hold
    }

    fn checkpoints(&self) -> io::Result<Vec<u64>> {
        let number = |name: &String| u64::from_str_radix(name.strip_prefix(CHECKPOINT)?, 16).ok();
        Ok(names(&self.0.path)?.iter().filter_map(number).collect())
    }

    fn path_of(&self, number: u64) -> PathBuf {
        self.0.path.join(format!("{CHECKPOINT}{number:016x}"))
    }

    /// Returns a file's digest from the cache, or else reads the file to compute it.
    fn digest(&self, path: &Path, stamp: &FileStamp) -> io::Result<FileDigest> {
        if self.0.doubt.swap(false, Ordering::Relaxed) {
            self.0.known.lock().clear();
        }
        let known = self.0.known.lock().get(stamp).copied();
        known.map_or_else(|| Ok(Digester::of_file(path)?.digest()), Ok)
    }

    /// The digests that the manifests of stored checkpoints record for their immutable files.
    /// Unlike the cache `known`, they survive a restart.
    fn recorded_digests(&self) -> io::Result<BTreeMap<FileStamp, FileDigest>> {
        let mut recorded = BTreeMap::new();
        // An unfinished or unreadable checkpoint proves nothing about the database.
        let stored = self.checkpoints()?.into_iter();
        for (manifest, files, _hold) in stored.filter_map(|number| self.load(number).ok()) {
            for Listed { name, digest } in manifest.files {
                if self.is_immutable(&name)
                    && let Ok(stamp) = stamp(&files, &name)
                {
                    recorded.insert(stamp, digest);
                }
            }
        }
        Ok(recorded)
    }

    /// The flag by which a reader reports a corrupt file.
    pub(super) fn doubt(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.0.doubt)
    }

    pub(super) fn is_immutable(&self, name: &str) -> bool {
        (self.0.is_immutable)(name)
    }

    pub(super) fn incoming(&self) -> PathBuf {
        self.0.path.join("incoming")
    }

    /// Locks the directory `incoming`. The value is the number of the latest receiver.
    pub(super) fn receiver(&self) -> MutexGuard<'_, u64> {
        self.0.receiver.lock()
    }

    pub(super) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Checkpoint {
    pub(super) fn files(&self) -> PathBuf {
        self.directory.path.join(FILES)
    }

    pub(super) fn home(&self) -> &StateDirectory {
        &self.home
    }

    /// The size of the files that the checkpoint cannot share with the database, because they are
    /// not immutable.
    pub(crate) fn copied_bytes(&self) -> io::Result<u64> {
        let files = self.files();
        let mut bytes = 0;
        for name in names(&files)? {
            if !self.home.is_immutable(&name) {
                let path = files.join(name);
                bytes += fs::metadata(&path).map_err(at(&path))?.len();
            }
        }
        Ok(bytes)
    }

    /// Builds the manifest. The oldest immutable files come first, because a lagging member is
    /// likely to have those, and can then skip them all at once.
    pub(super) fn describe(&self) -> io::Result<Manifest> {
        let files = self.files();
        let stamps = names(&files)?.into_iter().map(|name| stamp(&files, &name));
        let mut stamps = stamps.collect::<io::Result<Vec<_>>>()?;
        stamps.sort();
        stamps.sort_by_key(|(_, name, ..)| !self.home.is_immutable(name));

        let recorded = self.home.recorded_digests()?;
        let listed = stamps.iter().map(|stamp @ (_, name, ..)| {
            let digest = self.home.digest(&files.join(name), stamp)?;
            if recorded.get(stamp).is_some_and(|known| *known != digest) {
                // The file is a hard link, so the database's own file is corrupt too.
                let detail = format!(
                    "{} has changed since an earlier checkpoint",
                    self.home.current().join(name).display()
                );
                return Err(io::Error::other(StateMachineError::corrupt(
                    detail,
                    [&self.home.0.path],
                )));
            }
            let name = name.clone();
            Ok(Listed { name, digest })
        });

        Manifest::new(listed.collect::<io::Result<_>>()?)
    }

    /// Fsyncs the checkpoint's files, caches their digests, and [keeps](Self::keep) the checkpoint.
    /// The digests in `manifest` must be verified already.
    pub(super) fn seal(self, manifest: &Manifest) -> io::Result<Hold> {
        let (files, mut known) = (self.files(), BTreeMap::new());
        for Listed { name, digest } in &manifest.files {
            sync_file(&files.join(name))?;
            if self.home.is_immutable(name) {
                known.insert(stamp(&files, name)?, *digest);
            }
        }
        *self.home.0.known.lock() = known;
        self.keep(manifest)
    }

    /// Writes the manifest, and fsyncs it and the directories. The next `sweep` removes the
    /// checkpoint, unless a snapshot refers to it before the returned `Hold` is dropped.
    pub(super) fn keep(mut self, manifest: &Manifest) -> io::Result<Hold> {
        let path = self.directory.path.join(MANIFEST);
        fs::write(&path, &manifest.encoded).map_err(at(&path))?;
        sync_file(&path)?;
        for directory in [&self.files(), &self.directory.path, &self.home.0.path] {
            sync_directory(directory)?;
        }
        self.directory.keep();
        Ok(self.hold)
    }

    /// Writes the checkpoint as one stream.
    pub(crate) fn write(self, out: &mut dyn Write) -> io::Result<()> {
        let hold = Arc::clone(&self.hold);
        let mut stream =
            CheckpointReader::new(&[], self.describe()?, self.files(), hold, self.home.doubt());
        io::copy(&mut stream, out).map(drop)
    }
}

impl NewState {
    /// The directory of the new database. Open it there, and store the snapshot's last entry in it
    /// durably.
    pub fn path(&self) -> &Path {
        &self.directory.path
    }

    /// Makes the new database the state, atomically and durably, and removes the former one. The
    /// new database may stay open. On Windows, close the former one first; otherwise it stays until
    /// the next start.
    ///
    /// # Errors
    /// I/O errors. It is not known then which database the next start finds, so the machine must
    /// stop.
    pub fn commit(mut self) -> io::Result<()> {
        self.directory.keep();
        let (home, new) = (&self.home.0, &self.directory.path);
        let name = new.file_name().unwrap_or_default().to_string_lossy();
        write_active(&home.path, &name)?;
        let former = std::mem::replace(&mut *home.current.lock(), new.clone());
        remove_needless(&former);
        Ok(())
    }
}

/// Reads the file `active`, and returns the name of the active database, which must be one of
/// `states`. In a new directory, creates the first database directory.
fn read_active(directory: &Path, states: &[String]) -> io::Result<String> {
    let path = directory.join(ACTIVE);
    let text = match fs::read(&path) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(at(&path)(error)),
        Err(_) if states.iter().all(|name| name == FIRST_STATE) => {
            create_directory(&directory.join(FIRST_STATE)).map_err(io::Error::other)?;
            write_active(directory, FIRST_STATE)?;
            return Ok(FIRST_STATE.to_owned());
        }
        Err(_) => String::new(),
    };

    match text.trim_end().split_once(' ') {
        Some((FORMAT, name)) if states.iter().any(|state| state == name) => {
            // A killed process may have renamed `active` without making the rename durable.
            sync_directory(directory)?;
            Ok(name.to_owned())
        }
        Some((format, _)) if format != FORMAT && format.starts_with("raftstate") => {
            Err(io::Error::other(StoreError::Format {
                place: path.display().to_string(),
                found: format.escape_debug().to_string(),
                known: FORMAT.to_owned(),
            }))
        }
        _ => {
            let (place, detail) = (
                path.display().to_string(),
                "it names no database that exists",
            );
            let error = StoreError::damaged(place, "the name of the state", &detail);
            Err(io::Error::new(ErrorKind::InvalidData, error))
        }
    }
}

fn write_active(directory: &Path, name: &str) -> io::Result<()> {
    let aside = directory.join(ACTIVE).with_extension("tmp");
    fs::write(&aside, format!("{FORMAT} {name}\n")).map_err(at(&aside))?;
    publish(&aside, &directory.join(ACTIVE)).map_err(io::Error::other)
}

fn stamp(directory: &Path, name: &str) -> io::Result<FileStamp> {
    let path = directory.join(name);
    let found = fs::symlink_metadata(&path).map_err(at(&path))?;
    if !found.is_file() {
        return Err(invalid(format!("{} is not a regular file", path.display())));
    }
    #[cfg(unix)]
    let inode = std::os::unix::fs::MetadataExt::ino(&found);
    #[cfg(not(unix))]
    let inode = 0;
    let changed = found.modified().map_err(at(&path))?;
    Ok((changed, name.to_owned(), found.len(), inode))
}
