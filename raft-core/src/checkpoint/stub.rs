//! The format of a *stub*: a tiny snapshot that only says where the data really is. It is either in
//! a checkpoint, or in the state machine's own database, and then the stub is called a
//! *placeholder*. A stub never leaves its node.
//!
//! ```text
//! | "raftstub" | check (4) | version (4) | number of the checkpoint, or 0 for a placeholder (8) | head ... |
//! ```
//!
//! A placeholder that is taken while a backup is being restored has version 2. Its number is that
//! of the [spool](super::spool), which collects the backup's files. Before the head come the term
//! and the index of the restore's first entry (8 each), and the size (8) and crc32c (4) of the
//! whole backup and of the part in the spool. All other stubs have version 1.
//!
//! The head is what precedes the machine's bytes in a whole snapshot: the session table, if there
//! is one. The check is the crc32c of the snapshot's last entry, so a state that begins with the
//! magic number is not taken for a stub. The store's own checksum covers everything. Numbers are
//! little-endian.

use std::fmt::Display;
use std::io::{self, Read, Write};

use bytes::{Buf, BufMut};

use super::reader::Hold;
use crate::id::{ChainLink, LogId, LogIndex, Term};
use crate::restoration::Unfinished;
use crate::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use crate::store::{SnapshotStore, StoreError};

const MAGIC: [u8; 8] = *b"raftstub";
const VERSION: u32 = 1;
const VERSION_WITHIN_RESTORE: u32 = 2;
const PREFIX_BYTES: usize = MAGIC.len() + 4 + 4 + 8;
const RESTORE_BYTES: usize = 2 * 8 + 2 * (8 + 4);

/// Where the data of a snapshot is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stub {
    /// The state machine durably holds the data as of this snapshot, or of a later entry. `Some` if
    /// a backup was being restored at that point.
    Placeholder(Option<Spooled>),
    /// The data is the checkpoint with this number in the state machine's directory.
    Checkpoint(u64),
}

/// The progress of a backup's restore at the point where a placeholder was taken. The chunks up to
/// there are durable in the spool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Spooled {
    pub(crate) spool: Hold,
    pub(crate) restore: Unfinished,
}

impl Stub {
    /// The stub that this snapshot is, if any. `None` for a corrupt snapshot, whose next reader
    /// finds the corruption.
    pub(crate) fn of(
        store: &dyn SnapshotStore,
        meta: &SnapshotMeta,
    ) -> Result<Option<Self>, StoreError> {
        let mut prefix = Vec::new();
        let read = store.open(meta.id()).and_then(|(_, data)| {
            let read = data
                .take((PREFIX_BYTES + RESTORE_BYTES) as u64)
                .read_to_end(&mut prefix);
            read.map_err(|error| store_error(meta, "read", error))
        });

        // Only corruption yields `None`. Return any other error, or a stub could be mistaken for a
        // full snapshot, and its checkpoint be removed as unused.
        match read {
            Ok(PREFIX_BYTES..) => {}
            Err(error) if !error.is_damage() => return Err(error),
            Ok(_) | Err(_) => return Ok(None),
        }
        let Some(mut rest) = prefix.strip_prefix(&signature(meta.header.last)[..]) else {
            return Ok(None);
        };

        match (rest.get_u32_le(), rest.get_u64_le()) {
            (VERSION, 0) => Ok(Some(Self::Placeholder(None))),
            (VERSION, number) => Ok(Some(Self::Checkpoint(number))),
            (VERSION_WITHIN_RESTORE, number) if rest.len() == RESTORE_BYTES => {
                let (term, index) = (rest.get_u64_le(), rest.get_u64_le());
                let [expected, gathered] = [(); 2].map(|()| ContentDigest {
                    size: rest.get_u64_le(),
                    checksum: rest.get_u32_le(),
                });
                let restore = Unfinished {
                    begin: LogId::new(Term::new(term), LogIndex::new(index)),
                    expected,
                    gathered,
                };
                let spool = Hold::new(number);
                Ok(Some(Self::Placeholder(Some(Spooled { spool, restore }))))
            }
            (version, _) => {
                read_whole(store, meta)?; // The version may be corrupt.
                Err(StoreError::Format {
                    place: meta.to_string(),
                    found: version.to_string(),
                    known: format!("{VERSION} and {VERSION_WITHIN_RESTORE}"),
                })
            }
        }
    }

    /// The checkpoint or the spool that the stub names.
    pub(super) fn number(&self) -> Option<u64> {
        match self {
            Self::Placeholder(spooled) => spooled.as_ref().map(|spooled| *spooled.spool),
            Self::Checkpoint(number) => Some(*number),
        }
    }

    /// The head of the stub, which is stored as `meta`. Verifies the whole stub.
    pub(super) fn head(
        &self,
        store: &dyn SnapshotStore,
        meta: &SnapshotMeta,
    ) -> Result<Vec<u8>, StoreError> {
        let mut bytes = read_whole(store, meta)?;
        bytes.drain(..self.prefix(meta.header.last).len().min(bytes.len()));
        Ok(bytes)
    }

    fn prefix(&self, last: ChainLink) -> Vec<u8> {
        let mut prefix = signature(last);
        let Self::Placeholder(Some(Spooled { spool, restore })) = self else {
            prefix.put_u32_le(VERSION);
            prefix.put_u64_le(self.number().unwrap_or(0));
            return prefix;
        };
        prefix.put_u32_le(VERSION_WITHIN_RESTORE);
        for number in [**spool, restore.begin.term.get(), restore.begin.index.get()] {
            prefix.put_u64_le(number);
        }
        for digest in [restore.expected, restore.gathered] {
            prefix.put_u64_le(digest.size);
            prefix.put_u32_le(digest.checksum);
        }
        prefix
    }

    /// Stores the stub as the snapshot of `header`, durably.
    pub(super) fn store(
        self,
        store: &dyn SnapshotStore,
        header: &SnapshotHeader,
        head: &[u8],
    ) -> Result<SnapshotMeta, StoreError> {
        let mut sink = store.create(header)?;
        let parts = [&self.prefix(header.last), head];
        let written = parts.iter().try_for_each(|part| sink.write_all(part));
        let place = format!("snapshot {}", header.last.id);
        written.map_err(StoreError::io(place, "write"))?;
        sink.finish()
    }
}

fn read_whole(store: &dyn SnapshotStore, meta: &SnapshotMeta) -> Result<Vec<u8>, StoreError> {
    let (mut bytes, (_, mut data)) = (Vec::new(), store.open(meta.id())?);
    let read = data.read_to_end(&mut bytes);
    read.map_err(|error| store_error(meta, "read", error))?;
    Ok(bytes)
}

/// Converts the error of an operation on a snapshot. Corruption stays corruption.
pub(crate) fn store_error(
    what: &dyn Display,
    operation: &'static str,
    error: io::Error,
) -> StoreError {
    let is_damage = error.kind() == io::ErrorKind::InvalidData;
    match error.downcast::<StoreError>() {
        Ok(named) => named,
        Err(error) if is_damage => StoreError::damaged("snapshots", what.to_string(), &error),
        Err(error) => StoreError::io("snapshots", operation)(error),
    }
}

fn signature(last: ChainLink) -> Vec<u8> {
    let numbers = [
        last.id.term.get(),
        last.id.index.get(),
        last.checksum.into(),
    ];
    let check = crc32c::crc32c(numbers.map(u64::to_le_bytes).as_flattened());
    [&MAGIC[..], &check.to_le_bytes()].concat()
}
