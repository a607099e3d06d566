//! Replaces a replica whose data is corrupt: the host deletes it, and the group's leader creates it
//! again. If only the state machine's data is corrupt, the host first tries to replace that alone
//! (`replica/startup/state_repair.rs`).
//!
//! The replica may be deleted only if the group has a quorum without it (rule 201). The host
//! answers the group's messages with the notice `Unknown`, and the leader sends `Create`. That
//! invitation proves nothing, because a leader keeps leading for a while after it has lost its
//! quorum. So the host answers `Corrupt`, and the leader makes a linearizable read. The stopped
//! replica cannot confirm that read, so its success shows that the other voters form a quorum. Only
//! then, and once its membership is committed, does the leader send `Replaceable`.

use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::host::groups::deletion::Evidence;
use crate::host::groups::driver::Driver;
use crate::host::groups::slots::{Hosted, QuorumCheck};
use crate::host::groups::state::Groups;
use crate::host::link::notice::Notice;
use crate::host::machines::GroupInfo;
use crate::host::work::LifecycleStep;
use crate::id::{FoundingId, GroupId, NodeId, RecoveryEpoch};
use crate::node::ReadMode;
use crate::replica::requests::request::ReplicaKey;
use crate::replica::startup::state_repair::{REPAIRS_MAX, StateRepair};
use crate::report::RoleName;

impl<D: Driver> Groups<D> {
    /// Restarts a replica that has stopped because its state machine's data is corrupt, with the
    /// next step of the repair. The restart gives it a new key, which cancels any retry or deletion
    /// that was planned for the old key.
    pub(super) fn repair_state(&mut self, key: ReplicaKey, repair: Option<StateRepair>) {
        let slot = self
            .slots
            .get_mut(key)
            .filter(|slot| self.agenda.may_repair && slot.tombstone.is_none());
        let Some((slot, repair)) = slot.zip(repair) else {
            return;
        };
        let corrupt = self.agenda.corrupt.entry(slot.info.id).or_default();
        if corrupt.states_replaced >= REPAIRS_MAX {
            return;
        }

        tracing::warn!(group = %slot.info.id, "{repair}");
        corrupt.states_replaced += usize::from(repair.has_replacement);
        corrupt.state_repair = Some(repair);
        slot.restarts = true;
    }

    /// The first step of a replica's start: opening its state machine, or repairing it if a repair
    /// is planned.
    pub(super) fn opening_step(&mut self, info: GroupInfo) -> LifecycleStep {
        let corrupt = self.agenda.corrupt.get_mut(&info.id);
        match corrupt.and_then(|corrupt| corrupt.state_repair.take()) {
            Some(repair) => LifecycleStep::RepairMachine {
                info,
                repair: Box::new(repair),
                stores: self.agenda.store_directory.clone(),
            },
            None => LifecycleStep::OpenMachine(info),
        }
    }

    /// Notes that corruption has stopped a replica, or kept it from starting.
    pub(super) fn note_corruption(&mut self, group: GroupId, key: ReplicaKey) {
        if self.agenda.may_repair {
            let corrupt = self.agenda.corrupt.entry(group).or_default();
            corrupt.waiting = (corrupt.repaired.len() < REPAIRS_MAX).then_some(key);
        }
    }

    fn awaiting_repair(&self, group: GroupId) -> Option<ReplicaKey> {
        let key = self.agenda.corrupt.get(&group)?.waiting?;
        self.slots.get(key)?.tombstone.is_none().then_some(key)
    }

    /// If this host's replica is corrupt, asks `leader`, which has just invited the host, whether
    /// the group has a quorum without that replica.
    pub(super) fn ask_for_repair(&mut self, leader: NodeId, group: GroupId) {
        if let Some(key) = self.awaiting_repair(group) {
            let serial = key.serial();
            self.notify(leader, group, Notice::Corrupt { serial });
        }
    }

    pub(in crate::host::groups) fn on_corrupt(
        &mut self,
        from: NodeId,
        group: GroupId,
        serial: u32,
    ) {
        let Some(key) = self.slots.key_of(group) else {
            return;
        };

        self.visit(key, |_, hosted| {
            let raft = hosted.replica.raft();
            if raft.leadership().role != RoleName::Leader
                || !raft.membership_in_force().1.contains(from)
            {
                return;
            }

            let (reply, outcome) = oneshot::channel();
            hosted.replica.read(ReadMode::Linearizable, reply.into());
            hosted.quorum_checks.retain(|check| check.peer != from);
            hosted.quorum_checks.push(QuorumCheck {
                peer: from,
                serial,
                outcome,
            });
        });
    }

    /// At the end of an event loop iteration: sends `Replaceable` to the corrupt members whose read
    /// has succeeded. Those whose read has failed ask again.
    pub(in crate::host::groups) fn review_quorum_checks(
        &mut self,
        hosted: &mut Hosted<D::Workers>,
    ) {
        if hosted.quorum_checks.is_empty() {
            return;
        }

        let raft = hosted.replica.raft();
        if raft.leadership().role != RoleName::Leader {
            return hosted.quorum_checks.clear();
        }
        // Wait until the membership is committed. The next leader could undo it, and the previous
        // membership may need the corrupt member for its quorum.
        if !raft.has_final_membership() {
            return;
        }

        for mut check in std::mem::take(&mut hosted.quorum_checks) {
            match check.outcome.try_recv() {
                Ok(Ok(_)) => {
                    let notice = Notice::Replaceable {
                        serial: check.serial,
                        founding: hosted.founding(),
                        epoch: hosted.epoch,
                    };
                    self.notify(check.peer, hosted.group, notice);
                }
                Err(TryRecvError::Empty) => hosted.quorum_checks.push(check),
                Ok(Err(_)) | Err(TryRecvError::Closed) => {}
            }
        }
    }

    pub(in crate::host::groups) fn on_replaceable(
        &mut self,
        group: GroupId,
        serial: u32,
        founding: Option<FoundingId>,
        epoch: RecoveryEpoch,
    ) {
        // Check the serial number: a replica that has restarted since its question may have
        // confirmed the read itself.
        if let Some(key) = self
            .awaiting_repair(group)
            .filter(|key| key.serial() == serial)
            && self.delete_on(key, &Evidence::QuorumElsewhere { founding, epoch })
        {
            tracing::warn!(%group, "deleting a corrupt replica: the group's leader creates it again");
            let corrupt = self.agenda.corrupt.entry(group).or_default();
            corrupt.repaired.insert(key);
        }
    }
}
