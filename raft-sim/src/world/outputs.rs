//! Carries out a replica's outputs, such as a log read, a snapshot or a digest, by scheduling what
//! the product's threads would do. Also checks and counts the effects by which its core only
//! reports something.

use std::time::Duration;

use raft_core::consensus::Effect;
use raft_core::id::NodeId;
use raft_core::internal::sim::{Completion, Output};
use raft_core::node::RoleName;

use super::{Cluster, Happening, Occasion, ReplicaEvent, Rigor, Work};
use crate::check::{Broken, CheckResult, broken};
use crate::report::trace::Mark;

impl Cluster {
    pub(super) fn on_report(&mut self, id: NodeId, effect: &Effect) -> CheckResult {
        match effect {
            _ if self.group.rigor < Rigor::Run => Ok(()),
            Effect::LossFound { acknowledged, .. } => self.on_loss(id, *acknowledged),
            Effect::PeerLostEntries {
                node, acknowledged, ..
            } => self.on_loss(*node, *acknowledged),
            Effect::Dropped(invalid_message) => self.on_invalid_message(id, invalid_message),
            Effect::Halt(fault) => Err(Broken {
                property: "no fault among correct disks",
                detail: format!("node {id}: {fault}"),
            }),
            told => self.hear(id, told),
        }
    }

    /// Performs any output but a write, a message and a job for the state machine.
    pub(super) fn perform_output(&mut self, id: NodeId, output: Output) -> CheckResult {
        let Some(node) = self.group.nodes.get_mut(&id).filter(|node| node.runs()) else {
            return Ok(());
        };
        let process = node.process;
        match output {
            Output::Connect(to) => self.connect(id, to)?,
            Output::Fetch(fetch) => {
                let (before, after) = self.slow_fetch();
                let fetch = ReplicaEvent::Fetch(fetch, after);
                self.schedule(before, Happening::ReplicaEvent(id, process, fetch));
            }

            Output::WriteSnapshot(frozen) => self.write_snapshot(id, process, *frozen)?,
            Output::TryBackup(trial) => {
                let after = 4 * self.latency();
                self.work_later(id, after, |node| {
                    // The check that a backup can be restored reads the backup's chunks from the
                    // log on this disk.
                    let tried = node.lent.during(&mut node.disk, || trial.run());
                    Some(Completion::Tried(tried))
                });
            }
            Output::Digest(job) => self.digest(id, *job),
            Output::KeepCopy(order) => self.keep_copy(id, order),
            Output::Event(event) => self.on_event(id, &event)?,
            Output::ReadLog(read, through) => {
                self.read_later(id, move |node| node.read_log(read, through));
            }
            // Sending fails only if the caller has gone, which does not matter.
            Output::Status(status, reply) => drop(reply.send(status)),
            Output::SendSnapshot(delivery) => self.send_snapshot((id, process), delivery)?,
            // This disk ignores the output's list of snapshots to spare, like a store that cannot
            // remove single snapshots.
            Output::RetainSnapshots { count, through, .. } => node.retain_snapshots(count, through),
            // The simulated transport reads the addresses from the replica, and a disk is full only by a fault.
            Output::Members(_) | Output::ClaimSpace(_) => {}
            other => return broken("the simulator performs every output", format!("{other:?}")),
        }
        Ok(())
    }

    /// The delays before and after reading from the disk. One of them may be long.
    fn slow_fetch(&mut self) -> (Duration, Duration) {
        let slow = self.time_of(Work::Fetch, Duration::ZERO);
        let usual = self.latency();
        match self.plan.seed.is_multiple_of(2) {
            true => (usual, slow),
            false => (usual + slow, Duration::ZERO),
        }
    }

    /// Counts the reports of a node, and announces them to the faults.
    fn hear(&mut self, id: NodeId, told: &Effect) -> CheckResult {
        match told {
            Effect::Forwarded { .. } => self.count("writes forwarded"),
            Effect::ForwardLost { .. } => self.count("forwards lost"),
            Effect::LeadershipLost { .. } => self.count("leaders deposed"),
            Effect::StatusChanged(leadership) => {
                self.tell(Some(id), Mark::Role, || {
                    format!("{} of {}", leadership.role.as_str(), leadership.term)
                });
                if leadership.role == RoleName::Leader {
                    self.announce(Occasion::Promised(id))?;
                }
            }
            Effect::MembershipChanged { membership, .. } if membership.is_joint() => {
                self.count("joint memberships");
            }
            Effect::ChangeAnswered(Ok(_)) => self.count("changes begun"),
            Effect::ChangeAnswered(Err(_)) => self.count("changes refused"),
            Effect::MembershipSettled { .. } => self.count("changes settled"),
            Effect::IncarnationSuperseded { .. } => self.count("wiped nodes that abstain"),
            Effect::Removed { .. } => self.count("removed nodes that learn it"),
            Effect::Obstructed(obstacle) => self.count(obstacle.name()),
            Effect::TransferEnded(outcome) => {
                self.count(if outcome.is_ok() {
                    "transfers"
                } else {
                    "transfers failed"
                });
            }
            _ => {} // The others are only announced.
        }

        self.announce(Occasion::Reported(id, told))
    }
}

/// Whether the effect only reports something. The others are work, or the answers to proposals and
/// reads.
pub(super) fn is_report(effect: &Effect) -> bool {
    !matches!(
        effect,
        Effect::Persist(_)
            | Effect::Send(_)
            | Effect::Connect(_)
            | Effect::SendSnapshot { .. }
            | Effect::Fetch { .. }
            | Effect::Apply(_)
            | Effect::Restore(_)
            | Effect::TakeSnapshot
            | Effect::Accepted { .. }
            | Effect::Refused { .. }
            | Effect::ReadReady { .. }
            | Effect::ReadFailed { .. }
            | Effect::ForwardAnswered { .. }
            | Effect::ForwardResponded { .. }
            | Effect::TakenFrom { .. }
    )
}
