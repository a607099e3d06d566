//! Decides from the surveys of all surviving hosts whether a group needs a recovery, and on whose
//! data.
//!
//! One replica cannot tell. It may have been removed long ago from a group that is healthy
//! elsewhere, and its recovery would fence that group. The decision is a pure function, so hosts
//! with the same surveys arrive at the same plan.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::id::{NodeId, RecoveryEpoch};
use raft_core::internal::cluster::is_as_recent;
use raft_core::membership::{Membership, MembershipError};
use raft_core::recover::{Found, RecoveryPlan};

use super::survey::{Intact, ReplicaState};
use crate::erased::{IntoTree as _, sort_by_key};

const ONE_BY_ONE: &str = "compare the replicas with `inspect --group`, and use `recover --group`";

/// The plan for a group with these replicas. `None` if it needs no recovery. The error says why an operator must decide.
///
/// The plan's membership lacks the group's bootstrap id, which the recovered replica adds.
pub(super) fn decide(
    replicas: &BTreeMap<NodeId, &ReplicaState>,
) -> Result<Option<RecoveryPlan>, String> {
    let is_destroyed = replicas
        .values()
        .any(|it| matches!(it, ReplicaState::Destroyed));
    if replicas
        .values()
        .all(|it| matches!(it, ReplicaState::Destroyed))
    {
        return Ok(None);
    }

    let mut intact: Vec<&Intact> = replicas.values().filter_map(|it| it.intact()).collect();
    let bootstrap_ids = intact
        .iter()
        .filter_map(|it| it.found.membership.founding());
    if bootstrap_ids.into_set().len() > 1 {
        return Err(format!(
            "the hosts have different groups with this id: {ONE_BY_ONE}"
        ));
    }

    let in_force = intact.iter().filter(|it| has_entry_of_its_epoch(&it.found));
    let epoch = in_force
        .map(|it| it.found.identity.epoch)
        .max()
        .unwrap_or_default();
    if let Some(begun) = intact
        .iter()
        .find(|it| awaits_followers(&it.found, epoch, &intact))
    {
        return Ok(Some(plan(
            &begun.found,
            begun.found.membership.clone(),
            epoch,
        )));
    }

    // Ignore the replicas that an earlier recovery has left out.
    intact.retain(|it| it.found.identity.epoch >= epoch);
    if intact.iter().any(|it| can_be_elected(&it.found, &intact)) {
        return Ok(None);
    }

    if is_destroyed
        || intact
            .iter()
            .any(|it| it.found.membership.is_being_destroyed())
    {
        return Err(
            "it was being destroyed: leave it out, and repeat `destroy-group` when the hosts run"
                .into(),
        );
    }
    for (host, state) in replicas {
        if let ReplicaState::Unusable(reason) = state {
            return Err(format!(
                "the replica on host {host} cannot be used ({reason}): use `recover --group` with --from"
            ));
        }
    }

    let best = most_recent(&intact).ok_or("no surviving host has its data: restore a backup")?;
    let host = best.identity.node;
    if !best.membership.contains(host) {
        return Err(format!(
            "its most recent replica, on host {host}, is not a member and may be very old: restore a backup, or {ONE_BY_ONE}"
        ));
    }

    let membership = survivors(best, &intact).map_err(|error| error.to_string())?;
    let next_epoch = intact
        .iter()
        .map(|it| it.next_epoch)
        .max()
        .unwrap_or_default();
    Ok(Some(plan(best, membership, next_epoch)))
}

/// Whether the replica's log has an entry from its recovery epoch. Until it has, its memberships
/// give nobody a vote.
pub(super) fn has_entry_of_its_epoch(found: &Found) -> bool {
    found.last.id.term >= found.identity.epoch.first_term()
}

/// Whether this replica was recovered into `epoch`, and every voter that it has named can still follow it.
fn awaits_followers(found: &Found, epoch: RecoveryEpoch, all: &[&Intact]) -> bool {
    let is_forced = epoch > RecoveryEpoch::default()
        && found.identity.epoch == epoch
        && found.last.id.term == epoch.first_term();
    let can_follow = |voter: &NodeId| {
        replica_of(*voter, all)
            .is_some_and(|it| it.identity.epoch <= epoch && is_as_recent(found.last.id, it.last.id))
    };
    is_forced && found.membership.voters().iter().all(can_follow)
}

/// Whether the survivors would give this replica the votes that its own membership requires.
fn can_be_elected(candidate: &Found, all: &[&Intact]) -> bool {
    let membership = &candidate.membership;
    // The first leader records the incarnations, and needs every vote.
    let is_first = membership.is_founding();
    let grants = |voter: &&NodeId| {
        replica_of(**voter, all).is_some_and(|it| {
            it.identity.epoch == candidate.identity.epoch
                && is_as_recent(candidate.last.id, it.last.id)
                && (is_first || membership.admits(**voter, it.identity.incarnation))
        })
    };
    let agrees = |voters: &BTreeSet<NodeId>| {
        let votes = voters.iter().filter(grants).count();
        votes == voters.len() || (!is_first && 2 * votes > voters.len())
    };
    has_entry_of_its_epoch(candidate)
        && membership.is_voter(candidate.identity.node)
        && agrees(membership.voters())
        && agrees(membership.outgoing())
}

/// The replica with the most recent log. Among equal logs, it prefers a voter, and then a learner.
fn most_recent<'a>(all: &[&'a Intact]) -> Option<&'a Found> {
    let mut all: Vec<&Found> = all.iter().map(|it| &it.found).collect();
    sort_by_key(&mut all, |it| {
        let host = it.identity.node;
        (!it.membership.is_voter(host), !it.membership.contains(host))
    });
    all.into_iter().reduce(|best, next| {
        if is_as_recent(best.last.id, next.last.id) {
            best
        } else {
            next
        }
    })
}

/// The members that have survived, in their roles. `best` votes, even if it was a learner.
fn survivors(best: &Found, all: &[&Intact]) -> Result<Membership, MembershipError> {
    let old = &best.membership;
    let kept = old
        .members()
        .iter()
        .filter(|(host, _)| replica_of(**host, all).is_some());
    let addressed = kept
        .clone()
        .map(|(host, member)| (*host, member.address.clone()));
    let votes = |host: NodeId| old.is_voter(host) || host == best.identity.node;
    let voters = addressed.clone().filter(|(host, _)| votes(*host));
    let learners = addressed.filter(|(host, _)| !votes(*host));
    let mut membership = Membership::new(voters, learners)?;
    for (host, member) in kept {
        membership = membership.with_priority(*host, member.priority)?;
    }
    Ok(membership)
}

fn replica_of<'a>(host: NodeId, all: &[&'a Intact]) -> Option<&'a Found> {
    all.iter()
        .map(|it| &it.found)
        .find(|it| it.identity.node == host)
}

fn plan(found: &Found, membership: Membership, epoch: RecoveryEpoch) -> RecoveryPlan {
    let plan = RecoveryPlan {
        found: found.clone(),
        membership,
        epoch,
        new_disks: BTreeSet::new(),
        lost: BTreeMap::new(),
        lost_can_decide: false,
        kept_can_decide: false,
    };
    RecoveryPlan {
        // A plan counts survivors by id alone, and may think that they form a quorum. The surveys
        // have shown that they do not.
        kept_can_decide: false,
        ..plan.with_new_disks([])
    }
}

#[cfg(test)]
mod tests {
    use raft_core::id::{ChainLink, ClusterId, GroupId, Incarnation, LogId, LogIndex, Term};
    use raft_core::recover::Uncertain;
    use raft_core::time::ClusterTime;
    use raft_core::{HardState, Identity};

    use super::*;

    /// A replica whose log ends with this index in term 1. Every incarnation is 1.
    fn replica(host: u64, voters: &[u64], index: u64) -> Found {
        let membership = Membership::of_voters(voters.iter().map(|id| (*id, id.to_string())));
        let mut last = ChainLink::ORIGIN;
        last.id = LogId::new(Term::new(1), LogIndex::new(index));
        Found {
            identity: Identity {
                cluster: ClusterId::from_name("orders"),
                group: GroupId::new(7),
                node: host.into(),
                incarnation: Incarnation::new(1),
                epoch: RecoveryEpoch::default(),
            },
            hard_state: HardState::default(),
            snapshot: None,
            committed: LogIndex::ZERO,
            purged: ChainLink::ORIGIN,
            last,
            time: ClusterTime::ZERO,
            membership: membership
                .unwrap()
                .with_incarnations(voters.iter().map(|id| (*id, 1))),
            membership_at: LogId::ORIGIN,
            uncertain: Uncertain::default(),
        }
    }

    /// The decision in words. Host 9 has the state `other`.
    fn decided(replicas: &[Found], other: &ReplicaState) -> String {
        let state = |found: &Found| {
            let next_epoch = RecoveryEpoch::new(100 + found.identity.node.get());
            let found = found.clone();
            (
                found.identity.node,
                ReplicaState::Intact(Box::new(Intact { found, next_epoch })),
            )
        };
        let states: Vec<_> = replicas.iter().map(state).collect();
        let states = states.iter().map(|(host, state)| (*host, state));
        match decide(&states.chain([(NodeId::new(9), other)]).collect()) {
            Ok(None) => "nothing".into(),
            Ok(Some(it)) => format!(
                "host {}, {}, epoch {}",
                it.found.identity.node, it.membership, it.epoch
            ),
            Err(reason) => reason,
        }
    }

    const THREE: &[u64] = &[1, 2, 3];
    const FIVE: &[u64] = &[1, 2, 3, 4, 5];

    #[test]
    fn the_most_recent_survivor_is_recovered_into_an_epoch_that_is_new_to_all() {
        let replicas = [
            replica(1, FIVE, 8),
            replica(2, FIVE, 9),
            replica(6, &[5, 6], 3),
        ];
        assert_eq!(
            decided(&replicas, &ReplicaState::Empty),
            "host 2, voters 1,2, epoch 106"
        );
    }

    #[test]
    fn an_orphan_is_not_recovered_beside_a_group_with_a_quorum() {
        let replicas = [
            replica(1, THREE, 9),
            replica(2, THREE, 8),
            replica(4, &[3, 4, 5], 2),
        ];
        assert_eq!(
            decided(&replicas, &ReplicaState::Unusable("rot".into())),
            "nothing"
        );
    }

    #[test]
    fn a_survivor_on_a_new_disk_does_not_count_towards_the_quorum() {
        let mut replicas = [replica(1, THREE, 9), replica(2, THREE, 8)];
        replicas[1].identity.incarnation = Incarnation::new(2);
        assert_eq!(
            decided(&replicas, &ReplicaState::Empty),
            "host 1, voters 1,2, epoch 102"
        );
    }

    #[test]
    fn new_surveys_complete_a_recovery_that_only_some_hosts_have_carried_out() {
        let mut replicas = [replica(1, &[1, 2], 10), replica(2, FIVE, 8)];
        replicas[0].identity.epoch = RecoveryEpoch::new(50);
        replicas[0].last.id.term = Term::new(50);
        assert_eq!(
            decided(&replicas, &ReplicaState::Empty),
            "host 1, voters 1,2, epoch 50"
        );
        replicas[1].identity.epoch = RecoveryEpoch::new(60);
        assert_eq!(
            decided(&replicas, &ReplicaState::Empty),
            "host 1, voters 1,2, epoch 102"
        );
    }

    #[test]
    fn replicas_that_an_earlier_recovery_gave_up_are_ignored() {
        let mut replicas = [
            replica(1, THREE, 90),
            replica(2, THREE, 90),
            replica(3, &[3, 4], 9),
        ];
        replicas[2].identity.epoch = RecoveryEpoch::new(50);
        replicas[2].last.id.term = Term::new(51);
        assert_eq!(
            decided(&replicas, &ReplicaState::Empty),
            "host 3, voters 3, epoch 103"
        );
    }

    #[test]
    fn doubtful_data_is_left_to_the_operator() {
        let alone = [replica(1, THREE, 9)];
        assert!(
            decided(&alone, &ReplicaState::Unusable("rot".into()))
                .contains("host 9 cannot be used")
        );
        assert!(decided(&alone, &ReplicaState::Destroyed).contains("being destroyed"));
        assert!(decided(&[replica(4, THREE, 9)], &ReplicaState::Empty).contains("not a member"));
        assert!(decided(&[], &ReplicaState::Empty).contains("restore a backup"));
        assert_eq!(decided(&[], &ReplicaState::Destroyed), "nothing");
    }
}
