//! Group commit for a host's log.
//!
//! An fsync for each group would limit a host to few groups. So all groups stage their frames in
//! one batch, and a commit writes the batch with one fsync. Until then, each group sees its own
//! staged changes through a [`View`].

#![expect(clippy::disallowed_types, reason = "the tables are never iterated")]

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::mem;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_core::id::GroupId;
use raft_core::internal::stores::is_reserve_in_use;
use raft_core::store::{DirectoryLock, LogBounds, SpaceUse, StoreError, SyncCounter, SyncMark};

use super::files::Files;
use super::frames::{CommitStart, Frames, Restatement};
use super::state::GroupState;
use super::upkeep::Upkeep;
use crate::format::frame::{HEADER_BYTES, Header};
use crate::writer::Writer;

/// An open, verified log. Its locks are taken in the order of its fields.
#[derive(Debug)]
pub(super) struct Log {
    /// Held during a commit. The threads that wait for it share the next one.
    committer: Mutex<Committer>,
    staged: Mutex<Staged>,
    pub(super) files: Files,
    /// Dropped last, because the writer may be writing zeros until it is dropped.
    _lock: DirectoryLock,
}

#[derive(Debug)]
struct Committer {
    commits: SyncCounter,
    writer: Writer,
    /// The first frame of the next commit.
    start: CommitStart,
    upkeep: Upkeep,
    /// The number of batches that are durable.
    durable: u64,
    /// The buffer of the last batch, kept for reuse.
    spare: Frames,
}

/// The changes that are not durable yet.
#[derive(Debug, Default)]
struct Staged {
    /// The next batch.
    frames: Frames,
    /// The number of batches that commits have taken.
    taken: u64,
    /// The groups that have changes in the next batch.
    views: HashMap<GroupId, View>,
    /// The groups that have changes in the batch that is being written.
    writing: HashMap<GroupId, View>,
}

/// The state of a group after a batch. A part is `None` if the batch does not change it.
#[derive(Debug, Default)]
pub(super) struct View {
    pub(super) bounds: Option<LogBounds>,
    /// The encoded stable records; empty if there are none.
    pub(super) stable: Option<Arc<[u8]>>,
}

impl View {
    pub(super) fn erased() -> Self {
        Self {
            bounds: Some(LogBounds::default()),
            stable: Some(Arc::default()),
        }
    }
}

impl Log {
    /// `start` describes the last commit in `files`.
    pub(super) fn new(
        files: Files,
        writer: Writer,
        commits: SyncCounter,
        start: CommitStart,
        lock: DirectoryLock,
    ) -> Self {
        let upkeep = Upkeep::new(writer.segment_bytes(), writer.newest_segment());
        let committer = Committer {
            commits,
            writer,
            start,
            upkeep,
            durable: 0,
            spare: Frames::default(),
        };
        Self {
            committer: Mutex::new(committer),
            staged: Mutex::default(),
            files,
            _lock: lock,
        }
    }

    /// The bounds of a group's log, including its staged changes.
    pub(super) fn bounds(&self, group: GroupId) -> LogBounds {
        self.latest(group, |view| view.bounds, |state| state.bounds)
    }

    /// The encoded stable records of a group, including its staged changes. Empty if there are
    /// none.
    pub(super) fn stable(&self, group: GroupId) -> Arc<[u8]> {
        self.latest(
            group,
            |view| view.stable.clone(),
            |state| Arc::clone(&state.stable),
        )
    }

    /// A part of a group's state, from the last batch that changes it.
    fn latest<T: Default>(
        &self,
        group: GroupId,
        changed: impl Fn(&View) -> Option<T>,
        durable: impl FnOnce(&GroupState) -> T,
    ) -> T {
        let staged = self.staged.lock();
        [&staged.views, &staged.writing]
            .into_iter()
            .find_map(|views| changed(views.get(&group)?))
            .or_else(|| self.files.state().get(group).map(durable))
            .unwrap_or_default()
    }

    /// Adds a group's frames to the next commit. `change` adds them, and must update the view to
    /// match.
    pub(super) fn stage(
        &self,
        group: GroupId,
        change: impl FnOnce(&mut Frames, &mut View) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let staged = &mut *self.staged.lock();
        let view = match staged.views.entry(group) {
            Entry::Occupied(view) => view.into_mut(),
            Entry::Vacant(place) => {
                let is_known =
                    staged.writing.contains_key(&group) || self.files.state().get(group).is_some();
                if !is_known {
                    staged.frames.restate(group, &Restatement::default())?;
                }
                place.insert(View::default())
            }
        };
        change(&mut staged.frames, view)
    }

    /// Makes the staged changes of a group durable, together with all others.
    pub(super) fn commit_group(&self, group: GroupId) -> Result<(), StoreError> {
        let staged = self.staged.lock();
        let batch = match staged.views.contains_key(&group) {
            true => Some(staged.taken + 1),
            false => staged.writing.contains_key(&group).then_some(staged.taken),
        };
        drop(staged);
        batch.map_or(Ok(()), |batch| self.commit_through(batch))
    }

    /// Makes everything durable that was staged.
    pub(super) fn commit(&self) -> Result<(), StoreError> {
        self.commit_through(u64::MAX)
    }

    fn commit_through(&self, batch: u64) -> Result<(), StoreError> {
        let committer = &mut *self.committer.lock();
        if committer.durable >= batch {
            return Ok(());
        }
        // Fail if an earlier commit has failed. Its frames are gone, so an empty batch does not
        // prove that everything is durable.
        committer.commits.tidy("fsync the log", || Ok(()))?;
        let (frames, batch) = {
            let staged = &mut *self.staged.lock();
            staged.taken += 1;
            mem::swap(&mut staged.views, &mut staged.writing);
            let spare = mem::take(&mut committer.spare);
            (mem::replace(&mut staged.frames, spare), staged.taken)
        };
        if !frames.is_empty() {
            committer.write_and_tidy(&self.files, &frames)?;
        }
        (committer.durable, committer.spare) = (batch, frames.emptied());
        // Clearing a hash table takes time in proportion to its capacity. Shrink it, so that small
        // batches do not pay for an earlier large one.
        let writing = &mut self.staged.lock().writing;
        let count = writing.len();
        writing.clear();
        writing.shrink_to(4 * count);
        Ok(())
    }

    /// As [`raft_core::store::HostStore::oldest_groups`].
    pub(super) fn oldest_groups(&self, log_bytes_max: u64) -> Vec<GroupId> {
        self.committer
            .lock()
            .upkeep
            .oldest_groups(&self.files, log_bytes_max)
    }

    /// As [`raft_core::store::HostStore::reclaim`].
    pub(super) fn reclaim(&self, space: SpaceUse) -> Result<bool, StoreError> {
        self.committer.lock().reclaim(&self.files, space)
    }
}

impl Committer {
    fn reclaim(&mut self, files: &Files, space: SpaceUse) -> Result<bool, StoreError> {
        const OPERATION: &str = "reclaim space";
        // A crash may have come between a purge and the release of its segments.
        self.release(files)?;
        if space.is_disk_full {
            self.commits
                .tidy(OPERATION, || self.writer.remove_spares())?;
        }
        let Some(frames) = self.upkeep.reclaiming_frames(files, space) else {
            return Ok(false);
        };
        let bytes = self.start.commit_bytes(&frames);
        if !self
            .commits
            .tidy(OPERATION, || self.writer.secure_room(bytes))?
        {
            return Ok(false);
        }
        self.write(files, &[&frames])?;
        self.release(files)?;
        Ok(true)
    }

    fn write_and_tidy(&mut self, files: &Files, staged: &Frames) -> Result<(), StoreError> {
        let is_full =
            || !staged.has_data && files.directory.parent().is_some_and(is_reserve_in_use);
        let repeated = match self.upkeep.has_work() && !is_full() {
            true => self.upkeep.frames(files, staged.len()),
            false => Frames::default(),
        };
        self.write(files, &[&repeated, staged])?;
        self.release(files)
    }

    /// Releases the segments that no group needs.
    fn release(&mut self, files: &Files) -> Result<(), StoreError> {
        let first = files
            .state()
            .first_needed()
            .unwrap_or(self.start.first_segment);
        let releases = first > self.start.first_segment;
        if releases {
            // The log must say that the segments are not needed before they are gone.
            self.start.first_segment = first;
            self.write(files, &[])?;
            files.release_before(first);
        }
        if releases || self.writer.has_begun() {
            self.commits.tidy("drop purged segments", || {
                self.writer.drop_before(Some(first))
            })?;
        }
        Ok(())
    }

    fn write(&mut self, files: &Files, frames: &[&Frames]) -> Result<(), StoreError> {
        let Self {
            commits,
            writer,
            start,
            ..
        } = self;
        let newest = writer.newest_segment();
        commits.commit("fsync the log", SyncMark::default(), |number| {
            let (mut blocks, lengths) = start.join(frames)?;
            let has_data = frames.iter().any(|batch| batch.has_data);
            let places = writer.write_frames(number, &mut blocks, &lengths, has_data, None)?;

            let (mut state, mut rest) = (files.state_mut(), &*blocks);
            for (place, length) in places.into_iter().zip(lengths) {
                let body = Header::unsealed_length(rest)
                    .and_then(|length| rest.get(HEADER_BYTES..HEADER_BYTES + length));
                state.apply(
                    &files.place,
                    writer.tail().head,
                    place,
                    body.unwrap_or_default(),
                )?;
                rest = rest.get(length..).unwrap_or_default();
            }
            Ok(())
        })?;

        if writer.newest_segment() != newest {
            commits.watch(&writer.newest_path())?;
            self.upkeep.begin_segment(writer.newest_segment(), files);
        }
        Ok(())
    }
}
