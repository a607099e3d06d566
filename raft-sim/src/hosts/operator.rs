//! An operator who creates, changes and destroys groups, and drains hosts, while the faults go on.

use raft_core::change::MembershipChange;
use raft_core::consensus::{Event, TransferTarget};
use raft_core::host::GroupInfo;
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::Groups;
use raft_core::membership::{Membership, Priority};
use tokio::sync::oneshot;

use super::ledger::{DestroyState, LONE_GROUP, Ledger};
use super::world::World;
use crate::check::CheckResult;

/// The rate of creations while groups are lacking, for each millisecond.
const CREATIONS: u64 = 10_000;
/// A run uses at most so many ids.
const GROUPS_MAX: u64 = 20;

impl World {
    pub(super) fn operate(&mut self) -> CheckResult {
        if self.is_time_for(CREATIONS) {
            self.create()?;
            self.bootstrap_sole_node()?;
            if self.plan.variant.has_stale_destructions {
                self.destroy_on_former_member()?;
            }
        }
        let Some((id, group)) = self.pick_replica() else {
            return Ok(());
        };
        let common = &self.plan.common;
        let [churn, transfer, kick] = [common.churn, common.transfer, common.election_kick];
        if self.is_time_for(churn) {
            self.change(group)
        } else if self.is_time_for(transfer) {
            self.announce(Some(id), "transfers requested", group);
            self.request(id, group, |replica, _, _| {
                replica.transfer_leadership(TransferTarget::Best, oneshot::channel().0);
            })
        } else if self.is_time_for(kick) {
            self.announce(Some(id), "elections kicked", group);
            self.request(id, group, |replica, _, _| {
                replica.push_event(Event::CampaignRequested);
            })
        } else if self.is_time_for(self.plan.common.snapshot_requests) {
            self.request(id, group, |replica, _, _| {
                replica.snapshot(oneshot::channel().0);
            })
        } else if self.is_lone(id) {
            Ok(())
        } else if self.is_time_for(self.plan.restart) {
            self.announce(Some(id), "replicas restarted", group);
            self.turn(id, |groups| drop(groups.restart(group)))
        } else if self.is_time_for(self.plan.discard) {
            self.discard(id, group)
        } else if self.is_time_for(self.plan.destroy) {
            self.destroy(id, group)
        } else if self.is_time_for(self.plan.handover) {
            self.hand_over(id)
        } else if self.is_time_for(self.plan.shutdown) {
            self.announce(Some(id), "shutdowns", "");
            if let Some(process) = self.process(id) {
                process.is_leaving = true;
            }
            self.turn(id, Groups::shut_down)
        } else {
            Ok(())
        }
    }

    /// Enters the group that the lone nodes bootstrap when they start, if there are any.
    pub(super) fn plan_lone_group(&mut self) {
        let lone = self.ids().into_iter().filter(|id| self.is_lone(*id));
        let voters: Vec<_> = lone.map(|id| (id, self.run_state().address(id))).collect();
        if let Ok(membership) = Membership::of_voters(voters) {
            let ledger = Ledger::new(NodeId::new(1), membership);
            self.run_state().ledgers.insert(LONE_GROUP, ledger);
        }
    }

    /// A lone node that is the only initial voter waits for the operator's request, also after it has become a host.
    pub(super) fn bootstrap_sole_node(&mut self) -> CheckResult {
        let id = NodeId::new(1);
        if self.plan.variant.lone_nodes != 1
            || self.run_state().ledger(LONE_GROUP).checks.committed().get() > 1
            || !self.awake().contains(&id)
        {
            return Ok(());
        }
        self.request(id, LONE_GROUP, |replica, _, _| {
            replica.push_event(Event::CampaignRequested);
        })
    }

    /// Stops a lone node. It starts again as a host, which adopts its data.
    pub(super) fn upgrade(&mut self, id: NodeId) {
        self.announce(Some(id), "lone nodes upgraded", "");
        self.crash(id);
        self.host(id).is_lone = false;
    }

    /// Creates a new group, or repeats a creation that a failure may have undone.
    fn create(&mut self) -> CheckResult {
        let used = self.group_ids().len() as u64;
        let mut alive = self.group_ids();
        alive.retain(|group| self.run_state().ledger(*group).destroy_state.is_none());
        if (alive.len() as u64) < self.plan.groups
            && used < GROUPS_MAX
            && let Some((founder, membership)) = self.initial_membership()
        {
            let group = GroupId::new(used + 1);
            (self.run_state().ledgers).insert(group, Ledger::new(founder, membership.clone()));
            self.create_rival(group, membership)?;
            alive.push(group);
        }
        for group in alive {
            let (founder, initial, has_begun) = {
                let mut run_state = self.run_state();
                let it = run_state.ledger(group);
                (
                    it.founder,
                    Membership::clone(&it.initial),
                    it.checks.has_begun(),
                )
            };
            let lacks = self.state_of(founder, group).is_none();
            let is_of_hosts = group != LONE_GROUP || self.plan.variant.lone_nodes == 0;
            if !has_begun && lacks && is_of_hosts && self.awake().contains(&founder) {
                self.announce(
                    Some(founder),
                    "creations",
                    format_args!("{group}: {initial}"),
                );
                let info = GroupInfo::new(group, "simulated");
                self.turn(founder, |groups| drop(groups.create(info, initial)))?;
            }
        }
        Ok(())
    }

    /// Creates a new group on any of its voters, with a label that may come before or after that of its founder.
    fn create_rival(&mut self, group: GroupId, membership: Membership) -> CheckResult {
        if !self.plan.variant.has_rival_creations {
            return Ok(());
        }
        let mut voters = self.awake();
        voters.retain(|id| membership.is_voter(*id));
        let Some(&rival) = self.chance.pick(&voters) else {
            return Ok(());
        };
        let label = if self.chance.coin() { "rival" } else { "twin" };
        self.announce(Some(rival), "rival creations", group);
        let info = GroupInfo::new(group, label);
        self.turn(rival, |groups| drop(groups.create(info, membership)))
    }

    fn initial_membership(&mut self) -> Option<(NodeId, Membership)> {
        let founder = NodeId::new(self.chance.between(1, self.plan.common.nodes));
        let (mut voters, mut learners) = (Vec::new(), Vec::new());
        for id in self.ids() {
            let member = (id, self.run_state().address(id));
            match self.chance.below(8) {
                _ if self.is_lone(id) => {}
                kind if kind < 6 || id == founder => voters.push(member),
                6 => learners.push(member),
                _ => {}
            }
        }
        let membership = Membership::new(voters, learners).ok()?;
        membership
            .is_voter(founder)
            .then_some((founder, membership))
    }

    /// Changes the roles of one or two hosts. While a replica is lost, a change could take the quorum away.
    fn change(&mut self, group: GroupId) -> CheckResult {
        let membership = self.run_state().ledger(group).membership();
        let may = |ledger: &Ledger| !ledger.is_hurt && ledger.destroy_state.is_none();
        let leader = self.leader_of(group).filter(|it| self.awake().contains(it));
        let Some(leader) = leader.filter(|_| may(self.run_state().ledger(group))) else {
            return Ok(());
        };
        let mut change = MembershipChange::new();
        for _ in 0..=self.chance.below(2) {
            let id = NodeId::new(self.chance.between(1, self.plan.common.nodes));
            let priority = Priority::new(u8::try_from(50 * self.chance.below(4)).unwrap_or(0));
            let address = self.run_state().address(id);
            change = match (membership.contains(id), self.chance.below(8)) {
                (false, _) if self.is_lone(id) && group != LONE_GROUP => change,
                (false, 0) => change.add_learner(id, address),
                (false, _) => change.add_voter(id, address),
                (true, 0..3) => change.remove(id),
                (true, 3) => change.set_priority(id, priority),
                (true, _) if !membership.is_voter(id) => change.promote(id),
                (true, 4) => change.demote(id),
                (true, _) => change,
            };
        }
        self.request_change(leader, group, change)
    }

    pub(super) fn request_change(
        &mut self,
        leader: NodeId,
        group: GroupId,
        change: MembershipChange,
    ) -> CheckResult {
        self.announce(
            Some(leader),
            "changes requested",
            format_args!("{group}: {change:?}"),
        );
        self.request(leader, group, |replica, callers, caller| {
            replica.change_membership(change, callers.changes.open(caller));
        })
    }

    fn discard(&mut self, id: NodeId, group: GroupId) -> CheckResult {
        {
            let mut run_state = self.run_state();
            let own = run_state.store(id).incarnation(group);
            if run_state.ledger(group).destroy_state.is_some() || !run_state.can_lose(group, id) {
                return Ok(());
            }
            run_state.ledger(group).lose(id, own);
        }
        self.announce(Some(id), "replicas discarded", group);
        self.turn(id, |groups| drop(groups.discard(group)))
    }

    /// Calls `destroy` on a host whose removal every member knows. The group must survive that, and the host's return.
    fn destroy_on_former_member(&mut self) -> CheckResult {
        for group in self.group_ids() {
            let membership = self.run_state().ledger(group).membership();
            let is_former = |id: &NodeId| {
                !membership.contains(*id)
                    && !self.is_lone(*id)
                    && self.replica(*id, group).is_some()
            };
            let Some(id) = self.awake().into_iter().find(is_former) else {
                continue;
            };
            let is_doomed = self.run_state().ledger(group).destroy_state.is_some();
            if !is_doomed && self.flaw_of(group).is_none() {
                let own = self.run_state().store(id).incarnation(group);
                self.run_state().ledger(group).lose(id, own);
                self.announce(Some(id), "destructions by former members", group);
                self.turn(id, |groups| drop(groups.destroy(group)))?;
            }
        }
        Ok(())
    }

    pub(super) fn destroy(&mut self, id: NodeId, group: GroupId) -> CheckResult {
        {
            let own = self.replica(id, group).map(|it| it.raft().membership());
            let mut run_state = self.run_state();
            let ledger = run_state.ledger(group);
            let is_sure = ledger.is_settled()
                && own.is_some_and(|own| own == ledger.membership() && own.contains(id));
            let destroy_state = if is_sure {
                DestroyState::Asked(id)
            } else {
                DestroyState::Unsure
            };
            ledger.destroy_state.get_or_insert(destroy_state);
        }
        self.announce(Some(id), "groups destroyed", group);
        self.turn(id, |groups| drop(groups.destroy(group)))
    }

    fn hand_over(&mut self, id: NodeId) -> CheckResult {
        if self.process(id).is_none_or(|it| it.is_leaving) {
            return Ok(());
        }
        let what = *self
            .chance
            .pick(&["rebalances", "drains", "resumptions"])
            .unwrap_or(&"");
        self.announce(Some(id), what, "");
        self.turn(id, |groups| match what {
            "rebalances" => groups.rebalance(),
            _ => groups.set_draining(what == "drains"),
        })
    }
}
