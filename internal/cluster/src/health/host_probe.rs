//! Gathers the inputs of a host's readiness check, which `host_readiness` then evaluates.
//!
//! A host that has lost its disk looks like a new one to itself. So until it enters service, it
//! asks the other hosts how many replicas it should have. This uses no clock and no I/O, so the
//! simulator runs it too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::host::{HostStatus, LinkState};
use raft_core::id::NodeId;
use tokio::time::Instant;

use super::host_readiness::{Answers, HostReadiness, Observation};
use crate::api::{HostReport, HostVerdict};

/// The interval at which a host polls the other hosts until it has entered service.
pub const ASK_EVERY: Duration = Duration::from_secs(1);

/// The readiness probe of one process.
#[derive(Debug)]
pub struct HostProbe {
    readiness: HostReadiness,
    answers: Answers,
    /// For each host that has answered, the number of its groups that have this host as a member.
    expected: BTreeMap<NodeId, usize>,
}

impl HostProbe {
    /// The probe of a host that starts `now`.
    pub fn new(answers: Answers, now: Instant) -> Self {
        Self {
            readiness: HostReadiness::new(now),
            answers,
            expected: BTreeMap::new(),
        }
    }

    /// Whether the host has entered service since it started.
    pub fn is_in_service(&self) -> bool {
        self.readiness.is_in_service()
    }

    /// Records one round of polling. `answers` has, for each URL that was asked, the host reports
    /// that it returned.
    pub fn hear(&mut self, own: NodeId, answers: &[Vec<HostReport>]) {
        let others = answers.iter().flatten().filter(|host| host.id != own.get());
        let mut expected = BTreeMap::new();
        let mut named = BTreeSet::new();
        let mut is_complete = answers.iter().all(|hosts| !hosts.is_empty());
        for host in others {
            let shared = host.peers.iter().find(|peer| peer.id == own.get());
            expected.insert(NodeId::new(host.id), shared.map_or(0, |it| it.groups));
            named.extend(host.peers.iter().map(|peer| NodeId::new(peer.id)));
            // The answer may be incomplete: a replica that is still starting does not know its
            // members.
            is_complete &= host.groups.starting == 0;
        }
        is_complete &= named
            .iter()
            .all(|id| *id == own || expected.contains_key(id));
        self.answers = match (is_complete, expected.is_empty()) {
            (true, true) => Answers::NobodyToAsk,
            (true, false) => Answers::All,
            (false, true) => Answers::Nobody,
            (false, false) => Answers::Some,
        };
        self.expected = expected;
    }

    /// Adds the readiness to a verdict. `fenced_with_leader` counts the replicas that a recovery
    /// has left out, but that know a leader and so would look ready.
    pub fn complete(
        &mut self,
        mut verdict: HostVerdict,
        status: &HostStatus,
        fenced_with_leader: usize,
        now: Instant,
    ) -> HostVerdict {
        let groups = status.groups;
        let running = groups.leader + groups.follower + groups.leaderless;
        let unable = status.health.not_serving;
        let ready = running.saturating_sub(unable + fenced_with_leader);

        if !self.is_in_service() {
            let mut expected = self.expected.clone();
            // The peers also announce these counts over their Raft links. Those are more recent
            // than the poll, so they take precedence.
            expected.extend(&status.health.expected);
            verdict.count_missing(status, expected);
        }

        let mut down = status.peers.iter().filter(|it| it.link == LinkState::Down);
        let observation = Observation {
            groups,
            verdict,
            ready,
            disk_is_stalled: status.disk_is_stalled,
            peers_are_electing: status.health.peers_are_electing,
            has_unheard_peer: down.any(|peer| peer.last_contact.is_none()),
            answers: self.answers,
        };
        HostVerdict {
            unready: self.readiness.check(&observation, now).err(),
            ..observation.verdict
        }
    }
}
