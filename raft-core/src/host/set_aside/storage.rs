//! Stores the copies of deleted replicas, in a directory or in memory, within a size limit. A copy
//! consists of named parts, and changes its phase atomically by a rename.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Cursor, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::id::GroupId;
use crate::snapshot::ContentDigest;
use crate::store::{
    DirectoryPerGroup, StoreError, create_directory, free_bytes, publish, sync_directory,
};
use crate::units::ByteSize;

pub(super) const FOLDER: &str = "set-aside";
pub(super) const DESCRIPTION: &str = "description";
pub(super) const SNAPSHOT: &str = "snapshot";
pub(super) const LOG: &str = "log";
pub(super) const STATE: &str = "state";
pub(super) const FILES: &str = "files";

/// The free space of the disk is measured again after this many bytes.
const MEASURE_BYTES: u64 = 1 << 20;
/// A copy counts as this much more than its parts, for its directory. That also bounds the number
/// of copies.
pub(super) const OVERHEAD_BYTES: u64 = 16 << 10;

/// All copies of a host. Several threads use it at once, each for a different copy.
#[derive(Debug, Default)]
pub(in crate::host) struct Storage {
    /// The directory of the host's store. Without one, the copies are in `memory`.
    directory: Option<PathBuf>,
    memory: Mutex<BTreeMap<(Name, Phase), Parts>>,
    /// The size of all copies, including the unfinished ones.
    used_bytes: AtomicU64,
    is_closed: AtomicBool,
}

type Parts = BTreeMap<PathBuf, Bytes>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::host) struct Name {
    pub(in crate::host) number: u64,
    pub(in crate::host) group: GroupId,
}

/// The state of a copy, which the end of its directory's name shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// The copy is being written or removed.
    Temporary,
    /// The copy is complete, and the group's catalog record is changing. After a crash, that record
    /// decides whether the copy is kept.
    Pending,
    /// The copy is complete, and stays until it is dropped or brought back.
    Kept,
}

/// The parts of a complete copy.
#[derive(Clone)]
pub(super) enum Source {
    Directory(PathBuf),
    Memory(Parts),
}

/// A copy that is being written. Nothing remains of it if it is dropped unfinished.
pub(super) struct Draft<'a> {
    storage: &'a Storage,
    name: Name,
    bytes_max: u64,
    disk_reserve: u64,
    /// The bytes that this draft has added to `Storage::used_bytes`.
    bytes: u64,
    /// The free disk space is checked again when `bytes` exceeds this.
    measured_through: u64,
    is_finished: bool,
}

struct PartWriter<'a, 'b> {
    draft: &'a mut Draft<'b>,
    out: &'a mut dyn Write,
    digest: ContentDigest,
}

impl Storage {
    pub(super) fn new(directory: Option<PathBuf>) -> Self {
        Self {
            directory,
            ..Self::default()
        }
    }

    /// Makes long jobs fail, so that they do not delay the end of the host.
    pub(in crate::host) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    pub(super) fn check_open(&self) -> io::Result<()> {
        match self.is_closed.load(Ordering::Relaxed) {
            true => Err(io::Error::other("the host has stopped")),
            false => Ok(()),
        }
    }

    /// The time in seconds since 1970. `None` in memory, where no copy outlasts the host's own
    /// clock.
    #[expect(
        clippy::disallowed_methods,
        reason = "the age of a copy must outlast a restart"
    )]
    pub(super) fn date(&self) -> Option<u64> {
        self.directory.as_ref()?;
        Some(SystemTime::now().duration_since(UNIX_EPOCH).ok()?.as_secs())
    }

    pub(super) fn path(&self, name: Name, phase: Phase) -> Option<PathBuf> {
        Some(
            self.directory
                .as_ref()?
                .join(FOLDER)
                .join(name.in_phase(phase)),
        )
    }

    /// The directory that holds the stores of this group alone, if there is one.
    pub(super) fn directory_of(&self, group: GroupId) -> Option<PathBuf> {
        DirectoryPerGroup::directory_of(self.directory.as_ref()?, group)
    }

    pub(super) fn source(&self, name: Name) -> Source {
        match self.path(name, Phase::Kept) {
            Some(path) => Source::Directory(path),
            None => Source::Memory(
                self.memory
                    .lock()
                    .get(&(name, Phase::Kept))
                    .cloned()
                    .unwrap_or_default(),
            ),
        }
    }

    /// Counts further bytes as used, and returns the sum.
    pub(super) fn count(&self, bytes: u64) -> u64 {
        self.used_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes
    }

    pub(in crate::host) fn release(&self, bytes: u64) {
        self.used_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Fails unless the disk has room for `bytes`. They may use half of the disk reserve, because
    /// the data that is being copied is removed afterwards.
    pub(super) fn check_disk(&self, bytes: u64, disk_reserve: u64) -> io::Result<()> {
        let free = self.directory.as_deref().map_or(Ok(None), free_bytes);
        match free.map_err(io::Error::other)? {
            Some(free) if free < bytes.saturating_add(disk_reserve / 2) => {
                let text = format!("the disk is nearly full, with {free} bytes free");
                Err(io::Error::new(io::ErrorKind::StorageFull, text))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Moves a copy to the phase `to` durably, if it is in the phase `from`.
    pub(super) fn advance(&self, name: Name, from: Phase, to: Phase) -> Result<(), StoreError> {
        let Some((from, to)) = self.path(name, from).zip(self.path(name, to)) else {
            let mut memory = self.memory.lock();
            if let Some(parts) = memory.remove(&(name, from)) {
                memory.insert((name, to), parts);
            }
            return Ok(());
        };
        match fs::rename(&from, &to) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            done => done.map_err(failed(&from, "rename"))?,
        }
        // Fsync the directory even if there was nothing to rename: an earlier attempt may have
        // failed between the rename and the fsync.
        to.parent()
            .filter(|parent| parent.exists())
            .map_or(Ok(()), sync_directory)
    }

    /// Removes a copy that is in this phase. A crash leaves it whole or temporary.
    pub(super) fn remove(&self, name: Name, phase: Phase) -> Result<(), StoreError> {
        let Some(path) = self.path(name, Phase::Temporary) else {
            self.memory.lock().remove(&(name, phase));
            return Ok(());
        };
        if phase != Phase::Temporary {
            self.advance(name, phase, Phase::Temporary)?;
        }
        match fs::remove_dir_all(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            done => done.map_err(failed(&path, "remove")),
        }
    }
}

impl Name {
    /// `None` for a name that no host has made.
    pub(super) fn parse(text: &str) -> Option<(Self, Phase)> {
        let (group, number) = text.split('.').next()?.split_once('-')?;
        let name = Self {
            number: number.parse().ok()?,
            group: GroupId::new(group.parse().ok()?),
        };
        let mut phases = [Phase::Temporary, Phase::Pending, Phase::Kept].into_iter();
        Some((name, phases.find(|phase| name.in_phase(*phase) == text)?))
    }

    fn in_phase(self, phase: Phase) -> String {
        let suffix = match phase {
            Phase::Temporary => ".tmp",
            Phase::Pending => ".pending",
            Phase::Kept => "",
        };
        format!("{}-{}{suffix}", self.group.get(), self.number)
    }
}

impl Source {
    /// The name of a part in errors.
    pub(super) fn place(&self, part: &str) -> String {
        match self {
            Self::Directory(path) => path.join(part).display().to_string(),
            Self::Memory(_) => format!("the {part} of a copy in memory"),
        }
    }

    /// Opens a part that the copy must have.
    pub(super) fn open(&self, part: &str) -> Result<Box<dyn Read + Send>, StoreError> {
        let missing = || StoreError::damaged(self.place(part), "its name", &"it is missing");
        match self {
            Self::Directory(path) => match File::open(path.join(part)) {
                Ok(file) => Ok(Box::new(BufReader::new(file))),
                Err(error) if error.kind() == io::ErrorKind::NotFound => Err(missing()),
                Err(error) => Err(StoreError::reading(self.place(part))(error)),
            },
            Self::Memory(parts) => {
                let bytes = parts.get(Path::new(part)).ok_or_else(missing)?;
                Ok(Box::new(Cursor::new(bytes.clone())))
            }
        }
    }
}

impl<'a> Draft<'a> {
    /// Writes nothing yet. `bytes_max` limits all copies together.
    pub(super) fn new(storage: &'a Storage, name: Name, bytes_max: u64, disk_reserve: u64) -> Self {
        Self {
            storage,
            name,
            bytes_max,
            disk_reserve,
            bytes: 0,
            measured_through: 0,
            is_finished: false,
        }
    }

    /// Adds the part that `fill` writes. After an error the copy lacks that part.
    pub(super) fn write(
        &mut self,
        part: impl AsRef<Path>,
        fill: impl FnOnce(&mut dyn Write) -> Result<(), StoreError>,
    ) -> Result<ContentDigest, StoreError> {
        let Some(directory) = self.storage.path(self.name, Phase::Temporary) else {
            let mut bytes = Vec::new();
            let digest = self.fill(&mut bytes, fill)?;
            let mut memory = self.storage.memory.lock();
            let parts = memory.entry((self.name, Phase::Temporary)).or_default();
            parts.insert(part.as_ref().to_owned(), bytes.into_boxed_slice().into());
            return Ok(digest);
        };
        let path = directory.join(part);
        create_directory(path.parent().unwrap_or(&directory))?;
        let file = File::create(&path).map_err(failed(&path, "create"))?;
        let filled = self.fill(&mut BufWriter::new(file), fill);
        if filled.is_err() {
            fs::remove_file(&path).map_err(failed(&path, "remove"))?;
        }
        filled
    }

    /// Makes the copy durable and pending. Returns the bytes that it counts as.
    pub(super) fn finish(mut self) -> Result<u64, StoreError> {
        self.claim(OVERHEAD_BYTES).map_err(write_failed)?;
        let temporary = self.storage.path(self.name, Phase::Temporary);
        let pending = self.storage.path(self.name, Phase::Pending);
        let published = match temporary.zip(pending) {
            Some((temporary, pending)) => publish(&temporary, &pending),
            None => self
                .storage
                .advance(self.name, Phase::Temporary, Phase::Pending),
        };
        if let Err(error) = published {
            // The rename may have happened. Remove the pending copy, because the replica may run
            // again, which would make the copy outdated.
            self.storage.remove(self.name, Phase::Pending)?;
            return Err(error);
        }
        self.is_finished = true;
        Ok(self.bytes)
    }

    fn fill(
        &mut self,
        out: &mut dyn Write,
        fill: impl FnOnce(&mut dyn Write) -> Result<(), StoreError>,
    ) -> Result<ContentDigest, StoreError> {
        let before = self.bytes;
        let mut writer = PartWriter {
            draft: self,
            out,
            digest: ContentDigest::NOTHING,
        };
        let filled = fill(&mut writer).and_then(|()| writer.flush().map_err(write_failed));
        let digest = writer.digest;
        if filled.is_err() {
            self.storage.release(self.bytes - before);
            self.bytes = before;
        }
        filled.map(|()| digest)
    }

    fn claim(&mut self, bytes: u64) -> io::Result<()> {
        self.storage.check_open()?;
        self.bytes += bytes;
        if self.storage.count(bytes) > self.bytes_max {
            let limit = ByteSize(self.bytes_max);
            let text =
                format!("the host's copies would exceed set_aside_bytes_max, which is {limit}");
            return Err(io::Error::new(io::ErrorKind::QuotaExceeded, text));
        }
        if self.bytes > self.measured_through {
            self.storage
                .check_disk(bytes + MEASURE_BYTES, self.disk_reserve)?;
            self.measured_through = self.bytes + MEASURE_BYTES;
        }
        Ok(())
    }
}

impl Drop for Draft<'_> {
    fn drop(&mut self) {
        if self.is_finished {
            return;
        }
        self.storage.release(self.bytes);
        if let Err(error) = self.storage.remove(self.name, Phase::Temporary) {
            tracing::warn!(%error, "an unfinished copy of a replica stays until the host restarts");
        }
    }
}

impl Write for PartWriter<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.draft.claim(bytes.len() as u64)?;
        self.out.write_all(bytes)?;
        self.digest.add(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

pub(super) fn write_failed(error: io::Error) -> StoreError {
    StoreError::io("the copy", "write")(error)
}

pub(super) fn failed(
    path: &Path,
    operation: &'static str,
) -> impl FnOnce(io::Error) -> StoreError + use<> {
    StoreError::io(path.display().to_string(), operation)
}
