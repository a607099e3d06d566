//! The jobs of the applier, and its reports.
//!
//! To *freeze* the state is to take a point-in-time view of it, which is written out later. A
//! *restore* in the log is a backup that arrives in several entries (see `node/restore/mod.rs`).

use std::ops::RangeInclusive;

use bytes::Bytes;

use super::trial::{Trial, TrialRequest};
use crate::entry::{Entries, Entry};
use crate::id::{FoundingId, LogId, LogIndex, Term};
use crate::membership::Peer;
use crate::replica::verification::digesting::AppliedEntries;
use crate::replica::verification::first_state::Database;
use crate::restoration::{Restoration, Unfinished};
use crate::snapshot::{SnapshotHeader, SnapshotMeta};
use crate::state_machine::SnapshotView;
use crate::time::ClusterTime;

/// One job for the applier. Jobs are done in order.
#[derive(Debug)]
pub enum Job {
    /// Apply entries.
    Apply(Entries),
    /// As `Apply`, for an entry that may end a restore.
    End(Entry),
    /// Replace the machine's state by a snapshot.
    Restore(SnapshotMeta),
    /// Report whether the machine keeps its state on disk.
    LocateState,
    /// Prepare the check that a backup loads (its *trial*), once all its chunks are applied.
    PrepareTrial(Box<TrialRequest>),
    /// Freeze the state for a full snapshot.
    TakeSnapshot,
    /// As `TakeSnapshot`, but only to purge the log, so that a durable state machine may record
    /// just its position.
    SnapshotForPurge,
    /// Freeze the state for a member, because the disk has no room for a snapshot.
    FreezeForMember(Box<Delivery>),
    /// Compute the size, checksum and digest of a database that has no state of its group yet, so
    /// that the voters can compare theirs. With the group's bootstrap id.
    Measure(Option<FoundingId>),
    /// Accept the state machine's database as the group's first state, and freeze it for a snapshot
    /// as soon as the bootstrap is applied.
    Adopt,
    /// Report whether the machine has a digest.
    ProbeDigest,
    /// Freeze a diverged state, to save a copy before it is replaced.
    FreezeCopy,
    /// Freeze the state for a digest, right after a job that has taken or restored a snapshot.
    DigestSnapshot,
}

/// The applier's report on the jobs that it has completed.
#[derive(Debug, Default)]
pub struct Progress {
    /// Everything through this entry is applied; `None` if nothing was applied.
    pub through: Option<LogId>,
    /// The time of that entry.
    pub time: ClusterTime,
    /// The first and the last command that the machine has applied; `None` if there was none.
    pub commands: Option<RangeInclusive<LogIndex>>,
    /// The number of times that a snapshot has replaced the machine's state.
    pub restored: usize,
    /// The machine's responses, in the order of their indexes.
    pub responses: Vec<(LogId, Bytes)>,
    /// The views to write as snapshots. `None` for a request that could not be served, for example
    /// because no entry was applied yet.
    pub frozen: Vec<Option<Frozen>>,
    /// The answers to [`Job::FreezeForMember`].
    pub unstored: Vec<UnstoredState>,
    /// Backups that have become the state.
    pub replaced: Vec<Replaced>,
    /// Whether the requested snapshot could not be frozen at once, usually because a restore has
    /// not ended.
    pub is_delayed: bool,
    /// Set if there are results for a verification or a healing, or if the applier has halted.
    pub verification: Option<Box<AppliedEntries>>,
    /// The answer to [`Job::LocateState`].
    pub is_on_disk: Option<bool>,
    /// The answer to [`Job::Measure`], or the reason why there is none.
    pub measured: Option<Box<Result<Database, String>>>,
    /// The restore that has begun and not ended.
    pub open_restore: Option<Box<OpenRestore>>,
}

/// A restore, as far as it is applied.
#[derive(Debug)]
pub struct OpenRestore {
    pub(crate) restore: Unfinished,
    /// The disk space that it still needs on this node, in bytes.
    pub(crate) needed_bytes: u64,
    /// The check that the backup loads, if one was requested.
    pub(crate) trial: Option<Box<Trial>>,
}

impl Job {
    /// Makes the jobs that apply these entries. The end of a restore is a separate job.
    pub fn apply(entries: Entries, mut give: impl FnMut(Self)) {
        if !entries.iter().any(may_end_restore) {
            return give(Self::Apply(entries));
        }
        for part in entries.chunk_by(|one, next| !may_end_restore(one) && !may_end_restore(next)) {
            give(match part {
                [end] if may_end_restore(end) => Self::End(end.clone()),
                entries => Self::Apply(entries.iter().cloned().collect()),
            });
        }
    }

    /// Whether the job may block, whatever the machine does.
    pub(crate) fn may_block(&self) -> bool {
        matches!(self, Self::Restore(_) | Self::End(_) | Self::Measure(_))
    }
}

/// Whether the entry may end a restore. Applying it then also reads the log and writes a snapshot.
fn may_end_restore(entry: &Entry) -> bool {
    let part = entry.payload().as_restoration();
    part.is_some_and(Restoration::is_end)
}

/// A frozen view of the state, with the header of the snapshot that it will become.
pub type Frozen = (SnapshotHeader, SnapshotView);

/// The core's request to send a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivery {
    /// The receiver.
    pub to: Peer,
    /// The term in which this node leads.
    pub term: Term,
    /// The snapshot must reach this index.
    pub reaches: LogIndex,
}

/// A state that is sent to a member without being stored.
#[derive(Debug)]
pub struct UnstoredState {
    pub(crate) delivery: Delivery,
    /// Two views of the state: one to compute its size and checksum, and one to send. `None` if no
    /// snapshot may be taken now.
    pub(crate) views: Option<(Frozen, SnapshotView)>,
}

/// A backup has replaced the state.
#[derive(Debug)]
pub struct Replaced {
    /// The snapshot that the backup has become.
    pub meta: SnapshotMeta,
    /// Whether this snapshot also serves a request that has waited for the end of the restore.
    pub ends_delay: bool,
    /// Set if the log skips ahead to the snapshot's index (see `consensus/snapshot/jump.rs`). No
    /// entry between this index and that jump has changed the state.
    pub jumps_after: Option<LogIndex>,
}
