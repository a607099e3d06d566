//! The thread that restores a backup in a running group: it reads the backup, and has it proposed in
//! pieces.
//!
//! Reading may block, and so does waiting for the answers. The event loop proposes the pieces one by one,
//! as far as there is room. At most [`PIECES_MAX`] pieces are in memory, besides the usual costs of a
//! proposal.

use std::collections::VecDeque;
use std::io::Read;
use std::sync::atomic::Ordering;
use std::{fmt, thread};

use bytes::Bytes;
use tokio::sync::oneshot;

use super::attempt::Attempt;
use super::checking::{next_piece, take_all};
use super::identifiers::{PROGRESS_INTERVAL, check_index, pad, without_sessions};
use crate::config::Config;
use crate::consensus::{RaftStatus, RoleName};
use crate::entry::{Payload, Proposal};
use crate::id::{LogId, LogIndex, NodeId, Term};
use crate::node::backup::{BackupDescription, BackupRejection, check_space};
use crate::node::error::{Outcome, ProposeError, RestoreError, StopReason};
use crate::node::handle::Node;
use crate::node::requests::pending_proposals::Responder;
use crate::node::requests::request::{Request, RestorationPart};
use crate::node::results::{Applied, ProposeResult};
use crate::restoration::{CHUNK_HEAD_BYTES, Restoration};
use crate::snapshot::ContentDigest;
use crate::state_machine::RestoreCheck;
use crate::store::SnapshotStore;
use crate::time::{ClusterTime, Timestamp};

/// A backup that has become the state of the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The entry from which on it is the state, on every member.
    pub id: LogId,
}

/// The thread that restores a backup.
pub(super) struct Restorer {
    node: Node,
    attempt: Attempt,
    backup: BackupDescription,
    data: Box<dyn Read + Send>,
    deadline: Option<Timestamp>,
    /// The last index of the voter that has the least, and since when that is so.
    slowest: Option<(LogIndex, ClusterTime)>,
}

/// Whether the voters have the entries that the leader has applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Voters {
    HaveAll,
    Behind(NodeId),
    /// The node no longer leads, the deadline has passed, or the caller has gone.
    Unknown,
}

/// The number of heartbeats in which a member learns of the begin, measures its disk, and reports the result.
const REPORT_HEARTBEATS: u32 = 3;

type Answer = oneshot::Receiver<ProposeResult>;

impl Restorer {
    pub(super) fn new(
        node: Node,
        attempt: Attempt,
        backup: BackupDescription,
        data: Box<dyn Read + Send>,
        deadline: Option<Timestamp>,
    ) -> Self {
        Self {
            node,
            attempt,
            backup,
            data,
            deadline,
            slowest: None,
        }
    }

    /// Restores the backup, unless the caller has gone. `status` is that of the node when it was
    /// called. Blocks.
    pub(super) fn run(mut self, status: &RaftStatus) -> RestoreResult {
        if status.leadership.role != RoleName::Leader {
            let leader = status.leadership.leader;
            return Err(RestoreError::NotLeader { leader });
        }
        if let Some(free) = self.free_bytes() {
            let reserve = self.node.config().disk_reserve;
            let node = &self.node;
            node.check_restore_space(&self.backup, node.id(), free, reserve)?;
        }
        let check = self.node.shared.loan.restore_check();
        if let Some(check) = check.as_ref().filter(|_| !self.is_of_this_log(status)) {
            let rewritten = without_sessions(check, &mut self.backup.snapshot, &mut self.data);
            rewritten.map_err(|error| RestoreError::Unreadable(error.to_string()))?;
        }
        self.pad_log(status)?;
        // No whole snapshot ends within a restore, and a placeholder cannot be sent.
        if self.uses_placeholders()
            && let Voters::Behind(member) = self.await_voters()
        {
            return Err(BackupRejection::VoterBehind { member }.into());
        }
        let begin = Restoration::Begin {
            size: self.backup.snapshot.size,
            checksum: self.backup.snapshot.checksum,
        };
        let begun = self.propose(&begin, None);
        let begun = match self.wait(begun) {
            Ok(Applied { id, .. }) => id,
            Err(error) => {
                if let ProposeError::TimedOut { appended } = error {
                    self.attempt.set_open(appended);
                }
                return Err(RestoreError::before_end(error));
            }
        };
        self.attempt.set_open(Some(begun));
        let begun_at = self.status_time();
        Pieces::new(&mut self, begun).send(check.as_ref())?;
        let ended = self.end(begun, begun_at);
        let has_failed = matches!(&ended, Err(error) if error.outcome() == Outcome::NeverApplied);
        if !has_failed {
            self.attempt.set_open(None);
        }
        ended
    }

    /// Whether the backup is an earlier state of this group. A recovery may have cut off the log that it was made from.
    fn is_of_this_log(&self, status: &RaftStatus) -> bool {
        let header = &self.backup.snapshot.header;
        let terms = self.node.identity().epoch.first_term()..=status.last.term;
        header.membership.founding() == status.membership.founding()
            && terms.contains(&header.last.id.term)
            && header.last.id.index <= status.last.index
    }

    /// Appends entries until the log has reached the backup's last index.
    fn pad_log(&self, status: &RaftStatus) -> Result<(), RestoreError> {
        let (mut reached, target) = (status.last.index, self.backup.snapshot.id().index);
        check_index(target).map_err(RestoreError::Data)?;
        let (node, clock) = (&self.node, &self.node.shared.clock);
        let mut logged_at = clock.now();
        while reached < target {
            if self.is_cancelled() {
                return Err(RestoreError::Cancelled);
            }
            let before = reached;
            for answer in pad(
                node,
                target.distance_from(reached),
                status.leadership.term,
                self.deadline,
            ) {
                match self.wait(answer) {
                    Ok(Applied { id, .. }) => reached = id.index,
                    Err(ProposeError::Overloaded) => {}
                    Err(error) => return Err(RestoreError::before_end(error)),
                }
            }
            if reached == before {
                thread::park_timeout(node.config().heartbeat_interval);
            }
            if clock.now().since(logged_at) >= PROGRESS_INTERVAL {
                logged_at = clock.now();
                tracing::warn!(%reached, %target, "the restore waits until the log has reached the backup's index");
            }
        }
        Ok(())
    }

    fn is_cancelled(&self) -> bool {
        self.attempt.cancellation.is_cancelled()
    }

    /// The free space on this node's disk, if it is known.
    fn free_bytes(&self) -> Option<u64> {
        let loan = &self.node.shared.loan;
        loan.with_snapshots(SnapshotStore::free_bytes)
            .ok()
            .flatten()
    }

    fn uses_placeholders(&self) -> bool {
        let loan = &self.node.shared.loan;
        loan.with_snapshots(|it| Ok(it.uses_placeholders()))
            .unwrap_or(false)
    }

    /// The group's time. Unlike this thread's clock, it is that of the heartbeats also if a test has paused the runtime.
    fn status_time(&self) -> ClusterTime {
        let mut time = ClusterTime::ZERO;
        self.wait_until(|status| {
            time = status.time;
            true
        });
        time
    }

    /// Waits until `is_done` accepts the node's status, the leadership ends, the deadline passes, or the caller leaves.
    fn wait_until(&self, mut is_done: impl FnMut(&RaftStatus) -> bool) {
        let clock = &self.node.shared.clock;
        // The conditions depend on the time, and an idle replica of a host makes no steps.
        let within = self.node.config().heartbeat_interval;
        let mut steps = 0;
        while !self.is_cancelled() && self.deadline.is_none_or(|deadline| clock.now() < deadline) {
            let (reply, answer) = oneshot::channel();
            // If the node has stopped, the reply is dropped.
            self.node.send(Request::StatusAfter(steps, within, reply));
            let Ok(status) = answer.blocking_recv() else {
                return;
            };
            if status.raft.leadership.role != RoleName::Leader || is_done(&status.raft) {
                return;
            }
            steps = status.counters.steps;
        }
    }

    /// Waits until every voter has the log so far. Does not wait for one that has stored nothing for an election
    /// timeout.
    fn await_voters(&mut self) -> Voters {
        let timeout = self.node.config().election_timeout;
        let (mut wanted, mut slowest, mut found) = (None, self.slowest, Voters::Unknown);
        self.wait_until(|status| {
            let wanted = *wanted.get_or_insert(status.applied);
            let voters = status
                .peers
                .iter()
                .filter(|peer| status.membership.is_voter(peer.id));
            let behind = voters.filter(|peer| peer.matched < wanted);
            let Some(last) = behind.min_by_key(|peer| peer.matched) else {
                found = Voters::HaveAll;
                return true;
            };
            slowest.take_if(|(least, _)| *least < last.matched);
            let (_, since) = *slowest.get_or_insert((last.matched, status.time));
            let is_over = status.time.since(since) >= timeout;
            if is_over {
                found = Voters::Behind(last.id);
            }
            is_over
        });
        self.slowest = slowest;
        found
    }

    /// Proposes the end, which is the point of no return.
    fn end(&self, begun: LogId, begun_at: ClusterTime) -> RestoreResult {
        // The disk may have filled meanwhile, and a node that cannot write the snapshot stops.
        if let Some(free) = self.free_bytes() {
            let needed = self
                .node
                .shared
                .published
                .restore_needs
                .load(Ordering::Relaxed);
            check_space(self.node.id(), free, needed)?;
            let enough = REPORT_HEARTBEATS * self.node.config().heartbeat_interval;
            self.wait_until(|it| it.peers.is_empty() || it.time.since(begun_at) >= enough);
        }
        let end = Restoration::End {
            begin: begun.index,
            time: self.backup.snapshot.header.time,
        };
        self.attempt.set_ending();
        let ended = self.propose(&end, Some(begun.term));
        match self.wait(ended) {
            Ok(Applied { id, response }) if response.is_empty() => Ok(Restored { id }),
            Ok(Applied { response, .. }) => Err(RestoreError::Incomplete(text(&response))),
            Err(error) => Err(RestoreError::at_end(error)),
        }
    }

    /// The next piece after the bytes `read`. Empty if the data has ended as announced.
    fn read_piece(&mut self, read: &mut ContentDigest) -> Result<Bytes, RestoreError> {
        let bytes_max = piece_bytes(&self.node.config());
        let piece = next_piece(self.data.as_mut(), &self.backup.snapshot, read, bytes_max);
        piece.map_err(RestoreError::Data)
    }

    fn propose(&self, part: &Restoration, expected_term: Option<Term>) -> Answer {
        let (reply, answer) = oneshot::channel();
        // From the end on, the state needs the backup's command version. A failed restore must not raise the
        // group's version.
        let version = match part {
            Restoration::End { .. } => self.backup.snapshot.header.command_version,
            _ => 0,
        };
        let part = RestorationPart {
            proposal: Proposal::new(Payload::restoration(part)).needing(version),
            responder: Responder {
                reply: reply.into(),
                deadline: self.deadline,
            },
            expected_term,
            cancellation: Some(self.attempt.cancellation.clone()),
        };
        // If the part cannot be sent, its responder is dropped, and the caller gets the reason of the stop.
        self.node.send(Request::Restoration(part));
        answer
    }

    /// Waits for the answer to one piece.
    fn wait_for(&self, answer: Option<Answer>) -> Result<(), RestoreError> {
        let Some(answer) = answer else { return Ok(()) };
        let applied = self.wait(answer).map_err(RestoreError::in_the_middle)?;
        match applied.response.is_empty() {
            true => Ok(()),
            false => Err(RestoreError::Incomplete(text(&applied.response))),
        }
    }

    fn wait(&self, answer: Answer) -> ProposeResult {
        answer.blocking_recv().unwrap_or_else(|_| {
            let stopped = self.node.shared.signals.stop_reason();
            Err(ProposeError::Stopped {
                reason: stopped.unwrap_or(StopReason::Shutdown),
                outcome: Outcome::Unknown,
            })
        })
    }
}

pub(super) type RestoreResult = Result<Restored, RestoreError>;

fn text(response: &Bytes) -> String {
    String::from_utf8_lossy(response).into_owned()
}

/// The largest number of pieces that were read and are not applied yet.
const PIECES_MAX: usize = 4;
/// The most bytes between two empty pieces. Each lets the log be purged (`workers/spooling.rs`).
const PURGE_STEP_BYTES_MAX: u64 = 16 << 20;

/// The data of a backup, and how far it is in the log.
struct Pieces<'a> {
    restorer: &'a mut Restorer,
    begun: LogId,
    read: ContentDigest,
    sent: VecDeque<Answer>,
    /// The number of bytes before the last attempt to let the log be purged.
    purge_step_at: u64,
}

impl<'a> Pieces<'a> {
    fn new(restorer: &'a mut Restorer, begun: LogId) -> Self {
        Self {
            purge_step_at: 0,
            restorer,
            begun,
            read: ContentDigest::NOTHING,
            sent: VecDeque::new(),
        }
    }

    /// Sends all pieces, and has them checked. On return they are applied, and equal the description.
    fn send(mut self, check: Option<&RestoreCheck>) -> Result<(), RestoreError> {
        let meta = self.restorer.backup.snapshot.clone();
        take_all(&meta, check, || self.next(), RestoreError::Unreadable)?;
        self.wait_for_all()
    }

    fn wait_for_all(&mut self) -> Result<(), RestoreError> {
        while let Some(answer) = self.sent.pop_front() {
            self.restorer.wait_for(Some(answer))?;
        }
        Ok(())
    }

    /// Proposes an empty piece when every voter has the log so far.
    fn permit_purge(&mut self) -> Result<(), RestoreError> {
        self.wait_for_all()?;
        if self.restorer.await_voters() == Voters::HaveAll {
            self.propose(self.read.size, Bytes::new())?;
        }
        Ok(())
    }

    /// Reads the next piece and proposes it. Empty at the end.
    fn next(&mut self) -> Result<Bytes, RestoreError> {
        if self.restorer.is_cancelled() {
            return Err(RestoreError::Cancelled);
        }
        let (offset, node) = (self.read.size, &self.restorer.node);
        let step = (node.config().snapshot_bytes / 4).clamp(1, PURGE_STEP_BYTES_MAX);
        if node.shared.spools_backups && offset - self.purge_step_at >= step {
            self.purge_step_at = offset;
            self.permit_purge()?;
        }
        let data = self.restorer.read_piece(&mut self.read)?;
        if !data.is_empty() {
            self.propose(offset, data.clone())?;
        }
        Ok(data)
    }

    fn propose(&mut self, offset: u64, data: Bytes) -> Result<(), RestoreError> {
        let begin = self.begun.index;
        let piece = Restoration::Chunk {
            begin,
            offset,
            data,
        };
        let answer = self.restorer.propose(&piece, Some(self.begun.term));
        self.sent.push_back(answer);
        if self.sent.len() >= PIECES_MAX {
            self.restorer.wait_for(self.sent.pop_front())?;
        }
        Ok(())
    }
}

/// The size of the largest piece, including the overhead of its entry.
const PIECE_BYTES_MAX: usize = 256 << 10;

/// The number of bytes that one entry takes. It must pass every limit and leave room.
fn piece_bytes(config: &Config) -> usize {
    let limits = [
        config.entry_bytes_max,
        config.append_bytes_max,
        config.applying_bytes_max,
        config.unapplied_bytes_max / 8,
    ];
    let entry = limits.into_iter().fold(PIECE_BYTES_MAX, usize::min);
    entry.saturating_sub(CHUNK_HEAD_BYTES).max(1)
}

impl fmt::Debug for Restorer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Restorer")
            .field("backup", &self.backup)
            .finish_non_exhaustive()
    }
}

impl RestoreError {
    /// The error for a part before the end. No end will follow.
    fn before_end(error: ProposeError) -> Self {
        match error {
            ProposeError::NotLeader { leader } => Self::NotLeader { leader },
            ProposeError::Transferring { to } => Self::Transferring { to },
            ProposeError::LeadershipLost { .. } | ProposeError::TermChanged { .. } => {
                Self::LeadershipLost { end: None }
            }
            ProposeError::TimedOut { .. } => Self::TimedOut { end: None },
            ProposeError::Stopped { reason, .. } => Self::Stopped {
                reason,
                outcome: Outcome::NeverApplied,
            },
            other => Self::Refused(other),
        }
    }

    /// The error for a piece. This node was the leader when the first part was applied.
    fn in_the_middle(error: ProposeError) -> Self {
        match error {
            ProposeError::NotLeader { .. } => Self::LeadershipLost { end: None },
            other => Self::before_end(other),
        }
    }

    /// The error for the end, which may be in the log.
    fn at_end(error: ProposeError) -> Self {
        match error {
            ProposeError::LeadershipLost { appended } | ProposeError::ResponseLost { appended } => {
                Self::LeadershipLost {
                    end: Some(appended),
                }
            }
            ProposeError::TimedOut { appended } => Self::TimedOut { end: appended },
            ProposeError::Stopped { reason, outcome } => Self::Stopped { reason, outcome },
            other => Self::in_the_middle(other),
        }
    }
}
