//! Keeps a host's health up to date without visiting its idle groups. Whenever a replica has had
//! input, this computes its *verdict* (a set of `Finding`s), and `verdicts` keeps the totals.
//!
//! An idle group sends nothing, so facts about a whole host, such as a full disk, travel in the
//! heartbeats between hosts. A sweep (see `groups/mod.rs`) tells the replicas of a change.

use std::time::Duration;

use super::driver::Driver;
use super::slots::{Hosted, Slot};
use super::state::Groups;
use super::verdicts::ReplicaVerdict;
use crate::consensus::health::verdict::{Evidence, SILENT_MILLIS, commits, serves, spare_voters};
use crate::entry::Healed;
use crate::host::health::{Finding, HealthSums};
use crate::host::link::notice::HostCondition;
use crate::host::status::LinkState;
use crate::host::work::LogJob;
use crate::id::{GroupId, NodeId};
use crate::membership::Membership;

/// After this many election timeouts without a leader, a replica no longer counts as electing one.
const ELECTIONS_MAX: u8 = 10;
/// `HealthSums` lists the healings (replacements of diverged data) of at most this many groups. A
/// faulty state machine may cause them in every group.
const HEALED_GROUPS_MAX: usize = 3;

impl<D: Driver> Groups<D> {
    /// Computes the verdict on a replica whose known leader is `leader`. The caller adds it to the
    /// totals.
    pub(super) fn judge(
        &mut self,
        hosted: &mut Hosted<D::Workers>,
        leader: Option<NodeId>,
    ) -> ReplicaVerdict {
        let raft = hosted.replica.raft();
        let mut judged = ReplicaVerdict::default();
        judged.is_known = true;
        judged.has_the_log = hosted.counted.judged.has_the_log
            || (leader.is_some() && raft.has_the_log(hosted.since));

        let mut own = raft.own_evidence();
        own.disk_is_full = self.disk.is_full;
        own.disk_is_stalled = self.verdicts.disk_is_stalled;
        own.must_catch_up = !judged.has_the_log;
        // Do not report an old disk yet while the replica is catching up: it replays old
        // memberships, which record its former incarnations.
        own.has_old_disk &= judged.has_the_log;
        let needs_repair = own.is_repairing || own.lacks_vote;

        let is_slow = raft.has_slow_machine();
        judged.note(Finding::SlowMachine, is_slow);
        judged.note(Finding::Outdated, own.is_outdated);
        // A leader never counts as lagging, because its clients have no better replica to go to.
        let leads = leader == Some(self.id());
        let lags = (is_slow || raft.has_backlog()) && !leads;
        // On a stalled disk, a read would wait for entries that cannot be stored, so the replica
        // counts as slow. A lone node does not, because it has nowhere else to send the read.
        let is_stalled = own.disk_is_stalled && self.lone.is_none();
        let is_late = (is_slow || is_stalled) && !leads;
        hosted.replica.publish_slow(is_late);

        judged.note(
            Finding::CannotHeal,
            hosted.replica.healing_obstacle().is_some(),
        );
        judged.note(Finding::Conflict, hosted.namesake().is_some());
        if hosted.replica.snapshot_failure().is_some() {
            let is_unloadable = hosted.replica.unloadable_snapshot().is_some();
            judged.note(Finding::UnloadableSnapshot, is_unloadable);
            judged.note(Finding::FailedSnapshot, !is_unloadable);
        }

        let raft = hosted.replica.raft();
        let Some(leader) = leader else {
            let is_empty = raft.membership_in_force().1.members().is_empty();
            let is_new = raft.bootstraps() && !own.is_repairing;
            judged.note(Finding::Unready, true);
            judged.note(Finding::Unrepaired, is_empty || (needs_repair && !is_new));
            self.judge_election(hosted, &mut judged);
            return judged;
        };

        let catches_up = own.must_catch_up || (needs_repair && !own.has_old_disk);
        own.has_backlog = lags;
        judged.can_serve = own.can_serve();
        judged.note(Finding::Unready, own.fault().is_some());
        // A slow state machine does not count as catching up: it may hang, and must not keep the
        // whole host out of service.
        judged.note(Finding::CatchingUp, catches_up || (lags && !is_slow));
        judged.note(Finding::OldDisk, own.has_old_disk);

        if leader == self.id() {
            judged.note(Finding::Disputed, raft.has_dispute());
            judged.note(Finding::Healed, !hosted.replica.healed().is_empty());
            judged.note(Finding::FaultyDigest, hosted.replica.has_faulty_digest());
            own.is_corrupt = hosted.replica.is_corrupt(leader);
            own.has_backlog = raft.has_backlog();
            self.judge_members(hosted, own, &mut judged);
        } else if !raft.is_delegated(leader) {
            // The follower has its own election timer running, so its leader may be gone: a
            // follower remembers its leader until the election timeout.
            judged.note(Finding::Electing, !self.is_lone_node(leader));
        }
        judged
    }

    fn judge_members(
        &mut self,
        hosted: &Hosted<D::Workers>,
        own: Evidence,
        judged: &mut ReplicaVerdict,
    ) {
        let raft = hosted.replica.raft();
        let mut faulty = Vec::new();
        if own.fault().is_some() {
            faulty.push((self.id(), own));
        }
        raft.evidence_of_peers(|peer, mut evidence| {
            evidence.is_corrupt = hosted.replica.is_corrupt(peer);
            evidence.is_outdated = hosted.replica.is_outdated(peer);
            if self.verdicts.has_faulty_peer
                && let Some(host) = self.verdicts.peers.get(&peer)
            {
                evidence.disk_is_full |= host.disk_is_full;
                evidence.disk_is_stalled = host.disk_is_stalled;
            }
            if evidence.fault().is_some() {
                faulty.push((peer, evidence));
            }
        });

        let (at, membership) = raft.membership_in_force();
        let is_changing = membership.goal().is_some() || at.index > raft.term_and_commit().1;
        judged.note(Finding::Changing, is_changing);

        let tolerance = if faulty.is_empty() {
            // The fast path for a healthy group: all voters work, so only the sizes of the voter
            // sets matter.
            let sizes = [membership.voters().len(), membership.outgoing().len()];
            let sets = sizes.into_iter().filter(|size| *size > 0);
            spare_voters(sets.map(|size| 0..size), |_| true)
        } else {
            let evidence = |id| {
                let found = faulty.iter().find(|(member, _)| *member == id);
                found.map(|(_, evidence)| *evidence).unwrap_or_default()
            };
            judged.note(Finding::Degraded, true);
            let works = commits(voter_sets(membership), evidence)
                && serves(own, voter_sets(membership).flatten().map(evidence))
                && hosted.replica.start_obstacle().is_none();
            judged.note(Finding::Unavailable, !works);
            // Without a quorum that keeps up, the leader is unready itself, because only the leader
            // knows that its entries do not arrive.
            if spare_voters(voter_sets(membership), |id| !evidence(id).is_behind).is_none() {
                judged.can_serve = false;
                judged.note(Finding::Unready, true);
            }

            let faults = faulty
                .iter()
                .filter_map(|(id, evidence)| Some((*id, evidence.fault()?)));
            if !hosted.is_internal {
                self.verdicts.set_faults(hosted.group, faults.collect());
            }
            spare_voters(voter_sets(membership), |id| evidence(id).fault().is_none())
        };

        let tolerance = tolerance.unwrap_or(0);
        judged.tolerance = Some(u8::try_from(tolerance).unwrap_or(u8::MAX));
        judged.note(Finding::NoTolerance, tolerance == 0);
    }

    /// For a replica without a leader: decides whether an election may still succeed, or the quorum
    /// is lost and an operator is needed.
    fn judge_election(&self, hosted: &Hosted<D::Workers>, judged: &mut ReplicaVerdict) {
        let raft = hosted.replica.raft();
        let membership = raft.membership_in_force().1;
        let absent = self.verdicts.absent.get(&hosted.group);
        let may_have_replica = |id| {
            let said_in = absent.and_then(|absent| absent.get(&id));
            let link = self.neighbors.get(&id).map(|neighbor| &neighbor.changed.0);
            said_in.is_none() || said_in != link
        };
        let may_vote = |id| {
            id == self.id() || (may_have_replica(id) && self.link_state(id) != LinkState::Down)
        };
        // A new group has not lost its quorum: its other members are about to create their
        // replicas.
        let has_existed = !membership.voters().is_empty() && !raft.bootstraps();
        let is_lost = raft.has_lost_quorum()
            || (has_existed && spare_voters(voter_sets(membership), may_have_replica).is_none());
        let may_succeed = hosted.pace.failures < ELECTIONS_MAX
            && spare_voters(voter_sets(membership), may_vote).is_some();
        judged.note(Finding::QuorumLost, is_lost);
        judged.note(Finding::Electing, may_succeed && !is_lost);
    }

    /// `peer` has reported that it runs no replica of the group.
    pub(super) fn note_absent(&mut self, peer: NodeId, group: GroupId) {
        let Some(key) = self.slots.key_of(group) else {
            return;
        };
        self.visit(key, |groups, hosted| {
            if hosted.counted.judged.has(Finding::Unready) && hosted.peer_state(peer).is_some() {
                let link = groups.neighbor(peer).changed.0;
                let absent = groups.verdicts.absent.entry(group).or_default();
                absent.insert(peer, link);
            }
        });
    }

    /// `peer` has reported that it runs a replica of the group.
    pub(super) fn note_present(&mut self, peer: NodeId, group: GroupId) {
        let absent = self.verdicts.absent.get_mut(&group);
        if absent.is_some_and(|absent| absent.remove(&peer).is_some())
            && let Some(key) = self.slots.key_of(group)
        {
            self.visit(key, |_, _| ());
        }
    }

    /// Records the `HostCondition` from a host's heartbeat. It is `None` if the heartbeat has none,
    /// or if the link with that host has ended.
    pub(super) fn note_condition(&mut self, peer: NodeId, condition: Option<HostCondition>) {
        let peers = &mut self.verdicts.peers;
        let former = match condition {
            Some(condition) => peers.insert(peer, condition),
            None => peers.remove(&peer),
        };
        let disk = |peer: HostCondition| [peer.disk_is_full, peer.disk_is_stalled];
        if disk(former.unwrap_or_default()) != disk(condition.unwrap_or_default()) {
            self.verdicts.has_faulty_peer = peers.values().any(|peer| disk(*peer).contains(&true));
            self.announce();
        }
    }

    /// Tells all replicas if this host's disk has begun or ceased to count as stalled.
    pub(super) fn judge_disk(&mut self) {
        let is_stalled =
            self.disk.is_stalled || self.disk_waits() >= Duration::from_millis(SILENT_MILLIS);
        if std::mem::replace(&mut self.verdicts.disk_is_stalled, is_stalled) != is_stalled {
            self.announce();
        }
    }

    pub(super) fn health_sums(&self) -> HealthSums {
        let counts = self.counts();
        let running = counts.leader + counts.follower + counts.leaderless;
        HealthSums {
            disk_waits: self.disk_waits().max(self.awaited_job_waits()),
            copies: self.copy_sums(),
            declined: self.agenda.declined.clone(),
            healed: self.first_healings(),
            snapshot_failure: self.first_snapshot_failure(),
            ..self.verdicts.sums(running)
        }
    }

    fn first_snapshot_failure(&self) -> Option<(GroupId, String)> {
        let group = *self.verdicts.failed_snapshots.first()?;
        let slot = self.slots.get(self.slots.key_of(group)?)?;
        let error = slot.hosted()?.replica.snapshot_failure()?;
        Some((group, error.to_owned()))
    }

    fn first_healings(&self) -> Vec<(GroupId, Healed)> {
        let mut healings = Vec::new();
        for group in self.verdicts.healed.iter().take(HEALED_GROUPS_MAX) {
            let slot = self
                .slots
                .key_of(*group)
                .and_then(|key| self.slots.get(key));
            if let Some(hosted) = slot.and_then(Slot::hosted) {
                let each = hosted.replica.healed().iter();
                healings.extend(each.map(|healed| (*group, healed.clone())));
            }
        }
        healings
    }

    /// Queues a log job for a replica that is being started or deleted, and tracks how long it
    /// waits. If no replica runs, only such a job can show that the disk has stalled.
    pub(super) fn log_awaited(&mut self, job: LogJob) {
        if self.disk.awaited_jobs == 0 {
            self.disk.jobs_progressed = self.now;
        }
        self.disk.awaited_jobs += 1;
        self.driver.log(job);
    }

    pub(super) fn on_awaited_job(&mut self) {
        self.disk.awaited_jobs = self.disk.awaited_jobs.saturating_sub(1);
        self.disk.jobs_progressed = self.now;
    }

    fn awaited_job_waits(&self) -> Duration {
        match self.disk.awaited_jobs {
            0 => Duration::ZERO,
            _ => self.now.since(self.disk.jobs_progressed),
        }
    }

    fn disk_waits(&self) -> Duration {
        match self.sums.writing {
            0 => Duration::ZERO,
            _ => self.now.since(self.disk.progressed),
        }
    }
}

fn voter_sets(
    membership: &Membership,
) -> impl Iterator<Item = impl Iterator<Item = NodeId>> + Clone {
    let sets = [membership.voters(), membership.outgoing()].into_iter();
    let sets = sets.filter(|voters| !voters.is_empty());
    sets.map(|voters| voters.iter().copied())
}
