//! Runs the core of one node as the real node does: executes its effects, and reports their results.

use std::collections::VecDeque;
use std::time::Duration;

use raft_core::config::Config;
use raft_core::consensus::{Effect, Effects, Event, InvalidMessage, Raft, RoleName, Setup};
use raft_core::entry::Entries;
use raft_core::id::{Incarnation, LogIndex, NodeId};
use raft_core::internal::{Applier, Job, LogWriter};
use raft_core::membership::Membership;
use raft_core::message::{Body, Message};
use raft_core::snapshot::SnapshotMeta;
use raft_core::time::Timestamp;
use raft_core::transport::Inbox;

use super::calls::Calls;
use super::check::{Broken, Checks, Held, broken};
use super::clock::Clock;
use super::cluster::{Cluster, Happening, Own};
use super::damage::Damaged;
use super::disk::{Disk, Image};
use super::hardware::Hardware;
use super::machine::Machine;
use super::moving::KnownPlaces;
use super::partial_snapshot::Parts;
use super::plan::Plan;
use super::replica::{self, Replica};
use super::situation::Situation;
use super::snapshotting::SnapshotRequests;
use super::story::Mark;
use super::sync_stores::LentDisk;
use super::watch::{Moment, Watched};

/// One node: its core while it is running, and its disk, which remains.
#[derive(Debug)]
pub(super) struct SimNode {
    pub(super) raft: Option<Raft>,
    /// The initial membership at each start. It is used only if the stores are empty.
    pub(super) initial_membership: Option<Membership>,
    pub(super) disk: Disk,
    /// Whether the disk has a membership with recorded incarnations.
    pub(super) has_left_founding: bool,
    /// The disks of earlier incarnations, which were damaged or lost.
    pub(super) former_disks: Vec<Image>,
    /// The state of its state machine, and its position in the log.
    pub(super) machine: Machine,
    /// Writes the log while the node is running.
    pub(super) writer: Option<LogWriter>,
    /// Feeds the state machine while the node is running.
    pub(super) applier: Option<Applier>,
    /// The state machine, if it is the simulator's own.
    pub(super) replica: Replica,
    /// The disk, as the applier uses it.
    pub(super) lent: LentDisk,
    pub(super) process: u64,
    pub(super) paused_until: Timestamp,
    /// The events that arrived during the pause.
    pub(super) held: Vec<Happening>,
    /// The callers that wait for an answer.
    pub(super) calls: Calls,
    /// The number of snapshots that the machine still has to restore.
    pub(super) restores: usize,
    /// The checkers' information about this process.
    pub(super) watched: Watched,
    pub(super) clock: Clock,
    /// The time of its last election, in any of its processes.
    pub(super) elected_at: Option<Timestamp>,
    /// The time at which the sync in progress began.
    pub(super) syncing_since: Option<Timestamp>,
    /// The contents of its disks when old copies took their place, each with its incarnation.
    pub(super) overwritten: Vec<(Incarnation, Image)>,
    /// The time of a crash while a replaced tail was on its way to the disk.
    pub(super) tail_lost_at: Option<Timestamp>,
    /// The configuration of the last start.
    pub(super) config: Config,
    pub(super) hardware: Hardware,
    woken_at: Option<Timestamp>,
    /// The jobs of the state machine, in order. Each part has a time of its own.
    pub(super) jobs: VecDeque<Vec<Job>>,
    /// The time until which the state machine is busy.
    pub(super) busy_until: Timestamp,
    /// The greatest index that local reads have returned in this process.
    pub(super) shown: LogIndex,
    /// The snapshot in progress, and the callers that wait for it.
    pub(super) snapshotting: SnapshotRequests,
    /// Receives snapshots. Parts of them survive a restart, like the disk.
    pub(super) inbox: Inbox,
    pub(super) parts: Parts,
    /// The addresses at which this process expects the others. `None` in runs in which no node moves.
    pub(super) places: Option<KnownPlaces>,
    /// The sender of the last snapshot.
    pub(super) sender: Option<NodeId>,
}

impl SimNode {
    /// A new node. Only a founder has an initial membership.
    pub(super) fn new(id: NodeId, plan: &Plan, initial_membership: Option<Membership>) -> Self {
        let mut chance = super::chance::Chance::new(plan.seed, 1_000 + id.get());
        let drift = i64::try_from(chance.below(2 * plan.drift + 1)).unwrap_or(0)
            - i64::try_from(plan.drift).unwrap_or(0);
        let parts = Parts::default();
        Self {
            raft: None,
            initial_membership,
            disk: Disk::new(),
            has_left_founding: false,
            former_disks: Vec::new(),
            machine: Machine::default(),
            writer: None,
            applier: None,
            replica: Replica::default(),
            lent: LentDisk::default(),
            process: 0,
            paused_until: Timestamp::ZERO,
            held: Vec::new(),
            calls: Calls::new(&plan.config, LogIndex::ZERO),
            restores: 0,
            watched: Watched::default(),
            elected_at: None,
            syncing_since: None,
            overwritten: Vec::new(),
            tail_lost_at: None,
            config: plan.config_of(id, 0),
            clock: Clock::new(chance.below(1 << 40), drift),
            hardware: Hardware::default(),
            woken_at: None,
            jobs: VecDeque::new(),
            busy_until: Timestamp::ZERO,
            shown: LogIndex::ZERO,
            snapshotting: SnapshotRequests::default(),
            inbox: parts.inbox(),
            parts,
            sender: None,
            places: None,
        }
    }
}

impl SimNode {
    /// The time that the node's own clock shows `now`.
    pub(super) fn local(&self, now: Timestamp) -> Timestamp {
        self.clock.local(now)
    }

    /// Removes old snapshots, unless one of them may still have to be restored.
    pub(super) fn retain_snapshots(&mut self) {
        if self.restores == 0 {
            self.disk.retain_snapshots();
        }
    }
}

impl Cluster {
    pub(super) fn start(&mut self, id: NodeId) -> Result<(), Broken> {
        let (now, seed) = (self.now, self.chance.number());
        if !self.look_at_disk(id) {
            return Ok(());
        }
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        node.replica = Replica::new(self.programs.started(id));
        let config = self.plan.config_of(id, node.process);
        node.config = config.clone();
        let machine = replica::new_machine(id, node, self.subject.as_mut())?;
        let identity = node.identity(id);
        let initial_membership = node.initial_membership.clone();
        let started = node.lent.start(
            &mut node.disk,
            (identity, initial_membership),
            &config,
            machine,
        );
        let started = match started {
            Ok(started) => started,
            Err(error) if error.is_damage() && node.disk.is_damaged() => {
                return self.on_damage_at_start(id, &Damaged(error.to_string()));
            }
            Err(error) if self.upgraded_at_start(id, &error) => return Ok(()),
            Err(error) => {
                let detail = format!("node {id} cannot start: {error}");
                return broken("recovery", detail);
            }
        };
        node.process += 1;
        node.jobs.clear();
        node.busy_until = now;
        node.restores = 0;
        node.shown = LogIndex::ZERO;
        let restored = started.base.as_ref().map(SnapshotMeta::id);
        node.snapshotting = SnapshotRequests::new(started.base);
        node.calls = Calls::new(&config, started.applied);
        node.calls.own.time = started.applier.position.time;
        node.woken_at = None;
        let setup = Setup {
            id,
            incarnation: identity.incarnation,
            group: identity.group,
            config: config.clone(),
            command_version: started.command_version,
            seed,
        };
        let local = node.clock.local(now);
        node.watched = Watched {
            fed: started.applied,
            silent_until: config.lease_reads.then(|| local + config.election_timeout),
            ..Watched::default()
        };
        node.raft = Some(Raft::new(setup, started.recovery, started.applied, local));
        if let Some(raft) = &node.raft {
            self.checks.has_membership(raft.membership_at());
            Checks::knows_its_past(id, raft, &node.disk)?;
        }
        node.look_at_machine(&started.applier, self.subject.is_some());
        node.applier = Some(started.applier);
        node.writer = Some(started.writer);
        if let Some(subject) = &mut self.subject {
            subject.restored(id, restored);
        }
        self.begin_process(id, started.situations)
    }

    /// The node has started.
    fn begin_process(&mut self, id: NodeId, situations: Vec<Situation>) -> Held {
        self.tell(Some(id), Mark::Fault, || "starts".to_owned());
        for situation in situations {
            self.meet(situation);
        }
        self.take_place(id);
        self.observe_return(id);
        self.wake_when_due(id);
        if self.plan.nodes == 1 {
            // A group of a single node needs an explicit request to be founded.
            self.step(id, Event::CampaignRequested)?;
        }
        Ok(())
    }

    pub(super) fn crash(&mut self, id: NodeId) {
        if self.nodes.get(&id).is_some_and(|node| node.raft.is_some()) {
            self.count("crashes");
            self.go_down(id, "crashes");
        }
    }

    /// A node stops by itself, and answers all callers first.
    pub(super) fn stop(&mut self, id: NodeId, how: &'static str) -> Held {
        self.stop_calls(id)?;
        self.go_down(id, how);
        Ok(())
    }

    /// A process ends. Its unsynced data may be lost.
    pub(super) fn go_down(&mut self, id: NodeId, how: &'static str) {
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        let Some(raft) = node.raft.take() else {
            return;
        };
        node.applier = None;
        node.writer = None;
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

    /// Whether this process of the node is still running.
    pub(super) fn is_running(&self, id: NodeId, process: u64) -> bool {
        self.nodes
            .get(&id)
            .is_some_and(|node| node.raft.is_some() && node.process == process)
    }

    /// Makes one step of one node, and executes its immediate effects.
    pub(super) fn step(&mut self, id: NodeId, event: Event) -> Result<(), Broken> {
        let now = self.now;
        self.tell(Some(id), Mark::Event, || brief(&event));
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        let Some(raft) = node.raft.as_mut() else {
            return Ok(());
        };
        if let Event::Received(message) = &event {
            self.sent_once.arrives(message);
        }
        let (before, mut effects) = (raft.status_brief(), Effects::new());
        let seen = self.observe_event(&before, &event);
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        let Some(raft) = node.raft.as_mut() else {
            return Ok(());
        };
        let local = node.clock.local(now);
        // When a clock jumps back, time stands still for the core and for its checkers.
        let moment = Moment::new(raft, local.max(node.watched.last_step), &event);
        raft.step(local, event, &mut effects);
        raft.check_state();
        self.report.steps += 1;
        let after = raft.status_brief();
        let newly_committed = before.committed.next()..after.committed.next();
        let leads = before.is_leader || after.is_leader;
        self.checks.commits((id, leads), raft, newly_committed)?;
        if after.is_leader && !before.is_leader {
            self.checks.elected(after.term, id)?;
            self.checks.leads(id, after.term, raft)?;
        }
        if after.is_leader && after.committed > before.committed {
            self.check_quorum_on_disk(id, after.committed, &moment.membership)?;
        }
        let effects: Vec<Effect> = effects.drain().collect();
        if after.committed > before.committed {
            self.checks.note_progress(now);
        }
        self.judge(id, &moment, &after, &effects)?;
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

    /// Checks that a quorum has the committed entries on its disks. The commit used the membership before
    /// the step, or the one that the step has appended.
    fn check_quorum_on_disk(
        &mut self,
        id: NodeId,
        committed: LogIndex,
        before: &Membership,
    ) -> Result<(), Broken> {
        let raft = self.nodes.get(&id).and_then(|node| node.raft.as_ref());
        let Some((raft, link)) = raft.and_then(|raft| Some((raft, raft.link_at(committed)?)))
        else {
            return Ok(());
        };
        let after = raft.status().membership;
        let by = |membership: &Membership| {
            Checks::committed_by_leader(id, link, membership, |voter| {
                let recorded = self.nodes.get(voter).zip(membership.incarnation(*voter));
                recorded
                    .is_some_and(|(node, incarnation)| node.has_held((*voter, incarnation), link))
            })
        };
        by(before).or_else(|_| by(&after))
    }

    fn execute(&mut self, id: NodeId, effect: Effect) -> Result<(), Broken> {
        let process = self.nodes.get(&id).map_or(0, |node| node.process);
        self.tell(Some(id), Mark::Effect, || format!("{effect:?}"));
        match effect {
            Effect::Persist(write) => self.persist(id, process, write),
            Effect::Send(message) => self.send(&message),
            Effect::SendSnapshot { to, term, reaches } => {
                self.send_snapshot((id, process), to, term, reaches);
                Ok(())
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
            | Effect::TransferEnded(_)) => {
                self.hear(id, &told);
                Ok(())
            }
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

    /// Correct nodes never send an invalid message, but nodes of other groups may.
    fn on_invalid_message(&self, id: NodeId, invalid_message: &InvalidMessage) -> Held {
        let has_strangers = self.plan.adversary.strangers > 0;
        if has_strangers && matches!(invalid_message, InvalidMessage::WrongAddressee { .. }) {
            return Ok(()); // This message is expected.
        }
        if let InvalidMessage::OtherFounding { theirs, .. } = invalid_message
            && !self.checks.is_founded_as(*theirs)
        {
            return Ok(()); // A leader whose founding has failed sent it, and it arrived late.
        }
        broken(
            "no invalid messages among correct nodes",
            format!("node {id} dropped {invalid_message:?}"),
        )
    }

    /// The delays before and after reading from the disk. One of them may be long.
    fn slow_fetch(&mut self) -> (Duration, Duration) {
        let slow = self.held_up(self.plan.adversary.slow_fetch);
        let usual = self.latency();
        match self.plan.seed.is_multiple_of(2) {
            true => (usual, slow),
            false => (usual + slow, Duration::ZERO),
        }
    }

    /// Counts the reports of a node, and sometimes begins a fault.
    fn hear(&mut self, id: NodeId, told: &Effect) {
        self.hear_of_places(id, told);
        match told {
            Effect::Forwarded { .. } => {
                self.count("writes forwarded");
                self.strike_forward();
            }
            Effect::ForwardLost { .. } => self.count("forwards lost"),
            Effect::LeadershipLost { .. } => self.count("leaders deposed"),
            Effect::StatusChanged(leadership) => {
                self.tell(Some(id), Mark::Role, || {
                    format!("{} of {}", leadership.role.as_str(), leadership.term)
                });
                if leadership.role == RoleName::Leader {
                    self.aim_crash(id);
                }
            }
            Effect::MembershipChanged { membership, .. } if membership.is_joint() => {
                self.count("joint memberships");
                self.strike_change(id);
            }
            Effect::MembershipChanged { .. } => self.strike_change(id),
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
    }

    fn send(&mut self, message: &Message) -> Result<(), Broken> {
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
        self.lose_unless_found((from, to), &mut delays);
        if delays.is_empty() {
            self.sent_once.is_disturbed(from, to);
            self.draw(message, None);
        }
        let late = self.late_order(message);
        for delay in delays {
            let (lanes, bandwidth) = (&mut self.network.lanes, &self.plan.bandwidth);
            let delay = lanes.travel(bandwidth, message, self.now, delay) + late;
            self.network.note_order(from, to, self.now + delay);
            self.draw(message, Some(delay));
            self.schedule(delay, Happening::Deliver(message.clone()));
        }
        if let Some(delay) = self.old_copy(1) {
            self.sent_once.is_disturbed(from, to);
            self.draw(message, Some(delay));
            self.schedule(delay, Happening::Deliver(message.clone()));
        }
        if is_vote {
            self.aim_crash(from);
        }
        Ok(())
    }

    pub(super) fn wake_when_due(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id) else {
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

    pub(super) fn latency(&mut self) -> Duration {
        self.network.delay(&self.plan)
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
