//! A simulated group with the admin API of each node: its reports, its readiness probe and its background tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::config::Config;
use raft_core::id::GroupId;
use raft_core::membership::Membership;
use raft_sim::driven::{Driven, Reply};
use raft_sim::{Adversary, Bandwidth, Chance, Mishaps, Plan};

use super::host_api::HostApi;
use crate::api::{ChangeRequest, EventReport, HostReport, HostView, NodeReport, NodeView};
use crate::autopilot::Autopilot;
use crate::autopilot::dead_hosts::HostObservation;
use crate::autopilot::pilot::{CHANGE_WITHIN, LOOK_EVERY, Pilot};
use crate::health::hosts::HostsReport;
use crate::health::listed::Listed;
use crate::health::verdict::{has_vote, readiness};
use crate::health::{ClusterReport, HealthState};
use crate::join::{Step, next_step, request, unmark_promoted};

/// The result of a check. The error describes a violation: the property, a colon, and what was
/// observed.
pub(super) type Outcome<T = ()> = Result<T, String>;

pub(super) const SECOND: Duration = Duration::from_secs(1);
/// The interval at which the nodes' background tasks run.
pub(super) const TICK: Duration = Duration::from_millis(100);
/// The interval at which a caller polls for a reply.
pub(super) const MOMENT: Duration = Duration::from_millis(10);
/// Twenty election timeouts. A group that acknowledges no write for longer has an outage.
pub(super) const OUTAGE: Duration = Duration::from_secs(6);

/// A deliberate bug, for mutation tests. It is simulated by changing the input or the result of the
/// production code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mutation {
    /// Reports never show a full disk.
    FullDiskIgnored,
    /// Reports show no silence, nor the lag that it causes.
    SilenceIgnored,
    /// Reports show no membership change in progress.
    ChangeIgnored,
    /// Reports show no member that still applies its log.
    BacklogIgnored,
    /// Reports do not show for how long a member has lacked an entry.
    LagIgnored,
    /// The readiness probe only looks for a leader.
    ReadyWithLeader,
    /// The readiness probe does not look at the vote.
    ReadyWithoutVote,
    /// The autopilot acts on the first sign of silence.
    HastyAutopilot,
    /// The autopilot does not learn which nodes a membership change is waiting for.
    AutopilotNeverAborts,
    /// A node that joins by itself stops doing so if it restarts with data.
    JoinerForgets,
    /// A node that joins by itself keeps the priority that marks it as joining when it is promoted.
    JoinerStaysMarked,
}

/// Whether the simulated processes are lone nodes or hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    Lone,
    /// Each process runs several groups. Calls about one group apply to the one that is selected in
    /// the simulator (see `Group::within`).
    Hosts,
}

/// One simulated run: the simulator, the true state of each machine, and the nodes' background
/// tasks.
pub(super) struct Group {
    pub(super) sim: Driven,
    pub(super) layout: Layout,
    /// The ids of the groups.
    pub(super) groups: Vec<GroupId>,
    pub(super) machines: BTreeMap<u64, Machine>,
    /// The links that are cut, as `(from, to)`. Each drops messages in that direction only.
    pub(super) cuts: BTreeSet<(u64, u64)>,
    /// The longest delay of a message.
    pub(super) latency: Duration,
    /// The settings of the autopilots that start from now on.
    pub(super) autopilot: Autopilot,
    /// The membership changes that were requested, and that no check has examined yet.
    pub(super) requests: Vec<Requested>,
    /// The faults and actions so far, to be printed with a violation.
    pub(super) log: Vec<String>,
    /// The situations that the run has reached. `holds` uses them to make sure that a check has
    /// exercised what it is meant to.
    pub(super) events: Vec<&'static str>,
    mutation: Option<Mutation>,
}

/// The true state of a node's machine.
#[derive(Default)]
pub(super) struct Machine {
    /// Whether the node is configured to join by itself.
    pub(super) joins: bool,
    pub(super) is_initial: bool,
    /// Whether the machine never runs again.
    pub(super) is_lost: bool,
    pub(super) has_lost_disk: bool,
    pub(super) is_full: bool,
    pub(super) is_stalled: bool,
    process: Option<Process>,
}

/// The background tasks of a running node.
struct Process {
    /// The tasks of a host, which uses none of the other fields. `None` on a lone node.
    host: Option<HostApi>,
    pilot: Pilot,
    /// What the autopilot's task is waiting for.
    piloting: Waiting,
    /// What the join task is waiting for. `None` if the node does not join by itself, or has
    /// finished.
    joining: Option<Waiting>,
    /// Whether the join task waits for a read.
    is_reading: bool,
}

/// A task waits until this time, or for this reply if it comes earlier.
struct Waiting(Duration, Option<Reply>);

/// A request for a membership change.
pub(super) struct Requested {
    pub(super) by: Requester,
    /// The leader that got the request.
    pub(super) at: u64,
    /// That leader's membership before the request.
    pub(super) before: Membership,
    pub(super) change: ChangeRequest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Requester {
    Operator,
    Autopilot,
    Joiner,
}

impl Group {
    /// Creates a group of three to five initial members under load, on a network that loses and
    /// duplicates some messages.
    pub(super) fn new(layout: Layout, seed: u64, mutation: Option<Mutation>) -> Self {
        let drawn = Plan::from_seed(seed);
        let mut config = Config::default();
        if seed.is_multiple_of(2) {
            (config.snapshot_entries, config.trailing_entries) = (20, 5);
        }

        let plan = Plan {
            nodes: drawn.nodes.clamp(3, 5),
            config,
            mixes_configs: false,
            loss: drawn.loss.min(10_000),
            long_delay: 0,
            bandwidth: Bandwidth::default(),
            snapshot_failure: 0,
            think: 3 * TICK,
            clients: 3,
            adversary: Adversary::default(),
            mishaps: Mishaps::default(),
            ..drawn
        };

        let initial = |id| {
            let machine = Machine {
                is_initial: true,
                ..Machine::default()
            };
            (id, machine)
        };
        Self {
            machines: (1..=plan.nodes).map(initial).collect(),
            latency: plan.latency.1,
            sim: match layout {
                Layout::Lone => Driven::new(plan),
                Layout::Hosts => Driven::with_hosts(plan),
            },
            layout,
            groups: vec![GroupId::default()],
            cuts: BTreeSet::new(),
            autopilot: Autopilot::default(),
            requests: Vec::new(),
            log: Vec::new(),
            events: Vec::new(),
            mutation,
        }
    }

    /// Starts the background tasks, and waits until the group is healthy.
    pub(super) fn begin(&mut self) -> Outcome {
        self.ids().into_iter().for_each(|id| self.start(id));
        if self.layout == Layout::Hosts {
            self.create_groups();
            self.run_for(SECOND)?;
        }
        let is_healthy = |group: &mut Self| Ok(group.health().0 == HealthState::Healthy);
        match self.wait_for(30 * SECOND, TICK, is_healthy)? {
            true => self.run_for(SECOND),
            false => Err("bootstrap: the group does not become healthy".into()),
        }
    }

    /// Creates one or two further groups of three or more voters. In half of the runs all groups are idle.
    fn create_groups(&mut self) {
        let mut hosts = self.ids();
        for _ in 0..self.chance().between(1, 2) {
            let count = self.chance().between(3, hosts.len() as u64);
            let voters = &hosts[..usize::try_from(count).unwrap()];
            self.note(&format!("a group is created on {voters:?}"));
            let members = voters.iter().map(|id| (*id, self.sim.address(*id)));
            let members = Membership::of_voters(members).unwrap();
            self.groups.push(self.sim.create(voters[0], members));
            hosts.rotate_left(2);
        }
        if self.chance().coin() {
            self.sim.silence_clients();
        }
    }

    /// Selects each group in turn, and returns the results of `work`.
    pub(super) fn in_each<T>(&mut self, mut work: impl FnMut(&mut Self, GroupId) -> T) -> Vec<T> {
        let groups = self.groups.clone().into_iter();
        let each = groups.map(|id| self.within(id, |group| work(group, id)));
        each.collect()
    }

    /// Selects a group during `work`.
    pub(super) fn within<T>(&mut self, group: GroupId, work: impl FnOnce(&mut Self) -> T) -> T {
        let former = self.sim.selected();
        self.sim.select(group);
        let done = work(self);
        self.sim.select(former);
        done
    }

    pub(super) fn ids(&self) -> Vec<u64> {
        self.machines.keys().copied().collect()
    }

    pub(super) fn machine(&mut self, id: u64) -> &mut Machine {
        self.machines.entry(id).or_default()
    }

    pub(super) fn chance(&mut self) -> &mut Chance {
        self.sim.chance()
    }

    pub(super) fn any_node(&mut self) -> u64 {
        let ids = self.ids();
        *self.chance().pick(&ids).unwrap()
    }

    pub(super) fn note(&mut self, text: &str) {
        self.log.push(format!("{:?}: {text}", self.sim.now()));
    }

    /// Starts a node, unless it runs or its machine is lost.
    pub(super) fn start(&mut self, id: u64) {
        let machine = self.machine(id);
        if machine.is_lost || machine.process.is_some() {
            return;
        }
        let (joins, is_full) = (machine.joins, machine.is_full);
        self.note(&format!("node {id} starts"));
        self.sim.start(id);
        self.sim.set_disk_full(id, is_full);
        let has_data = self.report(id).is_some_and(|it| !it.members.is_empty());
        let joins = joins && !(has_data && self.mutation == Some(Mutation::JoinerForgets));
        let mut settings = self.autopilot.clone();
        if self.mutation == Some(Mutation::HastyAutopilot) {
            settings.dead_after.0 = SECOND;
        }
        let api = || HostApi::new(id, settings.clone(), self.sim.now());
        let host = (self.layout == Layout::Hosts).then(api);
        self.machine(id).process = Some(Process {
            host,
            pilot: Pilot::new(settings),
            piloting: Waiting(Duration::ZERO, None),
            joining: joins.then_some(Waiting(Duration::ZERO, None)),
            is_reading: false,
        });
    }

    /// Starts an empty node with a new id, and returns the id.
    pub(super) fn start_new(&mut self, joins: bool) -> u64 {
        let id = self.machines.len() as u64 + 1;
        self.machine(id).joins = joins;
        self.start(id);
        id
    }

    pub(super) fn crash(&mut self, id: u64) {
        if self.machine(id).process.take().is_some() {
            self.note(&format!("node {id} ends"));
            self.sim.crash(id);
        }
    }

    /// Whether both nodes answer, and reach each other.
    pub(super) fn are_in_touch(&self, one: u64, other: u64) -> bool {
        let is_cut = self.cuts.contains(&(one, other)) || self.cuts.contains(&(other, one));
        !is_cut && self.sim.answers(one) && self.sim.answers(other)
    }

    /// The newest leader among the nodes that answer, and its membership.
    pub(super) fn leader(&self) -> Option<(u64, Membership)> {
        let all = self.machines.keys().filter_map(|id| self.sim.status(*id));
        let leaders = all.filter(|(_, raft)| raft.leadership.leader == Some(raft.id));
        let (_, raft) = leaders.max_by_key(|(_, raft)| raft.leadership.term)?;
        Some((raft.id.get(), Membership::clone(&raft.membership)))
    }

    pub(super) fn report(&self, id: u64) -> Option<NodeReport> {
        let (identity, raft) = self.sim.status(id)?;
        let mut report = NodeReport::of_core(identity, &raft);
        if self.mutation != Some(Mutation::BacklogIgnored) {
            report.note_backlogs(&self.sim.catching_up(id));
        }
        if !matches!(
            self.mutation,
            Some(Mutation::LagIgnored | Mutation::SilenceIgnored)
        ) {
            report.note_lags(&self.sim.lagging(id));
        }

        match self.mutation {
            Some(Mutation::FullDiskIgnored) => report.disk_is_full = false,
            Some(Mutation::ChangeIgnored) => {
                report.changing_to = None;
                report.goal_voters = None;
                report.committed = report.last;
            }
            Some(Mutation::SilenceIgnored) => {
                let known = report.members.iter_mut().flat_map(|it| &mut it.progress);
                known.for_each(|progress| progress.last_contact = 0);
            }
            _ => {}
        }
        Some(report)
    }

    /// The group as `raftctl` sees it, which reaches every node that answers.
    pub(super) fn ask_all(&self) -> ClusterReport {
        self.survey(|_| true)
    }

    /// The state and the text of `raftctl status`.
    pub(super) fn health(&mut self) -> (HealthState, String) {
        if self.layout == Layout::Lone {
            let health = self.ask_all().health;
            return (health.state, health.to_string());
        }
        let views = self.ids().into_iter().map(|id| HostView {
            id,
            report: self.host_report(id),
            ..HostView::default()
        });
        let health = HostsReport::new(views.collect(), None).health;
        (health.state, health.to_string())
    }

    /// The answer of `raftctl can-stop`.
    pub(super) fn can_stop(&mut self, id: u64) -> bool {
        if self.layout == Layout::Lone {
            return self.ask_all().can_stop(id).safe;
        }
        let lists = self.machines.iter().filter_map(|(host, machine)| {
            let api = machine.process.as_ref()?.host.as_ref()?;
            Some((*host, api.groups_with(&self.sim, id)))
        });
        let listed = Listed::merge(lists.collect());
        listed.into_iter().all(|(of, listed)| {
            let ask_group = |group: &mut Self| group.ask_all().can_stop(id).safe;
            listed
                .can_stop(id)
                .unwrap_or_else(|| self.within(GroupId::new(of), ask_group))
        })
    }

    /// The report of host `id`. `None` unless it is a host that answers.
    pub(super) fn host_report(&mut self, id: u64) -> Option<HostReport> {
        let process = self.machines.get_mut(&id)?.process.as_mut()?;
        process.host.as_mut()?.report(&self.sim)
    }

    fn ask_host(&mut self, from: u64, to: u64) -> Option<HostReport> {
        self.are_in_touch(from, to).then(|| self.host_report(to))?
    }

    fn survey(&self, is_reached: impl Fn(u64) -> bool) -> ClusterReport {
        let views = self.machines.keys().map(|&id| {
            let repair = self.sim.has_announced_repair(id).then(|| EventReport {
                node: id,
                kind: "rebuilding".into(),
                ..EventReport::default()
            });
            NodeView {
                id,
                url: Some(format!("http://node-{id}/raft")),
                report: self.report(id).filter(|_| is_reached(id)),
                events: repair.into_iter().collect(),
                ..NodeView::default()
            }
        });
        ClusterReport::new(views.collect())
    }

    /// Requests a change at the leader `at`, as the route of its admin API does.
    pub(super) fn change(&mut self, by: Requester, at: u64, mut change: ChangeRequest) -> Reply {
        if let Some(((_, raft), report)) = self.sim.status(at).zip(self.report(at)) {
            unmark_promoted(&mut change, &report);
            if self.mutation == Some(Mutation::JoinerStaysMarked) && !change.promote.is_empty() {
                change.set_priority.clear();
            }
            self.note(&format!("{by:?} at {at}: {:?}", change.clone().change()));
            let (before, change) = (Membership::clone(&raft.membership), change.clone());
            self.requests.push(Requested {
                by,
                at,
                before,
                change,
            });
        }
        self.sim.change(at, change.change())
    }

    /// The answer of a node's readiness probe.
    pub(super) fn is_ready(&mut self, id: u64) -> Outcome<bool> {
        if self.layout == Layout::Hosts {
            let verdict = self.host_report(id).map(|host| host.verdict);
            return Ok(verdict.is_some_and(|it| it.unready.is_none()));
        }
        if self.mutation == Some(Mutation::ReadyWithLeader) {
            return Ok(self.report(id).is_some_and(|it| it.leader.is_some()));
        }
        let passes = |group: &Self| {
            let both = group.sim.status(id).zip(group.report(id));
            both.is_some_and(|((_, raft), report)| {
                let has_vote =
                    has_vote(&raft) || group.mutation == Some(Mutation::ReadyWithoutVote);
                readiness(&report, has_vote, 0).is_ok()
            })
        };
        Ok(passes(self) && self.reads(id)? && passes(self))
    }

    /// Whether a node serves a linearizable read in the time of a readiness probe.
    pub(super) fn reads(&mut self, id: u64) -> Outcome<bool> {
        let read = self.sim.read(id);
        Ok(self.answer(read, 3 * SECOND)? == Some(Ok(())))
    }

    /// Whether the group acknowledges a write within `OUTAGE`.
    pub(super) fn serves(&mut self) -> Outcome<bool> {
        let mut writes: Vec<Reply> = Vec::new();
        self.wait_for(OUTAGE, TICK, |group| {
            if writes.iter_mut().any(|write| write.take() == Some(Ok(()))) {
                return Ok(true);
            }
            writes.extend(group.leader().map(|(id, _)| group.sim.write(id)));
            Ok(false)
        })
    }

    /// Whether every group [serves](Self::serves).
    pub(super) fn all_serve(&mut self) -> Outcome<bool> {
        let mut each = self.in_each(|group, _| group.serves()).into_iter();
        each.try_fold(true, |all, serves| Ok(serves? && all))
    }

    /// Waits for a reply. `None` if it does not come in time.
    pub(super) fn answer(
        &mut self,
        mut reply: Reply,
        within: Duration,
    ) -> Outcome<Option<Outcome>> {
        let mut answer = None;
        self.wait_for(within, MOMENT, |_| {
            answer = reply.take();
            Ok(answer.is_some())
        })?;
        Ok(answer)
    }

    /// Runs until the condition holds, and returns whether it did in time.
    pub(super) fn wait_for(
        &mut self,
        within: Duration,
        every: Duration,
        mut holds: impl FnMut(&mut Self) -> Outcome<bool>,
    ) -> Outcome<bool> {
        let end = self.sim.now() + within;
        while !holds(self)? {
            if self.sim.now() >= end {
                return Ok(false);
            }
            self.run_for(every)?;
        }
        Ok(true)
    }

    /// Lets time pass. The background tasks run at least every [`TICK`], and at the end.
    pub(super) fn run_for(&mut self, time: Duration) -> Outcome {
        let end = self.sim.now() + time;
        while self.sim.now() < end {
            self.sim.run_for(TICK.min(end - self.sim.now()))?;
            for id in self.ids() {
                if self.sim.answers(id)
                    && let Some(mut process) = self.machine(id).process.take()
                {
                    if let Some(api) = &mut process.host {
                        self.enter_service(id, api);
                        self.pilot_host(id, api);
                    } else {
                        self.pilot(id, &mut process);
                        self.join(id, &mut process);
                    }
                    self.machine(id).process = Some(process);
                }
            }
        }
        Ok(())
    }

    /// Runs one iteration of the task that asks the other hosts which replicas they expect here.
    fn enter_service(&mut self, id: u64, api: &mut HostApi) {
        if api.asks_peers(self.sim.now()) {
            let others = self.ids().into_iter().filter(|other| *other != id);
            let answers = others.map(|other| Vec::from_iter(self.ask_host(id, other)));
            let answers: Vec<_> = answers.collect();
            api.hear(&self.sim, &answers);
        }
    }

    /// Runs one iteration of a host's autopilot.
    fn pilot_host(&mut self, id: u64, api: &mut HostApi) {
        for overdue in api.overdue_changes(self.sim.now()) {
            self.within(overdue, |group| group.abort(id));
        }
        let Some(own) = api.observe(&self.sim) else {
            return;
        };
        let reports = own
            .witnesses()
            .into_iter()
            .filter_map(|other| self.ask_host(id, other));
        let others: Vec<_> = reports.map(|it| HostObservation::of(&it)).collect();
        for (changed, change) in api.decide(&mut self.sim, &own, &others) {
            let reply = self.within(changed, |group| {
                group.change(Requester::Autopilot, id, change)
            });
            api.await_change(changed, reply);
        }
    }

    fn abort(&mut self, id: u64) {
        let abort = ChangeRequest {
            abort: true,
            ..ChangeRequest::default()
        };
        self.change(Requester::Autopilot, id, abort);
    }

    /// Runs one iteration of a lone node's autopilot.
    fn pilot(&mut self, id: u64, process: &mut Process) {
        let (now, Waiting(until, reply)) = (self.sim.now(), &mut process.piloting);
        let has_ended = reply.as_mut().is_some_and(|reply| reply.take().is_some());
        if !has_ended && now < *until {
            return;
        }
        let has_asked = reply.is_some();
        process.piloting = Waiting(now + LOOK_EVERY, None);
        if has_asked && !has_ended {
            self.abort(id);
        }
        let own = self.sim.status(id).zip(self.report(id));
        let Some(((_, raft), report)) = own.filter(|_| !has_asked) else {
            return;
        };
        let mut joining = raft.membership.joining();
        joining.retain(|_| self.mutation != Some(Mutation::AutopilotNeverAborts));
        let Some(look) = process.pilot.look(report, &joining) else {
            return;
        };
        let nodes = self.survey(|other| self.are_in_touch(id, other)).nodes;
        if let Some(change) = process.pilot.decide(&look, &nodes).change {
            let reply = self.change(Requester::Autopilot, id, change);
            process.piloting = Waiting(now + CHANGE_WITHIN, Some(reply));
        }
    }

    /// Runs one iteration of the task by which a node joins the group.
    fn join(&mut self, id: u64, process: &mut Process) {
        let (now, Some(Waiting(until, reply))) = (self.sim.now(), &mut process.joining) else {
            return;
        };
        let answer = reply.as_mut().and_then(Reply::take);
        if answer.is_none() && now < *until {
            return;
        }

        let has_read = std::mem::take(&mut process.is_reading) && answer == Some(Ok(()));
        let pauses = reply.is_some() && !has_read;
        process.joining = Some(Waiting(now + SECOND, None));
        let Some(own) = self.report(id).filter(|_| !pauses) else {
            return;
        };

        match next_step(&own, has_read) {
            Step::Wait => {}
            Step::Done => process.joining = None,
            Step::Read => {
                process.joining = Some(Waiting(now + 5 * SECOND, Some(self.sim.read(id))));
                process.is_reading = true;
            }
            Step::Ask => {
                let via = self.any_node();
                let group =
                    self.survey(|to| self.are_in_touch(id, via) && self.are_in_touch(via, to));
                let change = request(&own, &self.sim.address(id), &group.nodes);
                if let (Ok(Some(change)), Some(leader)) = (change, group.leader()) {
                    let reply = self.change(Requester::Joiner, leader.id, change);
                    process.joining = Some(Waiting(now + 60 * SECOND, Some(reply)));
                }
            }
        }
    }
}
