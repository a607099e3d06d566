//! Reads entries and snapshots from a host's log while commits continue.
//!
//! No read waits for an fsync. Readers share a small cache of open files, so idle groups hold no
//! file descriptors. A read that races with a purge or a copy is retried.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogId, LogIndex};
use raft_core::store::{LogBounds, StoreError, StoredRange};

use super::state::{GroupState, HostLogState};
use crate::format::frame::{self, HEADER_BYTES, Kind};
use crate::format::segment;
use crate::reader::entries_in;
use crate::state::FramePosition;

/// The segment files, and the in-memory index of their content.
#[derive(Debug)]
pub(super) struct Files {
    pub(super) directory: PathBuf,
    /// The log's name in errors.
    pub(super) place: String,
    state: RwLock<HostLogState>,
    open: Mutex<BTreeMap<u64, Arc<File>>>,
}

const OPEN_FILES_MAX: usize = 32;

impl Files {
    pub(super) fn new(directory: &Path, state: HostLogState) -> Self {
        Self {
            directory: directory.to_path_buf(),
            place: directory.display().to_string(),
            state: RwLock::new(state),
            open: Mutex::default(),
        }
    }

    pub(super) fn state(&self) -> RwLockReadGuard<'_, HostLogState> {
        self.state.read()
    }

    pub(super) fn state_mut(&self) -> RwLockWriteGuard<'_, HostLogState> {
        self.state.write()
    }

    /// Calls `with` on the state of a group. An unknown group has an empty state.
    pub(super) fn look<T>(&self, group: GroupId, with: impl FnOnce(&GroupState) -> T) -> T {
        match self.state().get(group) {
            Some(state) => with(state),
            None => with(&GroupState::default()),
        }
    }

    /// Forgets the segments before `first`.
    pub(super) fn release_before(&self, first: u64) {
        self.state_mut()
            .segments
            .retain(|number, _| *number >= first);
        self.open.lock().retain(|number, _| *number >= first);
    }

    /// As [`raft_core::store::LogReader::read`].
    pub(super) fn entries(
        &self,
        group: GroupId,
        range: Range<LogIndex>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        loop {
            let (bounds, changes) = self.look(group, |state| (state.bounds, state.changes));
            let read = StoredRange::new(&self.place, bounds, range.clone(), bytes_max)?;
            let read = self.collect(group, range.start, read);
            // If entries were purged, replaced or copied meanwhile, their file may be gone. That is
            // no corruption.
            if self.look(group, |state| state.changes) == changes {
                return read.and_then(|entries| self.fitting(group, bounds, entries));
            }
        }
    }

    /// Rejects entries that contradict the bounds of their log. The check is here because opening
    /// the store does not read each group's entries.
    fn fitting(
        &self,
        group: GroupId,
        bounds: LogBounds,
        entries: Vec<Entry>,
    ) -> Result<Vec<Entry>, StoreError> {
        let first = entries
            .first()
            .filter(|entry| entry.index() == bounds.range().start);
        let last = entries
            .last()
            .filter(|entry| entry.index() == bounds.last.id.index);
        if first.is_none_or(|entry| entry.follows(bounds.purged))
            && last.is_none_or(|entry| entry.link() == bounds.last)
        {
            return Ok(entries);
        }
        let detail = format!(
            "its entries are not those after {} through {}",
            bounds.purged, bounds.last
        );
        Err(StoreError::damaged(
            &self.place,
            format!("group {group}"),
            &detail,
        ))
    }

    fn collect(
        &self,
        group: GroupId,
        mut next: LogIndex,
        mut read: StoredRange<'_>,
    ) -> Result<Vec<Entry>, StoreError> {
        while read.wants_more()? {
            let extent = self.look(group, |state| state.extents.find(next));
            let (body, end) = match extent {
                Some(extent) => (self.body(extent.place)?, extent.end),
                None => (Bytes::new(), next),
            };
            let mut found = entries_in(&body, group);
            found.retain(|(index, _)| (next..end).contains(index));
            if found.is_empty() {
                read.take(None)?; // Returns the error that names the missing entry.
                break;
            }
            for (index, record) in found {
                if !read.wants_more()?
                    || !read.take(body.get(record).map(|bytes| (index, bytes)))?
                {
                    return Ok(read.into_entries());
                }
                next = index.next();
            }
        }
        Ok(read.into_entries())
    }

    /// The catalog: each group that has a record or data, or is in `others`, with its record.
    /// Sorted by group ID.
    pub(super) fn catalog(&self, mut others: BTreeSet<GroupId>) -> Vec<(GroupId, Bytes)> {
        let mut groups = Vec::new();
        for (group, it) in self.state().groups() {
            if others.remove(&group) || it.record.is_some() || !it.is_empty() {
                groups.push((group, Bytes::copy_from_slice(it.catalog_record())));
            }
        }
        groups.extend(others.into_iter().map(|group| (group, Bytes::new())));
        groups.sort_unstable();
        groups
    }

    /// The record of a snapshot in the log.
    pub(super) fn snapshot(&self, group: GroupId, id: LogId) -> Result<Option<Bytes>, StoreError> {
        let locate = |state: &GroupState| state.snapshot(id);
        while let Some(place) = self.look(group, locate) {
            let body = match self.body(place) {
                Err(_) if self.look(group, locate) != Some(place) => continue,
                read => read?,
            };
            let found = frame::each_record(&body)
                .flatten()
                .find(|record| record.kind == Kind::Snapshot);
            return Ok(found.map(|record| body.slice_ref(record.bytes)));
        }
        Ok(None)
    }

    /// The verified body of a frame.
    pub(super) fn body(&self, place: FramePosition) -> Result<Bytes, StoreError> {
        let path = || {
            segment::path_of(&self.directory, place.segment)
                .display()
                .to_string()
        };
        let corrupt = |detail: &str| {
            StoreError::damaged(
                path(),
                format!("the frame at byte {}", place.offset),
                &detail,
            )
        };

        let mut bytes = vec![0; usize::try_from(place.length).unwrap_or_default()];
        match self
            .file(place.segment)
            .and_then(|file| read_at(&file, place.offset, &mut bytes))
        {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                return Err(corrupt("the file is truncated"));
            }
            Err(error) => return Err(StoreError::reading(path())(error)),
            Ok(()) => {}
        }

        // The open file may have become a later segment, which has a different salt.
        let head = self
            .state()
            .segments
            .get(&place.segment)
            .map(|known| known.0);
        let length = head
            .and_then(|head| head.frame(&bytes))
            .map(|found| found.1.len());
        let length = length.ok_or_else(|| corrupt("it fails its integrity check"))?;
        Ok(Bytes::from(bytes).slice(HEADER_BYTES..HEADER_BYTES + length))
    }

    fn file(&self, number: u64) -> io::Result<Arc<File>> {
        if let Some(file) = self.open.lock().get(&number) {
            return Ok(Arc::clone(file));
        }
        let file = Arc::new(File::open(segment::path_of(&self.directory, number))?);
        // On other systems a read moves the file position, so readers cannot share a file.
        if cfg!(unix) {
            let mut open = self.open.lock();
            if open.len() >= OPEN_FILES_MAX {
                open.pop_first();
            }
            open.insert(number, Arc::clone(&file));
        }
        Ok(file)
    }
}

#[cfg(unix)]
fn read_at(file: &File, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
    std::os::unix::fs::FileExt::read_exact_at(file, bytes, offset)
}

#[cfg(not(unix))]
fn read_at(mut file: &File, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
    io::Seek::seek(&mut file, io::SeekFrom::Start(offset))?;
    io::Read::read_exact(&mut file, bytes)
}
