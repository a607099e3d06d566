//! Runs the core of one node as the real node does: executes its effects, and reports their results.

use std::time::Duration;

use raft_core::consensus::{Effect, Event, Raft, RoleName};
use raft_core::entry::Entries;
use raft_core::id::{LogIndex, NodeId};
use raft_core::internal::Job;
use raft_core::message::{Body, Message};
use raft_core::node::StartError;
use raft_core::state_machine::StateMachine;
use raft_core::time::Timestamp;

use super::{Cluster, Failure, Happening, Occasion, Own, Rigor, Work};
use crate::check::{Broken, Held, Stepped, Watched};
use crate::node::SimNode;
use crate::node::calls::Calls;
use crate::node::damage::Damaged;
use crate::node::own_machine::OwnMachine;
use crate::report::coverage::Situation;
use crate::report::trace::Mark;

impl Cluster {
    pub(crate) fn start(&mut self, id: NodeId) -> Held {
        let seed = self.chance.number();
        if !self.look_at_disk(id)? {
            return Ok(());
        }
        self.announce(Occasion::Starting(id))?;
        let has_directory = self.directories().is_some();
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        node.has_directory = has_directory;
        node.config = self.plan.config_of(id, node.process);
        let machine = match &mut self.subject {
            Some(subject) => subject.machine(id)?,
            None => {
                let own = OwnMachine::new(node.command_version);
                Box::new(node.own_machine.insert(own).clone())
            }
        };
        self.start_with(id, machine, seed)
    }

    /// Starts a process of the node with this state machine. `seed` is that of its core.
    pub(crate) fn start_with(
        &mut self,
        id: NodeId,
        machine: Box<dyn StateMachine>,
        seed: u64,
    ) -> Held {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        let (restored, situations) = match node.start(machine, seed, now) {
            Ok(started) => started,
            Err(error) => return self.cannot_start(id, &error),
        };
        node.look_at_machine();
        self.watched.insert(id, Watched::new(node, now));
        self.checks.started(node)?;
        if let Some(subject) = &mut self.subject {
            subject.restored(id, restored);
        }
        self.begin_process(id, situations)
    }

    /// Checks the disk of a node that is about to start. Returns false if the node must not start.
    fn look_at_disk(&mut self, id: NodeId) -> Result<bool, Broken> {
        let Some(Err(wrong)) = self.nodes.get_mut(&id).map(|node| node.disk.look(id)) else {
            return Ok(true);
        };
        self.fail(id, Failure::WrongDisk(&wrong), no_start(id, &wrong.0))?;
        Ok(false)
    }

    fn cannot_start(&mut self, id: NodeId, error: &StartError) -> Held {
        let (text, node) = (error.to_string(), self.nodes.get(&id));
        let violation = no_start(id, &text);
        match error {
            _ if error.is_damage() && node.is_some_and(SimNode::may_be_corrupt) => {
                self.fail(id, Failure::CorruptAtStart(&Damaged(text)), violation)
            }
            StartError::Restore { reason, .. } => {
                self.fail(id, Failure::Stopped(reason), violation)
            }
            _ => Err(violation),
        }
    }

    /// A running node has read corrupt data.
    pub(super) fn stop_for_damage(&mut self, id: NodeId, damaged: &Damaged) -> Held {
        let violation = Broken {
            property: "what was stored can be read",
            detail: format!("node {id}: {}", damaged.0),
        };
        self.fail(id, Failure::CorruptWhileRunning(damaged), violation)
    }

    /// The node has started.
    fn begin_process(&mut self, id: NodeId, situations: Vec<Situation>) -> Held {
        self.mark(id, "starts");
        for situation in situations {
            self.meet(situation);
        }
        self.observe_base(id);
        self.announce(Occasion::Started(id))?;
        self.observe_return(id);
        self.wake_when_due(id);
        if self.plan.nodes == 1 {
            // A group of a single node needs an explicit request to be founded.
            self.step(id, Event::CampaignRequested)?;
        }
        Ok(())
    }

    pub(crate) fn crash(&mut self, id: NodeId) {
        if self.raft(id).is_some() {
            self.count("crashes");
            self.go_down(id, "crashes");
        }
    }

    /// A node stops by itself, and answers all callers first.
    pub(crate) fn stop(&mut self, id: NodeId, how: &'static str) -> Held {
        self.stop_calls(id)?;
        self.go_down(id, how);
        Ok(())
    }

    /// A process ends. Its unsynced data may be lost.
    pub(crate) fn go_down(&mut self, id: NodeId, how: &'static str) {
        if let Some(directories) = self.directories() {
            directories.crash(id);
        }
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        let Some(raft) = node.stop() else {
            return;
        };
        let lost = node.disk.crash(&mut self.chance);
        node.syncing_since = None;
        self.network.lanes.close(id);
        self.sent_once.is_down(id);
        node.tail_lost_at = lost.had_replaced_tail.then_some(self.now);
        let is_torn = node.parts.may_tear();
        node.parts.crash(&mut self.streams.chance);
        let was_paused = node.paused_until > self.now;
        let was_restoring = node.restores > 0;
        node.calls = Calls::new(&node.config, LogIndex::ZERO);
        node.paused_until = Timestamp::ZERO;
        self.release_held(id);
        // A closed connection is a hint, which not every crash gives.
        if self.chance.coin() {
            let others = self
                .nodes
                .iter()
                .map(|(other, node)| (*other, node.process));
            for (other, process) in others.collect::<Vec<_>>() {
                let after = self.latency();
                self.schedule(after, Happening::Own(other, process, Own::PeerLost(id)));
            }
        }
        self.observe_crash(&raft.status_brief(), lost);
        if is_torn {
            self.meet(Situation::StreamTorn);
        }
        if was_paused {
            self.meet(Situation::CrashedWhilePaused);
        }
        if was_restoring {
            self.meet(Situation::CrashedWhileRestoring);
        }
        self.tell(Some(id), Mark::Down, || how.to_owned());
        self.abandon(id);
    }

    /// Makes one step of one node, and executes its immediate effects.
    pub(crate) fn step(&mut self, id: NodeId, event: Event) -> Held {
        let now = self.now;
        self.tell(Some(id), Mark::Event, || brief(&event));
        let Some(before) = self.raft(id).map(Raft::status_brief) else {
            return Ok(());
        };
        if let Event::Received(message) = &event {
            self.sent_once.arrives(message);
        }
        let seen = self.observe_event(&before, &event);
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        let watched = self.watched.entry(id).or_default();
        let Some(stepped) = Stepped::new(node, watched, now, event) else {
            return Ok(());
        };
        self.report.steps += 1;
        self.judge(id, &stepped)?;
        let Stepped {
            moment,
            after,
            effects,
        } = stepped;
        self.sent_once
            .meets_members(id, &moment.membership, &effects);
        self.observe_step(id, seen, (&before, &after), &effects);
        for effect in effects {
            self.tell_callers(id, &effect);
            self.execute(id, effect)?;
        }
        self.wake_when_due(id);
        self.hear_answers(id)
    }

    fn execute(&mut self, id: NodeId, effect: Effect) -> Held {
        let process = self.nodes.get(&id).map_or(0, |node| node.process);
        self.tell(Some(id), Mark::Effect, || format!("{effect:?}"));
        if let Some(scheduler) = &self.scheduler {
            scheduler.executes(id, &effect);
        }
        match effect {
            Effect::Persist(write) => self.persist(id, process, write),
            Effect::Send(message) => self.send(&message),
            Effect::SendSnapshot { to, term, reaches } => {
                self.send_snapshot((id, process), to, term, reaches)
            }
            Effect::Fetch {
                reader,
                range,
                bytes_max,
            } => {
                let (before, after) = self.slow_fetch();
                let fetch = Own::Fetch(reader, range, bytes_max, after);
                self.schedule(before, Happening::Own(id, process, fetch));
                Ok(())
            }
            Effect::Apply(entries) => {
                self.apply(id, entries);
                Ok(())
            }
            Effect::Restore(meta) => {
                self.restore(id, meta);
                Ok(())
            }
            Effect::TakeSnapshot => {
                self.core_asks_for_snapshot(id);
                Ok(())
            }
            // These effects need only an answer.
            Effect::Accepted { .. }
            | Effect::Refused { .. }
            | Effect::ReadReady { .. }
            | Effect::ReadFailed { .. }
            | Effect::ForwardAnswered { .. }
            | Effect::ForwardResponded { .. }
            | Effect::TakenFrom { .. } => Ok(()),
            told @ (Effect::Connect(_)
            | Effect::MemberMoved { .. }
            | Effect::Forwarded { .. }
            | Effect::ForwardLost { .. }
            | Effect::LeadershipLost { .. }
            | Effect::StatusChanged(_)
            | Effect::MembershipChanged { .. }
            | Effect::ChangeAnswered(_)
            | Effect::MembershipSettled { .. }
            | Effect::Removed { .. }
            | Effect::Leaderless { .. }
            | Effect::IncarnationSuperseded { .. }
            | Effect::Rebuilding { .. }
            | Effect::Obstructed(_)
            | Effect::TransferEnded(_)) => self.hear(id, &told),
            // The remaining effects report repairs and failures, and are only checked.
            _ if self.rigor < Rigor::Run => Ok(()),
            Effect::Rebuilt => self.on_repaired(id),
            Effect::LossFound { acknowledged, .. } => self.on_loss(id, acknowledged),
            Effect::PeerLostEntries {
                node, acknowledged, ..
            } => self.on_loss(node, acknowledged),
            Effect::Dropped(invalid_message) => self.on_invalid_message(id, &invalid_message),
            Effect::Halt(fault) => Err(Broken {
                property: "no fault among correct disks",
                detail: format!("node {id}: {fault}"),
            }),
        }
    }

    fn apply(&mut self, id: NodeId, entries: Entries) {
        let mut jobs = Vec::new();
        Job::apply(entries, |job| jobs.push(job));
        self.give_to_machine(id, jobs);
    }

    /// The delays before and after reading from the disk. One of them may be long.
    fn slow_fetch(&mut self) -> (Duration, Duration) {
        let slow = self.time_of(Work::Fetch, Duration::ZERO);
        let usual = self.latency();
        match self.plan.seed.is_multiple_of(2) {
            true => (usual, slow),
            false => (usual + slow, Duration::ZERO),
        }
    }

    /// Counts the reports of a node, and announces them to the faults.
    fn hear(&mut self, id: NodeId, told: &Effect) -> Held {
        self.hear_of_places(id, told);
        match told {
            Effect::Forwarded { .. } => self.count("writes forwarded"),
            Effect::ForwardLost { .. } => self.count("forwards lost"),
            Effect::LeadershipLost { .. } => self.count("leaders deposed"),
            Effect::StatusChanged(leadership) => {
                self.tell(Some(id), Mark::Role, || {
                    format!("{} of {}", leadership.role.as_str(), leadership.term)
                });
                if leadership.role == RoleName::Leader {
                    self.announce(Occasion::Promised(id))?;
                }
            }
            Effect::MembershipChanged { membership, .. } if membership.is_joint() => {
                self.count("joint memberships");
            }
            Effect::ChangeAnswered(Ok(_)) => self.count("changes begun"),
            Effect::ChangeAnswered(Err(_)) => self.count("changes refused"),
            Effect::MembershipSettled { .. } => self.count("changes settled"),
            Effect::IncarnationSuperseded { .. } => self.count("wiped nodes that abstain"),
            Effect::Removed { .. } => self.count("removed nodes that learn it"),
            Effect::Obstructed(obstacle) => self.count(obstacle.name()),
            Effect::TransferEnded(outcome) => {
                self.count(if outcome.is_ok() {
                    "transfers"
                } else {
                    "transfers failed"
                });
            }
            _ => {} // All other effects are executed, not reported.
        }
        self.announce(Occasion::Reported(id, told))
    }

    fn send(&mut self, message: &Message) -> Held {
        let Some(sender) = self.nodes.get(&message.from) else {
            return Ok(());
        };
        self.checks.leaves(message, sender.disk.durable())?;
        let (from, to) = (message.from, message.to);
        let is_vote = matches!(message.body, Body::VoteReply { granted: true });
        let has_lanes = self.plan.bandwidth.entries.is_some();
        if has_lanes {
            self.sent_once.leaves(message)?;
        }
        let mut delays = self.network.delays(&self.plan, from, to);
        if !delays.is_empty() && self.is_prevented(Work::Send(message))? {
            delays.clear();
        }
        self.lose_unless_found((from, to), &mut delays);
        if delays.is_empty() {
            self.sent_once.is_disturbed(from, to);
            self.draw(message, None);
        }
        let late = self.time_of(Work::Send(message), Duration::ZERO);
        for delay in delays {
            let (lanes, bandwidth) = (&mut self.network.lanes, &self.plan.bandwidth);
            let delay = lanes.travel(bandwidth, message, self.now, delay) + late;
            self.network.note_order(from, to, self.now + delay);
            self.draw(message, Some(delay));
            self.schedule(delay, Happening::Deliver(message.clone()));
        }
        self.announce(Occasion::Sent(message))?;
        if is_vote {
            self.announce(Occasion::Promised(from))?;
        }
        Ok(())
    }

    /// Delivers one more copy of a message after `delay`, whatever the network does.
    pub(crate) fn repeat(&mut self, message: &Message, delay: Duration) {
        self.sent_once.is_disturbed(message.from, message.to);
        self.draw(message, Some(delay));
        self.schedule(delay, Happening::Deliver(message.clone()));
    }

    pub(crate) fn wake_when_due(&mut self, id: NodeId) {
        let has_timers = self.scheduler.is_none();
        let Some(node) = self.nodes.get_mut(&id).filter(|_| has_timers) else {
            return;
        };
        let Some(deadline) = node.raft.as_ref().and_then(Raft::deadline) else {
            return;
        };
        let at = node.clock.world(deadline);
        if node
            .woken_at
            .is_some_and(|planned| planned <= at && planned > self.now)
        {
            return; // An earlier wake-up checks this again.
        }
        node.woken_at = Some(at);
        let process = node.process;
        self.schedule_at(at, Happening::Own(id, process, Own::Wake));
    }

    pub(crate) fn latency(&mut self) -> Duration {
        self.network.delay(&self.plan)
    }
}

fn no_start(id: NodeId, reason: &str) -> Broken {
    Broken {
        property: "recovery",
        detail: format!("node {id} cannot start: {reason}"),
    }
}

fn brief(event: &Event) -> String {
    match event {
        Event::Received(Message {
            from, term, body, ..
        }) => {
            format!("from {from} in term {term}: {body:?}")
        }
        other => format!("{other:?}"),
    }
}
