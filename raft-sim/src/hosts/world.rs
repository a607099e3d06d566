//! The hosts and the network on one timeline.

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

use raft_core::host::{GroupInfo, GroupState, StateMachines};
use raft_core::id::{ClusterId, GroupId, Incarnation, NodeId, RecoveryEpoch, Term};
use raft_core::internal::{
    self, Catalog, Groups, HostLog, Recovered, Replica, ReplicaSpec, Report, Settings,
};
use raft_core::membership::Membership;
use raft_core::node::StartError;
use raft_core::store::HostStore;
use raft_core::time::Timestamp;
use raft_core::transport::{HostIdentity, Inbound, Inbox};
use raft_core::{FormerIncarnations, Identity};

use super::driver::{Callers, Io, Machines};
use super::ledger::{LONE_GROUP, RunState};
use super::plan::HostPlan;
use super::store::Store;
use crate::check::{Broken, CheckResult};
use crate::node::clock::Clock;
use crate::report::trace::Mark;
use crate::rng::Chance;
use crate::world::{Network, Timeline};

const CLUSTER: ClusterId = ClusterId::new(1);

pub(super) struct World {
    pub(super) plan: HostPlan,
    pub(super) now: Timestamp,
    timeline: Timeline<Happening>,
    pub(super) network: Network,
    pub(super) chance: Chance,
    pub(super) hosts: BTreeMap<NodeId, Host>,
    run_state: Rc<RefCell<RunState>>,
    /// Whether random faults still happen.
    pub(super) has_faults: bool,
    pub(super) has_clients: bool,
    /// The last value that a client has written.
    pub(super) value: u64,
    /// For a replica and a member that it relies on, in a term: the time since which that member does not agree.
    pub(super) stale_delegations: BTreeMap<(GroupId, NodeId, NodeId, Term), Timestamp>,
}

type Happening = Box<dyn FnOnce(&mut World) -> CheckResult>;

pub(super) struct Host {
    pub(super) clock: Clock,
    pub(super) process: Option<Process>,
    /// The number of starts.
    pub(super) starts: u64,
    /// The number of the first start at its current address.
    pub(super) moved_in: u64,
    /// Whether the machine runs a lone node in place of a host.
    pub(super) is_lone: bool,
    pub(super) disk_is_full: bool,
    /// No commit ends before this time.
    pub(super) stalled_until: Timestamp,
}

pub(super) struct Process {
    pub(super) groups: Groups<Io>,
    pub(super) inputs: Vec<Input>,
    pub(super) next_turn: Option<Timestamp>,
    pub(super) paused_until: Timestamp,
    pub(super) is_committing: bool,
    /// The turns in a row that had no input, and left a deadline in the past.
    pub(super) spins: u32,
    pub(super) is_leaving: bool,
    /// For each machine that has connected and stated its address: the number of its start.
    pub(super) contacts: BTreeMap<NodeId, u64>,
}

pub(super) enum Input {
    Inbound(Inbound),
    Report(Report),
}

impl World {
    pub(super) fn new(plan: HostPlan) -> Self {
        let (seed, drift) = (plan.common.seed, plan.common.drift);
        let (mut chance, mut run_state) = (Chance::new(seed, 81), RunState::default());
        let mut hosts = BTreeMap::new();
        for id in (1..=plan.common.nodes).map(NodeId::new) {
            let own = chance.between(0, 2 * drift).cast_signed() - drift.cast_signed();
            let host = Host {
                clock: Clock::new(chance.below(1 << 40), own),
                process: None,
                starts: 0,
                moved_in: 0,
                is_lone: id.get() <= plan.variant.lone_nodes,
                disk_is_full: false,
                stalled_until: Timestamp::ZERO,
            };
            if host.clock.drifts() {
                run_state.count("drifting clocks");
            }
            hosts.insert(id, host);
            run_state.stores.insert(id, Store::default());
        }
        Self {
            plan,
            now: Timestamp::ZERO,
            timeline: Timeline::new(),
            network: Network::new(seed),
            chance,
            hosts,
            run_state: Rc::new(RefCell::new(run_state)),
            has_faults: true,
            has_clients: true,
            value: 0,
            stale_delegations: BTreeMap::new(),
        }
    }

    pub(super) fn run_state(&self) -> RefMut<'_, RunState> {
        self.run_state.borrow_mut()
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.hosts.keys().copied().collect()
    }

    pub(super) fn group_ids(&self) -> Vec<GroupId> {
        self.run_state().ledgers.keys().copied().collect()
    }

    pub(super) fn host(&mut self, id: NodeId) -> &mut Host {
        self.hosts.get_mut(&id).expect("every member is a host")
    }

    pub(super) fn process(&mut self, id: NodeId) -> Option<&mut Process> {
        self.hosts.get_mut(&id)?.process.as_mut()
    }

    pub(super) fn is_lone(&self, id: NodeId) -> bool {
        self.hosts.get(&id).is_some_and(|host| host.is_lone)
    }

    /// Whether the group has a member, or a former one, that needs its heartbeats.
    pub(super) fn has_lone_nodes(&self, group: GroupId) -> bool {
        group == LONE_GROUP && self.hosts.values().any(|host| host.is_lone)
    }

    /// The hosts that are up.
    pub(super) fn processes(&self) -> impl Iterator<Item = (NodeId, &Process)> {
        (self.hosts.iter()).filter_map(|(id, host)| Some((*id, host.process.as_ref()?)))
    }

    /// The hosts that are up, and not paused.
    pub(super) fn awake(&self) -> Vec<NodeId> {
        let awake = (self.processes()).filter(|(_, it)| it.paused_until <= self.now);
        awake.map(|(id, _)| id).collect()
    }

    pub(super) fn replica(&self, id: NodeId, group: GroupId) -> Option<&Replica> {
        let process = self.hosts.get(&id)?.process.as_ref()?;
        process.groups.replica(group).map(|(_, replica, _)| replica)
    }

    /// `None` if the host is down, or has nothing of the group.
    pub(super) fn state_of(&self, id: NodeId, group: GroupId) -> Option<GroupState> {
        let process = self.hosts.get(&id)?.process.as_ref()?;
        process.groups.summary(group).map(|it| it.state)
    }

    /// The host that leads the latest term.
    pub(super) fn leader_of(&self, group: GroupId) -> Option<NodeId> {
        let briefs = self.hosts.keys().filter_map(|id| {
            let brief = self.replica(*id, group)?.raft().status_brief();
            brief.is_leader.then_some((brief.term, *id))
        });
        briefs.max().map(|(_, id)| id)
    }

    /// Records a fault, or a request of the operator.
    pub(super) fn announce(&self, id: Option<NodeId>, what: &'static str, detail: impl Display) {
        self.run_state().count(what);
        (self.run_state()).tell(id, Mark::Fault, || format!("{what} {detail}"));
    }

    /// Whether a fault with this rate happens now.
    pub(super) fn strikes(&mut self, rate: u64) -> bool {
        self.has_faults && self.chance.happens(rate)
    }

    /// A time of up to so many election timeouts. Short ones are more likely.
    pub(super) fn a_while(&mut self, timeouts: u32) -> Duration {
        let longest = timeouts * self.plan.election_timeout();
        let longest = longest / (1 << self.chance.below(4));
        self.chance.duration(Duration::ZERO, longest)
    }

    pub(super) fn after(
        &mut self,
        delay: Duration,
        act: impl FnOnce(&mut Self) -> CheckResult + 'static,
    ) {
        self.timeline.schedule(self.now + delay, Box::new(act));
    }

    /// Schedules work of the host's current process. A crash cancels it.
    pub(super) fn in_process(
        &mut self,
        id: NodeId,
        at: Timestamp,
        act: impl FnOnce(&mut Self) -> CheckResult + 'static,
    ) {
        let start = self.host(id).starts;
        self.after(at.since(self.now), move |world| {
            let host = world.host(id);
            match host.starts == start && host.process.is_some() {
                true => act(world),
                false => Ok(()),
            }
        });
    }

    pub(super) fn run_for(&mut self, time: Duration) -> CheckResult {
        let end = self.now + time;
        while let Some((at, happening)) = self.timeline.next_until(end) {
            (self.now, self.run_state().now) = (at, at);
            let held = happening(self);
            self.run_state().broken.take().map_or(held, Err)?;
        }
        (self.now, self.run_state().now) = (end, end);
        Ok(())
    }

    /// Makes the process of a host, which has had no turn yet.
    pub(super) fn launch(&mut self, id: NodeId) -> CheckResult {
        let mut store = self.run_state().store(id);
        let identity = HostIdentity::new(CLUSTER, id);
        let (now, seed) = (self.now, self.chance.number());
        let local = self.host(id).clock.local(now);
        let (plan, config) = (&self.plan, &self.plan.common.config);
        let mut settings = Settings::new(identity, config.clone(), plan.limits.clone());
        (settings.slice, settings.notices_max) = (plan.slice, plan.notices_max);
        settings.stated_address = (plan.variant.moving > 0).then(|| self.run_state().address(id));
        let io = Io {
            id,
            run_state: Rc::clone(&self.run_state),
            config: config.clone(),
            applies_in_place: plan.applies_in_place,
            local,
            log: HostLog::new(Box::new(store.clone()), plan.limits.log_bytes_max),
            inbox: Inbox::for_host(1).0,
            machines: Machines::default(),
            callers: Callers::default(),
            lone_messages: 0,
            actions: Vec::new(),
        };
        let mut groups = Groups::new(io, settings, seed, local);
        let opened = match self.is_lone(id) {
            true => (self.recover_lone(&groups.driver)).map(|it| drop(groups.run_alone(it))),
            false => Catalog::load(&mut store, identity).map(|it| groups.open(it)),
        };
        opened.map_err(|error| Broken {
            property: "a host starts",
            detail: format!("host {id}: {error}"),
        })?;
        // The start has waited for the commit of the groups that it has adopted.
        store.end_commit();
        let host = self.host(id);
        host.starts += 1;
        host.process = Some(Process {
            groups,
            inputs: Vec::new(),
            next_turn: None,
            paused_until: Timestamp::ZERO,
            is_committing: false,
            spins: 0,
            is_leaving: false,
            contacts: BTreeMap::new(),
        });
        Ok(())
    }

    /// Reads the stores of a lone node. Only its first start has the initial membership.
    fn recover_lone(&mut self, io: &Io) -> Result<Recovered, StartError> {
        let (node, group, epoch) = (io.id, LONE_GROUP, RecoveryEpoch::default());
        let mut store = self.run_state().store(node);
        if store.incarnation(group).is_none() {
            let identity = Identity {
                cluster: CLUSTER,
                group,
                node,
                incarnation: Incarnation::new(self.chance.number().max(1)),
                epoch,
            };
            store.claim(identity, &FormerIncarnations::of_empty_stores());
        }
        let initial = Membership::clone(&self.run_state().ledger(group).initial);
        let who = ReplicaSpec {
            cluster: CLUSTER,
            group,
            node,
            initial_membership: (self.host(node).starts == 0).then_some(initial),
            epoch,
        };
        let machine = io.machines.open(&GroupInfo::new(group, ""));
        let machine = machine.map_err(StartError::MachineNotOpened)?;
        internal::recover(&who, &io.config, store.open(group)?, machine)
    }

    /// The figures of the run.
    pub(super) fn report(&self) -> crate::report::Report {
        let run_state = self.run_state();
        let mut report = run_state.report.clone();
        (report.time, report.nodes) = (self.now.since(Timestamp::ZERO), self.plan.common.nodes);
        report.faulty_time = self.plan.common.length;
        for ledger in run_state.ledgers.values() {
            report.committed += ledger.checks.committed().get();
            report.elections += ledger.checks.elections();
        }
        report.counts.extend([
            ("messages lost", self.network.lost),
            ("messages repeated", self.network.repeated),
            ("messages delayed", self.network.delayed),
        ]);
        report
    }
}
