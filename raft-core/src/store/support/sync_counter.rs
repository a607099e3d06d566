//! [`SyncCounter`], the commit logic that the stores on databases share. It numbers the commits,
//! checks the count against the watermark, and rejects commits after a failed one.

use std::path::Path;
use std::{io, mem};

use tracing::warn;

use super::fsync_count::note_fsync;
use super::open_file::OpenFile;
use super::reserve::{WriteSize, release};
use crate::id::ChainLink;
use crate::store::{StoreError, Watermark, WatermarkRecord};

/// Numbers and guards the commits of any database. The thread that commits owns it.
///
/// It numbers the commits and raises the [`Watermark`] after each. After a failed commit it rejects
/// all others: the state that the failed one has left is unknown until the store is opened again.
/// Dropping this value makes the watermark durable.
///
/// A commit fails if the directory was deleted, moved or replaced, because a restart would not find
/// it.
#[derive(Debug)]
pub struct SyncCounter {
    place: String,
    commits: u64,
    last: ChainLink,
    watermark: Watermark,
    /// A file that each commit checks, to notice if the store was deleted, moved or replaced.
    watched: OpenFile,
    failed: bool,
}

/// What a commit records in the [`Watermark`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncMark {
    /// The last entry of the log after the commit; `None` if the commit does not change it.
    pub last: Option<ChainLink>,
    /// Whether to make the watermark durable too. This costs an fsync, so it is for rare commits.
    pub sync_floor: bool,
}

impl SyncCounter {
    /// Continues with the counts found in the database at `place`. They must not be below the
    /// watermark, which is then raised to them durably.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if commits are missing, [`StoreError::Io`].
    pub fn open(
        place: &str,
        mut watermark: Watermark,
        found: WatermarkRecord,
    ) -> Result<Self, StoreError> {
        watermark.mark().check(place, found)?;
        watermark.raise(found)?;
        watermark.sync()?;
        Ok(Self {
            place: place.to_owned(),
            commits: found.commits,
            last: found.last,
            watched: OpenFile::at(watermark.path())?,
            watermark,
            failed: false,
        })
    }

    /// Names the open file that commits are written to. Each commit then checks that this file is
    /// still at `path`. By default it checks the watermark's file.
    ///
    /// # Errors
    /// [`StoreError::Io`]. As after a failed commit, every further commit fails.
    pub fn watch(&mut self, path: &Path) -> Result<(), StoreError> {
        self.watched = self.tidy("stat a file", || OpenFile::at(path))?;
        Ok(())
    }

    /// Makes one commit. `write` gets the commit's number and makes it durable.
    ///
    /// # Errors
    /// The errors of `write` and of the watermark, or [`StoreError::Damaged`] if the count cannot
    /// rise or the [watched](Self::watch) file is gone. After any of them every further commit
    /// fails with [`StoreError::Io`] and writes nothing.
    pub fn commit(
        &mut self,
        operation: &'static str,
        mark: SyncMark,
        write: impl FnOnce(u64) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.begin(operation)?;
        let commits = self.commits.checked_add(1).ok_or_else(|| {
            let detail = "the counter has overflowed";
            StoreError::damaged(&self.place, "the number of commits", &detail)
        })?;

        let written = write(commits);
        if written.as_ref().is_err_and(StoreError::is_disk_full) {
            // Release a part of the disk reserve. The next start then has room, and sees that the
            // disk is full.
            release(self.watermark.directory(), WriteSize::Small);
        }
        // Report a missing file first, because it would also explain a failed write.
        self.watched.check().and(written)?;
        // The database may not report its fsyncs itself, so count one for it.
        note_fsync();

        self.commits = commits;
        self.last = mark.last.unwrap_or(self.last);
        let last = self.last;
        self.watermark.raise(WatermarkRecord { commits, last })?;
        if mark.sync_floor {
            self.watermark.sync()?;
        }

        self.failed = false;
        Ok(())
    }

    /// Changes the database's files between two commits, without changing the data in them.
    ///
    /// # Errors
    /// The errors of `change`. As after a failed commit, every further commit fails.
    pub fn tidy<T>(
        &mut self,
        operation: &'static str,
        change: impl FnOnce() -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        self.begin(operation)?;
        let changed = change()?;
        self.failed = false;
        Ok(changed)
    }

    /// Marks the store as failed until the operation has ended, so that an early return or a panic
    /// leaves it failed.
    fn begin(&mut self, operation: &'static str) -> Result<(), StoreError> {
        if mem::replace(&mut self.failed, true) {
            let source = io::Error::other("an earlier commit failed, open the store again");
            return Err(StoreError::io(&self.place, operation)(source));
        }
        Ok(())
    }
}

impl Drop for SyncCounter {
    fn drop(&mut self) {
        if let (false, Err(error)) = (self.failed, self.watermark.sync()) {
            warn!(place = self.place, %error, "the watermark is not durable");
        }
    }
}

#[cfg(test)]
mod commits_tests {
    use std::path::PathBuf;

    use tempfile::TempDir;

    use super::*;
    use crate::memory::fixtures::link;
    use crate::store::DirectoryLock;

    fn mark(commits: u64) -> WatermarkRecord {
        let last = link(1, commits, 9);
        WatermarkRecord { commits, last }
    }

    fn watermark() -> (TempDir, PathBuf) {
        let directory = TempDir::new().unwrap();
        let lock = DirectoryLock::acquire(directory.path()).unwrap();
        let path = directory.path().join("floor");
        Watermark::create(&path, &lock).unwrap();
        (directory, path)
    }

    #[test]
    fn a_commit_and_the_fsync_of_its_watermark_each_show_progress() {
        let directory = TempDir::new().unwrap();
        let lock = DirectoryLock::acquire(directory.path()).unwrap();
        let watermark = Watermark::create(&directory.path().join("floor"), &lock).unwrap();
        let found = watermark.mark();
        let mut counter = SyncCounter::open("database", watermark, found).unwrap();
        let fsyncs = crate::store::support::fsync_count::FsyncCount::default();
        fsyncs.attach();

        for (sync_floor, expected) in [(false, 1), (true, 2)] {
            let mark = SyncMark {
                last: None,
                sync_floor,
            };
            counter.commit("commit", mark, |_| Ok(())).unwrap();
            assert_eq!(fsyncs.take(), expected);
        }
    }

    fn open(watermark: &Path, found: WatermarkRecord) -> Result<SyncCounter, StoreError> {
        SyncCounter::open("database", Watermark::open(watermark).unwrap(), found)
    }

    #[test]
    fn each_commit_has_its_number_and_raises_the_watermark() {
        let (_directory, path) = watermark();
        let mut commits = open(&path, mark(4)).unwrap();
        for number in 5..8 {
            let change = SyncMark {
                last: Some(mark(number).last),
                sync_floor: number == 6,
            };
            let written = commits.commit("write", change, |given| {
                assert_eq!(given, number);
                Ok(())
            });
            written.unwrap();
            assert_eq!(Watermark::open(&path).unwrap().mark(), mark(number));
        }
    }

    #[test]
    fn a_database_below_its_watermark_is_corrupt_and_one_above_it_is_not() {
        let (_directory, path) = watermark();
        let open = |found| open(&path, found);
        drop(open(mark(4)).unwrap());
        assert!(open(mark(3)).unwrap_err().is_damage());
        let other = WatermarkRecord {
            last: mark(3).last,
            ..mark(4)
        };
        assert!(open(other).unwrap_err().is_damage());
        drop(open(mark(4)).unwrap());
        drop(open(mark(5)).unwrap());
    }

    #[test]
    fn a_commit_that_failed_is_the_last() {
        let (_directory, path) = watermark();
        let mut commits = open(&path, mark(4)).unwrap();
        let full = || StoreError::io("database", "write")(io::ErrorKind::StorageFull.into());
        let failed = commits.commit("write", SyncMark::default(), |_| Err(full()));
        assert!(failed.unwrap_err().to_string().contains("no storage space"));
        let refused = commits.commit("write", SyncMark::default(), |_| {
            panic!("nothing is written after a failure")
        });
        let text = refused.unwrap_err().to_string();
        assert!(text.contains("an earlier commit failed"), "{text}");
        drop(commits);
        assert_eq!(Watermark::open(&path).unwrap().mark(), mark(4));
    }

    #[cfg(unix)]
    #[test]
    fn a_commit_to_a_file_that_was_deleted_moved_or_replaced_fails() {
        use std::fs;
        let changes: [fn(&Path); 3] = [
            |path| fs::remove_dir_all(path.parent().unwrap()).unwrap(),
            |path| fs::rename(path, path.with_extension("moved")).unwrap(),
            |path| {
                fs::copy(path, path.with_extension("copy")).unwrap();
                fs::rename(path.with_extension("copy"), path).unwrap();
            },
        ];
        for change in changes {
            let (_directory, path) = watermark();
            let mut commits = open(&path, mark(4)).unwrap();
            change(&path);
            let failed = commits.commit("write", SyncMark::default(), |_| Ok(()));
            assert!(failed.unwrap_err().is_damage());
        }
    }

    #[test]
    fn a_commit_that_fails_for_lack_of_space_makes_room_for_the_restart() {
        let (directory, path) = watermark();
        let reserved = directory.path().join("reserve/0");
        std::fs::create_dir(reserved.parent().unwrap()).unwrap();
        std::fs::write(&reserved, "").unwrap();
        let mut commits = open(&path, mark(4)).unwrap();
        let full = StoreError::io("database", "write")(io::ErrorKind::QuotaExceeded.into());
        let failed = commits.commit("write", SyncMark::default(), |_| Err(full));
        assert!(failed.unwrap_err().is_disk_full() && !reserved.exists());
    }

    #[test]
    fn files_that_could_not_be_tidied_end_the_use_of_the_store_too() {
        let (_directory, path) = watermark();
        let mut commits = open(&path, mark(4)).unwrap();
        commits.tidy("drop", || Ok(())).unwrap();
        let full = || StoreError::io("database", "drop")(io::ErrorKind::StorageFull.into());
        assert!(commits.tidy::<()>("drop", || Err(full())).is_err());
        let refused = commits.commit("write", SyncMark::default(), |_| Ok(()));
        let text = refused.unwrap_err().to_string();
        assert!(text.contains("an earlier commit failed"), "{text}");
    }
}
