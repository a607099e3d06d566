//! The simulated world: nodes, network and clients on one timeline, and the loop that runs it.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use raft_core::consensus::{Event, IndexRange, Reader};
use raft_core::id::{LogId, NodeId, Term};
use raft_core::membership::{Membership, Priority};
use raft_core::message::Message;
use raft_core::snapshot::SnapshotMeta;
use raft_core::time::Timestamp;

use super::chance::Chance;
use super::check::{Broken, Checks, Futures, GroupTime, SentOnce, broken};
use super::client::Clients;
use super::driver::SimNode;
use super::fault_rates::Operator;
use super::in_force::Appended;
use super::moving::Places;
use super::network::Network;
use super::plan::Plan;
use super::programs::Programs;
use super::report::{Report, Violation};
use super::restoring::Restorer;
use super::story::{Arrow, Line, Mark, Story};
use super::streams::{Stage, Streams};
use super::user_machine::Subject;
use crate::machine::Machine;

/// A simulated cluster.
#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) plan: Plan,
    pub(super) now: Timestamp,
    timeline: BTreeMap<(Timestamp, u64), Happening>,
    scheduled: u64,
    pub(super) nodes: BTreeMap<NodeId, SimNode>,
    pub(super) network: Network,
    pub(super) places: Places,
    pub(super) operator: Operator,
    pub(super) restorer: Restorer,
    pub(super) clients: Clients,
    pub(super) chance: Chance,
    /// The random numbers of targeted faults.
    pub(super) strikes: Chance,
    /// The random numbers of requests for snapshots.
    pub(super) asks: Chance,
    pub(super) checks: Checks,
    /// The memberships that leaders have appended.
    pub(super) appended: Appended,
    /// The checker of the times in entries.
    pub(super) group_time: GroupTime,
    pub(super) report: Report,
    /// The entries that leaders have sent over links without losses.
    pub(super) sent_once: SentOnce,
    /// The leader that began the last change of the membership.
    pub(super) changed_by: Option<NodeId>,
    /// The commands that each node knows.
    pub(super) programs: Programs,
    /// The snapshots that are being sent.
    pub(super) streams: Streams,
    /// The number of requests to nodes so far.
    pub(super) calls: u64,
    /// The requests that nodes must answer.
    pub(super) futures: Futures,
    /// A user's state machines, or machines with sessions. `None` for the simulator's own machines.
    pub(super) subject: Option<Box<dyn Subject>>,
    /// Returns the call that repeats the run of a seed.
    call: fn(u64) -> String,
    /// Records all events if somebody will read them.
    story: Option<Story>,
    /// After the last fault, the nodes that have no reason to campaign.
    pub(super) calm: BTreeSet<NodeId>,
    /// The number of events so far.
    happenings: u64,
}

/// An event that happens at a certain time.
#[derive(Clone, Debug)]
pub(super) enum Happening {
    Deliver(Message),
    /// An event within one process of a node. It is ignored if the process has ended.
    Own(NodeId, u64, Own),
    /// A copy of a whole snapshot arrives much later.
    SnapshotArrives(Way, Term, Box<(SnapshotMeta, Machine)>),
    /// A snapshot continues on its way.
    Stream(u64, Stage),
    Restart(NodeId),
    /// A pause may have ended.
    Resume(NodeId),
    Faults,
    HealPartition,
    /// Unstable links break or heal. The number tells how often this will happen again.
    Flap(u64),
    /// The operator checks the group.
    Operator,
    /// The next step of restoring a backup.
    RestoreTurn,
    ClientTurn(u64),
    /// A client sends a read to this node.
    Ask(u64, NodeId),
    /// The newest leader loses its leadership.
    Depose,
    /// A node campaigns without a reason.
    Kick(NodeId),
}

/// An event that a node causes for itself.
#[derive(Clone, Debug)]
pub(super) enum Own {
    Wake,
    /// Callers may have waited for too long.
    Expire,
    Synced,
    /// The state machine does its next jobs.
    Work,
    PeerLost(NodeId),
    /// The disk, which was nearly full, has room again.
    DiskHasRoom,
    SnapshotWritten(Box<(SnapshotMeta, Machine)>),
    /// Entries are read from the disk now, and the node gets them after this time.
    Fetch(Reader, IndexRange, usize, Duration),
    /// Entries that were read earlier arrive.
    Read(Box<Event>),
    /// The receiver of a snapshot has this many bytes of it.
    SnapshotProgressed(NodeId, Term, u64),
    /// The result of sending a snapshot to another node.
    SnapshotOutcome(NodeId, Term, Result<LogId, LogId>),
    /// There is no readable snapshot for this node.
    SnapshotUnreadable(NodeId, Term),
}

/// The way of a snapshot, from one process of a node to another node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Way {
    pub(super) from: NodeId,
    pub(super) process: u64,
    pub(super) to: NodeId,
}

/// More events than any run has. A run that exceeds this has nodes that answer each other for ever.
const HAPPENINGS_MAX: u64 = 3_000_000;
/// The number of events that a violation shows.
const TRACE_LINES: usize = 400;

impl Cluster {
    pub(super) fn new(plan: Plan) -> Self {
        let ids: Vec<NodeId> = (1..=plan.nodes + plan.spares).map(NodeId::new).collect();
        let is_first = |id: &NodeId| id.get() <= plan.nodes;
        let members = ids.iter().filter(|id| is_first(id));
        let members = members.map(|id| (*id, format!("node-{id}")));
        // A cluster has at least one voter. Each voter is listed once and has an address.
        let membership = Membership::of_voters(members).expect("there are voters, and they differ");
        let membership = prioritised(membership, plan.seed);
        let (voters, seed) = (plan.nodes, plan.seed);
        let mut cluster = Self {
            now: Timestamp::ZERO,
            timeline: BTreeMap::new(),
            scheduled: 0,
            nodes: BTreeMap::new(),
            network: Network::new(seed),
            places: Places::new(&plan),
            restorer: Restorer::new(seed),
            operator: Operator::new(&plan),
            clients: Clients::new(seed),
            chance: Chance::new(seed, 3),
            strikes: Chance::new(seed, 6),
            asks: Chance::new(seed, 14),
            checks: Checks::default(),
            appended: Appended::default(),
            group_time: GroupTime::default(),
            report: Report {
                nodes: plan.nodes,
                ..Report::default()
            },
            sent_once: SentOnce::default(),
            changed_by: None,
            programs: Programs::new(seed),
            streams: Streams::new(seed),
            calls: 0,
            futures: Futures::default(),
            subject: None,
            call: |seed| format!("raft_sim::replay_seed({seed})"),
            story: None,
            calm: BTreeSet::new(),
            happenings: 0,
            plan,
        };
        for id in ids {
            // A spare node has no initial membership, and waits until it is added.
            let founding = (id.get() <= voters).then(|| membership.clone());
            let node = SimNode::new(id, &cluster.plan, founding);
            if node.clock.drifts() {
                cluster.count("drifting clocks");
            }
            cluster.nodes.insert(id, node);
            cluster.schedule(Duration::ZERO, Happening::Restart(id));
        }
        for client in 0..cluster.plan.clients {
            cluster.schedule(Duration::ZERO, Happening::ClientTurn(client));
        }
        cluster.schedule(Duration::from_millis(1), Happening::Faults);
        // It also helps members that have moved and that no node can find.
        if cluster.plan.mishaps.do_harm() || cluster.places.change() {
            cluster.schedule(Duration::ZERO, Happening::Operator);
        }
        if Restorer::is_at_work(seed) {
            cluster.schedule(Duration::ZERO, Happening::RestoreTurn);
        }
        cluster
    }

    /// The same cluster with a user's state machines.
    pub(super) fn with(self, subject: Box<dyn Subject>) -> Self {
        Self {
            subject: Some(subject),
            ..self
        }
    }

    /// Sets the call that repeats the run. It is printed with a violation.
    pub(super) fn shown_by(self, call: fn(u64) -> String) -> Self {
        Self { call, ..self }
    }

    /// Simulates the whole run. After a violation, it simulates the run again to record the events.
    pub(super) fn run(build: impl Fn() -> Self) -> Result<Report, Box<Violation>> {
        let mut cluster = build();
        let Err(found) = cluster.run_guarded() else {
            return Ok(cluster.report);
        };
        match build().run_told(TRACE_LINES).0 {
            Err(told) => Err(told),
            Ok(_) => Err(Box::new(Violation {
                property: "determinism",
                detail: format!(
                    "a second run of the same seed does not show what the first one did ({}: {}): \
                     something uses a clock, chance of its own, or the order of a hashed map",
                    found.property, found.detail
                ),
                ..*found
            })),
        }
    }

    /// Simulates the whole run, and keeps the last events.
    pub(super) fn run_told(mut self, lines_max: usize) -> (Result<Report, Box<Violation>>, Story) {
        let mut nodes: Vec<NodeId> = self.nodes.keys().copied().collect();
        if self.plan.mishaps.do_harm() {
            nodes.extend(self.operator.reserve.iter().rev());
        }
        self.story = Some(Story::new(nodes.clone(), lines_max));
        let outcome = self.run_guarded();
        let story = self.story.take();
        let story = story.unwrap_or_else(|| Story::new(nodes, lines_max));
        let outcome = match outcome {
            Ok(()) => Ok(self.report),
            Err(mut violation) => {
                let skipped = story.lines.len().saturating_sub(TRACE_LINES);
                let last = story.lines.iter().skip(skipped);
                violation.trace = last.map(ToString::to_string).collect();
                Err(violation)
            }
        };
        (outcome, story)
    }

    pub(super) fn run_guarded(&mut self) -> Result<(), Box<Violation>> {
        let outcome = catch_unwind(AssertUnwindSafe(|| self.run_phases()));
        let broken = match outcome {
            Ok(Ok(())) => {
                self.report.time = self.now.since(Timestamp::ZERO);
                self.report.committed = self.checks.committed().get();
                self.report.elections = self.checks.elections();
                let network = &self.network;
                for (what, count) in [
                    ("messages lost", network.lost),
                    ("messages repeated", network.repeated),
                    ("messages delayed", network.delayed),
                    ("messages reordered", network.reordered),
                ] {
                    self.report.counts.insert(what, count);
                }
                if self.report.faults() > 0 {
                    self.report.faulty_time = self.plan.length.min(self.report.time);
                }
                if let Some(subject) = &self.subject {
                    let trips = subject.round_trips();
                    self.report.counts.insert("snapshot round trips", trips);
                }
                return Ok(());
            }
            Ok(Err(broken)) => broken,
            Err(panic) => Broken {
                property: "no panic",
                detail: panic_text(&*panic),
            },
        };
        Err(Box::new(Violation {
            seed: self.plan.seed,
            at: self.now.since(Timestamp::ZERO),
            property: broken.property,
            detail: broken.detail,
            trace: Vec::new(),
            again: (self.call)(self.plan.seed),
        }))
    }

    fn run_phases(&mut self) -> Result<(), Broken> {
        let end = Timestamp::ZERO + self.plan.length;
        self.run_until(end)?;
        self.end_faults()?;
        let healed = self.checks.committed();
        self.recover()?;
        self.stay_calm(healed)?;
        self.be_idle()?;
        self.bear_a_lasting_fault()?;
        for (id, node) in &self.nodes {
            if let Some(raft) = node.raft.as_ref().filter(|_| node.disk.is_idle()) {
                Checks::knows_its_past(*id, raft, &node.disk)?;
            }
        }
        Ok(())
    }

    /// Simulates all events that are due before `end`.
    pub(super) fn run_until(&mut self, end: Timestamp) -> Result<(), Broken> {
        while let Some(first) = self.timeline.first_entry()
            && first.key().0 <= end
        {
            self.now = first.key().0;
            self.happenings += 1;
            if self.happenings > HAPPENINGS_MAX {
                let detail = format!("{HAPPENINGS_MAX} things have happened");
                return broken("the run ends", detail);
            }
            let happening = first.remove();
            self.happen(happening)?;
        }
        self.now = end;
        Ok(())
    }

    pub(super) fn schedule(&mut self, after: Duration, happening: Happening) {
        self.schedule_at(self.now + after, happening);
    }

    pub(super) fn schedule_at(&mut self, at: Timestamp, happening: Happening) {
        self.scheduled += 1;
        self.timeline
            .insert((at.max(self.now), self.scheduled), happening);
    }

    pub(super) fn count(&mut self, what: &'static str) {
        *self.report.counts.entry(what).or_default() += 1;
    }

    pub(super) fn tell(&mut self, node: Option<NodeId>, mark: Mark, text: impl FnOnce() -> String) {
        if let Some(story) = &mut self.story {
            story.tell(Line {
                at: self.now,
                node,
                mark,
                text: text(),
            });
        }
    }

    /// Records the way of a message. It arrives after `after`, or is lost.
    pub(super) fn draw(&mut self, message: &Message, after: Option<Duration>) {
        if let Some(story) = &mut self.story {
            story.draw(Arrow {
                from: message.from,
                to: message.to,
                sent: self.now,
                arrives: after.map(|after| self.now + after),
                name: message.body.name(),
                text: format!("in term {}: {:?}", message.term, message.body),
            });
        }
    }
}

/// In some runs the members have different priorities.
fn prioritised(mut membership: Membership, seed: u64) -> Membership {
    let mut chance = Chance::new(seed, 8);
    if chance.below(3) > 0 {
        return membership;
    }
    let nodes: Vec<NodeId> = membership.members().keys().copied().collect();
    for node in nodes {
        let priority = Priority::new(u8::try_from(50 * chance.below(4)).unwrap_or(0));
        // The node is a member.
        membership = membership
            .clone()
            .with_priority(node, priority)
            .unwrap_or(membership);
    }
    membership
}

pub(super) fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
    text.unwrap_or_else(|| "a panic without a message".to_owned())
}
