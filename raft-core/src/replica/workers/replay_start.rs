//! Finds the snapshot from which a subscription rebuilds the session table (see
//! `shared_replay.rs`). Runs on the snapshot thread, so that no snapshot is removed meanwhile.

use std::io::{self, Read};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::oneshot;

use super::shared_replay::{Replays, SharedReplay};
use crate::checkpoint::store::NodeSnapshots;
use crate::consensus::Gathering;
use crate::id::LogIndex;
use crate::replica::api::error::SubscriptionError;
use crate::snapshot::SnapshotMeta;
use crate::state_machine::BeginReplay;
use crate::store::{SnapshotStore, StoreError};

/// The request of a subscription.
#[derive(Debug)]
pub(crate) struct ReplayStart {
    /// The snapshot must end at one of these indexes.
    pub(crate) within: Range<LogIndex>,
    /// Loads the session table from a snapshot's data.
    pub(crate) begin: BeginReplay,
    pub(crate) replays: Arc<Replays>,
    pub(crate) reply: oneshot::Sender<Started>,
}

/// The index after which the replay continues, the backup restore that is in progress there, and
/// the replayed table.
pub(crate) type Started = Result<(LogIndex, Gathering, Arc<SharedReplay>), SubscriptionError>;

impl ReplayStart {
    /// Answers the request, unless the node stops. Blocks.
    pub(crate) fn perform(self, snapshots: &NodeSnapshots, stopping: &AtomicBool) {
        if self.reply.is_closed() {
            return;
        }
        let started = self.start(snapshots, stopping);
        if !stopping.load(Ordering::Relaxed) {
            // Fails if the subscriber has gone.
            let _ = self.reply.send(started);
        }
    }

    fn start(&self, snapshots: &NodeSnapshots, stopping: &AtomicBool) -> Started {
        let unreadable = SubscriptionError::Unreadable;
        let failed = |error: StoreError| unreadable(error.to_string());

        let newest_first = snapshots.list().map_err(failed)?;
        let mut ids = newest_first.iter().map(SnapshotMeta::id);
        let mut gathering = Gathering::default();
        let (after, data): (_, Box<dyn Read>) = match ids
            .clone()
            .find(|id| self.within.contains(&id.index))
        {
            Some(id) => {
                let (meta, data) = snapshots.open(id).map_err(failed)?;
                gathering.open = snapshots
                    .spooled(&meta)
                    .map_err(failed)?
                    .map(|spooled| spooled.restore);
                (id.index, Box::new(data))
            }
            None if self.within.start == LogIndex::ZERO => (LogIndex::ZERO, Box::new(io::empty())),
            None => {
                let oldest = ids.rfind(|id| id.index >= self.within.start);
                let first = oldest.map_or(self.within.start, |id| id.index).next();
                let next = self.within.end;
                return Err(SubscriptionError::Purged { next, first });
            }
        };

        // A replica's requests come here one after the other, so subscribers that arrive together load one table.
        if let Some(replay) = self.replays.covering(after) {
            return Ok((after, gathering, replay));
        }
        let table = (self.begin)(after, &mut UntilStop { data, stopping }).map_err(unreadable)?;
        Ok((after, gathering, self.replays.add(after, table)))
    }
}

/// Reads until the node stops.
struct UntilStop<'a> {
    data: Box<dyn Read>,
    stopping: &'a AtomicBool,
}

impl Read for UntilStop<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        match self.stopping.load(Ordering::Relaxed) {
            true => Err(io::Error::other("the node is stopping")),
            false => self.data.read(bytes),
        }
    }
}
