//! Lets a node on a full disk still vote, purge and restart. It holds some disk space in the
//! directory `reserve`, and releases that when a write fails for lack of space.
//!
//! The free space that the system reports is not enough to rely on. It does not show most quotas,
//! another program can take it at any moment, and a copy-on-write file system needs new space even
//! to overwrite a file. So the reserve is real: files with allocated space and no content that
//! matters.
//!
//! | file | size | released for |
//! |---|---|---|
//! | `0` | 16 MiB | any write: the commands that were accepted before the node knew that the disk is full |
//! | `1` to `4` | 1 MiB each | [small](WriteSize::Small) writes. Several files, because another program may take what one frees |
//!
//! Each measurement of the free space recreates the missing files. While that fails, the disk
//! counts as full.
//!
//! A log on a disk of its own has a second reserve there. An error does not tell which disk is
//! full, so both reserves are released together.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use rand_core::{Rng as _, SeedableRng as _};
use rand_pcg::Pcg64;

use super::directory::{file_bytes, free_bytes};
use super::folders::space::{least_free_bytes, on_other_disks};
use super::folders::{OWN, content_of, is_on_different_disk};
use super::names::store_of;
use crate::store::error::{StoreError, is_lack_of_space};

/// The part of the reserve that a write may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WriteSize {
    /// A vote, a purge, a membership, or the opening of a store. It may use all of the reserve.
    Small,
    /// A batch of commands. It leaves enough for the node to restart and vote.
    Large,
}

const DIRECTORY: &str = "reserve";
const MIB: u64 = 1 << 20;
/// The sizes of the reserve's files, in the order in which they are released.
const FILE_BYTES: [u64; 5] = [16 * MIB, MIB, MIB, MIB, MIB];
/// The reserve is refilled only if this much space stays free. Otherwise the node would reallocate
/// the space that it has just released, and count the disk as usable.
const MARGIN_BYTES: u64 = 8 * MIB;

/// Calls `write`. While it fails for lack of space, gives up a part of the reserve in the node's
/// directory `data`, and calls it again. So `write` must write all of its bytes again: repeating
/// only an fsync would prove nothing.
///
/// # Errors
/// The last error of `write`.
pub fn with_reserve<T, E: LackOfSpace>(
    data: &Path,
    size: WriteSize,
    mut write: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    // The retries are bounded, because a different thread may refill the reserve meanwhile.
    for _ in FILE_BYTES {
        match write() {
            Err(error) if error.is_lack_of_space() && release(data, size) => {}
            written => return written,
        }
    }
    write()
}

/// An error that may mean a full disk.
pub trait LackOfSpace {
    /// Whether the disk is full, or a quota is used up.
    fn is_lack_of_space(&self) -> bool;
}

impl LackOfSpace for io::Error {
    fn is_lack_of_space(&self) -> bool {
        is_lack_of_space(self)
    }
}

impl LackOfSpace for StoreError {
    fn is_lack_of_space(&self) -> bool {
        self.is_disk_full()
    }
}

/// Whether the node in the directory `data` has a reserve, and lacks a part of it.
pub fn is_reserve_in_use(data: &Path) -> bool {
    holders(data).any(|holder| holder.join(DIRECTORY).exists() && !missing(&holder).is_empty())
}

/// The directories that may have a reserve.
fn holders(data: &Path) -> impl Iterator<Item = PathBuf> {
    [data.to_owned()]
        .into_iter()
        .chain(log_reserve_holder(data))
}

/// The directory that holds the log's own reserve, if the log is a folder on a different disk. The
/// directory may not exist yet.
pub(super) fn log_reserve_holder(data: &Path) -> Option<PathBuf> {
    let mut names = content_of(data).unwrap_or_default();
    names.retain(|name| name == "groups" || store_of(name).is_some());

    let mut logs = names.into_iter().map(|name| data.join(name));
    let log = logs.find(|log| log.is_dir() && is_on_different_disk(log, data))?;
    Some(log.join(OWN))
}

/// Deletes the next reserve file that a write of this size may use. Returns whether there was one.
pub(crate) fn release(data: &Path, size: WriteSize) -> bool {
    let released = holders(data).filter(|holder| release_in(holder, size));
    released.count() > 0
}

fn release_in(data: &Path, size: WriteSize) -> bool {
    let usable = match size {
        WriteSize::Small => FILE_BYTES.len(),
        WriteSize::Large => 1,
    };
    let mut usable = files(data).take(usable);
    let Some((path, _)) = usable.find(|(path, _)| fs::remove_file(path).is_ok()) else {
        return false;
    };
    tracing::warn!(file = %path.display(), "the disk is full or a quota is used up: released reserved space");
    if let Err(error) = system::complete_removals(data) {
        tracing::debug!(%error, "the released space may not be free yet");
    }
    true
}

/// Refills the reserve, and returns the free space as [`free_bytes`] does. Returns zero if the
/// system reports enough space for the reserve but fails to allocate it, as under a quota.
pub(crate) fn refill_and_measure(data: &Path) -> Result<Option<u64>, StoreError> {
    let (free, missing) = (free_bytes(data)?, missing(data));
    let needed = missing.iter().map(|(_, bytes)| bytes).sum::<u64>() + MARGIN_BYTES;
    if missing.is_empty() || free.is_none_or(|free| free < needed) || system::is_in_memory(data) {
        return Ok(free);
    }
    match refill(data, &missing, needed, allocate) {
        Ok(()) => free_bytes(data),
        Err(error) if is_lack_of_space(&error) => Ok(Some(0)),
        Err(error) => {
            tracing::debug!(%error, "failed to reserve disk space");
            Ok(free)
        }
    }
}

/// As [`refill_and_measure`], for the fullest disk of a data directory that has several. `None` if
/// it has only one.
pub(crate) fn refill_and_measure_several(data: &Path) -> Option<u64> {
    if on_other_disks(data).is_empty() {
        return None;
    }

    let granted = holders(data).filter_map(|holder| {
        // Ignore the error: the directory exists already, or the disk is full, which the
        // measurement then shows.
        let _ = fs::create_dir(&holder);
        refill_and_measure(&holder).ok()?
    });
    granted
        .min()
        .into_iter()
        .chain(least_free_bytes(data))
        .min()
}

/// Creates the `missing` files if the disk grants `needed` bytes.
fn refill(
    data: &Path,
    missing: &[(PathBuf, u64)],
    needed: u64,
    allocate: impl Fn(&Path, u64) -> io::Result<()>,
) -> io::Result<()> {
    let directory = data.join(DIRECTORY);
    match fs::create_dir(&directory) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            let probe = directory.join("probe");
            let granted = allocate(&probe, needed);
            granted.and(fs::remove_file(&probe))?;
        }
        created => created?,
    }
    for (path, bytes) in missing {
        if let Err(error) = allocate(path, *bytes) {
            // A failed allocation keeps the blocks that it has already taken, so free them.
            let _ = fs::remove_file(path);
            return Err(error);
        }
    }
    Ok(())
}

fn files(data: &Path) -> impl Iterator<Item = (PathBuf, u64)> {
    let directory = data.join(DIRECTORY);
    let numbered = FILE_BYTES.into_iter().enumerate();
    numbered.map(move |(number, bytes)| (directory.join(number.to_string()), bytes))
}

/// The reserve files that are absent or do not occupy their space. In a copied directory they exist
/// without their space.
fn missing(data: &Path) -> Vec<(PathBuf, u64)> {
    let holds =
        |path: &Path, bytes| fs::metadata(path).is_ok_and(|file| file_bytes(&file) >= bytes);
    let missing = files(data).filter(|(path, bytes)| !holds(path, *bytes));
    missing.collect()
}

/// Creates a file that takes `bytes` of the disk.
fn allocate(path: &Path, bytes: u64) -> io::Result<()> {
    let mut file = File::create(path)?;
    system::allocate(&file, bytes)?;
    if file_bytes(&file.metadata()?) >= bytes {
        return Ok(());
    }
    // This file system allocates only what is written, and may compress or deduplicate it. ZFS is
    // one.
    let mut random = Pcg64::seed_from_u64(crate::store::rng::entropy());
    let mut block = vec![0; 64 << 10];
    for _ in 0..bytes.div_ceil(block.len() as u64) {
        random.fill_bytes(&mut block);
        file.write_all(&block)?;
    }
    file.sync_all()
}

#[cfg(target_os = "linux")]
mod system {
    use std::fs::File;
    use std::io;
    use std::path::Path;

    use rustix::fs::{FallocateFlags, FsWord, fallocate, statfs, syncfs};
    use rustix::io::Errno;

    /// The type of a file system in memory (`man 2 statfs`).
    const TMPFS: FsWord = 0x0102_1994;

    /// Whether `data` is on a tmpfs, where a reserve would waste memory.
    pub(crate) fn is_in_memory(data: &Path) -> bool {
        statfs(data).is_ok_and(|found| found.f_type == TMPFS)
    }

    /// Allocates space for `file`. Its length stays zero, so that backups copy nothing.
    pub(crate) fn allocate(file: &File, bytes: u64) -> io::Result<()> {
        match fallocate(file, FallocateFlags::KEEP_SIZE, 0, bytes) {
            Err(Errno::OPNOTSUPP) => Ok(()),
            allocated => Ok(allocated?),
        }
    }

    /// Syncs the file system, because a copy-on-write one frees the space of a removed file only
    /// with its next transaction.
    pub(crate) fn complete_removals(data: &Path) -> io::Result<()> {
        Ok(syncfs(File::open(data)?)?)
    }
}

/// The free space is not known on these systems, so no reserve is taken.
#[cfg(not(target_os = "linux"))]
mod system {
    use std::fs::File;
    use std::io;
    use std::path::Path;

    pub(crate) fn is_in_memory(_: &Path) -> bool {
        false
    }

    pub(crate) fn allocate(_: &File, _: u64) -> io::Result<()> {
        Ok(())
    }

    pub(crate) fn complete_removals(_: &Path) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tempfile::TempDir;

    use super::*;

    /// A directory with a quota that the system does not report. Its files are sparse.
    struct Quota {
        data: TempDir,
        /// The space that the reserve and all further writes may take together.
        bytes: Cell<u64>,
    }

    impl Quota {
        fn with_reserve(free: u64) -> Self {
            let quota = Self {
                data: TempDir::new().unwrap(),
                bytes: Cell::new(FILE_BYTES.iter().sum::<u64>() + free),
            };
            quota.refill().unwrap();
            quota
        }

        fn check(&self, bytes: u64) -> io::Result<()> {
            let held = files(self.data.path()).filter_map(|(path, _)| fs::metadata(path).ok());
            match held.map(|file| file.len()).sum::<u64>() + bytes > self.bytes.get() {
                true => Err(io::ErrorKind::QuotaExceeded.into()),
                false => Ok(()),
            }
        }

        fn refill(&self) -> io::Result<()> {
            let missing = missing(self.data.path());
            let needed = missing.iter().map(|(_, bytes)| bytes).sum::<u64>() + MARGIN_BYTES;
            refill(self.data.path(), &missing, needed, |path, bytes| {
                let file = File::create(path)?;
                self.check(bytes)?;
                file.set_len(bytes)
            })
        }

        fn write(&self, size: WriteSize, bytes: u64) -> io::Result<()> {
            with_reserve(self.data.path(), size, || self.check(bytes))?;
            self.bytes.set(self.bytes.get() - bytes);
            Ok(())
        }
    }

    #[test]
    fn commands_leave_a_part_of_the_reserve_for_votes() {
        let quota = Quota::with_reserve(0);
        let count = |size| (0..).take_while(|_| quota.write(size, MIB).is_ok()).count();
        assert_eq!(count(WriteSize::Large), 16);
        assert_eq!(count(WriteSize::Small), 4);
    }

    #[test]
    fn the_reserve_is_taken_back_only_when_there_is_more_room_than_it_has_freed() {
        let quota = Quota::with_reserve(MIB);
        assert!(!is_reserve_in_use(quota.data.path()));
        assert!(release(quota.data.path(), WriteSize::Large));
        assert!(is_lack_of_space(&quota.refill().unwrap_err()));
        assert!(is_reserve_in_use(quota.data.path()));
        quota.check(17 * MIB).expect("the attempt keeps nothing");
        quota.bytes.set(quota.bytes.get() + MARGIN_BYTES);
        quota.refill().unwrap();
        assert!(!is_reserve_in_use(quota.data.path()));
    }

    #[test]
    fn a_different_error_is_not_retried() {
        let (quota, mut calls) = (Quota::with_reserve(0), 0);
        let written = with_reserve(quota.data.path(), WriteSize::Small, || {
            calls += 1;
            Err::<(), _>(io::Error::other("the disk has failed"))
        });
        assert!(written.is_err() && calls == 1);
        assert!(!is_reserve_in_use(quota.data.path()));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_measurement_takes_the_reserve_unless_it_would_take_memory() {
        let data = TempDir::new().unwrap();
        assert!(refill_and_measure(data.path()).unwrap() > Some(0));
        let is_whole = missing(data.path()).is_empty();
        assert_eq!(is_whole, !system::is_in_memory(data.path()));
    }
}
