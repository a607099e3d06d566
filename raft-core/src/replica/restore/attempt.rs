//! The leader's side of one restore, from the caller's request to the entry that switches the
//! state. It is a state machine, which never blocks: each call of `advance` returns the replica's
//! next task.
//!
//! The entries of a restore are its *parts*: a *begin*, the backup's *chunks*, and an *end* (see
//! `node/restore/mod.rs`). A *placeholder* is a snapshot that records only the position of a
//! durable state machine. It lets the log be purged during a restore, but cannot be sent to a
//! member.

use std::collections::VecDeque;

use bytes::Bytes;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::gap::{Crossing, Gap};
use super::parts::{Answer, Parts, chunk_bytes, failed_at_end, failed_before_end, has_room};
use super::poll::Poll;
use crate::consensus::Raft;
use crate::id::{LogId, LogIndex, NodeId, Term};
use crate::replica::api::backup::BackupRejection;
use crate::replica::api::error::{ProposeError, RestoreError};
use crate::replica::api::results::Applied;
use crate::replica::api::status::{RestorePhase, RestoreStatus};
use crate::replica::peer_request::restore::{Notice, Question, Readiness};
use crate::replica::requests::restore_order::{Demand, OpenedBackup, RestoreOrder, Restored};
use crate::report::RaftStatus;
use crate::restoration::Restoration;
use crate::time::Timestamp;

/// The largest number of chunks that were read and are not applied yet.
const CHUNKS_MAX: usize = 4;

pub(crate) struct Attempt {
    pub(crate) order: RestoreOrder,
    term: Term,
    phase: Phase,
    /// The entry that began the restore, while that needs an end or an abort.
    pub(crate) begin: Option<LogId>,
    /// The pending results of the parts that are not applied yet, except for the end.
    unapplied: VecDeque<Answer>,
    pub(crate) placeholders: Placeholders,
    /// Whether the end makes the log skip beyond the backup's last index (see `gap.rs`).
    jumps: bool,
    /// The number of backup bytes that were proposed.
    sent: u64,
    /// The value of `sent` at the last attempt to let the log be purged.
    purge_step_at: u64,
    /// The number of backup bytes between two such attempts. `None` if the chunks stay in the log.
    purge_step_bytes: Option<u64>,
    /// The last index of the voter that is furthest behind, and the time at which that index last
    /// grew.
    slowest: Option<(LogIndex, Timestamp)>,
}

/// What the restore is waiting for, in the usual order.
enum Phase {
    /// The reading thread opens the backup.
    Opening(oneshot::Receiver<Result<OpenedBackup, RestoreError>>),
    /// The log has not reached the backup's index.
    Crossing(Gap),
    /// The begin waits for room among the unapplied entries, and maybe for the voters to have the
    /// log through this index.
    Beginning(LogIndex),
    /// Earlier parts have to be applied before more is read.
    Applying,
    /// An empty chunk, which lets the members purge their logs, waits for the voters to have the
    /// log through this index.
    Purging(LogIndex),
    Reading(oneshot::Receiver<Result<Bytes, RestoreError>>),
    /// A chunk waits for room among the unapplied entries.
    Sending(Bytes),
    /// The last chunks are not applied yet.
    Draining,
    /// The members check that the backup loads.
    Trying(Box<Poll>),
    /// The end was proposed. The backup becomes the state at this entry: the end itself, or the
    /// position to which the log skips.
    Ending(LogId, Answer),
}

/// The replica's next task. The replica does it, and the core handles the resulting events, before
/// the attempt advances again.
pub(crate) enum Step {
    Wait,
    /// The phase has changed.
    Continue,
    Propose(Parts),
    Ask(Vec<NodeId>, Box<Notice>),
    /// Take a snapshot for which a placeholder is enough.
    Snapshot,
    Done(Restored),
}

/// The work of the replica for which an attempt may have to wait.
#[derive(Clone, Copy)]
pub(crate) struct Busy {
    /// An earlier restore awaits its abort.
    pub(crate) with_abort: bool,
    pub(crate) with_snapshot: bool,
}

/// Whether the members' state machines purge their logs behind placeholders.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Placeholders {
    /// The leader's state machine has not reported yet whether it is on disk. Only such a machine
    /// can use placeholders.
    Unasked,
    Unused,
    /// The leader's state machine is on disk, but has returned no placeholder so far.
    Unknown,
    /// A snapshot was requested, to find out whether the machine returns a placeholder.
    Probed,
    Used,
}

/// Whether the voters have the log through some index.
enum Voters {
    HaveAll,
    CatchUp,
    /// This one has stored nothing for an election timeout.
    Stuck(NodeId),
}

type StepResult = Result<Step, RestoreError>;

impl Attempt {
    /// Begins on the leader of `term`.
    pub(crate) fn new(order: RestoreOrder, term: Term, is_of_this_log: bool) -> Self {
        let (reply, opened) = oneshot::channel();
        // If the source has gone, so has `reply`, which ends the attempt.
        let _ = order.source.send(Demand::Open {
            is_of_this_log,
            reply,
        });
        Self {
            order,
            term,
            phase: Phase::Opening(opened),
            begin: None,
            unapplied: VecDeque::new(),
            placeholders: Placeholders::Unasked,
            jumps: false,
            sent: 0,
            purge_step_at: 0,
            purge_step_bytes: None,
            slowest: None,
        }
    }

    /// The entry that switches the state, if it may be in the log.
    pub(crate) fn end(&self) -> Option<LogId> {
        match self.phase {
            Phase::Ending(end, _) => Some(end),
            _ => None,
        }
    }

    pub(crate) fn on_state_located(&mut self, is_on_disk: bool) {
        if self.placeholders == Placeholders::Unasked {
            self.placeholders = match is_on_disk {
                true => Placeholders::Unknown,
                false => Placeholders::Unused,
            };
        }
    }

    pub(crate) fn hear(&mut self, member: NodeId, begin: LogId, readiness: Readiness) {
        if let Phase::Trying(poll) = &mut self.phase
            && poll.question.begin == begin
        {
            poll.hear(member, readiness);
        }
    }

    pub(crate) fn note_upgraded(&mut self, member: NodeId, index_max: LogIndex) {
        if let Phase::Crossing(gap) = &mut self.phase {
            gap.note_upgraded(member, index_max);
        }
    }

    pub(crate) fn status(&self, raft: &Raft) -> RestoreStatus {
        let mut awaited = Vec::new();
        let phase = match &self.phase {
            Phase::Trying(poll) => {
                let members = poll.awaited(&raft.status(), raft.config());
                awaited = members.unwrap_or_default();
                RestorePhase::Trying
            }
            Phase::Ending(..) => RestorePhase::Switching,
            _ if self.begin.is_some() => RestorePhase::Staging,
            _ => RestorePhase::Preparing,
        };
        RestoreStatus {
            phase,
            staged_bytes: self.sent,
            total_bytes: self.order.backup.size,
            awaited,
        }
    }

    /// Decides the next step. After an error or [`Step::Done`] the attempt is over.
    pub(crate) fn advance(&mut self, raft: &Raft, now: Timestamp, busy: Busy) -> StepResult {
        if let Phase::Ending(id, answer) = &mut self.phase
            && let Ok(result) = answer.try_recv()
        {
            let id = *id;
            check_response(&result.map_err(|error| failed_at_end(error, id))?)?;
            self.begin = None;
            return Ok(Step::Done(Restored { id }));
        }

        // Cancel at once, so that a restore never replaces a command that was proposed after its
        // caller left.
        if self.order.reply.is_closed() {
            return Err(RestoreError::Cancelled);
        }
        if self.order.deadline.is_some_and(|due| due <= now) {
            return Err(RestoreError::TimedOut { end: self.end() });
        }
        if self.end().is_none() && !raft.leadership().leads_in(self.term) {
            return Err(RestoreError::LeadershipLost { end: None });
        }

        self.collect_answers(raft, now)?;
        // Wait during a leadership transfer, because it may fail, and the restore can then
        // continue. If the begin is not proposed yet, the core rejects it instead.
        if busy.with_abort
            || raft.has_open_jump()
            || (self.begin.is_some() && raft.is_transferring())
        {
            return Ok(Step::Wait);
        }
        self.advance_phase(raft, now, busy)
    }

    fn advance_phase(&mut self, raft: &Raft, now: Timestamp, busy: Busy) -> StepResult {
        match &mut self.phase {
            Phase::Opening(opened) => Ok(match received(opened)? {
                Some(opened) => self.on_opened(raft, opened, now),
                None => Step::Wait,
            }),
            Phase::Crossing(_) | Phase::Draining if !self.unapplied.is_empty() => Ok(Step::Wait),
            Phase::Crossing(gap) => {
                let crossing = gap.advance(raft, now)?;
                Ok(self.cross(raft, crossing))
            }
            &mut Phase::Beginning(wanted) => self.propose_begin(raft, wanted, now, busy),
            Phase::Applying => Ok(self.read_on(raft)),
            &mut Phase::Purging(wanted) => Ok(match self.voters(raft, wanted, now) {
                Voters::HaveAll => self.enter(Phase::Sending(Bytes::new())),
                Voters::CatchUp => Step::Wait,
                Voters::Stuck(_) => self.enter(Phase::Applying),
            }),
            Phase::Reading(data) => Ok(match received(data)? {
                Some(data) if data.is_empty() => self.enter(Phase::Draining),
                Some(data) => self.enter(Phase::Sending(data)),
                None => Step::Wait,
            }),
            Phase::Sending(data) if has_room(raft, data.len()) => {
                let data = std::mem::take(data);
                self.propose_chunk(raft, data)
            }
            Phase::Draining => Ok(self.begin_poll(&raft.status())),
            Phase::Trying(poll) => {
                let status = raft.status();
                let mut members = poll.awaited(&status, raft.config())?;
                if members.is_empty() {
                    if self.jumps {
                        poll.check_jump(&status)?;
                    }
                    return self.propose_end(raft);
                }
                members.retain(|id| poll.asks(*id, &status, raft.config(), now));
                Ok(match members.is_empty() {
                    true => Step::Wait,
                    false => Step::Ask(members, Box::new(Notice::Question(poll.question.clone()))),
                })
            }
            Phase::Sending(_) | Phase::Ending(..) => Ok(Step::Wait),
        }
    }

    /// Takes the results of the parts. A rejection comes at once, and so before the results of earlier parts.
    fn collect_answers(&mut self, raft: &Raft, now: Timestamp) -> Result<(), RestoreError> {
        for mut answer in std::mem::take(&mut self.unapplied) {
            match (answer.try_recv(), &mut self.phase) {
                (Err(_), _) => self.unapplied.push_back(answer),
                (Ok(Err(ProposeError::Overloaded)), Phase::Crossing(gap)) => {
                    gap.pause_until(now + raft.config().heartbeat_interval);
                }
                (Ok(result), _) => {
                    check_response(&result.map_err(failed_before_end)?)?;
                }
            }
        }
        Ok(())
    }

    fn on_opened(&mut self, raft: &Raft, opened: OpenedBackup, now: Timestamp) -> Step {
        self.order.backup = opened.backup;
        if opened.uses_placeholders {
            self.placeholders = Placeholders::Used;
        }
        self.purge_step_bytes = opened.purge_step_bytes;
        if self.order.is_check {
            return self.enter(Phase::Beginning(raft.last_index()));
        }

        let gap = Gap::new(self.order.backup.id().index, now);
        self.enter(Phase::Crossing(gap))
    }

    fn cross(&mut self, raft: &Raft, crossing: Crossing) -> Step {
        match crossing {
            Crossing::Wait => Step::Wait,
            Crossing::Ask(members) => {
                let leader = raft.status().id;
                Step::Ask(members, Box::new(Notice::JumpQuestion { leader }))
            }
            Crossing::Pad(count) => self.propose(Parts::padding(raft, count)),
            Crossing::Jump | Crossing::Done => {
                self.jumps = matches!(crossing, Crossing::Jump);
                self.enter(Phase::Beginning(raft.last_index()))
            }
        }
    }

    fn propose_begin(
        &mut self,
        raft: &Raft,
        wanted: LogIndex,
        now: Timestamp,
        busy: Busy,
    ) -> StepResult {
        // No whole snapshot ends within a restore, and a placeholder cannot be sent. So no voter may lack an entry that
        // the next leader could have purged.
        let voters = self.voters(raft, wanted.max(raft.purgeable_through()), now);
        match (voters, self.placeholders) {
            (Voters::HaveAll, _) | (_, Placeholders::Unused) => {}
            (Voters::CatchUp, _) | (_, Placeholders::Unasked) => return Ok(Step::Wait),
            (Voters::Stuck(member), Placeholders::Used) => {
                return Err(BackupRejection::VoterBehind { member }.into());
            }
            (Voters::Stuck(_), _) if busy.with_snapshot => return Ok(Step::Wait),
            (Voters::Stuck(_), Placeholders::Unknown) => {
                self.placeholders = Placeholders::Probed;
                return Ok(Step::Snapshot);
            }
            (Voters::Stuck(_), Placeholders::Probed) => self.placeholders = Placeholders::Unused,
        }

        if self.order.is_check {
            return Err(RestoreError::Cancelled);
        }
        if !has_room(raft, 0) {
            return Ok(Step::Wait);
        }

        self.begin = Some(self.next_entry(raft));
        self.phase = Phase::Applying;
        Ok(self.propose(Parts::one(&Restoration::Begin {
            size: self.order.backup.size,
            checksum: self.order.backup.checksum,
        })))
    }

    /// Demands the next chunk, unless it is time to let the log be purged.
    fn read_on(&mut self, raft: &Raft) -> Step {
        let unpurged = self.sent - self.purge_step_at;
        let is_purge_due = self.purge_step_bytes.is_some_and(|step| unpurged >= step);
        let waits_for_all = is_purge_due || self.sent == 0;
        let unapplied_max = if waits_for_all { 1 } else { CHUNKS_MAX };
        if self.unapplied.len() >= unapplied_max {
            return Step::Wait;
        }
        if is_purge_due {
            self.purge_step_at = self.sent;
            return self.enter(Phase::Purging(raft.status().applied));
        }
        let (reply, data) = oneshot::channel();
        let bytes_max = chunk_bytes(raft.config());
        // If the source has gone, so has `reply`, which ends the attempt.
        let _ = self.order.source.send(Demand::Read { bytes_max, reply });
        self.enter(Phase::Reading(data))
    }

    fn propose_chunk(&mut self, raft: &Raft, data: Bytes) -> StepResult {
        check_disks(raft)?;
        let offset = self.sent;
        self.sent += data.len() as u64;
        self.phase = Phase::Applying;
        Ok(self.propose(Parts::one(&Restoration::Chunk {
            begin: self.begun().index,
            offset,
            data,
        })))
    }

    fn begin_poll(&mut self, status: &RaftStatus) -> Step {
        let question = Question {
            leader: status.id,
            begin: self.begun(),
            through: status.applied,
            backup: self.order.backup.clone(),
        };
        self.enter(Phase::Trying(Box::new(Poll::new(question))))
    }

    /// Proposes the end, which is the point of no return.
    fn propose_end(&mut self, raft: &Raft) -> StepResult {
        if !has_room(raft, 0) {
            return Ok(Step::Wait);
        }
        check_disks(raft)?;
        let header = &self.order.backup.header;
        let begin = self.begun().index;
        let time = header.time;
        let above = header.last.id.index;
        let part = match self.jumps {
            true => Restoration::Jump { begin, time, above },
            false => Restoration::End { begin, time },
        };
        let (mut end, answer) = Parts::one(&part);
        // Only the end needs the backup's command version, so a failed restore does not raise the group's.
        end.proposal = end.proposal.needing(header.command_version);
        let entry = self.next_entry(raft);
        self.phase = Phase::Ending(part.landing(entry).unwrap_or(entry), answer);
        Ok(Step::Propose(end))
    }

    /// Whether every voter has the log through `wanted`.
    fn voters(&mut self, raft: &Raft, wanted: LogIndex, now: Timestamp) -> Voters {
        let status = raft.status();
        let peers = status.peers.iter();
        let behind =
            peers.filter(|peer| status.membership.is_voter(peer.id) && peer.matched < wanted);
        let Some(last) = behind.min_by_key(|peer| peer.matched) else {
            self.slowest = None;
            return Voters::HaveAll;
        };
        self.slowest.take_if(|(least, _)| *least < last.matched);
        let (_, since) = *self.slowest.get_or_insert((last.matched, now));
        match now.since(since) >= raft.config().election_timeout {
            true => Voters::Stuck(last.id),
            false => Voters::CatchUp,
        }
    }

    fn propose(&mut self, (parts, answer): (Parts, Answer)) -> Step {
        self.unapplied.push_back(answer);
        Step::Propose(parts)
    }

    fn enter(&mut self, phase: Phase) -> Step {
        self.phase = phase;
        Step::Continue
    }

    /// The entry that the next proposal becomes, unless it is rejected.
    fn next_entry(&self, raft: &Raft) -> LogId {
        LogId::new(self.term, raft.last_index().next())
    }

    fn begun(&self) -> LogId {
        self.begin.expect("the begin precedes every other part")
    }
}

/// A member reports a full disk also if it has no room for the rest of the backup.
fn check_disks(raft: &Raft) -> Result<(), RestoreError> {
    match raft.full_member() {
        Some(node) => Err(RestoreError::Refused(ProposeError::DiskFull { node })),
        None => Ok(()),
    }
}

/// The response to a part is empty, or says why the restore cannot complete.
fn check_response(applied: &Applied) -> Result<(), RestoreError> {
    if applied.response.is_empty() {
        return Ok(());
    }
    let reason = String::from_utf8_lossy(&applied.response);
    Err(RestoreError::Incomplete(reason.into_owned()))
}

/// The source's answer to a demand, if it has come.
fn received<T>(
    answer: &mut oneshot::Receiver<Result<T, RestoreError>>,
) -> Result<Option<T>, RestoreError> {
    match answer.try_recv() {
        Ok(result) => result.map(Some),
        Err(TryRecvError::Empty) => Ok(None),
        Err(TryRecvError::Closed) => Err(RestoreError::Data(
            "the thread that read it has ended".into(),
        )),
    }
}
