//! One member of one group: everything between a caller's [`Node`](crate::node::Node) and the pure
//! protocol in `consensus`.
//!
//! The core only turns events into effects. Something must match callers with their log entries,
//! hand writes to the disk and commands to the state machine, and report the results back. A
//! [`Replica`] does that without threads, timers or I/O: inputs go in, and messages, writes, jobs
//! and a deadline come out. So the same code runs under both *drivers*, a host and the simulator.
//!
//! | folder | job |
//! |---|---|
//! | `handlers` | the methods of [`Replica`], by subject; begin with `requests.rs`, `inputs.rs` and `execute.rs` |
//! | `requests` | the requests of handles, and the callers that wait for an answer |
//! | `published` | the state from which handles answer reads without the event loop |
//! | `workers` | the work that may block: the log, the state machine, snapshots |
//! | `startup` | opens the stores, and restores the state machine |
//! | `restore` | replaces the state by a backup |
//! | `verification` | finds and heals members whose state has diverged |
//! | `builds` | keeps a new program from replaying old commands with different results |
//! | `peer_request` | messages between replicas that are not part of Raft |
//! | `api` | the errors, results, status and events that callers see |
//!
//! The driver calls a replica in *turns*:
//!
//! ```text
//! set_time
//! inputs: receive, complete, requests and then flush, wake
//! settle, until it has nothing to do
//! end_turn
//! if there is a stop_reason: resign, then finish
//! ```
//!
//! After each of these calls the driver takes every `next_event`, makes a `step` with it, and executes the effects. It
//! performs every `next_output` before the next step. So the simulator can check the core between any two steps.

/// Logs a routine event. A host has too many groups to log each one's at the usual level, and logs
/// a summary instead.
macro_rules! log {
    ($replica:expr, $level:ident, $($rest:tt)+) => {
        match $replica.is_hosted {
            true => tracing::debug!(group = %$replica.identity.group, $($rest)+),
            false => tracing::$level!($($rest)+),
        }
    };
}

pub(crate) mod api;
pub(crate) mod builds;
pub(crate) mod clock;
mod deferred;
pub(crate) mod handlers;
pub(crate) mod output;
pub(crate) mod peer_request;
pub(crate) mod peers;
pub(crate) mod program;
pub(crate) mod published;
pub(crate) mod requests;
pub(crate) mod restore;
mod silence;
pub(crate) mod startup;
mod stated_addresses;
pub(crate) mod verification;
pub(crate) mod workers;

pub(crate) use handlers::bootstrap::check_initial_membership;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::sync::oneshot;

use self::api::error::{FoundError, Outcome, ProposeError, StopReason};
use self::api::events::NodeEvent;
use self::api::latency::LatencyMeter;
use self::api::results::ReadPoint;
use self::api::status::Counters;
use self::api::watched::Watched;
use self::builds::tracker::BuildTracker;
use self::deferred::{FollowUp, Proposals, Reads, StatusWaiter};
use self::output::Output;
use self::peers::{Peers, peers_of};
use self::program::HookSlot;
use self::published::{DELEGATED, Published, ReadView};
use self::requests::PendingRequests;
use self::requests::held_proposals::HeldProposals;
use self::requests::machine_pace::MachinePace;
use self::requests::pending_snapshots::Snapshotting;
use self::requests::retention::Retention;
use self::restore::Restoring;
use self::silence::Silence;
use self::stated_addresses::StatedAddresses;
use self::verification::Verifying;
use self::verification::schedule::Schedule;
use self::workers::load_progress::ReplayProgress;
use self::workers::log_reader::LogRead;
use crate::consensus::{Effects, Event, Raft, Recovery, Sequence, Setup, Write};
use crate::hard_state::Identity;
use crate::id::{FoundingId, LogIndex, NodeId, Term};
use crate::membership::Peer;
use crate::message::Body;
use crate::report::{Leadership, LeadershipReason, RoleName};
use crate::snapshot::SnapshotMeta;
use crate::time::{Timestamp, earliest};

/// One member's core, with its waiting callers and its unfinished work.
pub struct Replica {
    identity: Identity,
    /// The seed of the core's random numbers.
    seed: u64,
    raft: Raft,
    now: Timestamp,
    /// The pending events and outputs. On a host, the replicas share one set of queues, and each
    /// borrows it while it handles an input.
    queues: Option<Box<Queues>>,
    proposals: Proposals,
    /// How fast the state machine applies commands, for admission control.
    pace: MachinePace,
    /// Logs the progress of a long log replay.
    replay: ReplayProgress,
    /// The proposals that admission control keeps out of the log. `None` until there is one.
    held: Option<Box<HeldProposals>>,
    /// The reads of the current turn, which the core gets in batches.
    reads: Option<Box<Reads>>,
    pending: PendingRequests,
    /// `None` unless a backup is being restored.
    restoring: Option<Box<Restoring>>,
    /// The commit index of the first leader that this replica has known since its start. Entries up
    /// to there are replayed history, so a backup restore among them is not reported as an event.
    history_end: Option<LogIndex>,
    /// The index of the last entry that ends a backup restore and was given to the state machine,
    /// or zero.
    restore_end: LogIndex,
    /// The number of writes that have truncated or purged the log. It shows whether a log read may
    /// have raced with one.
    removals: u64,
    snapshotting: Snapshotting,
    /// The state of verifications and repairs. `None` until there is a verification, a finding, a
    /// corrupt or missing state, or a wait for an upgrade.
    verifying: Option<Box<Verifying>>,
    /// When the members' states are next compared automatically.
    schedule: Schedule,
    /// Whether the replica can save a copy of its state machine's data. If not, a diverged state is
    /// never replaced (*healed*).
    pub(crate) has_place_for_copies: bool,
    /// If the state machine has survived the loss of the log: the term of its last applied entry.
    /// Otherwise zero.
    pub(crate) kept_term: Term,
    /// `None` unless the process knows which build of the program it runs (see `builds`).
    pub(crate) builds: Option<Box<BuildTracker>>,
    /// The number of snapshots that the state machine was given and has not restored yet.
    restores: usize,
    applied: LogIndex,
    pub(crate) published: Arc<Published>,
    /// The view that was last published for the handles' reads. `None` before the first.
    view: Option<ReadView>,
    /// Whether handles take the time of the last leader contact from the link between the two
    /// hosts, whose heartbeats replace the group's.
    shows_delegation: bool,
    /// Whether the handles were last told that requests should avoid this replica, because it is
    /// slow.
    shows_slow: bool,
    group_clock: published::GroupClock,
    /// The sequence number of the core's last write.
    last_write: Sequence,
    /// The last index of the last snapshot that has replaced the log since the start, or zero.
    installed: LogIndex,
    /// Defers the removal of entries and snapshots that subscriptions still need.
    retention: Retention,
    shortage: Shortage,
    /// The reads of subscriptions that wait for an entry to be applied.
    log_reads: Vec<LogRead>,
    status_waiters: Vec<StatusWaiter>,
    /// The caller that waits until the initial membership is durable.
    bootstrapping: Option<oneshot::Sender<Result<(), FoundError>>>,
    peers: Peers,
    /// On a leader: which members have stopped answering heartbeats.
    silence: Silence,
    /// The peers that were already reported for belonging to a separately bootstrapped group, each
    /// with that group's bootstrap id.
    foreign: Vec<(NodeId, FoundingId)>,
    /// The callbacks into the service (see `program`). `None` for a replica that no host drives.
    hooks: Option<HookSlot>,
    /// Whether the command versions that the service remembers for other nodes apply to this group.
    /// They do not apply to an internal group.
    uses_last_versions: bool,
    stated_addresses: StatedAddresses,
    /// The address at which others reach this node, if its settings say so.
    own_address: Option<String>,
    pub(crate) leadership: Arc<Watched<Leadership>>,
    pub(crate) counters: Counters,
    latency: LatencyMeter,
    /// Whether the node is transferring its leadership before it shuts down.
    leaving: bool,
    /// The reason why the node must stop, if it must. The first reason counts.
    stop: Option<Box<StopReason>>,
    /// Whether the inbox needs a new summary of this replica's history, against which it checks
    /// incoming snapshots (see `handlers/lineage.rs`).
    has_new_lineage: bool,
    /// Whether a leader's snapshot has shown that the group has continued without this replica. The
    /// host then sets the replica aside.
    is_left_out: bool,
    /// Whether the replica shares its host with other groups.
    is_hosted: bool,
}

/// The reasons for which the disk counts as full.
#[derive(Default)]
struct Shortage {
    /// The free space is below `disk_reserve`.
    of_disk: bool,
    /// The disk has no room for the rest of the backup that this replica is restoring.
    for_restore: bool,
}

/// The queues that are empty between two inputs.
#[derive(Default)]
pub(crate) struct Queues {
    /// The events that the core is still to get.
    events: VecDeque<Event>,
    /// The rest of the current input. Each part is handled when `events` is empty.
    follow_ups: VecDeque<FollowUp>,
    outputs: VecDeque<Output>,
}

impl Replica {
    /// Continues from recovered stores. The state machine is at `applied`.
    pub fn new(
        identity: Identity,
        setup: Setup,
        recovery: Recovery,
        applied: ReadPoint,
        newest_snapshot: Option<SnapshotMeta>,
        now: Timestamp,
    ) -> Self {
        let mut schedule = Schedule::default();
        if let Some(index) = recovery.uncompared_change() {
            schedule.note_change(index, now);
        }

        let (seed, raft) = (setup.seed, Raft::new(setup, recovery, applied.index, now));
        let (status, config) = (raft.status(), &Arc::clone(raft.config()));
        let mut peers = Peers::default();
        peers.learn(&peers_of(&status.membership));
        let mut pending = PendingRequests::new(config, applied.index);
        pending.time = applied.time;

        let mut replica = Self {
            identity,
            raft,
            now,
            queues: None,
            proposals: Proposals::default(),
            pace: MachinePace::default(),
            replay: ReplayProgress::default(),
            held: None,
            reads: None,
            pending,
            restoring: None,
            history_end: None,
            restore_end: LogIndex::ZERO,
            removals: 0,
            snapshotting: Snapshotting::new(newest_snapshot),
            verifying: None,
            schedule,
            has_place_for_copies: true,
            kept_term: Term::ZERO,
            builds: None,
            restores: 0,
            applied: status.applied,
            published: Arc::new(Published::new()),
            view: None,
            shows_delegation: false,
            shows_slow: false,
            group_clock: published::GroupClock::new(now),
            last_write: Sequence::default(),
            installed: LogIndex::ZERO,
            retention: Retention::new(status.snapshot.map_or(LogIndex::ZERO, |last| last.index)),
            shortage: Shortage::default(),
            log_reads: Vec::new(),
            status_waiters: Vec::new(),
            bootstrapping: None,
            peers,
            silence: Silence::new(&status.membership, config.election_timeout),
            stated_addresses: StatedAddresses::new(&status.membership, config.election_timeout),
            foreign: Vec::new(),
            own_address: None,
            hooks: None,
            uses_last_versions: false,
            leadership: Arc::new(Watched::new(status.leadership)),
            counters: Counters::default(),
            latency: LatencyMeter::default(),
            leaving: false,
            stop: None,
            has_new_lineage: true,
            is_left_out: false,
            is_hosted: false,
            seed,
        };

        if replica.has_remedies() {
            replica.verifying = Some(Box::default());
            replica.review_reads();
        }
        replica.publish_reads();
        replica.publish_time();
        replica
    }

    /// The core.
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Calls `with` with the address of a node, which is empty if the node was never a member.
    pub fn with_peer<T>(&self, node: NodeId, with: impl FnOnce(&Peer) -> T) -> T {
        self.peers.with(node, with)
    }

    /// Sets the time of the following inputs and steps.
    pub fn set_time(&mut self, now: Timestamp) {
        self.now = now;
    }

    /// The time at which the replica wants to be [woken](Self::wake).
    pub fn deadline(&self) -> Option<Timestamp> {
        earliest([
            self.raft.deadline(),
            self.callers_deadline(),
            self.addresses_deadline(),
            self.schedule.deadline(),
            self.snapshotting.retry_at(),
            self.verifying.as_ref().and_then(|state| state.deadline()),
        ])
    }

    /// The time at which the next caller stops waiting.
    pub fn callers_deadline(&self) -> Option<Timestamp> {
        let snapshotting = Some(&self.snapshotting).filter(|state| state.is_in_progress());
        earliest([
            self.pending.deadline(),
            self.held.as_ref().and_then(|held| held.deadline()),
            self.restoring.as_ref().and_then(|state| state.deadline()),
            self.status_waiters.iter().map(|it| it.deadline).min(),
            snapshotting.and_then(Snapshotting::deadline),
        ])
    }

    /// Does the work that is due. May be called at any time.
    pub fn wake(&mut self) {
        if self.raft.deadline().is_some_and(|due| due <= self.now) {
            self.push_event(Event::TimePassed);
        }
        if self.schedule.deadline().is_some_and(|due| due <= self.now) {
            self.on_comparison_due();
        }
        if self
            .snapshotting
            .retry_at()
            .is_some_and(|due| due <= self.now)
        {
            self.retry_snapshot();
        }
        if self.stated_addresses.deadline().is_some() {
            self.queues().follow_ups.push_back(FollowUp::Addresses);
        }
    }

    /// Queues an event for the core.
    pub fn push_event(&mut self, event: Event) {
        self.queues().events.push_back(event);
    }

    /// The event for the next [step](Self::step). `None` when the last input is handled, or the replica must stop.
    pub fn next_event(&mut self) -> Option<Event> {
        while self.stop.is_none() {
            if let Some(event) = self.queues().events.pop_front() {
                return Some(event);
            }
            let follow_up = self.queues().follow_ups.pop_front()?;
            self.follow_up(follow_up);
        }
        None
    }

    /// Gives the core an event, which is one *step*. [Execute](Self::execute) its effects before
    /// anything else.
    pub fn step(&mut self, event: Event, effects: &mut Effects) {
        let claims_to_lead = match &event {
            Event::Received(message) => {
                matches!(message.body, Body::Append { .. } | Body::Heartbeat { .. })
                    .then_some((Some(message.from), message.term))
            }
            _ => None,
        };

        self.counters.steps += 1;
        self.raft.step(self.now, event, effects);
        // Publish before the effects run, because one of them may give up the lease or announce a
        // commit.
        self.publish_reads();
        self.publish_time();
        if self.is_hosted {
            self.publish_end_of_delegation();
        }

        if let Some(claim) = claims_to_lead {
            let now = self.raft.leadership();
            if (now.leader, now.term) == claim {
                let heard = match now.leader.is_some_and(|id| self.raft.is_delegated(id)) {
                    true => DELEGATED,
                    false => self.now.as_nanos().saturating_add(1),
                };
                self.publish_leader_heard(heard);
            }
        }
    }

    /// The oldest work that the driver has not taken yet.
    pub fn next_output(&mut self) -> Option<Output> {
        self.queues().outputs.pop_front()
    }

    /// Starts work that was waiting for the turn's other inputs. Returns whether there was any.
    pub fn settle(&mut self) -> bool {
        (self.restoring.is_some() && self.advance_restore())
            || (self.is_holding() && self.release_proposals())
            || self.serve_subscribers()
            || (self.verifying.is_some() && self.continue_verification())
    }

    /// Answers the callers whose deadline has passed, and those that wait for the status.
    pub fn end_turn(&mut self) {
        self.latency
            .committed(self.raft.term_and_commit().1, self.now);
        self.pending.expire(self.now);
        self.expire_held();
        if self.snapshotting.is_in_progress() {
            self.snapshotting.expire(self.now);
        }
        self.answer_status_waiters();
    }

    /// Whether no caller waits for a proposal or a read.
    pub(crate) fn has_no_callers(&self) -> bool {
        self.pending.is_empty() && !self.is_holding()
    }

    /// The reason why the driver must [finish](Self::finish) the replica, if it must.
    pub(crate) fn stop_reason(&self) -> Option<&StopReason> {
        self.stop.as_deref()
    }

    /// Tells the handles that the node has stopped. After a fault, also outputs a write that
    /// records the fault: perform that write before the callers learn of the stop.
    pub(crate) fn resign(&mut self, reason: &StopReason) {
        match reason {
            StopReason::Shutdown | StopReason::Deleted => log!(self, info, "node is shutting down"),
            reason => tracing::error!(group = %self.identity.group, %reason, "node stops"),
        }
        self.publish_stop();
        // The record keeps a supervisor from starting the node again. If the store has failed and it cannot be
        // written, the next start finds the fault again.
        if let StopReason::Fault(fault) = reason {
            self.output(Output::Write(Box::new(Write {
                protective_stop: Some(fault.to_string()),
                ..Write::default()
            })));
        }
    }

    /// Answers every waiting caller.
    pub fn finish(&mut self, reason: &StopReason) {
        self.stop_for(reason.clone());
        self.pending.fail_all(reason);
        if let Some(held) = self.held.take() {
            held.fail_all(&ProposeError::Stopped {
                reason: reason.clone(),
                outcome: Outcome::NeverApplied,
            });
        }
        if let Some(restoring) = self.restoring.take() {
            restoring.fail(reason);
        }
        self.snapshotting.fail_all(reason);
        // The callers that wait for a verification get the stop reason from their handles.
        self.verifying = None;
        if let Some(tracker) = self.builds.take() {
            tracker.close();
        }
    }

    #[inline]
    fn queues(&mut self) -> &mut Queues {
        self.queues.get_or_insert_default()
    }

    fn output(&mut self, output: Output) {
        self.queues().outputs.push_back(output);
    }

    /// Sends an event to all listeners.
    fn publish(&mut self, event: NodeEvent) {
        self.output(Output::Event(Box::new(event)));
    }

    /// Publishes the facts from which handles answer reads by themselves.
    fn publish_reads(&mut self) {
        let (index, time) = (self.applied, self.pending.time);
        let view = ReadView::of(&self.raft, ReadPoint { index, time });
        // An unnecessary write would invalidate the readers' cache line.
        if self.view.replace(view) != Some(view) {
            self.published.set(&view);
        }
    }

    /// Sets [`Published::leader_heard`].
    fn publish_leader_heard(&mut self, heard: u64) {
        self.shows_delegation = heard == DELEGATED;
        self.published.leader_heard.store(heard, Ordering::Relaxed);
    }

    /// Lets the handles estimate the group's time.
    fn publish_time(&mut self) {
        if let Some(sample) = self.group_clock.observe(self.raft.log_end(), self.now) {
            self.published.set_time_sample(Some(sample));
        }
    }

    /// Drops the estimate of the group's time, because a new state may come from a backup, which
    /// moves that time forward.
    fn forget_time(&mut self) {
        self.group_clock.forget();
        self.published.set_time_sample(None);
    }

    /// Records why the replica must stop. It makes no further step.
    pub(crate) fn stop_for(&mut self, reason: StopReason) {
        self.published.close();
        self.stop.get_or_insert_with(|| Box::new(reason));
    }

    /// Publishes that this node neither leads nor knows a leader, because it no longer hears the group.
    fn publish_stop(&self) {
        self.published.close();
        let before = self.leadership.get();
        let last = Leadership {
            role: RoleName::Follower,
            leader: None,
            reason: LeadershipReason::Stopped,
            ..before
        };
        if last != before {
            self.leadership.replace(last);
        }
    }
}

impl Drop for Replica {
    /// Publishes the stop, because a panic or a shutdown of the runtime skips [`Replica::resign`].
    fn drop(&mut self) {
        self.publish_stop();
        self.leadership.close();
        self.withdraw_feed();
    }
}

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replica")
            .field("raft", &self.raft)
            .finish_non_exhaustive()
    }
}
