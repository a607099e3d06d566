//! Read-only views of a host for callers: its status, and pages of its groups. It also logs a
//! summary each second, in place of a line for each group's events.

use std::time::Duration;

use super::driver::Driver;
use super::slots::{Hosted, Slot, Stage};
use super::state::{Groups, Queue};
use super::verdicts::Verdicts;
use crate::consensus::Raft;
use crate::host::status::{
    GroupCounts, GroupPage, GroupQuery, GroupSummary, HostCounters, HostStatus, PeerHost,
};
use crate::id::{GroupId, LogIndex};
use crate::replica::Replica;
use crate::replica::requests::request::ReplicaKey;
use crate::time::Timestamp;

/// The number of groups that one call of [`Groups::list`] looks at.
const SCAN_MAX: usize = 2_048;
/// The shortest time between two summaries in the log.
const SUMMARY_PAUSE: Duration = Duration::from_secs(1);

impl<D: Driver> Groups<D> {
    /// The state of the host, without the facts that only the driver knows.
    pub fn status(&self) -> HostStatus {
        let peers = self.neighbors.iter().map(|(id, neighbor)| PeerHost {
            id: *id,
            address: neighbor.peer.address.clone(),
            link: neighbor.state(),
            last_contact: neighbor.last_contact.map(|at| self.now.since(at)),
            groups: neighbor.shared_groups(),
            leaders: self.leaders.get(id).copied().unwrap_or(0),
            is_draining: neighbor.is_draining,
        });
        let waiting = [
            Queue::Urgent,
            Queue::Elections,
            Queue::Creations,
            Queue::Handovers,
            Queue::Retries,
        ];

        HostStatus {
            identity: self.settings.identity,
            groups: self.counts(),
            health: self.health_sums(),
            peers: peers.filter(|peer| peer.groups > 0).collect(),
            is_draining: self.is_draining,
            disk_free: None,
            disk_is_full: self.disk.is_full,
            disk_is_stalled: self.disk.is_stalled,
            cached_bytes: self.sums.cached.bytes,
            unapplied_bytes: self.sums.unapplied.bytes,
            campaigns: self.pacing.campaigns.len(),
            campaigns_waiting: waiting
                .iter()
                .map(|queue| self.pacing.waiting(*queue))
                .sum(),
            peer_connections: None,
            counters: self.counters,
            latencies: self.latencies.lock().clone(),
        }
    }

    /// The number of replicas in each state.
    pub fn counts(&self) -> GroupCounts {
        let mut counts = self.slots.counts;
        counts.deleted = self.tombstones.len();
        for slot in self.slots.internal() {
            *counts.of(slot.state) -= 1;
        }
        counts
    }

    /// The number of messages that the groups have sent.
    pub(in crate::host) fn messages_sent(&self) -> u64 {
        self.counters.messages_sent
    }

    /// A running replica, with its key and the driver's state for it.
    pub fn replica(&self, group: GroupId) -> Option<(ReplicaKey, &Replica, &D::Workers)> {
        let hosted = self.slots.get(self.slots.key_of(group)?)?.hosted()?;
        Some((hosted.key, &hosted.replica, &hosted.workers))
    }

    pub(in crate::host) fn workers(&self, key: ReplicaKey) -> Option<&D::Workers> {
        Some(&self.slots.get(key)?.hosted()?.workers)
    }

    /// Whether this is a lone node on which no caller waits for a proposal or a read.
    pub(in crate::host) fn has_no_callers(&self) -> bool {
        let hosted = self.lone.and_then(|key| self.slots.get(key)?.hosted());
        hosted.is_some_and(|hosted| hosted.replica.has_no_callers())
    }

    /// Describes one replica.
    pub fn summary(&self, group: GroupId) -> Option<GroupSummary> {
        let slot = self.slots.get(self.slots.key_of(group)?)?;
        Some(summary(slot, &self.verdicts))
    }

    /// A page of groups. It looks only at a slice of them, so it may be short although there are
    /// more.
    pub fn list(&self, query: &GroupQuery) -> GroupPage {
        let (mut page, mut last) = (GroupPage::default(), None);
        for (seen, slot) in self.slots.after(query.after).enumerate() {
            if seen == SCAN_MAX || page.groups.len() >= query.limit.max(1) {
                page.next = last;
                break;
            }
            last = Some(slot.info.id);
            page.groups
                .extend(meets(slot, query).then(|| summary(slot, &self.verdicts)));
        }
        page
    }

    /// Logs what has happened to the groups, because each of them does so only at the debug level.
    pub(super) fn log_summary(&mut self) {
        if self.summary_deadline().is_none_or(|due| self.now < due) {
            return;
        }

        let (former, _) = std::mem::replace(&mut self.logged, (self.counters, self.now));
        let now = &self.counters;
        let groups = self.counts();
        tracing::info!(
            leader_changes = now.leader_changes - former.leader_changes,
            created = now.groups_created - former.groups_created,
            deleted = now.groups_deleted - former.groups_deleted,
            declined = now.groups_declined - former.groups_declined,
            groups = groups.total(),
            leading = groups.leader,
            leaderless = groups.leaderless,
            stopped = groups.stopped,
            "groups have changed"
        );

        if now.groups_declined > former.groups_declined
            && let Some((group, reason)) = &self.agenda.declined
        {
            // Not a warning, because a service may decline a replica on purpose until it can open
            // it.
            tracing::info!(%group, reason, "declined a replica");
        }
    }

    pub(super) fn summary_deadline(&self) -> Option<Timestamp> {
        let changes = |counters: &HostCounters| {
            counters.leader_changes
                + counters.groups_created
                + counters.groups_deleted
                + counters.groups_declined
        };
        let (former, at) = &self.logged;
        (changes(former) != changes(&self.counters)).then(|| *at + SUMMARY_PAUSE)
    }
}

fn meets<W>(slot: &Slot<W>, query: &GroupQuery) -> bool {
    let hosted = slot.hosted();
    let has_member = |node| {
        hosted.is_some_and(|hosted| hosted.replica.raft().membership_in_force().1.contains(node))
    };
    let has_leader = |node| hosted.is_some_and(|hosted| hosted.counted.leader == Some(node));
    let has_finding = |finding| hosted.is_some_and(|hosted| hosted.counted.judged.has(finding));
    !slot.info.is_internal()
        && query.state.is_none_or(|state| state == slot.state)
        && (query.label.as_deref()).is_none_or(|text| slot.info.label.contains(text))
        && (!query.is_behind || hosted.is_some_and(|hosted| hosted.counted.is_behind))
        && (!query.is_recovered || hosted.is_some_and(|hosted| hosted.epoch.get() > 0))
        && query.finding.is_none_or(has_finding)
        && query.member.is_none_or(has_member)
        && query.leader.is_none_or(has_leader)
}

fn summary<W>(slot: &Slot<W>, verdicts: &Verdicts) -> GroupSummary {
    let judged = slot.hosted().map(|hosted| hosted.counted.judged);
    let replica = slot.hosted().map(|hosted| &hosted.replica);
    let raft = replica.map(Replica::raft);
    GroupSummary {
        info: slot.info.clone(),
        state: slot.state,
        problem: match &slot.stage {
            Stage::Closing(reason, _) => Some(reason.to_string()),
            Stage::Stopped(stopped) => Some(stopped.0.clone()),
            _ => slot
                .hosted()
                .and_then(conflict)
                .or_else(|| replica?.start_obstacle())
                .or_else(|| replica?.unknown_entry().map(str::to_owned))
                .or_else(|| replica?.healing_obstacle())
                .or_else(|| replica?.snapshot_failure().map(str::to_owned)),
        },
        leadership: raft.map(Raft::leadership),
        membership: raft.map(Raft::membership),
        committed: raft.map_or(LogIndex::ZERO, |raft| raft.term_and_commit().1),
        applied: replica.map_or(LogIndex::ZERO, Replica::applied),
        size_bytes: raft.map_or(0, Raft::size_bytes),
        health: verdicts.of_group(slot.info.id, judged.unwrap_or_default()),
        behind: raft.iter().flat_map(|raft| raft.members_behind()).collect(),
    }
}

/// Names a member whose replica belongs to a different group with the same id.
fn conflict<W>(hosted: &Hosted<W>) -> Option<String> {
    hosted.namesake().map(|peer| {
        format!(
            "the replica on host {peer} was created with a different label or bootstrap id, so the two ignore each other: \
             discard the wrong one"
        )
    })
}
