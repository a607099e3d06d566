//! Simulates the background work that a replica needs to compare and heal its state: computing a
//! digest, and saving a copy. Each takes a random time, and a copy may fail.

use std::sync::atomic::AtomicBool;

use raft_core::id::NodeId;
use raft_core::internal::sim::{self, Completion, CopyOrder, DigestJob};
use raft_core::node::NodeEvent;

use super::{Cluster, Rigor};
use crate::check::CheckResult;

/// How many copies in a million fail although the disk has room.
const COPY_FAILURE: u64 = 150_000;

impl Cluster {
    pub(super) fn digest(&mut self, id: NodeId, job: DigestJob) {
        // After a digest, a host waits hundreds of times as long as the digest took. So keep most
        // digests short.
        let after = match self.hosting.has_programs || self.strikes(250_000) {
            true => self.random_delay(3),
            false => self.latency(),
        };

        let digested = job.perform(&AtomicBool::new(false));
        if let Some(sum) = sim::compared_sum(&digested) {
            self.count("states digested");
            self.group.healings.note_sum(id, sum);
        }
        self.work_later(id, after, |_| Some(Completion::Digested(digested)));
    }

    /// Saves a copy of a diverged state after a delay. The copy is lost if its replica stops before
    /// then.
    pub(super) fn keep_copy(&mut self, id: NodeId, order: Box<CopyOrder>) {
        let fails = self.group.copies_fail || self.is_full(id) || self.strikes(COPY_FAILURE);
        self.note(id, if fails { "copies failed" } else { "copies" });

        let after = self.random_delay(10);
        self.work_later(id, after, move |node| {
            Some(Completion::Copied(match fails {
                true => Err("a simulated failure".to_owned()),
                false => node.copies.keep(*order),
            }))
        });
    }

    /// Checks a replica's announcement that a member was healed. Ignores its other events.
    pub(super) fn on_event(&mut self, id: NodeId, event: &NodeEvent) -> CheckResult {
        let NodeEvent::Healed(healed) = event else {
            return Ok(());
        };
        self.note(healed.node, "healings");

        match self.raft(id).filter(|_| self.group.rigor > Rigor::Forked) {
            Some(leader) => self.group.healings.heals_a_minority(leader, healed),
            None => Ok(()),
        }
    }
}
