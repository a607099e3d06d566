//! Lets a large backup be restored without holding it twice, in the log and as a snapshot. If the
//! state machine's snapshots are checkpoints, the chunks move to a *spool* in its directory as they
//! arrive, and the log is purged behind them.
//!
//! ```text
//! | begin | chunk | chunk | empty | chunk | chunk | empty | chunk | end |
//!                           ^                       ^               ^ the spool is the snapshot
//!                           a placeholder is frozen   and stored, so the log before it is purged
//! ```
//!
//! A *placeholder* is a snapshot that records only the position of a durable state machine. It
//! never leaves its node, so unlike other snapshots it may end within a restore. It names the
//! spool, and says how much of the backup is there. But no member can be sent a snapshot until the
//! restore ends, and a group that needs such a member for its quorum would be stuck. So entries are
//! purged only if every voter has them. The leader announces that with an empty chunk, which covers
//! all entries through the previous empty one.
//!
//! A failed write to the spool is harmless until the whole backup is checked (`trial.rs`): the
//! chunks stay in the log, and the write is retried with the next chunk.

use std::io;
use std::sync::Arc;

use super::jobs::Frozen;
use super::replacing::for_each_chunk;
use super::trial::Staged;
use crate::checkpoint::search::{Found, Search};
use crate::checkpoint::spool::Spool;
use crate::checkpoint::store::NodeSnapshots;
use crate::checkpoint::stub::{Spooled, store_error};
use crate::consensus::{Backup, Gathering};
use crate::id::LogIndex;
use crate::restoration::Unfinished;
use crate::snapshot::{SnapshotHeader, SnapshotMeta};
use crate::store::{LogReader, StoreError};

/// The progress of moving one backup from the log to its spool.
pub(crate) struct Spooling {
    snapshots: Arc<NodeSnapshots>,
    /// The restore as it was when spooling began. Its count of received bytes is not updated.
    restore: Unfinished,
    form: BackupKind,
    /// The part that was written.
    written: BackupPrefix,
    /// The part that is durable.
    synced: BackupPrefix,
    /// The placeholder that is frozen, and is stored at the next empty chunk.
    pub(super) frozen: Option<Frozen>,
    /// Whether the state machine gave no usable placeholder when asked, so that it is not asked
    /// again.
    pub(super) has_no_placeholders: bool,
}

/// A prefix of the backup: its size, and the entry after its last chunk.
#[derive(Clone, Copy)]
struct BackupPrefix {
    bytes: u64,
    next: LogIndex,
}

enum BackupKind {
    /// Too few bytes have arrived to tell whether the backup has a checkpoint's manifest.
    Unknown(Search),
    /// The backup is not a checkpoint, so it stays in the log.
    Stream,
    /// After a restart: the backup is a checkpoint, and its spool has this number but is not open
    /// yet.
    Named(u64),
    Spool(Spool),
}

impl Spooling {
    /// Begins with the first chunk of `restore`.
    pub(super) fn begin(snapshots: Arc<NodeSnapshots>, restore: Unfinished) -> Self {
        let start = BackupPrefix {
            bytes: 0,
            next: restore.begin.index.next(),
        };
        Self {
            snapshots,
            restore,
            form: BackupKind::Unknown(Search::new(restore.expected.size)),
            written: start,
            synced: start,
            frozen: None,
            has_no_placeholders: false,
        }
    }

    /// Continues after a placeholder that ends with the entry `last`.
    pub(super) fn resume(snapshots: Arc<NodeSnapshots>, spooled: &Spooled, last: LogIndex) -> Self {
        let start = BackupPrefix {
            bytes: spooled.restore.gathered.size,
            next: last.next(),
        };
        Self {
            form: BackupKind::Named(*spooled.spool),
            written: start,
            synced: start,
            ..Self::begin(snapshots, spooled.restore)
        }
    }

    /// Whether this spool belongs to the restore that is in progress.
    pub(super) fn is_open(&self, gathering: &Gathering) -> bool {
        gathering
            .open
            .is_some_and(|open| open.begin == self.restore.begin)
    }

    /// The number of bytes that the backup still has to write here. `None` if it is not a checkpoint.
    pub(super) fn lacks(&self) -> Option<u64> {
        let lacking = self
            .restore
            .expected
            .size
            .saturating_sub(self.written.bytes);
        (!matches!(self.form, BackupKind::Stream)).then_some(lacking)
    }

    /// Writes the chunk of the entry `index`. First writes any earlier chunks that are still only
    /// in the log.
    pub(super) fn add(
        &mut self,
        log: &mut dyn LogReader,
        index: LogIndex,
        offset: u64,
        data: &[u8],
    ) -> Result<(), StoreError> {
        if self.written.bytes != offset {
            self.catch_up(log, index)?;
        }
        self.take(index, data)
    }

    /// Makes the spool durable, if it has all chunks of `restore`, and returns what a placeholder records.
    pub(super) fn persist(&mut self, restore: Unfinished) -> Option<Spooled> {
        self.sync().ok()?;
        let BackupKind::Spool(spool) = &self.form else {
            return None;
        };
        let spool = spool.hold();
        (self.synced.bytes == restore.gathered.size).then_some(Spooled { spool, restore })
    }

    /// Makes the spool the snapshot of `header`, which is that of the restore's end. `None` if the backup is no
    /// checkpoint.
    pub(super) fn finish(
        &mut self,
        log: &mut dyn LogReader,
        header: &SnapshotHeader,
        end: LogIndex,
    ) -> Result<Option<SnapshotMeta>, StoreError> {
        let whole = self.restore.expected;
        let snapshots = Arc::clone(&self.snapshots);
        let spool = self.complete(log, end)?;
        let stored = spool.map(|spool| snapshots.store_spool(header, spool, whole));
        stored.transpose()
    }

    /// Opens the complete backup for reading. All its chunks are before the entry `end`. `None` if
    /// it is not a checkpoint.
    pub(super) fn staged(
        &mut self,
        log: &mut dyn LogReader,
        end: LogIndex,
    ) -> Result<Option<Staged>, StoreError> {
        let Some(spool) = self.complete(log, end)? else {
            return Ok(None);
        };
        let switch_bytes = spool.mutable_bytes();
        let data = spool.reader().map_err(|error| self.failed(error))?;
        Ok(Some(Staged { data, switch_bytes }))
    }

    /// Makes the spool durable, with all chunks before the entry `end`. `None` if the backup is not a checkpoint.
    fn complete(
        &mut self,
        log: &mut dyn LogReader,
        end: LogIndex,
    ) -> Result<Option<&Spool>, StoreError> {
        let whole = self.restore.expected;
        if self.written.bytes != whole.size {
            self.catch_up(log, end)?;
        }
        self.open().map_err(|error| self.failed(error))?;
        self.sync().map_err(|error| self.failed(error))?;
        let BackupKind::Spool(spool) = &self.form else {
            return Ok(None);
        };
        if self.synced.bytes != whole.size {
            let what = format!("restore {}", self.restore.begin);
            return Err(StoreError::damaged("log", what, &"a chunk is missing"));
        }
        Ok(Some(spool))
    }

    /// Frees the space of a restore that will never take effect here.
    pub(super) fn give_up(mut self) {
        // A spool that cannot be opened is swept together with its placeholder.
        let _ = self.open();
        if let BackupKind::Spool(spool) = self.form {
            spool.remove();
        }
    }

    /// Copies the missing chunks before the entry `end` from the log.
    fn catch_up(&mut self, log: &mut dyn LogReader, end: LogIndex) -> Result<(), StoreError> {
        if matches!(self.form, BackupKind::Stream) {
            return Ok(());
        }
        let (begin, all) = (self.restore.begin, self.restore.expected);
        let (backup, unread) = (Backup { begin, all }, self.written.next..end);
        for_each_chunk(log, &backup, unread, |index, data| self.take(index, data))
    }

    fn take(&mut self, index: LogIndex, data: &[u8]) -> Result<(), StoreError> {
        self.write(data).map_err(|error| self.failed(error))?;
        self.written = BackupPrefix {
            bytes: self.written.bytes + data.len() as u64,
            next: index.next(),
        };
        if matches!(&self.form, BackupKind::Spool(spool) if spool.wants_sync()) {
            self.sync().map_err(|error| self.failed(error))?;
        }
        Ok(())
    }

    /// Writes the bytes after those that are written. Can be repeated after an error.
    fn write(&mut self, data: &[u8]) -> io::Result<()> {
        self.open()?;
        if let BackupKind::Unknown(search) = &mut self.form {
            let is_new = search.bytes.len() as u64 == self.written.bytes;
            self.form = match search.add(if is_new { data } else { &[] }) {
                Found::NotYet => return Ok(()),
                Found::Stream => BackupKind::Stream,
                Found::Checkpoint { head, manifest, .. } => {
                    let whole = self.restore.expected;
                    let spool = self.snapshots.create_spool(head, manifest, whole)?;
                    spool.map_or(BackupKind::Stream, BackupKind::Spool)
                }
            };
        }
        match &mut self.form {
            BackupKind::Spool(spool) => spool.write(self.written.bytes, data),
            BackupKind::Unknown(_) | BackupKind::Stream | BackupKind::Named(_) => Ok(()),
        }
    }

    fn open(&mut self) -> io::Result<()> {
        if let BackupKind::Named(number) = self.form {
            self.form =
                BackupKind::Spool(self.snapshots.open_spool(number, self.restore.expected)?);
        }
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        if let BackupKind::Spool(spool) = &mut self.form {
            // A failed fsync may have dropped the written bytes.
            spool.sync().inspect_err(|_| self.written = self.synced)?;
            self.synced = self.written;
        }
        Ok(())
    }

    fn failed(&self, error: io::Error) -> StoreError {
        store_error(&format!("restore {}", self.restore.begin), "write", error)
    }
}
