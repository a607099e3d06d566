//! A replica's part in restoring a backup through the log: the leader runs the restore, and each
//! member checks that the backup loads, which is called its *trial*. `node/restore/mod.rs` has the
//! steps.

use std::sync::Arc;

use tokio::sync::oneshot;

use crate::consensus::{Conditions, Event};
use crate::id::NodeId;
use crate::replica::Replica;
use crate::replica::api::error::RestoreError;
use crate::replica::api::status::{RestorePhase, RestoreStatus};
use crate::replica::output::Output;
use crate::replica::peer_request::PeerRequest;
use crate::replica::peer_request::restore::{Notice, Question, Readiness};
use crate::replica::requests::pending_proposals::Responder;
use crate::replica::requests::restore_order::RestoreOrder;
use crate::replica::restore::OwnTrial;
use crate::replica::restore::attempt::{Attempt, Busy, Step};
use crate::replica::restore::parts::{Answer, Parts, has_room};
use crate::replica::workers::jobs::{Job, Progress};
use crate::replica::workers::trial::{TrialRequest, Tried};
use crate::report::RoleName;
use crate::restoration::{BACKUP_INDEX_MAX, Restoration};
use crate::snapshot::SnapshotHeader;

impl Replica {
    /// Begins to restore a backup, and answers when that has ended.
    pub fn restore(&mut self, order: RestoreOrder) {
        let leadership = self.raft.leadership();
        if leadership.role != RoleName::Leader {
            let leader = leadership.leader;
            return order.answer(Err(RestoreError::NotLeader { leader }));
        }
        let is_of_this_log = self.is_of_this_log(&order.backup.header);
        let restoring = self.restoring.get_or_insert_default();
        match &restoring.attempt {
            Some(former) if !former.order.reply.is_closed() => {
                return order.answer(Err(RestoreError::InProgress));
            }
            Some(_) => restoring.end_attempt(Err(RestoreError::Cancelled)),
            None => {}
        }
        restoring.attempt = Some(Attempt::new(order, leadership.term, is_of_this_log));
        self.output(Output::Apply(Job::LocateState));
    }

    /// The restore in which this replica takes part.
    pub fn restore_status(&self) -> Option<RestoreStatus> {
        let restoring = self.restoring.as_ref()?;
        if let Some(attempt) = &restoring.attempt {
            return Some(attempt.status(&self.raft));
        }
        let open = restoring.open?;
        let phase = match restoring.trial {
            _ if self.applied < self.restore_end => RestorePhase::Switching,
            Some(_) => RestorePhase::Trying,
            None => RestorePhase::Staging,
        };
        Some(RestoreStatus {
            phase,
            staged_bytes: open.gathered.size,
            total_bytes: open.expected.size,
            awaited: Vec::new(),
        })
    }

    /// Whether a backup is an earlier state of this group. A recovery may have cut off the log that it was made from.
    fn is_of_this_log(&self, backup: &SnapshotHeader) -> bool {
        let status = self.raft.status();
        let terms = self.identity.epoch.first_term()..=status.last.term;
        backup.membership.founding() == status.membership.founding()
            && terms.contains(&backup.last.id.term)
            && backup.last.id.index <= status.last.index
    }

    /// Advances the restore that this replica leads. Returns whether it did anything.
    #[cold]
    pub(crate) fn advance_restore(&mut self) -> bool {
        if self.advance_abort() {
            return true;
        }

        let Some(restoring) = &mut self.restoring else {
            return false;
        };
        if restoring.wakes_at <= self.now {
            restoring.wakes_at = self.now + self.raft.config().heartbeat_interval;
        }
        let Some(attempt) = &mut restoring.attempt else {
            self.restoring.take_if(|state| {
                !state.is_leading() && state.open.is_none() && state.trial.is_none()
            });
            return false;
        };

        let busy = Busy {
            with_abort: restoring.abort.is_some(),
            with_snapshot: self.snapshotting.is_in_progress(),
        };
        match attempt.advance(&self.raft, self.now, busy) {
            Ok(Step::Wait) => return false,
            Ok(Step::Continue) => {}
            Ok(Step::Propose(parts)) => self.propose_parts(parts),
            Ok(Step::Ask(members, notice)) => {
                for member in members {
                    self.send_restore_notice(member, (*notice).clone());
                }
            }
            Ok(Step::Snapshot) => self.core_asks_for_snapshot(),
            Ok(Step::Done(restored)) => restoring.end_attempt(Ok(restored)),
            Err(error) => restoring.end_attempt(Err(error)),
        }
        true
    }

    /// Proposes the entry that aborts a failed restore, if that is due. Returns whether it did.
    fn advance_abort(&mut self) -> bool {
        let Some(restoring) = &mut self.restoring else {
            return false;
        };
        let Some(abort) = &mut restoring.abort else {
            return false;
        };

        // The core rejects a proposal at once, so no answer yet means that the abort is in the log.
        let is_accepted = |mut answer: Answer| !matches!(answer.try_recv(), Ok(Err(_)));
        if abort.answer.take().is_some_and(is_accepted)
            || !self.raft.leadership().leads_in(abort.begin.term)
        {
            restoring.abort = None;
            return false;
        }
        if self.now < abort.due || !has_room(&self.raft, 0) {
            return false;
        }

        let begin = abort.begin.index;
        let (parts, answer) = Parts::one(&Restoration::Abort { begin });
        abort.answer = Some(answer);
        abort.due = self.now + self.raft.config().heartbeat_interval;
        self.propose_parts(parts);
        true
    }

    fn propose_parts(&mut self, parts: Parts) {
        let unheard = (1..parts.count).map(|_| oneshot::channel().0);
        for reply in [parts.reply].into_iter().chain(unheard) {
            self.pending.proposals.propose(Responder {
                reply: reply.into(),
                deadline: None,
            });
        }
        let conditions = Conditions::default();
        let batch = vec![parts.proposal; parts.count];
        self.push_event(Event::Proposed(conditions, batch));
    }

    /// Handles the applier's report during a restore: updates the reserved disk space, and starts a
    /// trial that is ready.
    #[cold]
    pub(super) fn on_restore_progress(&mut self, progress: &mut Progress) {
        let restoring = self.restoring.get_or_insert_default();
        if let Some((attempt, is_on_disk)) = restoring.attempt.as_mut().zip(progress.is_on_disk) {
            attempt.on_state_located(is_on_disk);
        }
        let open = progress.open_restore.take();
        restoring.open = open.as_ref().map(|open| open.restore);
        let begin = restoring.open.map(|open| open.begin);
        restoring.trial.take_if(|trial| Some(trial.begin) != begin);
        self.claim_space(open.as_ref().map_or(0, |open| open.needed_bytes));
        if let Some(trial) = open.and_then(|open| open.trial) {
            self.output(Output::TryBackup(trial));
        }
    }

    /// Reserves the disk space that an unfinished restore still needs. A leader checks its own
    /// space in its trial instead: if its disk counted as full, it would step down, and the caller
    /// would not learn why. Nothing is reserved while the restore's last entry is applied, because
    /// the space is then really in use.
    pub(super) fn claim_space(&mut self, bytes: u64) {
        let Some(restoring) = &mut self.restoring else {
            return;
        };
        let former = std::mem::replace(&mut restoring.needed_bytes, bytes);
        if bytes == 0 && former == 0 {
            return;
        }
        let leads = self.raft.leadership().role == RoleName::Leader;
        let is_counted = !leads && self.applied >= self.restore_end;
        self.output(Output::ClaimSpace(if is_counted { bytes } else { 0 }));
    }

    pub(super) fn on_tried(&mut self, tried: Tried) {
        let own = self
            .restoring
            .as_mut()
            .and_then(|state| state.trial.as_mut());
        let Some(own) = own.filter(|own| own.begin == tried.begin) else {
            return;
        };
        own.readiness = match tried.result {
            Ok(()) => Readiness::Ready,
            Err(objection) => {
                tracing::warn!(group = %self.identity.group, %objection, "rejected a backup; the state is unchanged");
                Readiness::Objects(objection)
            }
        };
        let leader = own.leader;
        let answer = Notice::Answer {
            member: self.identity.node,
            begin: own.begin,
            readiness: own.readiness.clone(),
        };
        self.send_restore_notice(leader, answer);
    }

    pub(super) fn on_restore_notice(&mut self, notice: Notice) {
        match notice {
            Notice::Question(question) => self.on_restore_question(question),
            Notice::JumpQuestion { leader } => {
                if self.raft.leadership().leader == Some(leader) {
                    let answer = Notice::JumpAnswer {
                        member: self.identity.node,
                        index_max: BACKUP_INDEX_MAX,
                    };
                    self.send_restore_notice(leader, answer);
                }
            }
            Notice::JumpAnswer { member, index_max } => {
                if let Some(attempt) = self
                    .restoring
                    .as_mut()
                    .and_then(|state| state.attempt.as_mut())
                {
                    attempt.note_upgraded(member, index_max);
                }
            }
            Notice::Answer {
                member,
                begin,
                readiness,
            } => {
                if let Some(attempt) = self
                    .restoring
                    .as_mut()
                    .and_then(|state| state.attempt.as_mut())
                {
                    attempt.hear(member, begin, readiness);
                }
            }
        }
    }

    fn on_restore_question(&mut self, question: Question) {
        let Question { leader, begin, .. } = question;
        let leadership = self.raft.leadership();
        if leadership.term != begin.term || leadership.leader != Some(leader) {
            return;
        }
        let readiness = match self
            .restoring
            .as_ref()
            .and_then(|state| state.trial.as_ref())
        {
            Some(own) if own.begin == begin => own.readiness.clone(),
            Some(own) if own.begin > begin => return, // The question is late.
            // A replica without a first state stays silent. If it answered, the leader would wait
            // for it, but may have no snapshot for it before the restore ends.
            _ if self.is_new() => return,
            _ if self.applied < question.through => Readiness::Staging,
            _ => {
                self.begin_trial(question);
                Readiness::Trying
            }
        };
        let answer = Notice::Answer {
            member: self.identity.node,
            begin,
            readiness,
        };
        self.send_restore_notice(leader, answer);
    }

    fn begin_trial(&mut self, question: Question) {
        let interest = Arc::new(());
        let request = TrialRequest {
            begin: question.begin,
            backup: question.backup,
            disk_reserve: self.raft.config().disk_reserve,
            interest: Arc::downgrade(&interest),
        };
        self.restoring.get_or_insert_default().trial = Some(OwnTrial {
            leader: question.leader,
            begin: question.begin,
            readiness: Readiness::Trying,
            _interest: interest,
        });
        self.output(Output::Apply(Job::PrepareTrial(Box::new(request))));
    }

    fn send_restore_notice(&mut self, to: NodeId, notice: Notice) {
        // Only the description of a backup can be too large.
        if let Err(error) = self.try_tell_peer(to, PeerRequest::Restore(notice)) {
            let error = RestoreError::Data(error.to_string());
            self.restoring
                .get_or_insert_default()
                .end_attempt(Err(error));
        }
    }
}
