//! Decides whether a host is ready, from the totals of its replicas' verdicts and from the replicas
//! that its peers expect it to have.
//!
//! In a rolling restart, the orchestrator stops the next host as soon as this one is ready. So a
//! host that has started *enters service* only when its groups can rely on it. From then on it is
//! ready while any replica is, so that one bad group does not take the host away from all the
//! others.

use std::time::Duration;

use raft_core::host::{Finding, GroupCounts};
use tokio::time::Instant;

use super::host_advice::counted;
use super::verdict::SILENT_MILLIS;
use crate::api::HostVerdict;

/// How long a running peer may take to connect to a host that has started: four times the default
/// `backoff_max`.
const PEERS_LINK_WITHIN: Duration = Duration::from_secs(2);
/// If a few replicas make no progress for this long, their groups are assumed to be broken, and the
/// host stops waiting for them.
const PROGRESS_WITHIN: Duration = Duration::from_secs(10);
/// A host may enter service with one lost replica for every this many ready ones. One lost replica
/// is always allowed. *Lost* means missing, without its data or its vote, or with a slow state
/// machine.
const READY_PER_LOST: usize = 10;

/// The state of a host at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observation {
    pub(crate) groups: GroupCounts,
    pub(crate) verdict: HostVerdict,
    /// The number of replicas that can serve reads, except those that a recovery has left out.
    pub(crate) ready: usize,
    pub(crate) disk_is_stalled: bool,
    pub(crate) peers_are_electing: bool,
    /// Whether this host has never heard from some host with which it shares a group.
    pub(crate) has_unheard_peer: bool,
    pub(crate) answers: Answers,
}

/// Which other hosts have answered this host's poll for the replicas that it should have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Answers {
    /// No URL of a different host is known, so only the links can tell.
    #[default]
    NobodyToAsk,
    /// The first requests are on their way.
    Awaited,
    /// No host has answered.
    Nobody,
    /// Only some hosts have answered.
    Some,
    /// Every host has answered.
    All,
}

/// The state that a host's readiness check keeps between calls.
#[derive(Debug)]
pub(crate) struct HostReadiness {
    started: Instant,
    is_in_service: bool,
    /// The lowest number so far of replicas that are lost, starting or in an election. A drop below
    /// it counts as progress.
    least_awaited: usize,
    /// When the replicas last made progress.
    progressed: Instant,
}

impl HostReadiness {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            started: now,
            is_in_service: false,
            least_awaited: usize::MAX,
            progressed: now,
        }
    }

    pub(crate) fn is_in_service(&self) -> bool {
        self.is_in_service
    }

    /// Returns why the host is not ready, if it is not. Unauthenticated clients can read the
    /// reason, so it contains only counts.
    pub(crate) fn check(&mut self, host: &Observation, now: Instant) -> Result<(), String> {
        if let Err(reason) = serves(host) {
            self.progressed = now;
            return Err(reason);
        }
        if self.is_in_service {
            return Ok(());
        }
        let has_waited = now >= self.started + PEERS_LINK_WITHIN;
        self.has_replicas(host, now)?;
        has_heard_peers(host, has_waited)?;
        // Entering service is permanent, and a host that has not answered yet may still expect
        // replicas here. So wait for all answers, or for `PEERS_LINK_WITHIN` and a ready replica.
        self.is_in_service = host.answers == Answers::All || (has_waited && host.ready > 0);
        Ok(())
    }

    /// Fails while the host must wait for its replicas. It stops waiting for a few that have made
    /// no progress for `PROGRESS_WITHIN`.
    fn has_replicas(&mut self, host: &Observation, now: Instant) -> Result<(), String> {
        let verdict = &host.verdict;
        let catching_up = verdict.count(Finding::CatchingUp);
        // A replica that still lacks its data, and knows no members, also counts as missing. So
        // take the maximum, not the sum.
        let lost = verdict.missing.max(verdict.count(Finding::Unrepaired))
            + verdict.count(Finding::OldDisk)
            + verdict.count(Finding::SlowMachine);
        let opening = host.groups.starting;
        let with_data = (host.groups.leaderless).saturating_sub(verdict.count(Finding::Unrepaired));
        let electing = verdict.count(Finding::Electing).min(with_data);
        let awaited = lost + opening + electing;

        let is_under_way = catching_up > 0 || (lost > 0 && host.peers_are_electing);
        if is_under_way || awaited < self.least_awaited || awaited == 0 {
            self.least_awaited = awaited;
            self.progressed = now;
        }

        let is_stuck = now >= self.progressed + PROGRESS_WITHIN;
        let are_few = lost <= (host.ready / READY_PER_LOST).max(1);
        if catching_up > 0 || !are_few || (awaited > 0 && !is_stuck) {
            let replicas = counted(awaited + catching_up, "replica");
            return Err(format!(
                "this host waits for the data, the vote or the leader of {replicas}"
            ));
        }

        let not_running = opening + host.groups.stopped;
        if not_running > host.ready.max(1) {
            return Err(format!("{not_running} replicas on this host do not run"));
        }
        Ok(())
    }
}

/// The checks that apply at any time, even after the host has entered service.
fn serves(host: &Observation) -> Result<(), String> {
    let groups = &host.groups;
    let reason = match () {
        () if host.disk_is_stalled || host.verdict.disk_waits >= SILENT_MILLIS => {
            "the disk of this host is stalled"
        }
        () if host.ready > 0 => return Ok(()),
        () if host.verdict.given_up > 0 => "a recovery has given up the replicas of this host",
        () if host.verdict.count(Finding::Outdated) > 0 => "this host waits for an upgrade",
        () if groups.leader + groups.follower > 0 => {
            "no replica on this host has its data and its vote"
        }
        () if groups.leaderless > 0 => "no replica on this host knows a leader: check its links",
        () if host.verdict.missing > 0 => "this host lacks the replicas that its peers expect",
        () if groups.stopped > 1 => "no replica on this host runs",
        () => return Ok(()),
    };
    Err(reason.to_owned())
}

/// Checks that the host has heard enough from its peers. Only they can tell an empty host whether
/// it is new or has lost its disk.
fn has_heard_peers(host: &Observation, has_waited: bool) -> Result<(), String> {
    let is_empty = host.groups.total() == 0;
    let has_heard = match host.answers {
        Answers::All => true,
        Answers::Awaited => false,
        Answers::Nobody if is_empty => false,
        Answers::Nobody | Answers::Some | Answers::NobodyToAsk => {
            has_waited || !(is_empty || host.has_unheard_peer)
        }
    };
    match has_heard {
        true => Ok(()),
        false => {
            Err("this host waits for the other hosts to tell which replicas it should have".into())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::name;

    /// A host with this many ready replicas, whose peers have all answered.
    fn host(ready: usize) -> Observation {
        let mut host = Observation {
            ready,
            answers: Answers::All,
            ..Observation::default()
        };
        host.groups.follower = ready;
        host
    }

    fn with_finding(finding: Finding) -> Observation {
        let mut host = host(100);
        host.verdict.findings.insert(name(finding), 1);
        host
    }

    fn lacking(missing: usize) -> Observation {
        let mut host = host(100);
        host.verdict.missing = missing;
        host
    }

    /// The second after its start in which a host that does not change becomes ready.
    fn ready_after(host: &Observation) -> Option<u64> {
        let start = Instant::now();
        let mut readiness = HostReadiness::new(start);
        (0..100).find(|it| {
            readiness
                .check(host, start + Duration::from_secs(*it))
                .is_ok()
        })
    }

    #[test]
    fn an_empty_host_is_ready_only_if_its_peers_expect_nothing() {
        for (answers, after) in [
            (Answers::All, Some(0)),
            (Answers::Some, Some(2)),
            (Answers::NobodyToAsk, Some(2)),
            (Answers::Nobody, None),
            (Answers::Awaited, None),
        ] {
            let mut empty = Observation { answers, ..host(0) };
            assert_eq!(ready_after(&empty), after, "{answers:?}");
            empty.verdict.missing = 1;
            assert_eq!(ready_after(&empty), None, "{answers:?}");
        }
    }

    #[test]
    fn a_host_waits_for_a_repair_that_is_under_way_however_long_it_takes() {
        assert_eq!(ready_after(&with_finding(Finding::CatchingUp)), None);
        let mut awaits_leader = lacking(1);
        awaits_leader.peers_are_electing = true;
        assert_eq!(ready_after(&awaits_leader), None);
    }

    #[test]
    fn a_few_bad_groups_only_delay_a_host_and_many_keep_it_out_of_service() {
        assert_eq!(ready_after(&lacking(10)), Some(10));
        assert_eq!(ready_after(&lacking(11)), None);
        assert_eq!(ready_after(&with_finding(Finding::OldDisk)), Some(10));
        assert_eq!(ready_after(&with_finding(Finding::Unrepaired)), Some(10));
        assert_eq!(ready_after(&with_finding(Finding::QuorumLost)), Some(0));
        let mut stopped = host(1);
        stopped.groups.stopped = 1;
        assert_eq!(ready_after(&stopped), Some(0));
        stopped.groups.stopped = 2;
        assert_eq!(ready_after(&stopped), None);
    }

    #[test]
    fn a_host_in_service_stays_ready_during_a_repair_but_not_with_a_stalled_disk() {
        let now = Instant::now();
        let mut readiness = HostReadiness::new(now);
        readiness.check(&host(100), now).unwrap();
        let mut repairs = with_finding(Finding::CatchingUp);
        readiness.check(&repairs, now).unwrap();
        repairs.disk_is_stalled = true;
        readiness.check(&repairs, now).unwrap_err();
    }

    #[test]
    fn a_late_peer_takes_back_the_readiness_of_an_empty_host() {
        let start = Instant::now();
        let later = start + 2 * PROGRESS_WITHIN;
        let mut readiness = HostReadiness::new(start);
        readiness.check(&Observation::default(), later).unwrap();
        readiness.check(&lacking(1), later).unwrap_err();
    }
}
