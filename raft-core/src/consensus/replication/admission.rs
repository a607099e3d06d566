//! Decides whether a leader accepts a command. It rejects one that is too large, or if too many are
//! waiting to be applied (backpressure). There are two more reasons:
//!
//! **Full disks** (rule 188). The leader rejects commands while no quorum has room for them. Every
//! other entry is appended, and a follower stores every entry, so the group can still elect a
//! leader, serve reads and add members. A leader with a full disk transfers its leadership to a
//! voter that has room (`priority`), and every node with a full disk purges as much of its log as
//! it can (`snapshot`).
//!
//! **Command versions.** New releases of a program can have new commands, and a rolling upgrade
//! updates the members one after another. A member that cannot apply an entry has to stop or wait.
//! So members tell their leader the latest version that they know, and the leader accepts the first
//! command of a new version only if every member knows it. After that, the log contains the
//! version, and all commands up to that version are accepted. A member that is down counts with the
//! version that it last announced, if the driver has supplied that by `set_last_versions`
//! (rule 260).

use crate::consensus::effect::Refusal;
use crate::consensus::state::role::Leader;
use crate::consensus::state::{NodeState, quorum};
use crate::entry::{Payload, Proposal};
use crate::id::{LogIndex, NodeId};
use crate::message::Round;
use crate::restoration::Restoration;

/// A follower reports a full disk by this value of `lost_after` in its replies to heartbeats. No
/// loss has this value, so a leader that does not know the report ignores it.
pub(crate) const DISK_IS_FULL: LogIndex = LogIndex::new(u64::MAX);

impl NodeState {
    /// The limit on the size of unapplied commands, in bytes: the group's own limit or its share of
    /// the host's, whichever is lower.
    pub(crate) fn unapplied_bytes_max(&self) -> usize {
        let own = self.config.unapplied_bytes_max;
        let share = self
            .hosting
            .as_ref()
            .and_then(|hosting| hosting.unapplied_bytes_max);
        share.map_or(own, |share| share.min(own))
    }
}

impl Leader {
    /// Records whether `node` has reported a full disk.
    pub(crate) fn note_room(&mut self, node: NodeId, is_full: bool) {
        self.full_disks.retain(|full| *full != node);
        self.full_disks.extend(is_full.then_some(node));
    }

    /// A voter with a full disk, if the running voters that have room for `proposal` do not form a
    /// quorum.
    pub(crate) fn full_voter(&self, state: &NodeState, proposal: &Proposal) -> Option<NodeId> {
        if !state.disk_is_full && self.full_disks.is_empty() {
            return None; // Every proposal comes here.
        }
        let own = state.disk_is_full.then_some(state.id);
        let full = || own.into_iter().chain(self.full_disks.iter().copied());
        let voter = full().find(|node| state.membership().is_voter(*node))?;
        let has_room = |voter| {
            let progress = self.counted_progress(state, voter);
            let is_running =
                voter == state.id || progress.is_some_and(|progress| state.has_heard(progress));
            is_running && full().all(|node| node != voter)
        };
        // Always accept the abort of a restore. It lets the members free disk space, because they
        // take no snapshot during a restore.
        let part = proposal.payload().as_restoration();
        let is_abort = matches!(part, Some(Restoration::Abort { .. }));
        (!is_abort && !quorum::has_majority(state.membership(), has_room)).then_some(voter)
    }

    /// `from` reports, in reply to `round`, the latest version of commands that it knows. A late
    /// reply to an earlier round is ignored, because the program may have been replaced since.
    pub(crate) fn on_command_version(&mut self, from: NodeId, round: Round, version: u16) {
        if let Some(progress) = self.peers.get_mut(&from)
            && round >= progress.round
        {
            progress.command_version = Some(version);
        }
    }

    /// The reason for rejecting a command of this version, if a member may not know it.
    pub(crate) fn too_new(&self, state: &NodeState, version: u16) -> Option<Refusal> {
        if version <= state.log.command_version() {
            return None;
        }

        let told = |member| {
            if member == state.id {
                return Some(state.command_version);
            }
            self.peers.get(&member)?.command_version
        };
        // A member whose version is only remembered may come back with an older program, and halt.
        // So use remembered versions only if the voters that have reported theirs form a quorum.
        let may_remember = quorum::has_majority(state.membership(), |voter| told(voter).is_some());
        let remembered = state.last_versions.as_ref().filter(|_| may_remember);
        let known = |member| told(member).or_else(|| remembered?.get(&member).copied());

        let mut members = state.membership().members().keys().copied();
        let member = members.find(|member| known(*member) < Some(version))?;
        let known = known(member);
        Some(Refusal::TooNew {
            version,
            member,
            known,
        })
    }

    /// The reason for rejecting a command, if there is one. `before` is the size of the commands
    /// that were accepted together with it, in bytes.
    pub(crate) fn refusal(
        &self,
        state: &NodeState,
        command: &Proposal,
        before: usize,
    ) -> Option<Refusal> {
        if let Some(voter) = self.full_voter(state, command) {
            return Some(Refusal::DiskFull(voter));
        }

        let bytes = command.len();
        let bytes_max = state.config.entry_bytes_max;
        if bytes > bytes_max {
            return Some(Refusal::TooLarge { bytes, bytes_max });
        }

        if let Some(successor) = state.successor() {
            return Some(Refusal::Transferring(successor));
        }
        if state.membership().is_being_destroyed() {
            return Some(Refusal::NotLeader(None));
        }
        // This node's state machine would give a wrong response, or none. If it has only diverged,
        // entries other than commands still pass, because a verification may find it sound again.
        if state.withholds_state()
            && (state.apply.is_halted() || matches!(command.payload(), Payload::Command(_)))
        {
            return Some(Refusal::NotLeader(None));
        }
        if let Some(reason) = self.too_new(state, command.command_version()) {
            return Some(reason);
        }

        // If nothing else waits, a proposal of any permitted size is accepted (rule 5).
        let waiting = self.unapplied_bytes + before;
        let is_full = waiting > 0 && waiting + bytes > state.unapplied_bytes_max();

        // A pending jump to a later index would skip any command appended after it
        // (`snapshot/jump.rs`).
        (is_full || state.jump.is_some()).then_some(Refusal::Overloaded)
    }
}
