//! Tracks the snapshot that is being taken, and the callers that wait for it.
//!
//! A *placeholder* is a snapshot that records only the position of a durable state machine. It is
//! enough to purge the log, but callers and lagging members need a *whole* snapshot, with the data.

mod failure;

use std::time::Duration;

use tokio::sync::oneshot;

pub(crate) use self::failure::{FailureCause, SnapshotFailure};
use crate::id::LogIndex;
use crate::replica::api::error::{SnapshotError, StopReason};
use crate::replica::workers::jobs::Delivery;
use crate::snapshot::SnapshotMeta;
use crate::time::Timestamp;

/// The result of a request for a snapshot.
pub type SnapshotResult = Result<SnapshotMeta, SnapshotError>;
type Reply = oneshot::Sender<SnapshotResult>;

/// The default deadline of a caller. The state may be large.
pub(crate) const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(3_600);

#[derive(Debug)]
struct Caller {
    reply: Reply,
    deadline: Timestamp,
}

/// Only one snapshot is taken at a time. Later callers wait for the next one, which contains everything
/// that was applied when they called.
#[derive(Debug, Default)]
pub(crate) struct Snapshotting {
    newest: Option<SnapshotMeta>,
    in_progress: bool,
    /// Whether the snapshot waits for the end of a backup restore. This node may never learn of
    /// that end.
    is_delayed: bool,
    /// Whether the core waits for the current snapshot.
    for_core: bool,
    waiting: Vec<Caller>,
    waiting_for_next: Vec<Caller>,
    /// Members that need a whole snapshot.
    deliveries: Vec<Delivery>,
    /// Whether the current snapshot may be a placeholder, because only the core has asked for it.
    is_for_purge: bool,
    /// Whether a caller waits for a last backup before destroying the group. That snapshot may use
    /// the `disk_reserve`.
    precedes_destruction: bool,
    /// The free disk space when the current snapshot began, in bytes. Zero if it was not known.
    pub(crate) free_bytes_at_begin: u64,
    /// `None` unless a snapshot has failed, and none was stored since.
    pub(crate) failure: Option<Box<SnapshotFailure>>,
}

/// The consequences of a snapshot's end.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Ended {
    /// Whether the core had requested the snapshot.
    pub(crate) for_core: bool,
    /// Whether another one must be taken.
    pub(crate) again: bool,
    /// The members that have waited for it.
    pub(crate) deliveries: Vec<Delivery>,
}

impl Snapshotting {
    /// Nobody waits yet.
    pub(crate) fn new(newest: Option<SnapshotMeta>) -> Self {
        Self {
            newest,
            ..Self::default()
        }
    }

    /// The newest snapshot of this node.
    pub(crate) fn newest(&self) -> Option<&SnapshotMeta> {
        self.newest.as_ref()
    }

    /// Whether a snapshot is being taken.
    pub(crate) fn is_in_progress(&self) -> bool {
        self.in_progress
    }

    /// Whether the group needs the current snapshot: to purge the log, for a member, or for its
    /// last backup.
    pub(crate) fn is_needed_by_group(&self) -> bool {
        self.for_core || !self.deliveries.is_empty() || self.precedes_destruction
    }

    /// Lets snapshots use the `disk_reserve` until no caller waits.
    pub(crate) fn open_reserve(&mut self) {
        self.precedes_destruction = self.in_progress;
    }

    /// A snapshot is in this node's store, taken here or received.
    pub(crate) fn stored(&mut self, meta: &SnapshotMeta) {
        let replaces = |newest: &SnapshotMeta| newest.id().index <= meta.id().index;
        if self.newest.as_ref().is_none_or(replaces) {
            self.newest = Some(meta.clone());
            self.failure = None;
        }
    }

    /// The core requests a snapshot. Returns whether to begin one, for which a placeholder is enough.
    #[must_use]
    pub(crate) fn core_asks(&mut self) -> bool {
        self.for_core = true;
        self.is_for_purge |= !self.in_progress;
        !std::mem::replace(&mut self.in_progress, true)
    }

    /// A whole snapshot begins that nobody has requested. Returns whether none was in progress.
    pub(crate) fn begin_unasked(&mut self) -> bool {
        !std::mem::replace(&mut self.in_progress, true)
    }

    /// A caller requests a snapshot that contains everything through `applied`. Returns whether to begin
    /// one.
    ///
    /// One is begun even if the newest snapshot ends at `applied`, because its file may have become corrupt.
    /// The snapshot thread keeps an intact file. A later snapshot was verified when it was received.
    #[must_use]
    pub(crate) fn caller_asks(
        &mut self,
        applied: LogIndex,
        reply: Reply,
        deadline: Timestamp,
    ) -> bool {
        if let Some(newest) = self
            .newest
            .as_ref()
            .filter(|meta| meta.id().index > applied)
        {
            // Fails if the caller has gone.
            let _ = reply.send(Ok(newest.clone()));
            return false;
        }

        if self.is_delayed {
            // Fails if the caller has gone.
            let _ = reply.send(Err(SnapshotError::Restoring));
            return false;
        }

        if self.in_progress {
            // A snapshot that hangs would otherwise collect the callers that have given up.
            self.waiting_for_next
                .retain(|caller| !caller.reply.is_closed());
            self.waiting_for_next.push(Caller { reply, deadline });
            return false;
        }

        self.waiting.push(Caller { reply, deadline });
        self.in_progress = true;
        true
    }

    /// A member needs the state, and the newest snapshot is a placeholder. Returns whether to begin a whole one.
    #[must_use]
    pub(crate) fn member_needs(&mut self, delivery: Delivery) -> bool {
        self.deliveries
            .retain(|former| former.term >= delivery.term);
        self.deliveries.push(delivery);
        !std::mem::replace(&mut self.in_progress, true)
    }

    /// Removes and returns the members that wait for a whole snapshot.
    pub(crate) fn take_deliveries(&mut self) -> Vec<Delivery> {
        std::mem::take(&mut self.deliveries)
    }

    /// The current snapshot must wait for a backup restore. Its callers get an error now, because
    /// that may take any time.
    pub(crate) fn delayed(&mut self) {
        self.is_delayed = true;
        self.reject_all(&SnapshotError::Restoring);
    }

    /// Whether the core or a caller waits for the current snapshot, and not only members.
    pub(crate) fn is_awaited_here(&self) -> bool {
        self.for_core || !self.waiting.is_empty()
    }

    /// The current snapshot has failed, and is about to end.
    pub(crate) fn note_failure(&mut self, detail: &str, cause: FailureCause, now: Timestamp) {
        let former = self.failure.as_deref();
        let failure = SnapshotFailure::new(detail, cause, self.is_for_purge, former, now);
        self.failure = Some(Box::new(failure));
    }

    /// The time at which a failed snapshot is tried again.
    #[inline]
    pub(crate) fn retry_at(&self) -> Option<Timestamp> {
        let failure = self.failure.as_ref()?;
        (!self.in_progress).then_some(failure.retry_at)
    }

    /// The current snapshot has ended.
    pub(crate) fn ended(&mut self, result: &SnapshotResult) -> Ended {
        if let Ok(meta) = result {
            self.stored(meta);
            self.failure = None;
        }
        self.is_delayed = false;
        for Caller { reply, .. } in std::mem::take(&mut self.waiting) {
            // Fails if the caller has gone.
            let _ = reply.send(result.clone());
        }
        self.waiting = std::mem::take(&mut self.waiting_for_next);
        let deliveries = match std::mem::take(&mut self.is_for_purge) {
            true => Vec::new(),
            false => std::mem::take(&mut self.deliveries),
        };
        self.in_progress = !self.waiting.is_empty() || !self.deliveries.is_empty();
        self.precedes_destruction &= self.in_progress;
        Ended {
            for_core: std::mem::take(&mut self.for_core),
            again: self.in_progress,
            deliveries,
        }
    }

    /// The time at which the next caller stops waiting.
    #[cold]
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        let callers = self.waiting.iter().chain(&self.waiting_for_next);
        callers.map(|caller| caller.deadline).min()
    }

    /// Answers the callers whose deadline has passed.
    #[cold]
    pub(crate) fn expire(&mut self, now: Timestamp) {
        for callers in [&mut self.waiting, &mut self.waiting_for_next] {
            for caller in callers.extract_if(.., |caller| caller.deadline <= now) {
                // Fails if the caller has gone.
                let _ = caller.reply.send(Err(SnapshotError::TimedOut));
            }
        }
    }

    /// Answers every caller, because the node stops.
    pub(crate) fn fail_all(&mut self, reason: &StopReason) {
        self.reject_all(&SnapshotError::Stopped(reason.clone()));
    }

    pub(crate) fn reject_all(&mut self, error: &SnapshotError) {
        let next = self.waiting_for_next.drain(..);
        for Caller { reply, .. } in self.waiting.drain(..).chain(next) {
            // Fails if the caller has gone.
            let _ = reply.send(Err(error.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    use crate::id::{ChainLink, LogId, NodeId, Term};
    use crate::membership::{Membership, Peer};
    use crate::snapshot::SnapshotHeader;
    use crate::time::ClusterTime;

    fn meta(index: u64) -> SnapshotMeta {
        let id = LogId::new(Term::new(1), LogIndex::new(index));
        SnapshotMeta {
            header: SnapshotHeader {
                command_version: 0,
                last: ChainLink { id, checksum: 0 },
                time: ClusterTime::ZERO,
                membership: Arc::new(Membership::of_voters([(1, "a")]).unwrap()),
                membership_at: id,
            },
            size: 0,
            checksum: 0,
        }
    }

    #[test]
    fn who_asks_while_one_is_taken_gets_the_next() {
        let mut snapshotting = Snapshotting::new(None);
        assert!(snapshotting.core_asks());
        let (reply, mut answer) = oneshot::channel();
        assert!(!snapshotting.caller_asks(LogIndex::new(7), reply, Timestamp::ZERO));
        let ended = snapshotting.ended(&Ok(meta(5)));
        assert_eq!((ended.for_core, ended.again), (true, true));
        assert!(answer.try_recv().is_err());
        let ended = snapshotting.ended(&Ok(meta(7)));
        assert_eq!((ended.for_core, ended.again), (false, false));
        assert_eq!(answer.try_recv().unwrap().unwrap(), meta(7));
    }

    #[test]
    fn who_asks_in_the_middle_of_a_restoration_is_told_so() {
        let mut snapshotting = Snapshotting::new(None);
        let (reply, mut first) = oneshot::channel();
        assert!(snapshotting.caller_asks(LogIndex::new(7), reply, Timestamp::ZERO));
        snapshotting.delayed();
        let (reply, mut second) = oneshot::channel();
        assert!(!snapshotting.caller_asks(LogIndex::new(7), reply, Timestamp::ZERO));
        for answer in [&mut first, &mut second] {
            let answer = answer.try_recv().unwrap();
            assert!(matches!(answer, Err(SnapshotError::Restoring)));
        }
        assert!(!snapshotting.ended(&Ok(meta(8))).again);
        let (reply, mut third) = oneshot::channel();
        assert!(snapshotting.caller_asks(LogIndex::new(8), reply, Timestamp::ZERO));
        snapshotting.ended(&Ok(meta(8)));
        assert!(third.try_recv().unwrap().is_ok());
    }

    #[test]
    fn a_member_gets_a_whole_snapshot_however_often_the_core_asks() {
        let delivery = || Delivery {
            to: Peer {
                id: NodeId::new(2),
                address: "b".into(),
            },
            term: Term::new(1),
            reaches: LogIndex::new(5),
        };
        let mut snapshotting = Snapshotting::new(None);
        assert!(snapshotting.core_asks());
        assert!(!snapshotting.member_needs(delivery()));
        let ended = snapshotting.ended(&Ok(meta(6)));
        assert!(ended.again && ended.deliveries.is_empty());
        assert!(!snapshotting.core_asks());
        let ended = snapshotting.ended(&Ok(meta(7)));
        assert_eq!((ended.again, ended.deliveries), (false, vec![delivery()]));
    }

    #[test]
    fn a_snapshot_that_is_there_already_is_not_taken_again() {
        let mut snapshotting = Snapshotting::new(Some(meta(7)));
        let (reply, mut answer) = oneshot::channel();
        assert!(!snapshotting.caller_asks(LogIndex::new(6), reply, Timestamp::ZERO));
        assert_eq!(answer.try_recv().unwrap().unwrap(), meta(7));
        let (reply, _answer) = oneshot::channel();
        assert!(snapshotting.caller_asks(LogIndex::new(7), reply, Timestamp::ZERO));
    }
}
