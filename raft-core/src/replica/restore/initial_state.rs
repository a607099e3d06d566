//! Bootstraps a group from a backup: of a different group, or of an earlier group with the same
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

use super::conversion::{convert, rewrite_import};
use super::identifiers::check_index;
use crate::checkpoint::store::NodeSnapshots;
use crate::hard_state::Identity;
use crate::id::{ChainLink, LogId, LogIndex, NodeId, Term};
use crate::membership::Membership;
use crate::replica::api::backup::BackupMeta;
use crate::replica::api::error::StartError;
use crate::replica::workers::checking::{PIECE_BYTES, next_piece, take_all};
use crate::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use crate::state_machine::RestoreCheck;
use crate::store::{LogStore, StoreError};

/// The bytes that a state machine has written, with their description.
pub(crate) struct InitialState<'a> {
    pub(crate) meta: BackupMeta,
    data: Box<dyn Read + Send>,
    find_leader: Option<FindLeader<'a>>,
}

/// Returns the leader of the group, if the node with this identity and this store hears one. Blocks.
type FindLeader<'a> =
    Box<dyn FnOnce(Identity, Arc<NodeSnapshots>) -> Result<Option<NodeId>, StartError> + Send + 'a>;

impl<'a> InitialState<'a> {
    pub(crate) fn new(meta: BackupMeta, data: Box<dyn Read + Send>) -> Self {
        Self {
            meta,
            data,
            find_leader: None,
        }
    }

    /// The same state, which is not stored if the group has a leader already.
    pub(crate) fn unless_led(mut self, find_leader: FindLeader<'a>) -> Self {
        self.find_leader = Some(find_leader);
        self
    }

    /// Stores the state as the first snapshot of empty stores. Returns the snapshot's description, or `None` if the
    /// group has a leader, which will send its own state.
    ///
    /// The state's checksum is part of the identity of the snapshot's last entry. So initial
    /// members with different states notice the difference as soon as one of them leads. If `check`
    /// or the description rejects the state, the stores stay empty.
    pub(crate) fn found(
        mut self,
        identity: Identity,
        membership: Membership,
        check: Option<&RestoreCheck>,
        snapshots: &Arc<NodeSnapshots>,
        log: &mut dyn LogStore,
    ) -> Result<Option<SnapshotMeta>, StartError> {
        // The log continues above the backup, so that no index in the state is handed out again.
        let index = self.meta.snapshot.id().index.max(LogIndex::FIRST);
        check_index(index).map_err(StartError::InitialState)?;

        // Rewrite before the checksum is used below, so that members whose programs rewrite the
        // import differently notice that.
        rewrite_import(
            check,
            &mut self.meta.snapshot,
            &mut self.data,
            StartError::InitialState,
            StartError::UnreadableState,
        )?;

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

        // Convert after the checksum was used, because the members' conversions of one backup may
        // order the data differently.
        convert(check, &mut self.meta.snapshot, &mut self.data)
            .map_err(StartError::InitialState)?;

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
        let verified = take_all(announced, check, next, StartError::UnreadableState);

        // Look for a leader only after the check, so that a rejected state leaves the transport
        // unstarted.
        let leader = verified.and_then(|()| match self.find_leader {
            Some(find_leader) => find_leader(identity, Arc::clone(snapshots)),
            None => Ok(None),
        });
        match leader {
            Ok(None) => {}
            Ok(Some(leader)) => {
                sink.discard();
                tracing::info!(%leader, "the group exists: the node gets its leader's state, not the initial state");
                return Ok(None);
            }
            Err(error) => {
                sink.discard();
                return Err(error);
            }
        }

        let meta = sink.finish()?;
        log.purge_prefix(first)?;
        log.sync()?;
        tracing::info!(%meta, was = %self.meta, "the group is bootstrapped with an initial state");
        Ok(Some(meta))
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

impl fmt::Debug for InitialState<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InitialState")
            .field("meta", &self.meta)
            .finish_non_exhaustive()
    }
}
