//! Checks that a node's memory and log stay within its configured limits: append messages in
//! flight, proposals that wait to be applied, and log bytes kept behind a snapshot.

use raft_core::consensus::Effect;
use raft_core::message::Body;

use super::step::{Step, StepEvent};
use super::watched::ProcessHistory;
use super::{CheckResult, broken};

/// The number of appends by which one step may exceed the in-flight limit: one that asks again for
/// a reply that may be lost, and one probe.
const PROBES_MAX: usize = 2;
/// An upper bound on the size of a command of the simulator's own state machine.
const COMMAND_BYTES_MAX: usize = 256;

impl Step<'_> {
    /// After a node's own snapshot, the log behind it stays within the configured bytes.
    pub(crate) fn keeps_a_short_log(&self) -> CheckResult {
        if self.moment.took != StepEvent::OwnSnapshot {
            return Ok(());
        }
        let config = self.config;
        let bytes_max = match self.after.is_leader {
            true => config.trailing_bytes.max(config.catch_up_bytes),
            false => config.trailing_bytes,
        };
        let bytes = self.raft.bytes_behind_snapshot();
        if bytes > bytes_max {
            let node = self.node;
            let detail = format!(
                "node {node} keeps {bytes} bytes behind its snapshot, of at most {bytes_max}"
            );
            return broken("bounded log", detail);
        }
        Ok(())
    }

    /// Checks the limits on appends in flight to each follower, and on the bytes of unapplied
    /// proposals.
    pub(crate) fn keeps_bounds(&self, watched: &ProcessHistory) -> CheckResult {
        let (config, in_use) = (self.config, &watched.in_use);
        let receivers = self.effects.iter().filter_map(|effect| match effect {
            Effect::Send(message) if matches!(message.body, Body::Append { .. }) => {
                Some(message.to)
            }
            _ => None,
        });
        for to in receivers.clone() {
            let count = receivers.clone().filter(|other| *other == to).count();
            let (on_their_way, _) = self.raft.belief(to).map_or((0, 0), |known| known.in_flight);
            let messages_max = config.in_flight_messages_max;
            // After a limit was lowered, more messages may be in flight for a while.
            let were_before = in_use.messages.get(&to).copied().unwrap_or(0);
            if on_their_way > messages_max.max(were_before) || count > messages_max + PROBES_MAX {
                let node = self.node;
                let detail = format!(
                    "node {node} sends {count} appends to {to} in one step, and has \
                     {on_their_way} on their way, of at most {messages_max}"
                );
                return broken("bounded window", detail);
            }
        }

        let (waits, waits_max) = (self.raft.unapplied_bytes(), config.unapplied_bytes_max);
        // A single proposal is always accepted, and a user's commands may have any size.
        let alone = watched.proposal_bytes_max.max(COMMAND_BYTES_MAX);
        if waits > waits_max.max(alone).max(in_use.proposal_bytes) {
            let detail = format!("{waits} bytes of proposals wait, of at most {waits_max}");
            return broken("bounded proposals", detail);
        }

        Ok(())
    }
}
