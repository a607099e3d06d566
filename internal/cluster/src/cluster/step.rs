//! Chooses the next membership change that brings a group closer to its target hosts. It uses no
//! clock and no I/O.
//!
//! A move must not weaken the group. So a change replaces at most one voter, the new voter catches
//! up before the old one leaves, and faulty voters are replaced first.

use raft_base::erased::sort_by_key;

use super::placement::{host, in_zone, is_removed, is_silent, moves_pinned, target, without};
use crate::api::directory::{GroupRecord, HostRecord, HostState};

/// The difference between a group's members and its target.
#[derive(Clone, Debug)]
pub(super) struct PlacementGap {
    /// The voters that the group has after all its moves.
    pub(super) target: Vec<u64>,
    /// The hosts that become voters.
    pub(super) incoming: Vec<u64>,
    /// The voters that leave.
    pub(super) outgoing: Vec<u64>,
    /// The learners that leave.
    pub(super) surplus: Vec<u64>,
    /// The members on leaving hosts that have nowhere to go, and so keep those hosts from retiring.
    pub(super) stranded: Vec<u64>,
    /// Whether an operator, and not placement, chooses the group's members.
    is_pinned: bool,
}

/// One membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MoveStep {
    pub(super) add: Option<u64>,
    pub(super) remove: Option<u64>,
    /// Whether it restores fault tolerance, and so comes before the moves for balance.
    pub(super) is_repair: bool,
}

impl PlacementGap {
    pub(super) fn of(hosts: &[HostRecord], group: &GroupRecord) -> Self {
        let target = target(hosts, group);
        let mut surplus = without(&group.learners, &target);
        surplus.retain(|id| group.replicas.is_some() || moves_pinned(hosts, *id));
        let mut stranded = without(&group.learners, &surplus);
        stranded.extend(&target);
        stranded.retain(|id| host(hosts, *id).is_some_and(|it| it.state == HostState::Leaving));
        Self {
            incoming: without(&target, &group.voters),
            outgoing: without(&group.voters, &target),
            surplus,
            stranded,
            target,
            is_pinned: group.replicas.is_none(),
        }
    }

    /// Whether a membership change would bring the group closer.
    pub(super) fn has_steps(&self) -> bool {
        !self.incoming.is_empty() || !self.outgoing.is_empty() || !self.surplus.is_empty()
    }

    /// Why a member is stranded, and how to fix that. `None` if none is.
    pub(super) fn obstacle(&self, hosts: &[HostRecord]) -> Option<String> {
        let id = *self.stranded.first()?;
        Some(self.obstacle_for(hosts, id))
    }

    fn obstacle_for(&self, hosts: &[HostRecord], id: u64) -> String {
        match !self.is_pinned || moves_pinned(hosts, id) {
            true => format!(
                "no host is left to take the replica of host {id}: add a host, or lower the number of replicas with `raftctl place`"
            ),
            false => format!(
                "the group is pinned to host {id}: use `raftctl hosts remove {id} --move-pinned`, or `raftctl replace`. To keep the host, use `raftctl hosts add {id}`"
            ),
        }
    }

    /// The next change. Call it only if [there is one](Self::has_steps). `unreliable` are the
    /// members that the leader cannot count on. The error says why the group must wait.
    pub(super) fn next_step(
        &self,
        hosts: &[HostRecord],
        voters: &[u64],
        unreliable: &[u64],
    ) -> Result<MoveStep, String> {
        // Remove surplus learners first. An aborted move leaves one behind.
        if let Some(learner) = self.surplus.first() {
            return Ok(MoveStep {
                add: None,
                remove: Some(*learner),
                is_repair: true,
            });
        }

        let mut adds = Vec::from_iter(self.incoming.iter().copied().map(Some));
        adds.retain(|add| add.is_some_and(|id| !is_silent(hosts, id)));
        match self.incoming.first() {
            None => adds.push(None),
            Some(id) if adds.is_empty() => {
                return Err(format!(
                    "host {id} is silent: start it, or give it up with `raftctl hosts remove {id}`"
                ));
            }
            Some(_) => {}
        }

        let is_faulty = |id: u64| unreliable.contains(&id) || is_silent(hosts, id);
        let mut removes = Vec::from_iter(self.outgoing.iter().copied().map(Some));
        if voters.len() < self.target.len() && !self.outgoing.iter().any(|id| is_faulty(*id)) {
            removes = vec![None];
        }

        let steps = adds.iter().flat_map(|add| {
            removes.iter().map(|remove| MoveStep {
                add: *add,
                remove: *remove,
                is_repair: remove.is_none_or(is_faulty),
            })
        });
        let stays_in_cluster =
            |step: &MoveStep| step.remove.is_some_and(|id| !is_removed(hosts, id));
        let best = steps.min_by_key(|it| {
            (
                !it.is_repair,
                crowding(hosts, voters, it),
                stays_in_cluster(it),
            )
        });
        let mut step = best.ok_or("the group is where it belongs")?;

        if let Some(id) = voters.iter().find(|id| !step.is_repair && is_faulty(**id)) {
            if self.stranded.contains(id) {
                return Err(self.obstacle_for(hosts, *id));
            }
            return Err(format!(
                "the voter on host {id} is silent or behind, and the group keeps its other voters meanwhile"
            ));
        }

        // Two members cannot share an address, so a dead host leaves before the one that has taken its place joins.
        let address = |id: Option<u64>| Some(&host(hosts, id?)?.address);
        if step.is_repair && address(step.add) == address(step.remove) {
            step.add = None;
        }
        Ok(step)
    }

    /// The step that replaces a dead voter, if it should supersede the running change towards the
    /// voters `goal`.
    pub(super) fn urgent_step(
        &self,
        hosts: &[HostRecord],
        voters: &[u64],
        goal: &[u64],
        unreliable: &[u64],
    ) -> Option<MoveStep> {
        // A host that merely restarts is unreliable, but its link is not down. Its replica must not
        // be replaced by one that is still catching up.
        let is_dead = |id: &u64| is_silent(hosts, *id) && unreliable.contains(id);
        if without(voters, goal).iter().all(is_dead) {
            return None;
        }

        let mut urgent = self.clone();
        urgent.surplus.clear();
        urgent.outgoing.retain(is_dead);
        // Prefer the host that the running move adds, if it has caught up, because it is the
        // quickest replacement. If it has not, it may never do so.
        let rank = |id: &u64| (unreliable.contains(id), !goal.contains(id));
        sort_by_key(&mut urgent.incoming, rank);

        let step = urgent.next_step(hosts, voters, unreliable).ok()?;
        step.remove.map(|_| step)
    }
}

/// The largest number of voters in one zone after a step.
fn crowding(hosts: &[HostRecord], voters: &[u64], step: &MoveStep) -> usize {
    let mut after = without(voters, step.remove.as_slice());
    after.extend(step.add);
    let zones = after.iter().filter_map(|id| host(hosts, *id));
    zones
        .map(|it| in_zone(hosts, &after, &it.zone))
        .max()
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The next step of a group on the hosts 1 to 3, of which 1 and 2 leave.
    fn step_with(unreliable: &[u64]) -> Result<MoveStep, String> {
        let zones = (1..).zip(["a", "b", "c", "b", "a"]);
        let mut hosts = Vec::from_iter(zones.map(|(id, zone)| HostRecord {
            address: format!("host-{id}"),
            ..HostRecord::active(id, zone, 100)
        }));
        hosts[0].state = HostState::Leaving;
        hosts[1].state = HostState::Leaving;
        let group = GroupRecord {
            replicas: Some(3),
            voters: vec![1, 2, 3],
            ..GroupRecord::default()
        };
        PlacementGap::of(&hosts, &group).next_step(&hosts, &group.voters, unreliable)
    }

    #[test]
    fn a_faulty_voter_is_replaced_first_and_within_its_zone() {
        for (faulty, successor) in [(1, 5), (2, 4)] {
            let repair = MoveStep {
                add: Some(successor),
                remove: Some(faulty),
                is_repair: true,
            };
            assert_eq!(step_with(&[faulty]), Ok(repair));
        }
    }

    #[test]
    fn a_move_makes_way_only_for_a_dead_voter_and_its_receiver_takes_that_place() {
        let step_with = |silent: &[u64], unreliable: &[u64], goal: &[u64]| {
            let mut hosts = Vec::from_iter((1..=5).map(|id| HostRecord {
                address: format!("host-{id}"),
                is_silent: silent.contains(&id),
                ..HostRecord::active(id, "", 100)
            }));
            hosts[0].state = HostState::Leaving;
            hosts[1].state = HostState::Leaving;
            let group = GroupRecord {
                replicas: Some(3),
                voters: vec![1, 2, 3],
                ..GroupRecord::default()
            };

            let gap = PlacementGap::of(&hosts, &group);
            let step = gap.urgent_step(&hosts, &group.voters, goal, unreliable)?;
            step.remove.zip(step.add)
        };

        assert_eq!(step_with(&[2], &[2], &[2, 3, 4]), Some((2, 4)));
        assert_eq!(step_with(&[2], &[2], &[2, 3, 5]), Some((2, 5)));
        assert_eq!(step_with(&[2], &[2, 4], &[2, 3, 4]), Some((2, 5)));
        assert_eq!(step_with(&[], &[2], &[2, 3, 4]), None, "a restart");
        assert_eq!(step_with(&[2], &[], &[2, 3, 4]), None, "it is heard");
        assert_eq!(step_with(&[3], &[3], &[2, 3, 4]), None, "it stays");
        assert_eq!(step_with(&[2], &[2], &[1, 3, 4]), None, "the repair itself");
    }

    #[test]
    fn no_healthy_voter_leaves_while_one_is_faulty() {
        assert!(step_with(&[]).is_ok());
        assert!(step_with(&[3]).unwrap_err().contains("host 3"));
    }

    #[test]
    fn a_move_that_waits_for_a_dead_pinned_voter_names_the_remedy() {
        let mut hosts = Vec::from_iter((1..=4).map(|id| HostRecord::active(id, "", 100)));
        hosts[0].state = HostState::Leaving;
        hosts[1].state = HostState::Leaving;
        hosts[1].moves_pinned = true;
        let group = GroupRecord {
            voters: vec![1, 2, 3],
            ..GroupRecord::default()
        };
        let step = PlacementGap::of(&hosts, &group).next_step(&hosts, &group.voters, &[1]);
        assert!(step.unwrap_err().contains("remove 1 --move-pinned"));
    }
}
