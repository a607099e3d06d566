//! Turns the requests of the handles into events of the core.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::oneshot;

use super::EventLoop;
use super::spin::Spin;
use crate::change::MembershipChange;
use crate::config::{Config, SettingChange};
use crate::consensus::{ChangeRefusal, Conditions, Event, RoleName, TransferError, TransferTarget};
use crate::entry::Proposal;
use crate::id::{LogIndex, NodeId};
use crate::message::ReadId;
use crate::node::check_config::{SetConfigError, check_change, inbox_bytes_max};
use crate::node::error::{ChangeMembershipError, ProposeError, StopReason};
use crate::node::events::NodeEvent;
use crate::node::requests::pending_changes::{ChangeResult, TransferResult};
use crate::node::requests::pending_proposals::Responder;
use crate::node::requests::pending_snapshots::SnapshotResult;
use crate::node::requests::reply_queue::ReplySender;
use crate::node::requests::request::Request;
use crate::node::results::{ReadMode, ReadPoint, ReadResult};
use crate::node::status::{Counters, SessionMeter, Status};
use crate::node::workers::disk_space::DiskSpace;
use crate::node::workers::jobs::Job;
use crate::node::workers::snapshot_worker::SnapshotJob;
use crate::restoration::Restoration;

/// Proposals for one step.
#[derive(Default)]
struct Proposals {
    conditions: Conditions,
    batch: Vec<Proposal>,
    /// The number of proposals that have left the queue, including dropped ones.
    taken: usize,
    /// The size of the proposals that have left the queue.
    taken_bytes: usize,
}

/// The reads of one turn.
#[derive(Default)]
struct Reads {
    linearizable: Vec<ReadId>,
    lease: Vec<ReadId>,
    timed: BTreeMap<Duration, Vec<ReadId>>,
    bounded: BTreeMap<Duration, Vec<ReadId>>,
    known: BTreeMap<LogIndex, Vec<ReadId>>,
}

impl EventLoop {
    /// Steps all requests of the handles: all proposals as one event, and all reads as another.
    pub(super) fn on_requests(&mut self, requests: &mut Vec<Request>) {
        if requests.is_empty() {
            return;
        }
        let mut proposals = Proposals::default();
        let mut reads = Reads::default();
        for request in requests.drain(..) {
            match request {
                Request::Propose(proposal, responder, conditions) => {
                    self.step_unless(conditions, &mut proposals);
                    self.take_proposal(proposal, responder, &mut proposals);
                }
                Request::ProposeMany(many, conditions) => {
                    self.step_unless(conditions, &mut proposals);
                    for (proposal, responder) in many {
                        self.take_proposal(proposal, responder, &mut proposals);
                    }
                }
                Request::Restoration(part) => self.restoring.push(part),
                Request::Read(mode, reply) => self.take_read(mode, reply, &mut reads),
                Request::Status(reply) => {
                    // A barrier relies on the status to show all earlier proposals.
                    self.step_proposals(&mut proposals);
                    // Fails if the caller has gone.
                    let _ = reply.send(Box::new(self.status()));
                }
                Request::StatusAfter(steps, reply) => self.status_waiters.push((steps, reply)),
                Request::Hold(hold) => self.retention.add(hold),
                Request::ReadLog(read) => self.log_read_asked(read),
                Request::StartReplay(start) => {
                    self.give_snapshot_job(SnapshotJob::StartReplay(start));
                }
                Request::Bootstrap(membership, reply) => self.bootstrap_asked(*membership, reply),
                Request::Snapshot(reply) => self.snapshot_asked(reply),
                Request::Change(change, reply) => self.change_asked(change, reply),
                Request::Transfer(to, reply) => self.transfer_asked(to, reply),
                Request::SetConfig(config, reply) => {
                    let _ = reply.send(self.set_config(*config));
                }
                // The core takes a request for an election as the permission to found a group of one.
                Request::Campaign if self.raft.waits_to_be_founded() => {}
                Request::Campaign | Request::Found => self.step(Event::CampaignRequested),
                Request::Shutdown => self.shut_down(),
            }
        }
        self.step_proposals(&mut proposals);
        self.step_reads(reads);
    }

    /// Steps the collected proposals first if the next one has other conditions.
    fn step_unless(&mut self, conditions: Conditions, proposals: &mut Proposals) {
        if proposals.conditions != conditions {
            self.step_proposals(proposals);
            proposals.conditions = conditions;
        }
    }

    fn take_proposal(
        &mut self,
        proposal: Proposal,
        responder: Responder,
        proposals: &mut Proposals,
    ) {
        proposals.taken += 1;
        proposals.taken_bytes += proposal.len();
        if responder
            .deadline
            .is_some_and(|deadline| deadline <= self.now)
        {
            responder.answer(Err(ProposeError::TimedOut { appended: None }));
        } else if responder.reply.is_closed() {
            // The caller has given up while the proposal was queued, so it can be dropped.
        } else {
            self.pending.proposals.propose(responder);
            proposals.batch.push(proposal);
        }
    }

    fn step_proposals(&mut self, proposals: &mut Proposals) {
        let Proposals {
            conditions,
            batch,
            taken,
            taken_bytes,
        } = std::mem::take(proposals);
        // Once for all, because the callers' threads write to the same counters.
        self.shared.gate.leave(taken, taken_bytes);
        if !batch.is_empty() {
            self.step(Event::Proposed(conditions, batch));
        }
    }

    /// Proposes the next part of a backup that is being restored, if there is one and there is room for it.
    /// Returns whether it did.
    pub(super) fn propose_part(&mut self) -> bool {
        let Some(part) = self.restoring.take_next(&self.raft) else {
            return false;
        };
        let adds_state = matches!(
            part.proposal.payload().as_restoration(),
            Some(Restoration::Chunk { .. } | Restoration::End { .. })
        );
        if let Some(node) = self.raft.full_member().filter(|_| adds_state) {
            part.responder.answer(Err(ProposeError::DiskFull { node }));
            return true;
        }
        let conditions = Conditions {
            expected_term: part.expected_term,
            forward: false,
        };
        self.pending.proposals.propose(part.responder);
        self.step(Event::Proposed(conditions, vec![part.proposal]));
        true
    }

    /// Adds a read to the others of its kind.
    fn take_read(&mut self, mode: ReadMode, reply: ReplySender<ReadResult>, reads: &mut Reads) {
        let group = match mode {
            ReadMode::Linearizable => &mut reads.linearizable,
            ReadMode::Lease => &mut reads.lease,
            ReadMode::Timed { within } => reads.timed.entry(within).or_default(),
            ReadMode::Bounded { lag } => reads.bounded.entry(lag).or_default(),
            ReadMode::AtLeast(index) => reads.known.entry(index).or_default(),
            ReadMode::Local => {
                let (index, time) = (self.applied, self.pending.time);
                reply.send(Ok(ReadPoint { index, time }));
                return;
            }
        };
        group.push(self.pending.proposals.read(reply));
    }

    fn step_reads(&mut self, reads: Reads) {
        if !reads.linearizable.is_empty() {
            self.step(Event::ReadsRequested(reads.linearizable));
        }
        if !reads.lease.is_empty() {
            self.step(Event::LeaseReadsRequested(reads.lease));
        }
        for (within, reads) in reads.timed {
            self.step(Event::TimedReadsRequested(reads, within));
        }
        for (lag, reads) in reads.bounded {
            self.step(Event::BoundedReadsRequested(reads, lag));
        }
        for (index, reads) in reads.known {
            self.step(Event::AppliedAwaited(reads, index));
        }
    }

    /// Answers the callers that wait for a newer status, if there is one.
    pub(super) fn answer_status_waiters(&mut self) {
        for (steps, reply) in std::mem::take(&mut self.status_waiters) {
            if steps < self.counters.steps {
                // Fails if the caller has gone.
                let _ = reply.send(Box::new(self.status()));
            } else if !reply.is_closed() {
                self.status_waiters.push((steps, reply));
            }
        }
    }

    fn status(&self) -> Status {
        let raft = self.raft.status();
        let snapshot = self.snapshotting.newest();
        Status {
            identity: self.shared.identity,
            snapshot_age: snapshot.map(|newest| raft.time.since(newest.header.time)),
            raft,
            counters: Counters {
                proposals_failed: self.shared.proposals_failed.load(Ordering::Relaxed),
                ..self.counters
            },
            peer_connections: self.transport.connections(),
            sessions: self.shared.session_meter.as_ref().map(SessionMeter::usage),
            latencies: self.latency.measured.clone(),
            proposals_waiting: self.pending.proposals(),
            disk_free: self.workers.disk.as_ref().and_then(DiskSpace::free_bytes),
        }
    }

    fn snapshot_asked(&mut self, reply: oneshot::Sender<SnapshotResult>) {
        if self.snapshotting.caller_asks(self.applied, reply) {
            self.begin_snapshot(Job::TakeSnapshot);
        }
    }

    pub(super) fn change_asked(
        &mut self,
        change: MembershipChange,
        reply: oneshot::Sender<ChangeResult>,
    ) {
        if let Err(error) = self.check_addresses(&change) {
            // Fails if the caller has gone.
            let _ = reply.send(Err(ChangeMembershipError::Refused(ChangeRefusal::Invalid(
                error,
            ))));
            return;
        }
        self.pending.administration.change_asked(reply);
        self.step(Event::ChangeRequested(change));
    }

    pub(super) fn transfer_asked(
        &mut self,
        to: TransferTarget,
        reply: oneshot::Sender<TransferResult>,
    ) {
        self.pending.administration.transfer_asked(reply);
        self.step(Event::TransferRequested(to));
        self.pending.administration.transfer_begun();
    }

    pub(super) fn transfer_ended(&mut self, outcome: Result<NodeId, TransferError>) {
        let answers_caller = self.pending.administration.answers_caller();
        // If another transfer is in progress, wait for its end.
        let is_over = !matches!(outcome, Err(TransferError::InProgress(_)));
        let for_shutdown = self.leaving && !answers_caller;
        if !for_shutdown || is_over {
            self.pending.administration.transfer_ended(outcome);
        }
        if for_shutdown && is_over {
            self.stop_for(StopReason::Shutdown);
        }
    }

    /// Stops the node. A leader transfers its leadership first; the core limits this to one election
    /// timeout.
    pub(super) fn shut_down(&mut self) {
        if self.leaving {
            return;
        }
        if self.raft.leadership().role != RoleName::Leader {
            return self.stop_for(StopReason::Shutdown);
        }
        self.leaving = true;
        self.step(Event::TransferRequested(TransferTarget::Best));
    }

    /// Changes the settings of the core, and of every other part of the node that keeps some of them. If one
    /// is refused, none changes.
    pub(super) fn set_config(
        &mut self,
        config: Config,
    ) -> Result<Vec<SettingChange>, SetConfigError> {
        let changes = {
            let present = self.shared.config.borrow();
            check_change(&present, &config, self.transport.as_ref())?
        };
        if changes.is_empty() {
            return Ok(changes);
        }
        for change in &changes {
            tracing::info!(%change, "setting changed");
        }
        self.publish(NodeEvent::SettingsChanged(changes.clone()));
        self.shared.gate.set_limits(&config);
        self.spin = Spin::new(config.spin_timeout);
        self.pending.set_patience(&config);
        self.restoring.set_room(&config);
        self.stated_addresses.set_pause(config.election_timeout);
        self.silence.set_election_timeout(config.election_timeout);
        let inbox = &self.sources.own_inbox;
        inbox.make_room_for(inbox_bytes_max(&config));
        if let Some(disk) = &self.workers.disk {
            disk.set_reserve(config.disk_reserve);
        }
        self.shared.config.send_replace(config.clone());
        self.step(Event::ConfigChanged(Box::new(config)));
        Ok(changes)
    }
}
