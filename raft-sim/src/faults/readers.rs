//! Adds linearizable reads at followers during elections, leadership transfers and membership
//! changes, when a stale read is most likely. The ordinary clients mostly ask the leader, and
//! seldom hit these moments.

use std::time::Duration;

use raft_core::consensus::Raft;
use raft_core::message::Body;
use raft_core::node::{ReadMode, RoleName};

use crate::check::CheckResult;
use crate::workload::Kind;
use crate::world::{Cluster, Fault, Occasion};

/// Each node has one reader, whose number as a client is this plus the node's id.
const FIRST_READER: u64 = 10_000;

pub(super) struct Readers;

impl Readers {
    /// `None` in the three runs of four that have no such readers.
    pub(super) fn new(seed: u64) -> Option<Self> {
        (seed % 4 == 2).then_some(Self)
    }
}

impl Fault for Readers {
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        let ids = cluster.ids();
        let mut cores = ids.iter().filter_map(|id| cluster.raft(*id));
        if !cores.any(is_in_transition) {
            return Ok(());
        }
        read_at_followers(cluster)
    }

    /// Also reads when a leadership transfer sends its messages, because most transfers begin and
    /// end between two ticks.
    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        if let Occasion::Sent(message) = occasion
            && matches!(message.body, Body::PrepareToLead | Body::TimeoutNow)
        {
            cluster.after(Duration::ZERO, read_at_followers);
        }
        Ok(())
    }
}

fn read_at_followers(cluster: &mut Cluster) -> CheckResult {
    // The clients of a user's workload choose their reads themselves.
    if !cluster.faults_go_on() || cluster.group.user_machines.is_some() {
        return Ok(());
    }

    for node in cluster.ids() {
        let reader = FIRST_READER + node.get();
        let is_free = !cluster.group.clients.waiting.contains_key(&reader);
        if is_free && cluster.is_up(node) && !cluster.leads(node) {
            cluster.begin(reader, node, Kind::Read, cluster.group.checks.floor());
            cluster.read_at(node, reader, ReadMode::Linearizable)?;
        }
    }
    Ok(())
}

fn is_in_transition(raft: &Raft) -> bool {
    let brief = raft.status_brief();
    if !brief.is_leader {
        return brief.role == RoleName::Candidate;
    }

    let is_new = raft.term_at(brief.committed) < Some(brief.term);
    let is_changing = raft.membership_at().index > brief.committed;
    is_new || is_changing || brief.is_transferring
}
