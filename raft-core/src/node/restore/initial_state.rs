//! Founds a group with an initial state: a backup of another group, or of an earlier group of the same
//! members.
//!
//! The state becomes a snapshot at the backup's last index, before anything else is in the stores. So no log can
//! contradict it, and members that join later get it like any other snapshot. If the node crashes before
//! the snapshot is finished, the stores count as empty, and the next start repeats this. If it crashes
//! later, every start lets the log continue the snapshot. The state must be valid before the snapshot is
//! finished: otherwise every start would restore it, and fail.

use std::fmt;
use std::io::{self, Read};
use std::sync::Arc;

use super::checking::{next_piece, take_all};
use super::identifiers::check_index;
use crate::checkpoint::store::NodeSnapshots;
use crate::id::{ChainLink, LogId, LogIndex, Term};
use crate::membership::Membership;
use crate::node::backup::BackupMeta;
use crate::node::error::StartError;
use crate::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use crate::state_machine::RestoreCheck;
use crate::store::{LogStore, StoreError};

/// The size of the pieces in which the data is read.
const PIECE_BYTES: usize = 64 << 10;

/// The bytes that a state machine has written, with their description.
pub(crate) struct InitialState {
    pub(crate) meta: BackupMeta,
    pub(crate) data: Box<dyn Read + Send>,
}

impl InitialState {
    /// Stores the state as the first snapshot of empty stores. Returns the snapshot's description.
    ///
    /// Its checksum is part of the identity of the snapshot's last entry. So founding members with
    /// different states notice this as soon as one of them leads. If `check` or the description refuses the
    /// state, the stores stay empty.
    pub(crate) fn found(
        mut self,
        membership: Membership,
        check: Option<&RestoreCheck>,
        snapshots: &NodeSnapshots,
        log: &mut dyn LogStore,
    ) -> Result<SnapshotMeta, StartError> {
        // The log continues above the backup, so that no index in the state is handed out again.
        let index = self.meta.snapshot.id().index.max(LogIndex::FIRST);
        check_index(index).map_err(StartError::InitialState)?;
        let first = ChainLink {
            id: LogId::new(Term::ZERO.next(), index),
            checksum: self.meta.snapshot.checksum,
        };
        let header = SnapshotHeader {
            command_version: self.meta.snapshot.header.command_version,
            last: first,
            time: self.meta.snapshot.header.time,
            membership: Arc::new(membership),
            membership_at: first.id,
        };
        let announced = &self.meta.snapshot;
        let mut sink = snapshots.import(&SnapshotMeta {
            header,
            ..announced.clone()
        })?;
        let mut read = ContentDigest::NOTHING;
        let next = || {
            let piece = next_piece(self.data.as_mut(), announced, &mut read, PIECE_BYTES);
            let piece = piece.map_err(StartError::InitialState)?;
            sink.write_all(&piece).map_err(unwritable)?;
            Ok(piece)
        };
        if let Err(error) = take_all(announced, check, next, StartError::UnreadableState) {
            sink.discard();
            return Err(error);
        }
        let meta = sink.finish()?;
        log.purge_prefix(first)?;
        log.sync()?;
        tracing::info!(%meta, was = %self.meta, "the group is bootstrapped with an initial state");
        Ok(meta)
    }
}

/// The error of the store. A sink wraps the store's own error if there is one.
fn unwritable(error: io::Error) -> StartError {
    let error = match error.downcast::<StoreError>() {
        Ok(named) => named,
        Err(error) => StoreError::io("snapshots", "write")(error),
    };
    error.into()
}

impl fmt::Debug for InitialState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InitialState")
            .field("meta", &self.meta)
            .finish_non_exhaustive()
    }
}
