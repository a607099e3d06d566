//! Drives the replica of a node as the event loop does, checks each step of its core, and performs its outputs.

use std::iter;
use std::time::Duration;

use raft_core::consensus::{Effect, Event, Raft, RoleName};
use raft_core::id::NodeId;
use raft_core::internal::{Completion, Output, Replica};
use raft_core::message::{Body, Message};
use raft_core::transport::Inbound;

use super::{Cluster, Happening, Occasion, Own, Rigor, Work};
use crate::check::{Broken, CheckResult, Stepped, broken};
use crate::report::trace::Mark;

/// The result of a step, in the order of its effects.
enum Consequence {
    Effect(Effect),
    Output(Output),
}

impl Cluster {
    /// Gives the replica of a node one input, and carries out all that follows from it. Does nothing if the node is down.
    pub(crate) fn turn(&mut self, id: NodeId, input: impl FnOnce(&mut Replica)) -> CheckResult {
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        let (local, process) = (node.local(self.now), node.process);
        let Some(replica) = &mut node.replica else {
            return Ok(());
        };
        replica.set_time(local);
        input(replica);
        self.advance(id, process)
    }

    pub(crate) fn receive(&mut self, id: NodeId, inbound: Inbound) -> CheckResult {
        self.turn(id, |replica| replica.receive(inbound))
    }

    pub(crate) fn complete(&mut self, id: NodeId, completion: Completion) -> CheckResult {
        self.turn(id, |replica| replica.complete(completion))
    }

    /// Gives the core of a node an event that its replica has not chosen.
    pub(crate) fn step(&mut self, id: NodeId, event: Event) -> CheckResult {
        self.turn(id, |replica| replica.push_event(event))
    }

    pub(crate) fn set_disk_full(&mut self, id: NodeId, is_full: bool) -> CheckResult {
        self.complete(id, Completion::DiskSpaceChanged { is_full, free: 0 })
    }

    /// The timer of a node has fired.
    pub(super) fn wake(&mut self, id: NodeId) -> CheckResult {
        self.turn(id, Replica::wake)?;
        let Some(node) = self.nodes.get(&id) else {
            return Ok(());
        };
        let local = node.local(self.now);
        let due = node.replica.as_ref().and_then(Replica::callers_deadline);
        if let Some(late) = due.filter(|due| *due <= local) {
            let detail = format!("a caller waits at node {id} until {late}, and it is {local}");
            return broken("a deadline is kept", detail);
        }
        Ok(())
    }

    fn replica_mut(&mut self, id: NodeId) -> Option<&mut Replica> {
        self.nodes.get_mut(&id)?.replica.as_mut()
    }

    fn advance(&mut self, id: NodeId, process: u64) -> CheckResult {
        let mut has_stepped = false;
        while let Some(replica) = self.replica_mut(id) {
            let event = replica.next_event();
            if event.is_none() && replica.settle() {
                continue;
            }
            let outputs: Vec<Output> = iter::from_fn(|| replica.next_output()).collect();
            if event.is_none() {
                replica.end_turn();
            } else if has_stepped {
                self.hear_answers(id)?;
            }
            for output in outputs {
                self.perform_output(id, process, output)?;
            }
            let Some(event) = event else { break };
            self.check_step(id, process, event)?;
            has_stepped = true;
        }
        self.wake_when_due(id);
        self.hear_answers(id)
    }

    /// Makes one step, checks it, and executes its effects.
    fn check_step(&mut self, id: NodeId, process: u64, event: Event) -> CheckResult {
        let now = self.now;
        self.tell(Some(id), Mark::Event, || brief(&event));
        let Some(before) = self.raft(id).map(Raft::status_brief) else {
            return Ok(());
        };
        if let Event::Received(message) = &event {
            self.sent_once.arrives(message);
        }
        self.count_moves(id, &event);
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
        let is_shown = self.story.is_some() || self.scheduler.is_some();
        let Some(replica) = self.replica_mut(id) else {
            return Ok(());
        };
        // Collected first, so that the messages of a step leave even if the node crashes over its write.
        let mut consequences = Vec::with_capacity(effects.len());
        for effect in effects {
            if is_shown || is_report(&effect) {
                consequences.push(Consequence::Effect(effect.clone()));
            }
            replica.execute(effect);
            consequences.extend(iter::from_fn(|| replica.next_output()).map(Consequence::Output));
        }
        consequences.into_iter().try_for_each(|one| match one {
            Consequence::Effect(effect) => self.note_effect(id, &effect),
            Consequence::Output(output) => self.perform_output(id, process, output),
        })
    }

    fn note_effect(&mut self, id: NodeId, effect: &Effect) -> CheckResult {
        self.tell(Some(id), Mark::Effect, || format!("{effect:?}"));
        if let Some(scheduler) = &self.scheduler {
            scheduler.executes(id, effect);
        }
        match effect {
            _ if !is_report(effect) => Ok(()),
            // A scenario has no faults to tell, and shows repairs and failures itself.
            _ if self.rigor < Rigor::Run => Ok(()),
            Effect::Rebuilt => self.on_repaired(id),
            Effect::LossFound { acknowledged, .. } => self.on_loss(id, *acknowledged),
            Effect::PeerLostEntries {
                node, acknowledged, ..
            } => self.on_loss(*node, *acknowledged),
            Effect::Dropped(invalid_message) => self.on_invalid_message(id, invalid_message),
            Effect::Halt(fault) => Err(Broken {
                property: "no fault among correct disks",
                detail: format!("node {id}: {fault}"),
            }),
            told => self.hear(id, told),
        }
    }

    fn perform_output(&mut self, id: NodeId, process: u64, output: Output) -> CheckResult {
        match output {
            Output::Write(write) => self.persist(id, process, *write)?,
            Output::Send(message) => self.send(&message)?,
            Output::Connect(to) => self.connect(id, to)?,
            Output::Fetch(fetch) => {
                let (before, after) = self.slow_fetch();
                let fetch = Own::Fetch(fetch.reader, fetch.range, fetch.bytes_max, after);
                self.schedule(before, Happening::Own(id, process, fetch));
            }
            Output::Apply(job) => self.give_to_machine(id, job),
            Output::WriteSnapshot(frozen) => self.write_snapshot(id, process, *frozen)?,
            Output::TryBackup(trial) => {
                let after = 4 * self.latency();
                let run = move |cluster: &mut Self| match cluster.is_running(id, process) {
                    true => cluster.complete(id, Completion::Tried(trial.run())),
                    false => Ok(()),
                };
                self.schedule(after, Happening::Action(Some(id), Box::new(run)));
            }
            Output::SendSnapshot(delivery) => self.send_snapshot((id, process), delivery)?,
            Output::RetainSnapshots { count, through } => {
                if let Some(node) = self.nodes.get_mut(&id).filter(|it| it.raft().is_some()) {
                    node.retain_snapshots(count, through);
                }
            }
            // The simulated transport reads the addresses from the replica, a disk is full only by a fault, and no caller
            // listens to events, subscribes or asks for the status.
            Output::Members(_)
            | Output::ClaimSpace(_)
            | Output::Event(_)
            | Output::ReadLog(..)
            | Output::Status(..) => {}
            other => return broken("the simulator performs every output", format!("{other:?}")),
        }
        Ok(())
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
    fn hear(&mut self, id: NodeId, told: &Effect) -> CheckResult {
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
            _ => {} // The others are only announced.
        }
        self.announce(Occasion::Reported(id, told))
    }

    fn send(&mut self, message: &Message) -> CheckResult {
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
        let Some(deadline) = node.replica.as_ref().and_then(Replica::deadline) else {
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

/// Whether the effect tells of an occurrence. The others are work, or the answers to proposals and reads.
fn is_report(effect: &Effect) -> bool {
    !matches!(
        effect,
        Effect::Persist(_)
            | Effect::Send(_)
            | Effect::Connect(_)
            | Effect::SendSnapshot { .. }
            | Effect::Fetch { .. }
            | Effect::Apply(_)
            | Effect::Restore(_)
            | Effect::TakeSnapshot
            | Effect::Accepted { .. }
            | Effect::Refused { .. }
            | Effect::ReadReady { .. }
            | Effect::ReadFailed { .. }
            | Effect::ForwardAnswered { .. }
            | Effect::ForwardResponded { .. }
            | Effect::TakenFrom { .. }
    )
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
