//! [`SnapshotStore`], and the traits through which it writes and reads a snapshot.

use std::io::{Cursor, Read, Seek, SeekFrom, Write};
use std::path::PathBuf;

use bytes::Bytes;

use super::StoreError;
use crate::id::{LogId, LogIndex};
use crate::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};

/// Stores finished snapshots. Each is identified by the last entry that it contains.
///
/// **Thread.** Several threads share the store. Every call may block; none is made on the event
/// loop.
///
/// **Durability.** A snapshot is invisible until [`SnapshotSink::finish`] returns, and durable from
/// then on. A crash discards an unfinished one, whose remains are removed at the next open. Only a
/// snapshot that was being [received](SnapshotStore::receive) may be kept.
///
/// **Checks.** Opening a corrupt snapshot returns [`StoreError::Damaged`]; reading one returns that
/// or an `io::Error` of kind `InvalidData`. A reader never gets a short or altered stream.
pub trait SnapshotStore: Send + Sync + 'static {
    /// Every finished snapshot whose metadata is intact, the newest (greatest last index) first.
    /// [`SnapshotStore::damaged`] has the others.
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails.
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError>;

    /// The finished snapshots that cannot be listed because their metadata is corrupt, the newest
    /// first. Each is given as the [`StoreError::Damaged`] that names it. A node that needs one of
    /// them does not start, because corrupt data must not be taken for missing data. A store whose
    /// medium cannot be corrupted need not implement this.
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails.
    #[doc(alias = "corrupt")]
    fn damaged(&self) -> Result<Vec<StoreError>, StoreError> {
        Ok(Vec::new())
    }

    /// Begins to write a snapshot. Several may be written at the same time.
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails.
    fn create(&self, header: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError>;

    /// Begins to receive a snapshot from another node, or resumes a transfer that was interrupted.
    /// The sink tells how much it has [kept](SnapshotSink::kept).
    ///
    /// A store may keep the bytes of an unfinished sink after the end of the process and, as far as
    /// they were synced, after a loss of power. Such a store verifies the bytes before it continues
    /// with them, and continues only with a snapshot that equals `meta` in every field. It keeps
    /// the bytes of at most one snapshot. They are replaced when another snapshot is received, and
    /// removed when a newer one is finished. A second sink for the same snapshot takes over from
    /// the first, whose writes fail from then on.
    ///
    /// By default nothing is kept, and every attempt starts at the first byte.
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails.
    fn receive(&self, meta: &SnapshotMeta) -> Result<Box<dyn SnapshotSink>, StoreError> {
        self.create(&meta.header)
    }

    /// Opens the snapshot whose last entry is `last`. The data is verified while it is read: a
    /// reader that reaches the end has read what was written.
    ///
    /// # Errors
    /// [`StoreError::Damaged`], or [`StoreError::Misuse`] if there is no such snapshot.
    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError>;

    /// The number of bytes that can still be written where the node keeps its data. `None` if this
    /// is not known, or has no limit. A group in which no quorum has room rejects commands
    /// ([`disk_reserve`](crate::config::Config::disk_reserve)).
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails.
    fn free_bytes(&self) -> Result<Option<u64>, StoreError> {
        Ok(None)
    }

    /// The size of all files in which the node keeps its data, including the log, in bytes. `None`
    /// if this is not known.
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails.
    fn stored_bytes(&self) -> Result<Option<u64>, StoreError> {
        Ok(None)
    }

    /// The node's data directory. The node saves a copy of its state there before it replaces a
    /// diverged state or a user's database. With the default, `None`, a diverged state is only
    /// reported.
    fn data_directory(&self) -> Option<PathBuf> {
        None
    }

    /// Removes old snapshots. Of those whose last entry is at `through` or before it, the newest
    /// `keep` stay, and at least one. Later snapshots stay too, because one of them may be about to
    /// be restored. Corrupt ones stay for inspection. Open readers are not disturbed.
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails.
    fn retain(&self, keep: usize, through: LogIndex) -> Result<(), StoreError>;

    /// Removes one listed snapshot durably, even the newest.
    /// Undoing a restore needs this. A node calls it to keep an older
    /// snapshot for [subscribers](crate::Node::subscribe) in place of a newer one, and continues if
    /// it fails.
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails. The default fails with [`StoreError::Misuse`].
    fn remove_snapshot(&self, meta: &SnapshotMeta) -> Result<(), StoreError> {
        let detail = "this store cannot remove it: implement SnapshotStore::remove_snapshot";
        Err(StoreError::misuse(meta.to_string(), detail))
    }
}

/// Receives the bytes of one snapshot. If it is dropped unfinished, nothing remains except the
/// bytes that [`SnapshotStore::receive`] keeps.
pub trait SnapshotSink: Write + Send {
    /// The verified bytes that an earlier attempt has left. The next byte to write is the one after
    /// them.
    fn kept(&self) -> ContentDigest {
        ContentDigest::NOTHING
    }

    /// Skips the next bytes of the snapshot if this node has them already, as with the files of a
    /// [checkpoint](crate::checkpoint). Returns the digest of all bytes before the next one to
    /// write, or `None` if it has skipped nothing. The default skips nothing.
    ///
    /// # Errors
    /// I/O errors.
    fn skip_held(&mut self) -> std::io::Result<Option<ContentDigest>> {
        Ok(None)
    }

    /// Makes the snapshot durable, then visible. It replaces a finished snapshot of the same name.
    ///
    /// # Errors
    /// [`StoreError`]; the snapshot is not visible then.
    fn finish(self: Box<Self>) -> Result<SnapshotMeta, StoreError>;

    /// Discards the written bytes, including those that would be kept for another attempt.
    fn discard(self: Box<Self>);
}

/// Reads the bytes of one snapshot, from the first to the last.
pub trait SnapshotRead: Read + Send {
    /// Resumes a transfer: seeks to the byte after `kept`, the part that the receiver already has.
    /// The final checksum then covers that part and the rest together. Returns whether it has
    /// moved. By default it cannot, and returns false.
    ///
    /// # Errors
    /// I/O errors.
    fn start_after(&mut self, kept: ContentDigest) -> std::io::Result<bool> {
        let _ = kept;
        Ok(false)
    }

    /// Seeks to `offset`, because the receiver already has the bytes before it. This needs a reader
    /// that can verify the rest without those bytes, such as that of a
    /// [checkpoint](crate::checkpoint). Returns whether it has moved.
    ///
    /// # Errors
    /// I/O errors.
    fn skip_to(&mut self, offset: u64) -> std::io::Result<bool> {
        let _ = offset;
        Ok(false)
    }
}

impl SnapshotRead for Cursor<Bytes> {
    fn start_after(&mut self, kept: ContentDigest) -> std::io::Result<bool> {
        self.seek(SeekFrom::Start(kept.size))?;
        Ok(true)
    }
}
