//! One *turn* (iteration) of the event loop: give each replica its input, let it *settle* (do all
//! its work that needs no thread), and collect the results. All input reaches a replica through
//! [`Groups::visit`], which also keeps a panic from stopping the other groups.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::driver::Driver;
use super::slots::Hosted;
use super::state::Groups;
use crate::consensus::{Event, Reader};
use crate::host::status::HostEvent;
use crate::host::work::LogJob;
use crate::node::{NodeEvent, StopReason};
use crate::replica::api::error::panic_message;
use crate::replica::output::Output;
use crate::replica::requests::request::ReplicaKey;
use crate::time::{Timestamp, earliest};

impl<D: Driver> Groups<D> {
    /// Sets the time of the following inputs.
    pub fn set_time(&mut self, now: Timestamp) {
        self.now = self.now.max(now);
    }

    /// Call this between two inputs. Once enough replicas have had input, it ends their turn early,
    /// while their data is still in the CPU cache. The cache has no room for the replicas of a
    /// whole turn.
    #[inline]
    pub fn finish_some(&mut self) {
        if self.touched.len() >= self.settings.finished_together {
            self.drain_touched(Self::finish_early);
        }
    }

    fn finish_early(&mut self, key: ReplicaKey) {
        // The linear search is cheap, because the key is nearly always the first one.
        if let Some(position) = self.unsettled.iter().position(|other| *other == key) {
            self.unsettled.remove(position);
        }

        // Postpone a replica whose timeout is due: a later input of this turn may be the message
        // that it is waiting for.
        let due = self.slots.get(key).and_then(|slot| slot.hosted()?.due);
        if due.is_some_and(|due| due <= self.now) {
            return self.postponed.push(key);
        }

        self.settle_one(key);
        self.end_turn_of(key);
    }

    /// Does the timed and queued work that is due, at most `Settings::slice` items of each kind.
    /// Call it once in each turn, after the inputs.
    pub fn wake(&mut self) {
        self.counters.wake_ups += 1;
        if self.lone.is_none() {
            self.wake_agenda();
            self.wake_links();
            self.watch_disk();
            self.watch_space();
            self.wake_copies();
        } else if self.disk.is_full {
            self.watch_space();
        }
        self.continue_sweep();
        for _ in 0..self.settings.slice {
            let Some(&(_, key)) = self.deadlines.first().filter(|(at, _)| *at <= self.now) else {
                break;
            };
            self.deadlines.pop_first();
            self.visit(key, |_, hosted| hosted.due = None);
        }
        self.wake_comparisons();
        if self.lone.is_none() {
            self.serve_queues();
            self.continue_catch_ups();
        }
    }

    /// Lets each replica that has had input do everything that needs no thread. All its proposals
    /// of a turn become one write.
    pub fn settle(&mut self) {
        while let Some(key) = self.postponed.pop() {
            self.unsettled.push_front(key);
            self.touched.push(key);
        }

        while let Some(key) = self.unsettled.pop_front() {
            self.settle_one(key);
        }
    }

    fn settle_one(&mut self, key: ReplicaKey) {
        let end = |groups: &mut Self, hosted: &mut Hosted<D::Workers>| {
            hosted.is_unsettled = false;
            groups.resign_if_stopped(hosted);
        };
        let settled = self.enter(key, |groups, hosted| {
            groups.settle_replica(hosted);
            end(groups, hosted);
        });
        if settled.is_none() {
            // The replica has panicked before `end` ran, so run that now to announce its stop.
            self.enter(key, end);
        }
    }

    /// Ends the turn of each replica that has had input, and sends the heartbeats and notices that
    /// are due to other hosts.
    pub fn end_turn(&mut self) {
        self.drain_touched(Self::end_turn_of);

        if self.lone.is_none() {
            self.send_heartbeats();
            self.log_summary();
            self.leave_if_drained();
        }
    }

    /// Empties `touched`, and calls `each` for every replica in it. Replicas that `each` touches
    /// are in the list again afterwards.
    fn drain_touched(&mut self, each: impl Fn(&mut Self, ReplicaKey)) {
        let mut touched = std::mem::take(&mut self.touched);
        for key in touched.drain(..) {
            each(self, key);
        }

        if self.touched.is_empty() {
            self.touched = touched;
        }
    }

    fn end_turn_of(&mut self, key: ReplicaKey) {
        let has_resigned = self.enter(key, |groups, hosted| {
            hosted.is_touched = false;
            if !hosted.has_resigned {
                groups.end_replica_turn(hosted);
            }
            hosted.has_resigned
        });
        match has_resigned {
            Some(true) => self.close(key),
            Some(false) => {}
            // The replica may have panicked. A visit puts it on the lists again, so that it is
            // stopped and closed.
            None => drop(self.visit(key, |_, _| ())),
        }
    }

    /// The time of the next turn, unless input comes earlier. It may have passed already.
    pub fn deadline(&self) -> Option<Timestamp> {
        if !self.unsettled.is_empty() {
            return Some(Timestamp::ZERO);
        }

        let replicas = self.deadlines.first().map(|(at, _)| *at);
        let replicas = earliest([replicas, self.comparisons_deadline()]);
        let sweep = self.sweep_deadline();
        if self.lone.is_some() {
            let due = sweep.or(replicas);
            return match self.disk.is_full {
                true => due.into_iter().chain(self.space_deadline()).min(),
                false => due,
            };
        }

        let deadlines = [
            replicas,
            sweep,
            self.agenda_deadline(),
            self.links_deadline(),
            self.queues_deadline(),
            self.next_catch_up().map(|_| Timestamp::ZERO),
            self.stall_deadline(),
            self.space_deadline(),
            self.summary_deadline(),
            self.copies.deadline(),
            self.leaves_at,
        ];
        earliest(deadlines)
    }

    /// Gives a running replica one input, and carries out all that follows from it. `None` if it
    /// does not run, or panics.
    #[inline]
    pub(super) fn visit<T>(
        &mut self,
        key: ReplicaKey,
        input: impl FnOnce(&mut Self, &mut Hosted<D::Workers>) -> T,
    ) -> Option<T> {
        self.enter(key, |groups, hosted| {
            groups.touch(hosted);
            if hosted.host_change != groups.host_change {
                groups.tell_host_changes(hosted);
                groups.advance(hosted);
            }
            input(groups, hosted)
        })
    }

    /// Puts the replica on the lists of those that must settle, and whose turn must be ended.
    pub(super) fn touch(&mut self, hosted: &mut Hosted<D::Workers>) {
        if !std::mem::replace(&mut hosted.is_unsettled, true) {
            self.unsettled.push_back(hosted.key);
        }
        if !std::mem::replace(&mut hosted.is_touched, true) {
            self.touched.push(hosted.key);
        }
    }

    /// Runs `work` on a running replica, without the bookkeeping of `visit`. A panic stops only
    /// that replica. `None` if it does not run, or panics.
    #[inline]
    pub(super) fn enter<T>(
        &mut self,
        key: ReplicaKey,
        work: impl FnOnce(&mut Self, &mut Hosted<D::Workers>) -> T,
    ) -> Option<T> {
        let mut hosted = self.slots.take(key)?;
        hosted.replica.begin_input(self.now, &mut self.queues);
        hosted.replica.raft_mut().note_fsync(self.disk.fsynced);
        // `AssertUnwindSafe` holds, because a replica that has panicked is stopped.
        let done = catch_unwind(AssertUnwindSafe(|| {
            let result = work(self, &mut hosted);
            self.advance(&mut hosted);
            result
        }));
        hosted.replica.end_input(&mut self.queues);
        if let Err(panic) = &done {
            self.effects.drain().for_each(drop);
            hosted.replica.stop_for(StopReason::Panicked {
                place: "event loop",
                message: panic_message(panic.as_ref()),
            });
        }
        self.slots.put_back(hosted);
        done.ok()
    }

    /// Feeds the replica's pending events to the consensus core, and performs the outputs.
    #[inline]
    pub(super) fn advance(&mut self, hosted: &mut Hosted<D::Workers>) {
        if hosted.replica.has_work() {
            self.step_and_perform(hosted);
        }
    }

    fn step_and_perform(&mut self, hosted: &mut Hosted<D::Workers>) {
        loop {
            let event = hosted.replica.next_event();
            while let Some(output) = hosted.replica.next_output() {
                self.perform(hosted, output);
            }
            let Some(event) = event else { return };
            let (workers, replica) = (&mut hosted.workers, &mut hosted.replica);
            self.driver.step(workers, replica, event, &mut self.effects);
            for effect in self.effects.drain() {
                replica.execute(effect);
            }
        }
    }

    fn perform(&mut self, hosted: &mut Hosted<D::Workers>, output: Output) {
        match output {
            Output::Write(write) => {
                self.counters.writes += 1;
                return self.driver.log(LogJob::Write(hosted.key, write));
            }
            // On a lone node, `throttle` holds nothing back, because there are no neighbors.
            Output::SendSnapshot(ref delivery) => {
                return self.throttle(hosted, delivery.to.id, output);
            }
            Output::SendState(ref state) => {
                return self.throttle(hosted, state.delivery.to.id, output);
            }
            Output::Send(_) if self.lone.is_some() => self.counters.messages_sent += 1,
            _ if self.lone.is_some() => {}
            Output::Send(message) => return self.send(hosted, message),
            Output::Members(_) => return hosted.has_new_members = true,
            // A host ignores this, because the heartbeats between hosts open the connections.
            Output::Connect(_) => return,
            Output::Fetch(ref fetch) => {
                if let Reader::Peer(to) = fetch.reader {
                    return self.throttle(hosted, to, output);
                }
            }
            Output::Event(ref event) => match **event {
                NodeEvent::LeadershipChanged(leadership) => {
                    let group = hosted.group;
                    (self.driver).publish(HostEvent::LeadershipChanged { group, leadership });
                }
                NodeEvent::Removed { .. } => self.ask_members(hosted),
                NodeEvent::Healed(ref healed) => {
                    let (group, healed) = (hosted.group, healed.clone());
                    self.driver.publish(HostEvent::Healed { group, healed });
                }
                NodeEvent::FaultyDigest => {
                    self.driver.publish(HostEvent::FaultyDigest(hosted.group));
                }
                _ => {}
            },
            _ => {}
        }

        (self.driver).perform(&mut hosted.workers, &hosted.replica, output);
    }

    fn settle_replica(&mut self, hosted: &mut Hosted<D::Workers>) {
        if self.lone.is_none() {
            self.share_unapplied(hosted);
            self.tell_overload(hosted);
            self.tell_broken_connections(hosted);
            self.hold_election(hosted);
            self.campaign_to_bootstrap(hosted);
        }

        if !std::mem::replace(&mut hosted.has_begun, true) {
            // A replica that has just started may have work before any input arrives.
            hosted.replica.push_event(Event::TimePassed);
        }
        hosted.replica.flush();
        self.advance(hosted);

        if self.lone.is_none() && hosted.replica.raft().is_heartbeat_due() {
            self.relay_commit(hosted);
        }
        if hosted.replica.snapshot_failure().is_some() {
            // The retry of a failed snapshot may wait for disk space, and an idle replica would not
            // otherwise learn that there is some.
            hosted.replica.note_free_bytes(self.driver.free_bytes());
        }
        hosted.replica.wake();
        self.advance(hosted);

        while hosted.replica.stop_reason().is_none() {
            if !hosted.replica.settle() {
                let Some((completion, now)) = self.driver.work(&mut hosted.workers) else {
                    break;
                };
                self.set_time(now);
                hosted.replica.set_time(self.now);
                self.complete(hosted, completion);
            }
            self.advance(hosted);
        }

        if self.lone.is_none() {
            self.count_unapplied(hosted);
        }
    }

    /// If the replica has decided to stop, publishes that once. The record of a fault, if there is
    /// one, goes to the log now, and the callers learn of the stop at the end of the turn.
    pub(super) fn resign_if_stopped(&mut self, hosted: &mut Hosted<D::Workers>) {
        if !hosted.has_resigned
            && let Some(reason) = hosted.replica.stop_reason().cloned()
        {
            hosted.has_resigned = true;
            hosted.replica.resign(&reason);
        }
    }

    fn end_replica_turn(&mut self, hosted: &mut Hosted<D::Workers>) {
        hosted.replica.counters.wake_ups += 1;
        if self.lone.is_none() {
            self.review_ties(hosted);
            self.review_pace(hosted);
            self.review_handover(hosted);
            self.review_identity(hosted);
            self.review_quorum_checks(hosted);
            self.review_removal(hosted);
            self.review_destruction(hosted);
            self.count(hosted);
        } else if hosted.founding.is_none() {
            self.review_identity(hosted);
        }

        self.review_comparison(hosted);
        hosted.replica.end_turn();
        self.advance(hosted);
        // Count again, because proposals that the replica was holding back may have expired just
        // now.
        if self.lone.is_none() {
            self.count_unapplied(hosted);
        }
        if let Some(lineage) = hosted.replica.take_lineage() {
            self.driver.set_lineage(&mut hosted.workers, lineage);
        }
        self.driver.end_turn(&mut hosted.workers, &hosted.replica);

        // Wake the replica when its state machine would begin to count as slow. A slow machine
        // produces no input that would update the health verdict.
        let slow_at = hosted
            .replica
            .raft()
            .machine_is_slow_at()
            .filter(|_| self.lone.is_none());
        let due = [hosted.replica.deadline(), hosted.pace.invites_at, slow_at];
        self.set_deadline(hosted, earliest(due));

        let is_idle = earliest(due) == hosted.replica.verification_scheduled();
        if self.lone.is_none() && is_idle {
            hosted.replica.shrink();
        }
    }

    pub(super) fn set_deadline(&mut self, hosted: &mut Hosted<D::Workers>, due: Option<Timestamp>) {
        // Keep a distant deadline if the new one is later. A follower's deadline moves with every
        // message, and one that is too early costs only a visit, and is rarely reached.
        let far = self.now + self.settings.config.election_timeout / 2;
        if hosted.due > Some(far) && hosted.due <= due {
            return;
        }
        let former = std::mem::replace(&mut hosted.due, due);
        if former != due {
            if let Some(at) = former {
                self.deadlines.remove(&(at, hosted.key));
            }
            self.deadlines.extend(due.map(|at| (at, hosted.key)));
        }
    }
}
