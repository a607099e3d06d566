//! The admin API of one simulated host: the production code's decisions, without HTTP and on simulated time.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::host::GroupQuery;
use raft_core::id::GroupId;
use raft_sim::driven::{Driven, Reply};
use tokio::time::Instant;

use crate::api::{ChangeRequest, GroupReport, HostReport, HostVerdict, NodeReport};
use crate::autopilot::dead_hosts::{DeadHosts, HostObservation};
use crate::autopilot::pilot::{CHANGE_WITHIN, LOOK_EVERY};
use crate::autopilot::{Autopilot, Mode, hosted};
use crate::health::host_probe::{ASK_EVERY, HostProbe};
use crate::health::host_readiness::Answers;

/// The state of one process.
pub(super) struct HostApi {
    id: u64,
    /// The `Instant` that corresponds to the start of the run. Only the time since then matters.
    origin: Instant,
    probe: HostProbe,
    next_question: Duration,
    settings: Autopilot,
    dead_hosts: DeadHosts,
    last_look: Duration,
    /// The autopilot's changes in progress, by group.
    changes: BTreeMap<GroupId, Reply>,
}

impl HostApi {
    pub(super) fn new(id: u64, settings: Autopilot, now: Duration) -> Self {
        let origin = Instant::now();
        Self {
            id,
            origin,
            probe: HostProbe::new(Answers::Awaited, origin + now),
            next_question: now,
            dead_hosts: DeadHosts::new(&settings),
            settings,
            last_look: now,
            changes: BTreeMap::new(),
        }
    }

    /// The response to `GET /host`.
    pub(super) fn report(&mut self, sim: &Driven) -> Option<HostReport> {
        let status = sim.host_status(self.id)?;
        let now = self.origin + sim.now();
        let verdict = self
            .probe
            .complete(HostVerdict::of(&status), &status, 0, now);
        Some(HostReport {
            verdict,
            ..HostReport::of(&status)
        })
    }

    /// The response to `GET /groups?member=`.
    pub(super) fn groups_with(&self, sim: &Driven, member: u64) -> Vec<GroupReport> {
        let mut query = GroupQuery::default();
        query.member = Some(member.into());
        sim.list(self.id, &query)
            .iter()
            .map(GroupReport::of)
            .collect()
    }

    /// Whether it is time to ask the other hosts which replicas they expect on this one.
    pub(super) fn asks_peers(&self, now: Duration) -> bool {
        !self.probe.is_in_service() && self.next_question <= now
    }

    pub(super) fn hear(&mut self, sim: &Driven, answers: &[Vec<HostReport>]) {
        self.next_question = sim.now() + ASK_EVERY;
        self.probe.hear(self.id.into(), answers);
        self.report(sim);
    }

    /// Begins a check of the autopilot, if one is due, and returns this host's own observation.
    pub(super) fn observe(&mut self, sim: &Driven) -> Option<HostObservation> {
        let is_due = self.changes.is_empty() && sim.now() >= self.last_look + LOOK_EVERY;
        if self.settings.mode == Mode::Off || !is_due {
            return None;
        }
        self.last_look = sim.now();
        Some(HostObservation::of(&self.report(sim)?))
    }

    /// Completes that check with the other hosts' observations, and returns the change for each
    /// group that needs one.
    pub(super) fn decide(
        &mut self,
        sim: &mut Driven,
        own: &HostObservation,
        others: &[HostObservation],
    ) -> Vec<(GroupId, ChangeRequest)> {
        let dead = self.dead_hosts.look(own, others).dead;
        let affected = hosted::affected(&sim.list(self.id, &GroupQuery::default()), &dead);
        let changes = affected.into_iter().filter_map(|group| {
            let (identity, raft) = sim.ask_status(self.id, group)?;
            let report = NodeReport::of_core(identity, &raft);
            let joining = raft.membership.joining();
            let action = hosted::decide(report, joining, &self.settings, &dead, own, others)?;
            Some((group, action.change?))
        });
        changes.collect()
    }

    pub(super) fn await_change(&mut self, group: GroupId, reply: Reply) {
        self.changes.insert(group, reply);
    }

    /// The groups whose change has timed out, and must be aborted now.
    pub(super) fn overdue_changes(&mut self, now: Duration) -> Vec<GroupId> {
        self.changes.retain(|_, reply| reply.take().is_none());
        match now >= self.last_look + CHANGE_WITHIN {
            true => std::mem::take(&mut self.changes).into_keys().collect(),
            false => Vec::new(),
        }
    }
}
