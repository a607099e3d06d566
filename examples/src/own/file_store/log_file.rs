//! The file: replaying it, appending to it, and compacting it.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use raft_core::entry::Entry;
use raft_core::id::{ChainLink, LogIndex};
use raft_core::store::{DirectoryLock, LogBounds, StoreError, Watermark, WatermarkRecord, publish};

use super::format::{Commit, header, read_frame, read_header};

/// The result of all commits so far.
#[derive(Clone, Default)]
pub(super) struct Contents {
    pub(super) bounds: LogBounds,
    pub(super) stable: BTreeMap<String, Vec<u8>>,
    entries: VecDeque<Entry>,
}

impl Contents {
    pub(super) fn apply(&mut self, commit: Commit) {
        match commit {
            Commit::Stable(records) => self.stable = records,
            Commit::Log(bounds, new) => {
                let (entries, range) = (&mut self.entries, bounds.range());
                let replaced_from = new.first().map_or(range.end, Entry::index);
                entries.truncate(entries.partition_point(|old| old.index() < replaced_from));
                entries.drain(..entries.partition_point(|old| old.index() < range.start));
                entries.extend(new);
                self.bounds = bounds;
            }
        }
    }

    pub(super) fn entry(&self, index: LogIndex, place: &str) -> Result<&Entry, StoreError> {
        self.bounds.check_not_purged(index)?;
        let at = usize::try_from(index.distance_from(self.bounds.range().start));
        let entry = at.ok().and_then(|at| self.entries.get(at));
        entry.ok_or_else(|| self.bounds.missing(index, place))
    }

    /// Whether the entries form a chain from one bound to the other.
    fn is_whole(&self) -> bool {
        let next = |last, entry: &Entry| entry.follows(last).then(|| entry.link());
        self.entries.iter().try_fold(self.bounds.purged, next) == Some(self.bounds.last)
    }
}

/// The open file, with its watermark.
pub(super) struct LogFile {
    pub(super) place: String,
    path: PathBuf,
    /// `None` during a write, and permanently after a failed one: only a replay finds out what it has left.
    file: Option<File>,
    commits: u64,
    watermark: Watermark,
    _lock: DirectoryLock,
}

impl LogFile {
    /// Opens the file in `directory`, or creates it.
    pub(super) fn open(
        directory: &Path,
        lock: DirectoryLock,
        has_snapshots: impl FnOnce() -> Result<bool, StoreError>,
    ) -> Result<(Self, Contents), StoreError> {
        let (path, mark_path) = (directory.join("log"), directory.join("floor"));
        let place = path.display().to_string();
        let corrupt = |what: &str, detail: &str| StoreError::damaged(&place, what, &detail);
        let exists = |path: &Path| {
            path.try_exists()
                .map_err(StoreError::io(&place, "look for"))
        };
        if !exists(&path)? {
            // With an empty log, a node that had one before would vote as if it had never promised anything.
            if exists(&mark_path)? || has_snapshots()? {
                return Err(corrupt(
                    "the log",
                    "it is missing, but a watermark or a snapshot exists",
                ));
            }
            replace(&path, &place, &header(0))?;
        }

        let bytes = fs::read(&path).map_err(StoreError::io(&place, "read"))?;
        let (mut commits, mut rest) = read_header(&bytes)
            .ok_or_else(|| corrupt("the header", "it does not match its checksum"))?;
        let mut contents = Contents::default();
        while let Some((body, after)) =
            read_frame(rest, |number| number.checked_sub(commits) == Some(1))
        {
            (commits, rest) = (commits + 1, after);
            contents.apply(Commit::decode(body, &place, &format!("commit {commits}"))?);
        }
        if !contents.is_whole() {
            return Err(corrupt("the log", "it has gaps"));
        }

        // Any bytes that are left must be a commit that was never acknowledged.
        let mut watermark = match (exists(&mark_path)?, commits) {
            (true, _) => Watermark::open(&mark_path)?,
            (false, 0) => Watermark::create(&mark_path, &lock)?,
            (false, _) => {
                return Err(corrupt(
                    "the watermark",
                    "it is missing, but the log has commits",
                ));
            }
        };
        let last = contents.bounds.last;
        let found = WatermarkRecord { commits, last };
        watermark.mark().check(&place, found)?;
        // The number excludes most positions before any checksum is computed.
        let is_later = |number: u64| (2..1 << 32).contains(&number.saturating_sub(commits));
        if (0..rest.len()).any(|at| read_frame(rest.split_at(at).1, is_later).is_some()) {
            let name = format!("the frame after commit {commits}");
            return Err(corrupt(&name, "it is not intact, and a later one is"));
        }
        let file = File::options().write(true).open(&path);
        // The fsync also covers a last commit that a killed process had only written.
        file.and_then(|file| {
            file.set_len((bytes.len() - rest.len()) as u64)
                .and_then(|()| file.sync_data())
        })
        .map_err(StoreError::io(&place, "cut off a torn commit"))?;
        watermark.raise(found)?;
        watermark.sync()?;
        let log = Self {
            file: Some(open_to_append(&path, &place)?),
            place,
            path,
            commits,
            watermark,
            _lock: lock,
        };
        Ok((log, contents))
    }

    /// Makes a commit durable, with one write and one fsync. `last` is the log's last entry after it.
    pub(super) fn append(&mut self, commit: &Commit, last: ChainLink) -> Result<(), StoreError> {
        let (mut file, commits) = (self.take_file()?, self.commits.saturating_add(1));
        file.write_all(&commit.frame(commits, &self.place)?)
            .map_err(StoreError::io(&self.place, "write"))?;
        file.sync_data()
            .map_err(StoreError::io(&self.place, "fsync"))?;
        self.watermark.raise(WatermarkRecord { commits, last })?;
        (self.file, self.commits) = (Some(file), commits);
        Ok(())
    }

    /// Replaces the file by one that has only the `live` data, if the file exceeds `bytes_min` and is mostly obsolete.
    pub(super) fn compact(&mut self, live: Contents, bytes_min: u64) -> Result<(), StoreError> {
        let size = fs::metadata(&self.path).map_err(StoreError::io(&self.place, "measure"))?;
        let live_bytes: usize = live.entries.iter().map(Entry::record_bytes).sum();
        if size.len() <= bytes_min.max(2 * live_bytes as u64) {
            return Ok(());
        }
        drop(self.take_file()?);
        let LogBounds { purged, last } = live.bounds;
        let through = |last, entries| Commit::Log(LogBounds { purged, last }, entries);
        let first = [Commit::Stable(live.stable), through(purged, Vec::new())];
        // One frame for each entry, so that none is too large.
        let entries = live.entries.into_iter();
        let entries = entries.map(|entry| through(entry.link(), vec![entry]));
        let (mut bytes, mut commits) = (header(self.commits), self.commits);
        for commit in first.into_iter().chain(entries) {
            commits = commits.saturating_add(1);
            bytes.extend(commit.frame(commits, &self.place)?);
        }
        replace(&self.path, &self.place, &bytes)?;
        self.watermark.raise(WatermarkRecord { commits, last })?;
        self.watermark.sync()?;
        (self.file, self.commits) = (Some(open_to_append(&self.path, &self.place)?), commits);
        Ok(())
    }

    fn take_file(&mut self) -> Result<File, StoreError> {
        let failed = || io::Error::other("an earlier commit failed, open the store again");
        let file = self.file.take().ok_or_else(failed);
        file.map_err(StoreError::io(&self.place, "commit"))
    }
}

/// Replaces the file atomically and durably.
fn replace(path: &Path, place: &str, bytes: &[u8]) -> Result<(), StoreError> {
    let aside = path.with_extension("tmp");
    fs::write(&aside, bytes).map_err(StoreError::io(place, "write a new file"))?;
    publish(&aside, path)
}

fn open_to_append(path: &Path, place: &str) -> Result<File, StoreError> {
    let file = File::options().append(true).open(path);
    file.map_err(StoreError::io(place, "open"))
}
