//! A stub stands in a snapshot store for a state that is elsewhere on this node. It never leaves its node.
//!
//! ```text
//! | "raftstub" | check (4) | version (4) | number of the checkpoint, or 0 for a placeholder (8) | head ... |
//! ```
//!
//! The head is what precedes the machine's bytes in a whole snapshot: the session table, if there is one. The
//! check is the crc32c of the snapshot's last entry, so a state that begins with the magic number is not taken for
//! a stub. The store's own checksum covers everything. Numbers are little-endian.

use std::io::{self, Read, Write};

use bytes::Buf;

use crate::id::ChainLink;
use crate::snapshot::{SnapshotHeader, SnapshotMeta};
use crate::store::{SnapshotStore, StoreError};

const MAGIC: [u8; 8] = *b"raftstub";
const VERSION: u32 = 1;
const PREFIX_BYTES: usize = MAGIC.len() + 4 + 4 + 8;

/// Where the state of a snapshot is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stub {
    /// The state machine has it, or a later one, durably.
    Placeholder,
    /// It is the checkpoint with this number in the machine's directory.
    Checkpoint(u64),
}

impl Stub {
    /// The stub that this snapshot is, if any. A corrupt snapshot is none: its next reader finds the corruption.
    pub(crate) fn of(
        store: &dyn SnapshotStore,
        meta: &SnapshotMeta,
    ) -> Result<Option<Self>, StoreError> {
        let mut prefix = Vec::new();
        let read = store.open(meta.id()).and_then(|(_, data)| {
            let read = data.take(PREFIX_BYTES as u64).read_to_end(&mut prefix);
            read.map_err(|error| store_error(meta, "read", error))
        });
        // After any other error a stub must not pass for a state, and its checkpoint must not pass for unused.
        match read {
            Ok(PREFIX_BYTES) => {}
            Err(error) if !error.is_damage() => return Err(error),
            Ok(_) | Err(_) => return Ok(None),
        }
        let Some(mut rest) = prefix.strip_prefix(&signature(meta.header.last)[..]) else {
            return Ok(None);
        };
        match (rest.get_u32_le(), rest.get_u64_le()) {
            (VERSION, 0) => Ok(Some(Self::Placeholder)),
            (VERSION, number) => Ok(Some(Self::Checkpoint(number))),
            (version, _) => {
                head(store, meta)?; // The version may be corrupt.
                Err(StoreError::Format {
                    place: meta.to_string(),
                    found: version.to_string(),
                    known: VERSION.to_string(),
                })
            }
        }
    }

    /// Stores the stub as the snapshot of `header`, durably.
    pub(super) fn store(
        self,
        store: &dyn SnapshotStore,
        header: &SnapshotHeader,
        head: &[u8],
    ) -> Result<SnapshotMeta, StoreError> {
        let number = match self {
            Self::Placeholder => 0,
            Self::Checkpoint(number) => number,
        };
        let (version, number) = (VERSION.to_le_bytes(), number.to_le_bytes());
        let mut sink = store.create(header)?;
        let parts = [&signature(header.last)[..], &version, &number, head];
        let written = parts.iter().try_for_each(|part| sink.write_all(part));
        let place = format!("snapshot {}", header.last.id);
        written.map_err(StoreError::io(place, "write"))?;
        sink.finish()
    }
}

/// The head of a stub. Verifies the whole stub.
pub(super) fn head(store: &dyn SnapshotStore, meta: &SnapshotMeta) -> Result<Vec<u8>, StoreError> {
    let (mut bytes, (_, mut data)) = (Vec::new(), store.open(meta.id())?);
    let read = data.read_to_end(&mut bytes);
    read.map_err(|error| store_error(meta, "read", error))?;
    bytes.drain(..PREFIX_BYTES.min(bytes.len()));
    Ok(bytes)
}

/// Converts the error of an operation on a snapshot. Corruption stays corruption.
pub(crate) fn store_error(
    meta: &SnapshotMeta,
    operation: &'static str,
    error: io::Error,
) -> StoreError {
    let is_damage = error.kind() == io::ErrorKind::InvalidData;
    match error.downcast::<StoreError>() {
        Ok(named) => named,
        Err(error) if is_damage => StoreError::damaged("snapshots", meta.to_string(), &error),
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
