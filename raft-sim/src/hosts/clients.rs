//! Clients that write and read at any replica. They do not wait for each other's answers.

use std::iter;
use std::time::Duration;

use raft_core::consensus::Conditions;
use raft_core::entry::Proposal;
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::{Replica, Responder};
use raft_core::node::ReadMode;

use super::driver::{Caller, Callers};
use super::world::World;
use crate::check::CheckResult;
use crate::node::machine::Command;

impl World {
    /// Makes a few requests of one group, and schedules the next ones.
    pub(super) fn use_a_group(&mut self) -> CheckResult {
        let pause = (self.chance).duration(Duration::ZERO, 2 * self.plan.common.think);
        self.after(pause, Self::use_a_group);
        let Some((id, group)) = self.pick_replica().filter(|_| self.has_clients) else {
            return Ok(());
        };
        let leader = self.leader_of(group).filter(|it| self.awake().contains(it));
        let id = leader.filter(|_| self.chance.coin()).unwrap_or(id);
        match self.chance.below(4) {
            0 => self.read(id, group, ReadMode::Linearizable),
            1 => self.read(id, group, ReadMode::Lease),
            _ => (0..=self.chance.below(3)).try_for_each(|_| self.write(id, group)),
        }
    }

    /// A running replica on a host that is awake.
    pub(super) fn pick_replica(&mut self) -> Option<(NodeId, GroupId)> {
        let (mut replicas, groups) = (Vec::new(), self.group_ids());
        for id in self.awake() {
            let own = groups.iter().filter(|it| self.replica(id, **it).is_some());
            replicas.extend(own.map(|group| (id, *group)));
        }
        self.chance.pick(&replicas).copied()
    }

    pub(super) fn write(&mut self, id: NodeId, group: GroupId) -> CheckResult {
        self.value += 1;
        let command = Command {
            key: u8::try_from(self.chance.below(4)).unwrap_or(0),
            value: self.value,
        };
        let proposal = Proposal::command(command.encode(0));
        let conditions = Conditions {
            expected_term: None,
            forward: self.chance.coin(),
        };
        self.request(id, group, |replica, callers, caller| {
            let (reply, deadline) = (callers.writes.open(caller).into(), None);
            replica.propose(proposal, Responder { reply, deadline }, conditions);
        })
    }

    pub(super) fn read(&mut self, id: NodeId, group: GroupId, mode: ReadMode) -> CheckResult {
        self.request(id, group, |replica, callers, caller| {
            replica.read(mode, callers.reads.open(caller).into());
        })
    }

    /// Gives a replica a request in a turn of its host, if the replica runs.
    pub(super) fn request(
        &mut self,
        id: NodeId,
        group: GroupId,
        request: impl FnOnce(&mut Replica, &mut Callers, Caller),
    ) -> CheckResult {
        let caller = Caller {
            group,
            value: self.value,
            floor: self.run_state().ledger(group).checks.floor(),
        };
        self.turn(id, |groups| {
            if let Some((key, ..)) = groups.replica(group) {
                groups.input(key, &mut iter::once(request), |io, _, replica, request| {
                    request(replica, &mut io.callers, caller);
                });
            }
        })
    }
}
