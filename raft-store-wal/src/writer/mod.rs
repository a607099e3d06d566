//! Writes commits to the newest segment, for lone nodes and hosts.
//!
//! A commit should cost one disk write, and a full disk must not stop votes and purges. So the
//! writer allocates space ahead (`room`), reuses the files of purged segments (`spares`), and keeps
//! a reserve at the end of each segment that entries may not use.

pub(crate) mod draft;
mod room;
mod spares;
pub(crate) mod synced_file;
mod zeroing;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use raft_core::internal::stores::{WriteSize, private_directory, with_reserve};
use raft_core::store::records::StableRecords;
use raft_core::store::{StoreError, file_bytes, free_bytes, sync_directory};

use crate::config::WalConfig;
use crate::format::blocks::{BLOCK_BYTES, Blocks};
use crate::format::frame::{self, Mark};
use crate::format::segment::{self, Head, next_salt};
use crate::state::{FramePosition, LoneLogState};
use crate::writer::draft::Draft;
use crate::writer::room::Room;
use crate::writer::spares::data_directory;
use crate::writer::synced_file::SyncedFile;

/// The end of the log, and its file. Only one thread writes.
#[derive(Debug)]
pub(crate) struct Writer {
    directory: PathBuf,
    config: WalConfig,
    head: Head,
    file: SyncedFile,
    /// The position of the next commit.
    end: u64,
    /// The [`frame::Header::check`] of the frame before it.
    previous: u32,
    room: Room,
    /// The size up to which the newest segment takes entries.
    limit: u64,
    /// Whether a segment was begun since segments were last released.
    has_begun: bool,
}

/// The end of a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tail {
    /// The newest segment.
    pub(crate) head: Head,
    /// The position of the next commit in it.
    pub(crate) end: u64,
    /// The [`frame::Header::check`] of the last frame.
    pub(crate) check: u32,
}

/// Room for 128 votes, each in a block of its own. A smaller segment has less.
const RESERVE_BYTES: u64 = 512 << 10;
/// A commit above this size may not use the last part of the node's disk reserve, which is kept for
/// votes and restarts.
const SMALL_COMMIT_BYTES: usize = 64 << 10;

impl Writer {
    /// Continues at the end of the log. The names of its segments are durable when this returns.
    pub(crate) fn open(
        directory: &Path,
        Tail { head, end, check }: Tail,
        config: &WalConfig,
    ) -> Result<Self, StoreError> {
        let path = segment::path_of(directory, head.number);
        let place = path.display().to_string();
        spares::trim(directory, config)?;
        sync_directory(directory)?;
        let file = SyncedFile::open(&path, false).map_err(StoreError::io(&place, "open"))?;
        let size = file.len().map_err(StoreError::io(&place, "stat"))?;
        let writer = Self {
            directory: directory.to_path_buf(),
            config: config.clone(),
            head,
            file,
            end,
            previous: check,
            // The file may be cut short in the padding of its last commit, which must not be
            // written again.
            room: Room::new(size.max(end), end),
            limit: config.segment.0,
            has_begun: false,
        };
        writer.allocate_ahead();
        Ok(writer)
    }

    /// Preallocates the rest of the newest segment, and a spare one. A full disk is not an error:
    /// the log continues in the space that it has, and tries again after the next purge.
    fn allocate_ahead(&self) {
        let allocate = |path: PathBuf| spares::allocate(&path, self.full_bytes());
        let newest = allocate(self.newest_path());
        if let Err(error) = newest.and_then(|()| allocate(spares::next(&self.directory)?)) {
            tracing::warn!(%error, "cannot preallocate the next segment of the write-ahead log");
        }
    }

    /// The size of the file of a full segment.
    fn full_bytes(&self) -> u64 {
        let bytes = self.config.segment.0.saturating_add(self.reserve());
        bytes
            .checked_next_multiple_of(BLOCK_BYTES as u64)
            .unwrap_or(bytes)
    }

    /// Writes a commit durably, and returns the places of its frames. `state` is the state before
    /// it.
    pub(crate) fn write(
        &mut self,
        commit: u64,
        draft: &mut Draft,
        state: &LoneLogState,
    ) -> Result<Vec<FramePosition>, StoreError> {
        let has_entries = draft.has_entries();
        let lengths: Vec<usize> = draft.parts.iter().map(|part| part.length).collect();
        let mut frames = std::mem::take(&mut draft.frames);
        frames.fill_block();
        self.write_frames(commit, &mut frames, &lengths, has_entries, Some(state))
    }

    /// Writes frames of these lengths as one commit, durably, and returns their places. `frames` is
    /// whole blocks. A new segment begins with `state`, if there is one.
    pub(crate) fn write_frames(
        &mut self,
        commit: u64,
        frames: &mut Blocks,
        lengths: &[usize],
        has_entries: bool,
        state: Option<&LoneLogState>,
    ) -> Result<Vec<FramePosition>, StoreError> {
        let end = self.end + frames.len() as u64;
        let uses_reserve = !has_entries && end <= self.room.size;
        let is_full = end > self.limit && !uses_reserve;
        let alignment = BLOCK_BYTES as u64;

        // A segment of version 1 or 2 may end within a sector that holds acknowledged commits.
        if is_full || self.head.alignment != alignment {
            let head = Head {
                number: self.next_number()?,
                salt: next_salt(self.head.salt),
                alignment,
                ..self.head
            };
            // The state counts as the last frame of the commit before.
            let known = Mark {
                commit: commit - 1,
                is_last: true,
                salt: head.salt,
                previous: self.previous,
            };
            let beginning = match state {
                Some(state) => self.beginning(head, known, state)?.to_vec(),
                None => head.encode(),
            };

            let (start, used) = (beginning.len(), lengths.iter().sum());
            let mut content = Blocks::default();
            content.reserve(start + used);
            content.end().extend_from_slice(&beginning);
            content
                .end()
                .extend_from_slice(frames.get(..used).unwrap_or_default());
            content.fill_block();

            (self.head, self.end) = (head, 0);
            let written = self.seal(commit, lengths, &mut content, start);
            self.begin_segment(&content)?;
            return Ok(written);
        }

        let written = self.seal(commit, lengths, frames, 0);
        let reserve = if uses_reserve { 0 } else { self.reserve() };
        let start = self.end;
        self.append(frames, reserve)?;

        if let Some(zeros) = self.room.zeros_after(start..end) {
            self.file.zero_in_background(&self.newest_path(), zeros);
        }
        Ok(written)
    }

    /// The header of a segment, and the frame with the state before it.
    fn beginning(
        &mut self,
        head: Head,
        known: Mark,
        state: &LoneLogState,
    ) -> Result<Blocks, StoreError> {
        let place = self.directory.display().to_string();
        let records = state.encode(&place)?;
        let mut content = head.encode();
        let start = content.len();
        let put = frame::put(&mut content, |out| out.extend(records));
        if put.is_none() {
            let detail = "the stable records exceed 4 GiB".to_owned();
            return Err(StoreError::Misuse { place, detail });
        }
        self.previous = frame::seal(content.get_mut(start..).unwrap_or_default(), known);
        Ok(content.into())
    }

    /// Seals the frames of a commit, which begin at `start` of `content`, and returns their
    /// positions. `content` must be written at the end of the log.
    fn seal(
        &mut self,
        commit: u64,
        lengths: &[usize],
        content: &mut [u8],
        start: usize,
    ) -> Vec<FramePosition> {
        let mut written = Vec::with_capacity(lengths.len());
        let mut at = start;
        for (position, length) in lengths.iter().enumerate() {
            let mark = Mark {
                commit,
                is_last: position + 1 == lengths.len(),
                salt: self.head.salt,
                previous: self.previous,
            };
            let frame = content.get_mut(at..at + length).unwrap_or_default();
            self.previous = frame::seal(frame, mark);
            written.push(FramePosition {
                segment: self.head.number,
                offset: self.end + at as u64,
                length: *length as u64,
            });
            at += length;
        }
        written
    }

    /// The end of the log.
    pub(crate) fn tail(&self) -> Tail {
        let (head, end, check) = (self.head, self.end, self.previous);
        Tail { head, end, check }
    }

    /// The number of the newest segment.
    pub(crate) fn newest_segment(&self) -> u64 {
        self.head.number
    }

    /// The file of the newest segment.
    pub(crate) fn newest_path(&self) -> PathBuf {
        segment::path_of(&self.directory, self.head.number)
    }

    /// The usual size of a segment, in bytes.
    pub(crate) fn segment_bytes(&self) -> u64 {
        self.config.segment.0
    }

    /// Makes room for frames of this size in the newest segment. With `may_outgrow` the segment may
    /// become larger than others. Returns false if the frames do not fit, or if the disk is full.
    /// Then the log has not changed.
    pub(crate) fn make_room(&mut self, bytes: u64, may_outgrow: bool) -> Result<bool, StoreError> {
        let end = self.end + bytes + self.reserve();
        if end > self.limit && !(may_outgrow && self.can_spare(bytes)) {
            return Ok(false);
        }
        self.grow_to(end)
    }

    /// Allocates the space for a commit of this size, in the spare file or else in the newest
    /// segment. Returns false if the disk lacks it. Reclaiming calls this first, so that its own
    /// commits never fail on a full disk.
    pub(crate) fn secure_room(&mut self, bytes: u64) -> Result<bool, StoreError> {
        let needed = bytes + self.reserve();
        let begins_segment = self.end + bytes > self.limit;
        // The header of a segment may push the commit into a further block.
        let in_spare = needed + BLOCK_BYTES as u64;
        let is_allocated = |spare: fs::Metadata| {
            spare.len() >= in_spare || file_bytes(&spare) >= in_spare.max(self.full_bytes())
        };
        if begins_segment && fs::metadata(spares::next(&self.directory)?).is_ok_and(is_allocated) {
            return Ok(true);
        }
        let limit = self.limit.max(self.end + bytes);
        let has_room = self.grow_to(self.end + needed)?;
        // Otherwise the limit would run ahead of small commits, and the segment would never end.
        self.limit = self.limit.min(limit);
        Ok(has_room)
    }

    /// Removes all spare files but one, because the disk is full.
    pub(crate) fn remove_spares(&self) -> Result<(), StoreError> {
        spares::keep_first(&self.directory, 1)
    }

    /// Enlarges the newest segment. Returns false if the disk is full.
    fn grow_to(&mut self, end: u64) -> Result<bool, StoreError> {
        if end > self.room.size {
            match self.room.grow_to(&mut self.file, end) {
                Err(error) if is_lack_of_space(&error) => {}
                grown => grown.map_err(failed(&self.directory, self.head.number, "write"))?,
            }
            self.file
                .sync()
                .map_err(failed(&self.directory, self.head.number, "sync"))?;
        }
        // If the disk is full after all, later entries use the space that was taken.
        self.limit = self.limit.max(end.min(self.room.size));
        Ok(end <= self.room.size)
    }

    /// Whether the disk would keep half of its free space if `bytes` were taken.
    fn can_spare(&self, bytes: u64) -> bool {
        // The free space is only advice, so a failure to measure it does not stop the node.
        let free = free_bytes(&self.directory).ok().flatten();
        free.is_none_or(|free| free / 2 >= bytes)
    }

    /// The room to leave after entries, for votes and purges on a full disk.
    fn reserve(&self) -> u64 {
        RESERVE_BYTES.min(self.config.segment.0 / 8)
    }

    /// Writes frames at the end, durably. The file grows if less than `reserve` bytes would be left
    /// after them.
    fn append(&mut self, frames: &Blocks, reserve: u64) -> Result<(), StoreError> {
        let end = self.end + frames.len() as u64;
        let size = match frames.len() <= SMALL_COMMIT_BYTES {
            true => WriteSize::Small,
            false => WriteSize::Large,
        };
        let has_to_grow = end + reserve > self.room.size;
        let full = self.full_bytes();
        let data = data_directory(&self.directory);
        // The commit is not acknowledged, and no earlier one shares its blocks, so it may be
        // written again.
        with_reserve(data, size, || {
            let written = self.file.write(frames, self.end);
            let failed = |operation| failed(&self.directory, self.head.number, operation);
            written.map_err(failed("write"))?;
            self.room.note_write(end);
            if !has_to_grow {
                return Ok(());
            }
            let grown = self
                .room
                .grow_ahead(&mut self.file, end + reserve, end - self.end, full);
            grown.map_err(failed("write"))?;
            // Linux 5.5 to 6.6 does not persist the new size of an ext4 file, even after a
            // synchronous direct write.
            self.file.sync().map_err(failed("sync"))
        })?;
        self.end = end;
        Ok(())
    }

    /// Begins the next segment. Its file gets the segment's name when it contains the state.
    fn begin_segment(&mut self, content: &Blocks) -> Result<(), StoreError> {
        let spare = spares::next(&self.directory)?;
        let place = spare.display().to_string();
        let open = || SyncedFile::open(&spare, true);
        let opened = with_reserve(data_directory(&self.directory), WriteSize::Small, open);
        self.file = opened.map_err(StoreError::io(&place, "open"))?;
        let size = self.file.len().map_err(StoreError::io(&place, "stat"))?;
        self.room = Room::new(size, size);
        (self.limit, self.has_begun) = (self.config.segment.0, true);
        self.append(content, self.reserve())?;
        let rename = || fs::rename(&spare, self.newest_path());
        with_reserve(data_directory(&self.directory), WriteSize::Small, rename)
            .map_err(StoreError::io(&place, "rename"))?;
        sync_directory(&self.directory)
    }

    /// Whether a segment was begun since segments were last released. If so, older ones may have
    /// become unnecessary.
    pub(crate) fn has_begun(&self) -> bool {
        self.has_begun
    }

    fn next_number(&self) -> Result<u64, StoreError> {
        self.head.number.checked_add(1).ok_or_else(|| {
            let path = segment::path_of(&self.directory, self.head.number);
            let detail = "the segment number overflows";
            StoreError::damaged(path.display().to_string(), "the header", &detail)
        })
    }

    /// Releases the segments before `first`, or all but the newest if that is `None`. Their files
    /// are kept as spares, so that the next segments have room even on a full disk.
    pub(crate) fn drop_before(&mut self, first: Option<u64>) -> Result<(), StoreError> {
        self.has_begun = false;
        let first = first.unwrap_or(self.head.number);
        let mut dropped = segment::list(&self.directory)?;
        dropped.retain(|number| *number < first);
        if !dropped.is_empty() {
            spares::keep(&self.directory, &dropped, &self.config)?;
            // Spare files will be overwritten, so a crash must not restore their old names.
            sync_directory(&self.directory)?;
        }
        self.allocate_ahead();
        Ok(())
    }
}

/// Names a segment in an error. The text is built lazily, so a successful commit does not pay for
/// it.
fn failed(
    directory: &Path,
    segment: u64,
    operation: &'static str,
) -> impl FnOnce(io::Error) -> StoreError {
    move |error| {
        let path = segment::path_of(directory, segment);
        StoreError::io(path.display().to_string(), operation)(error)
    }
}

fn is_lack_of_space(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), FileTooLarge | QuotaExceeded | StorageFull)
}

/// Creates a new store with one segment. The directory is complete when this returns.
pub(crate) fn create(
    directory: &Path,
    store: u64,
    stable: &StableRecords,
) -> Result<(), StoreError> {
    let records = LoneLogState::new(stable.clone()).encode(&directory.display().to_string())?;
    create_with(directory, store, None, records).map(drop)
}

/// Creates a log whose only frame has these records. For a host's log, `host_commit` is the number
/// of that commit. The caller syncs the files.
pub(crate) fn create_with(
    directory: &Path,
    store: u64,
    host_commit: Option<u64>,
    records: Vec<u8>,
) -> Result<Tail, StoreError> {
    let place = directory.display().to_string();
    if directory.exists() {
        fs::remove_dir_all(directory).map_err(StoreError::io(&place, "remove"))?;
    }
    private_directory()
        .create(directory)
        .map_err(StoreError::io(&place, "create"))?;

    let head = Head {
        store,
        number: 1,
        salt: next_salt(store),
        alignment: BLOCK_BYTES as u64,
        is_host: host_commit.is_some(),
    };
    let mut bytes = head.encode();
    let known = Mark {
        commit: host_commit.unwrap_or(0),
        is_last: true,
        salt: head.salt,
        previous: 0,
    };
    let start = bytes.len();
    frame::put(&mut bytes, |out| out.extend(records));
    let check = frame::seal(bytes.get_mut(start..).unwrap_or_default(), known);

    let path = segment::path_of(directory, head.number);
    let place = path.display().to_string();
    let blocks = Blocks::from(bytes);
    fs::write(&path, &*blocks).map_err(StoreError::io(place, "write"))?;
    let end = blocks.len() as u64;
    Ok(Tail { head, end, check })
}
