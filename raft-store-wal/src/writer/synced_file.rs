//! A file whose writes are durable when they return. Only a write that enlarges the file also needs
//! [`SyncedFile::sync`].
//!
//! On Linux it uses `O_DSYNC`, and direct I/O if the file system permits it. A commit is then one
//! system call, and the disk writes nothing but its blocks. Elsewhere each write is followed by an
//! fsync.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use raft_core::internal::stores::note_fsync;
use raft_core::store::file_bytes;

use crate::format::blocks::{BLOCK_BYTES, Blocks};
use crate::simulated::{Device, current_device};
use crate::writer::zeroing::Zeroing;

/// An open file. Only one thread writes.
#[derive(Debug)]
pub(crate) struct SyncedFile {
    file: File,
    /// Whether writes bypass the page cache (`O_DIRECT`).
    is_direct: bool,
    simulated: Option<Arc<dyn Device>>,
    zeroing: Option<Zeroing>,
}

impl SyncedFile {
    /// Opens the file at `path`. With `create`, the file is created if it is missing.
    pub(crate) fn open(path: &Path, create: bool) -> io::Result<Self> {
        let mut options = File::options();
        options.write(true).create(create).truncate(false);
        let Some(device) = current_device() else {
            return system::open(&mut options, path);
        };
        Ok(Self {
            file: options.open(path)?,
            is_direct: false,
            simulated: Some(device),
            zeroing: None,
        })
    }

    /// The size of the file in whole blocks, in bytes.
    pub(crate) fn len(&self) -> io::Result<u64> {
        let bytes = self.file.metadata()?.len();
        Ok(bytes - bytes % BLOCK_BYTES as u64)
    }

    /// Enlarges the file to `bytes` within its [allocated](Self::allocate) space. The new part
    /// reads as zeros. Returns false if the file lacks that space, or if the system cannot do this.
    pub(crate) fn extend(&self, bytes: u64) -> io::Result<bool> {
        let is_allocated = file_bytes(&self.file.metadata()?) >= bytes;
        Ok(is_allocated && system::extend(&self.file, bytes)?)
    }

    /// Makes the size of the file durable, too.
    pub(crate) fn sync(&self) -> io::Result<()> {
        match self.simulated {
            Some(_) => Ok(()),
            None => self.file.sync_data().map(|()| note_fsync()),
        }
    }

    /// Writes whole blocks at the multiple `at` of their size, durably. After an error, some of
    /// them may have been written.
    pub(crate) fn write(&mut self, blocks: &Blocks, at: u64) -> io::Result<()> {
        debug_assert!(blocks.is_aligned(), "the last block was not filled");
        let end = at + blocks.len() as u64;
        drop(self.zeroing.take_if(|zeroing| end > zeroing.start));
        if let Some(device) = &self.simulated {
            return device.write(&self.file, blocks, at);
        }
        let written = match system::write(&self.file, blocks, at) {
            // The disk has larger blocks, or the file system does not support direct I/O after all.
            Err(error) if self.is_direct && error.kind() == io::ErrorKind::InvalidInput => {
                self.is_direct = false;
                system::use_cache(&self.file)?;
                system::write(&self.file, blocks, at)
            }
            written => written,
        };
        written.map(|()| note_fsync())
    }

    /// Begins to fill unused blocks of this file, which is at `path`, with zeros. A write that
    /// reaches them waits, and so does closing the file. Only speed depends on the zeros, so they
    /// may be left out.
    pub(crate) fn zero_in_background(&mut self, path: &Path, range: Range<u64>) {
        // Through the cache, the sync of a commit could wait for the zeros.
        if !self.is_direct {
            return;
        }
        self.zeroing = None;
        // With a shared descriptor, the thread could receive the error that belongs to a commit.
        let begun = Self::open(path, false).and_then(|mut file| {
            Zeroing::begin(range.start, move || {
                let mut zeros = Blocks::default();
                zeros.fill_to(usize::try_from(range.end - range.start).unwrap_or_default());
                file.write(&zeros, range.start)
            })
        });
        self.zeroing = begun.ok();
    }

    /// Takes disk space for the first `bytes` of the file, so that other programs cannot. The size
    /// and the content of the file stay as they are. Does nothing on systems that cannot do this.
    pub(crate) fn allocate(&self, bytes: u64) -> io::Result<()> {
        match self.simulated {
            Some(_) => Ok(()),
            None => system::allocate(&self.file, bytes),
        }
    }
}

/// Syncs the file at `path`, and drops it from the system's cache, so that the next read shows what
/// is on the disk. After a failed sync, Linux keeps the unwritten data in its cache, and a later
/// sync reports success without writing it.
pub(crate) fn sync_and_evict(path: &Path) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    file.sync_all()?;
    system::evict(&file)
}

#[cfg(target_os = "linux")]
mod system {
    use std::fs::{File, OpenOptions};
    use std::io;
    use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
    use std::path::Path;

    use rustix::fs::{
        Advice, FallocateFlags, FsWord, OFlags, fadvise, fallocate, fcntl_getfl, fcntl_setfl,
        fstatfs,
    };
    use rustix::io::Errno;

    use crate::writer::synced_file::SyncedFile;

    /// The type of a file system in memory (`man 2 statfs`).
    const TMPFS: FsWord = 0x0102_1994;

    pub(super) fn open(options: &mut OpenOptions, path: &Path) -> io::Result<SyncedFile> {
        // `OFlags::DSYNC` of rustix 1.1 has the value of `O_SYNC`, with which a commit also waits
        // for the file's times.
        let mut with = |flags| options.custom_flags(flags).open(path);
        match with(libc::O_DSYNC | libc::O_DIRECT) {
            // A file system in memory, for example.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(SyncedFile {
                file: with(libc::O_DSYNC)?,
                is_direct: false,
                simulated: None,
                zeroing: None,
            }),
            opened => Ok(SyncedFile {
                file: opened?,
                is_direct: true,
                simulated: None,
                zeroing: None,
            }),
        }
    }

    pub(super) fn write(file: &File, bytes: &[u8], at: u64) -> io::Result<()> {
        file.write_all_at(bytes, at)
    }

    pub(super) fn allocate(file: &File, bytes: u64) -> io::Result<()> {
        // A file system in memory would take the memory at once.
        if fstatfs(file)?.f_type == TMPFS {
            return Ok(());
        }
        match fallocate(file, FallocateFlags::KEEP_SIZE, 0, bytes) {
            Err(Errno::OPNOTSUPP) => Ok(()),
            allocated => Ok(allocated?),
        }
    }

    pub(super) fn extend(file: &File, bytes: u64) -> io::Result<bool> {
        // The number of a file's blocks does not prove that they are those of this range.
        let allocated =
            fallocate(file, FallocateFlags::KEEP_SIZE, 0, bytes).map_err(io::Error::from);
        let Err(error) = allocated.and_then(|()| file.set_len(bytes)) else {
            return Ok(true);
        };
        match Errno::from_io_error(&error) {
            // There may still be room for a smaller write.
            Some(Errno::OPNOTSUPP | Errno::NOSPC | Errno::DQUOT | Errno::FBIG | Errno::INTR) => {
                Ok(false)
            }
            Some(_) | None => Err(error),
        }
    }

    pub(super) fn evict(file: &File) -> io::Result<()> {
        Ok(fadvise(file, 0, None, Advice::DontNeed)?)
    }

    pub(super) fn use_cache(file: &File) -> io::Result<()> {
        Ok(fcntl_setfl(file, fcntl_getfl(file)? - OFlags::DIRECT)?)
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use std::fs::{File, OpenOptions};
    use std::io::{self, Seek as _, SeekFrom, Write as _};
    use std::path::Path;

    use crate::writer::synced_file::SyncedFile;

    pub(super) fn open(options: &mut OpenOptions, path: &Path) -> io::Result<SyncedFile> {
        let file = options.open(path)?;
        Ok(SyncedFile {
            file,
            is_direct: false,
            simulated: None,
            zeroing: None,
        })
    }

    pub(super) fn write(mut file: &File, bytes: &[u8], at: u64) -> io::Result<()> {
        file.seek(SeekFrom::Start(at))?;
        file.write_all(bytes)?;
        file.sync_data()
    }

    pub(super) fn allocate(_: &File, _: u64) -> io::Result<()> {
        Ok(())
    }

    pub(super) fn extend(_: &File, _: u64) -> io::Result<bool> {
        Ok(false)
    }

    pub(super) fn evict(_: &File) -> io::Result<()> {
        Ok(())
    }

    pub(super) fn use_cache(_: &File) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn a_write_waits_for_its_data_and_not_for_the_times_of_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let synced = SyncedFile::open(&directory.path().join("file"), true).unwrap();
        let flags = rustix::fs::fcntl_getfl(&synced.file).unwrap();
        assert_eq!(flags.bits().cast_signed() & libc::O_SYNC, libc::O_DSYNC);
    }

    #[test]
    fn each_write_and_each_sync_shows_that_the_disk_works() {
        let directory = tempfile::tempdir().unwrap();
        let mut file = SyncedFile::open(&directory.path().join("file"), true).unwrap();
        let fsyncs = raft_core::internal::stores::FsyncCount::default();
        fsyncs.attach();

        file.write(&vec![1].into(), 0).unwrap();
        assert_eq!(fsyncs.take(), 1);
        file.sync().unwrap();
        assert_eq!(fsyncs.take(), 1);
    }

    #[test]
    fn zeros_never_land_on_a_later_write() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let ones = Blocks::from(vec![1; 2 * BLOCK_BYTES]);
        for reopens in [false, true] {
            let mut file = SyncedFile::open(&path, true).unwrap();
            file.zero_in_background(&path, BLOCK_BYTES as u64..8 << 20);
            let bytes = if file.is_direct { 8 << 20 } else { ones.len() };
            if reopens {
                file = SyncedFile::open(&path, false).unwrap();
            }
            file.write(&ones, 0).unwrap();
            assert!(file.zeroing.is_none());
            let content = std::fs::read(&path).unwrap();
            assert_eq!(content.len(), bytes);
            assert!(content.starts_with(&ones));
            drop(file);
            std::fs::remove_file(&path).unwrap();
        }
    }

    #[test]
    fn blocks_are_written_where_they_belong_with_and_without_the_cache() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let large = Blocks::from([vec![1; 1 << 20], vec![2; BLOCK_BYTES]].concat());
        for past_cache in [true, false] {
            let mut file = SyncedFile::open(&path, true).unwrap();
            if !past_cache {
                file.is_direct = false;
                system::use_cache(&file.file).unwrap();
            }
            file.write(&vec![7; 3 * BLOCK_BYTES].into(), 0).unwrap();
            file.write(&large, BLOCK_BYTES as u64).unwrap();
            let expected = [&[7; BLOCK_BYTES][..], &large].concat();
            assert!(std::fs::read(&path).unwrap() == expected);
            assert_eq!(file.len().unwrap(), expected.len() as u64);
            std::fs::remove_file(&path).unwrap();
        }
    }
}
