//! Turns the callers' requests into events for the core. The proposals and reads of one turn are
//! batched, so that they share messages and an fsync.

use std::time::Duration;

use tokio::sync::oneshot;

use crate::change::MembershipChange;
use crate::config::Config;
use crate::consensus::{Conditions, Event, Integrity};
use crate::entry::Proposal;
use crate::id::NodeId;
use crate::replica::Replica;
use crate::replica::api::error::{ChangeMembershipError, ProposeError, StopReason};
use crate::replica::api::results::{ReadMode, ReadPoint, ReadResult};
use crate::replica::api::status::Status;
use crate::replica::deferred::{FollowUp, Proposals, StatusWaiter};
use crate::replica::output::Output;
use crate::replica::requests::held_proposals::HeldProposals;
use crate::replica::requests::pending_changes::{ChangeResult, TransferResult};
use crate::replica::requests::pending_proposals::Responder;
use crate::replica::requests::reply_queue::ReplySender;
use crate::report::{ChangeRefusal, RoleName, TransferError, TransferTarget};

impl Replica {
    /// Adds a proposal to those that wait for [`Self::flush`]. Bypasses admission control, and the
    /// check that this replica's state may be served.
    #[inline(always)] // A call would copy every proposal.
    pub(super) fn queue_proposal(
        &mut self,
        proposal: Proposal,
        responder: Responder,
        conditions: Conditions,
    ) {
        if self.proposals.conditions != conditions {
            self.flush_proposals();
            self.proposals.conditions = conditions;
        }
        if responder
            .deadline
            .is_some_and(|deadline| deadline <= self.now)
        {
            responder.answer(Err(ProposeError::TimedOut { appended: None }));
        } else if responder.reply.is_closed() {
            // The caller has given up while the proposal was queued, so it can be dropped.
        } else {
            self.pending.proposals.propose(responder);
            self.proposals.batch.push(proposal);
        }
    }

    /// Adds a read to those that wait for [`Self::flush`].
    pub fn read(&mut self, mode: ReadMode, reply: ReplySender<ReadResult>) {
        if let Some(reason) = self.withheld_reason() {
            return reply.send(Err(reason));
        }

        let reads = self.reads.get_or_insert_default();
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

    /// Ends the requests of a turn: its proposals become one event, and its reads one for each kind.
    pub fn flush(&mut self) {
        self.flush_proposals();
        let Some(reads) = self.reads.take() else {
            return;
        };
        if !reads.linearizable.is_empty() {
            self.push_event(Event::ReadsRequested(reads.linearizable));
        }
        if !reads.lease.is_empty() {
            self.push_event(Event::LeaseReadsRequested(reads.lease));
        }
        for (within, reads) in reads.timed {
            self.push_event(Event::TimedReadsRequested(reads, within));
        }
        for (lag, reads) in reads.bounded {
            self.push_event(Event::BoundedReadsRequested(reads, lag));
        }
        for (index, reads) in reads.known {
            self.push_event(Event::AppliedAwaited(reads, index));
        }
    }

    pub(super) fn flush_proposals(&mut self) {
        let Proposals { conditions, batch } = std::mem::take(&mut self.proposals);
        if !batch.is_empty() {
            self.update_last_versions();
            self.push_event(Event::Proposed(conditions, batch));
        }
    }

    /// Answers with the status at the end of the first turn by which the core has handled more than
    /// `steps` events, or when `within` has passed. Answering at the end of a turn makes the status
    /// show all earlier proposals, in the log or held outside it. `Node::barrier` relies on that.
    pub(crate) fn status_after(
        &mut self,
        steps: u64,
        within: Duration,
        reply: oneshot::Sender<Box<Status>>,
    ) {
        let deadline = self.now + within;
        self.status_waiters.push(StatusWaiter {
            steps,
            deadline,
            reply,
        });
    }

    /// Answers the callers that wait for a newer status, if there is one.
    pub(crate) fn answer_status_waiters(&mut self) {
        if self.status_waiters.is_empty() {
            return;
        }
        for waiter in std::mem::take(&mut self.status_waiters) {
            if waiter.reply.is_closed() {
                continue;
            }
            if waiter.steps < self.counters.steps || waiter.deadline <= self.now {
                self.output(Output::Status(Box::new(self.status()), waiter.reply));
            } else {
                self.status_waiters.push(waiter);
            }
        }
    }

    fn status(&self) -> Status {
        let raft = self.raft.status();
        let snapshot = self.snapshotting.newest();
        let held = self.held.as_deref();
        let corrupt = raft
            .membership
            .members()
            .keys()
            .copied()
            .filter(|id| self.is_corrupt(*id))
            .collect();

        Status {
            identity: self.identity,
            snapshot_age: snapshot.map(|newest| raft.time.since(newest.header.time)),
            raft,
            counters: self.counters,
            latencies: self.latency.measured.lock().clone(),
            proposals_waiting: self.pending.proposals() + held.map_or(0, HeldProposals::count),
            held_since: held.and_then(HeldProposals::since),
            has_heard_group: self.raft.has_heard_group(),
            peer_connections: None,
            sessions: None,
            diverged: self.suspects(true),
            disputed: self.suspects(false),
            healed: self.healed().to_vec(),
            is_healing: self.is_healing(),
            healing_obstacle: self.healing_obstacle(),
            has_faulty_digest: self.has_faulty_digest(),
            corrupt,
            lacks_state: self.raft.integrity() == Integrity::Missing,
            catching_up: self.raft.catching_up(),
            lagging: self.raft.lagging_members(),
            outdated: self.outdated_members(),
            unknown_entry: self.unknown_entry().map(str::to_owned),
            snapshot_failure: self.snapshot_failure().map(str::to_owned),
            unloadable_snapshot: self.unloadable_snapshot().map(str::to_owned),
            start_obstacle: self.start_obstacle(),
            disk_free: None,
            restore: self.restore_status(),
        }
    }

    /// Begins a change of the membership, and answers when it has ended.
    pub fn change_membership(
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
        self.push_event(Event::ChangeRequested(change));
    }

    /// Whether the core has neither begun nor rejected the last requested change.
    pub fn has_unanswered_change(&self) -> bool {
        self.pending.administration.awaits_answer()
    }

    /// Begins a transfer of the leadership, and answers when it has ended.
    pub fn transfer_leadership(
        &mut self,
        to: TransferTarget,
        reply: oneshot::Sender<TransferResult>,
    ) {
        self.pending.administration.transfer_asked(reply);
        self.push_event(Event::TransferRequested(to));
        self.queues().follow_ups.push_back(FollowUp::TransferBegun);
    }

    pub(super) fn transfer_ended(&mut self, outcome: Result<NodeId, TransferError>) {
        if let Some(write_took) = self.raft.take_slow_disk_report() {
            log!(
                self,
                warn,
                ?write_took,
                ?outcome,
                "offered the leadership to a voter with a faster disk: check this node's disk"
            );
        }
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
    pub(crate) fn shut_down(&mut self) {
        if self.leaving {
            return;
        }
        if self.raft.leadership().role != RoleName::Leader {
            return self.stop_for(StopReason::Shutdown);
        }
        self.leaving = true;
        self.push_event(Event::TransferRequested(TransferTarget::Best));
    }

    /// Changes the settings. The caller has checked them.
    pub fn configure(&mut self, config: Config) {
        self.pending.set_leader_wait(&config);
        self.stated_addresses.set_pause(config.election_timeout);
        self.silence.set_election_timeout(config.election_timeout);
        if config.verify_interval != self.raft.config().verify_interval {
            self.schedule_verification(config.verify_interval);
        }
        self.push_event(Event::ConfigChanged(Box::new(config)));
    }
}
