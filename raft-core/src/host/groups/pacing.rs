//! Prevents election storms. When a host dies, thousands of groups time out at once, and their
//! elections would overload the others. So elections, creations, transfers and retries queue up for
//! a limited number of permits.
//!
//! A replica's election timeout does not take effect by itself. The host suspends it, and queues
//! the replica. A replica *has its turn* when it leaves its queue. Only a bounded number campaign
//! at once, and those that keep failing share a slow rate. A replica that has failed and reaches no
//! member is in no queue, so it costs nothing until a link changes.

use std::time::Duration;

use super::driver::Driver;
use super::slots::{Delegation, Hosted, Stage};
use super::state::{Groups, Queue};
use crate::consensus::Event;
use crate::host::catalog::INITIAL;
use crate::host::status::{HostEvent, LinkState};
use crate::id::NodeId;
use crate::replica::requests::request::ReplicaKey;
use crate::report::RoleName;
use crate::time::Timestamp;

/// After this many election timeouts without a leader, a replica campaigns at the slow rate.
const FAILURES_MAX: u8 = 3;
/// A member that has not created its replica is asked again to do so (*invited*) after this many
/// election timeouts.
const INVITE_TIMEOUTS: u32 = 10;
/// Rate-limited work may catch up on this much unused time in one burst.
const SLOW_BURST: Duration = Duration::from_millis(10);

impl<D: Driver> Groups<D> {
    /// Suspends an election timeout that is due, until the replica has its turn.
    pub(super) fn hold_election(&mut self, hosted: &mut Hosted<D::Workers>) {
        let due = hosted.replica.raft().election_deadline();
        let Some(due) = due.filter(|due| *due <= self.now) else {
            return;
        };
        // A timeout that is long overdue means that this process was paused. Leave it to the
        // consensus core, which then waits again instead of campaigning (rule 62). Nor is the
        // timeout suspended if a member is a lone node, which relies on hearing the members of its
        // group.
        let has_overslept = self.now.since(due) >= self.settings.config.election_timeout;
        if hosted
            .peer_states
            .iter()
            .any(|peer_state| self.is_lone_node(peer_state.peer))
        {
            // This timeout bypasses the queue, so ask here whether the replica has been removed
            // from its group.
            self.ask_members(hosted);
        } else if !has_overslept {
            hosted.replica.raft_mut().set_election_deadline(None);
        }
    }

    /// Suspends a replica's first election timeout until the host has finished starting, and has
    /// opened its links.
    pub(super) fn delay_first_wait(&mut self, hosted: &mut Hosted<D::Workers>) {
        let raft = hosted.replica.raft_mut();
        if self.opening > 0 {
            hosted.pace.first_wait = raft.election_deadline().map(|due| due.since(self.now));
            raft.set_election_deadline(None);
        }
    }

    pub(super) fn begin_first_wait(&mut self, hosted: &mut Hosted<D::Workers>) {
        let raft = hosted.replica.raft_mut();
        if let Some(wait) = hosted.pace.first_wait.take_if(|_| self.opening == 0)
            && raft.is_election_held()
        {
            raft.set_election_deadline(Some(self.now + wait));
        }
    }

    /// The link with the leader's host went down at `lost_at`. The group's preferred voter
    /// campaigns a heartbeat interval later, when the other hosts have noticed it too. The others
    /// wait as usual, so votes rarely split.
    pub(super) fn campaign_first(&mut self, hosted: &mut Hosted<D::Workers>, lost_at: Timestamp) {
        if self.is_first(hosted) && !self.is_draining {
            let soon = self
                .now
                .max(lost_at + self.settings.config.heartbeat_interval);
            let raft = hosted.replica.raft_mut();
            let sooner = raft.election_deadline().map(|due| due.min(soon));
            raft.set_election_deadline(sooner);
        }
    }

    /// Requests the first election of a group that was created here, as soon as every initial voter
    /// has its replica.
    pub(super) fn campaign_to_bootstrap(&mut self, hosted: &mut Hosted<D::Workers>) {
        if !hosted.pace.leads_bootstrap || hosted.pace.has_campaigned {
            return;
        }
        let raft = hosted.replica.raft();
        let mut voters = (hosted.peer_states.iter())
            .filter(|peer_state| raft.membership_in_force().1.is_voter(peer_state.peer));
        let is_ready = voters.all(|peer_state| {
            peer_state.delegation != Delegation::Absent
                && self.link_state(peer_state.peer) != LinkState::Down
        });
        // Do not restart the election of a candidate, which may be about to win.
        if is_ready && raft.bootstraps() && raft.leadership().role != RoleName::Candidate {
            hosted.pace.has_campaigned = true;
            hosted.replica.push_event(Event::CampaignRequested);
        }
    }

    /// At the end of an event loop iteration: returns the replica's permits for work that is over,
    /// and queues its work that is due.
    pub(super) fn review_pace(&mut self, hosted: &mut Hosted<D::Workers>) {
        let has_absent = hosted
            .peer_states
            .iter()
            .any(|peer_state| peer_state.delegation == Delegation::Absent);
        // Keep the permit while a member is still creating its replica, as after the loss of its
        // disk: most of its catching up is still to come.
        if hosted.pace.round_permit.is_some() && !has_absent && !self.awaits_followers(hosted) {
            (self.pacing.rounds).give_back(hosted.key, &mut hosted.pace.round_permit, self.now);
        }

        let (raft, pace) = (hosted.replica.raft(), &mut hosted.pace);
        let (now, is_held) = (raft.leadership(), raft.is_election_held());
        if pace.leads_bootstrap && now.leader.is_some() && raft.term_and_commit().1 > INITIAL.index
        {
            pace.leads_bootstrap = false;
            self.driver.publish(HostEvent::Created(hosted.group));
        }
        if now.leader.is_some() && !is_held {
            (pace.failures, pace.has_caller) = (0, false);
        }

        let campaigns = matches!(now.role, RoleName::PreCandidate | RoleName::Candidate);
        if !(campaigns || pace.leads_bootstrap || raft.hands_over()) {
            self.pacing
                .campaigns
                .give_back(hosted.key, &mut pace.permit, self.now);
        }

        let is_retried = pace.queued & bit(Queue::Retries) != 0;
        let again = self.now + INVITE_TIMEOUTS * self.settings.config.election_timeout;
        pace.invites_at = (has_absent && !is_retried).then(|| pace.invites_at.unwrap_or(again));
        if pace.invites_at.take_if(|at| *at <= self.now).is_some() {
            self.enqueue(hosted, Queue::Retries);
        }

        if is_held && let Some(queue) = self.election_queue(hosted) {
            self.enqueue(hosted, queue);
        }
    }

    fn election_queue(&self, hosted: &Hosted<D::Workers>) -> Option<Queue> {
        let pace = &hosted.pace;
        let has_lone_peer = || {
            hosted
                .peer_states
                .iter()
                .any(|peer_state| self.is_lone_node(peer_state.peer))
        };

        if pace.first_wait.is_some() {
            None
        } else if pace.has_caller
            || (pace.failures == 0 && self.is_first(hosted))
            || has_lone_peer()
        {
            Some(Queue::Urgent)
        } else if pace.failures < FAILURES_MAX {
            Some(Queue::Elections)
        } else {
            // Retry even if no quorum is reachable, as long as any member is: a replica that is not
            // a voter still has to ask whether it was removed.
            let reaches_any = || {
                hosted
                    .peer_states
                    .iter()
                    .any(|peer_state| self.link_state(peer_state.peer) == LinkState::Up)
            };
            (hosted.replica.raft().reaches_quorum() || reaches_any()).then_some(Queue::Retries)
        }
    }

    pub(super) fn enqueue(&mut self, hosted: &mut Hosted<D::Workers>, queue: Queue) {
        if hosted.pace.queued & bit(queue) == 0 {
            hosted.pace.queued |= bit(queue);
            self.pacing.queue(queue).push_back(hosted.key);
        }
    }

    /// Starts waiting work, about `Settings::slice` items at most. Urgent elections come first, and
    /// the other queues are served round robin.
    pub(super) fn serve_queues(&mut self) {
        self.pacing.campaigns.expire(self.now);
        if self.queues_deadline().is_none_or(|due| self.now < due) {
            return;
        }
        let mut left = self.settings.slice;
        while left > 0 && self.serve(Queue::Urgent) {
            left -= 1;
        }
        while left > 0 {
            let served = OTHER_QUEUES
                .iter()
                .filter(|queue| self.serve(**queue))
                .count();
            left = left.saturating_sub(served);
            if served == 0 {
                break;
            }
        }
    }

    pub(super) fn queues_deadline(&self) -> Option<Timestamp> {
        let queues = OTHER_QUEUES.iter().chain([&Queue::Urgent]);
        let waiting = queues.filter(|queue| self.pacing.waiting(**queue) > 0 && self.opening == 0);
        waiting.map(|queue| self.turn_at(*queue)).min()
    }

    /// The earliest time at which the first replica in `queue` may have its turn.
    fn turn_at(&self, queue: Queue) -> Timestamp {
        let (room, slow) = (self.pacing.campaigns.room_at(), self.pacing.next_slow);
        match queue {
            Queue::Handovers if self.is_slow(queue) => room.max(slow),
            Queue::Urgent | Queue::Elections | Queue::Creations | Queue::Handovers => room,
            Queue::Retries if self.pacing.campaigns.is_throttled() => room.max(slow),
            Queue::Retries => slow,
            Queue::Compactions => Timestamp::ZERO,
        }
    }

    /// Whether the work in `queue` is limited to `retries_per_second`.
    fn is_slow(&self, queue: Queue) -> bool {
        queue == Queue::Retries || (queue == Queue::Handovers && !self.is_draining)
    }

    /// Gives the first replica in `queue` its turn, if the limits allow. Returns whether it did.
    fn serve(&mut self, queue: Queue) -> bool {
        let may = self.turn_at(queue) <= self.now;
        let Some(key) = may.then(|| self.pacing.queue(queue).pop_front()).flatten() else {
            return false;
        };
        if self.pacing.waiting(queue) == 0 {
            self.pacing.queue(queue).shrink_to(16);
        }
        let has_worked = match queue {
            Queue::Creations => self.begin_creation(key),
            _ => self.visit(key, |groups, hosted| groups.take_turn(hosted, queue)) == Some(true),
        };
        if has_worked && self.is_slow(queue) {
            let pause = Duration::from_secs(1) / self.settings.limits.retries_per_second;
            self.pacing.next_slow = self.pacing.next_slow.max(self.now.before(SLOW_BURST)) + pause;
        }
        true
    }

    fn begin_creation(&mut self, key: ReplicaKey) -> bool {
        let slot = self.slots.get_mut(key);
        let Some(slot) = slot.filter(|slot| matches!(slot.stage, Stage::Queued)) else {
            return false;
        };
        self.pacing.campaigns.take(key, &mut slot.permit, self.now);
        self.start(key);
        true
    }

    /// Does the work for which a replica has waited in `queue`. Returns whether it was still
    /// needed.
    fn take_turn(&mut self, hosted: &mut Hosted<D::Workers>, queue: Queue) -> bool {
        hosted.pace.queued &= !bit(queue);
        let has_worked = match queue {
            Queue::Retries => self.invite_again(hosted) | self.time_out(hosted),
            Queue::Compactions => {
                if hosted.counted.log_bytes > self.space.share_bytes {
                    hosted.replica.raft_mut().compact();
                }
                return true;
            }
            Queue::Handovers => self.hand_over(hosted),
            Queue::Urgent | Queue::Elections | Queue::Creations => self.time_out(hosted),
        };
        // Retries usually fail, and would keep permits from other work. So they need one only under
        // overload, when even their rate may be too much.
        let is_counted = queue != Queue::Retries || self.pacing.campaigns.is_throttled();
        // An election that cannot reach a quorum sends next to nothing, so it needs no permit.
        if has_worked && is_counted && hosted.replica.raft().reaches_quorum() {
            (self.pacing.campaigns).take(hosted.key, &mut hosted.pace.permit, self.now);
        }
        has_worked
    }

    fn invite_again(&mut self, hosted: &mut Hosted<D::Workers>) -> bool {
        let absent = hosted
            .peer_states
            .iter()
            .filter(|peer_state| peer_state.delegation == Delegation::Absent);
        let absent: Vec<NodeId> = absent.map(|peer_state| peer_state.peer).collect();
        absent.iter().for_each(|peer| self.invite(hosted, *peer));
        !absent.is_empty()
    }

    /// Lets a suspended election timeout take effect. Returns false if there is none.
    fn time_out(&mut self, hosted: &mut Hosted<D::Workers>) -> bool {
        if !hosted.replica.raft().is_election_held() {
            return false;
        }
        let failures = hosted.pace.failures;
        (hosted.pace.failures, hosted.pace.has_caller) = (failures.saturating_add(1), false);
        self.counters.election_timeouts += 1;
        if failures > 0 || hosted.replica.raft().is_removed() {
            self.ask_members(hosted);
        }
        hosted
            .replica
            .raft_mut()
            .set_election_deadline(Some(self.now));
        hosted.replica.push_event(Event::TimePassed);
        true
    }
}

const OTHER_QUEUES: [Queue; 5] = [
    Queue::Elections,
    Queue::Creations,
    Queue::Handovers,
    Queue::Retries,
    Queue::Compactions,
];

fn bit(queue: Queue) -> u8 {
    1 << queue as u8
}
