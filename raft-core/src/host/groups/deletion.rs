//! Decides whether a replica is deleted, and whether its data is erased or *set aside*, which keeps
//! a copy for some days. It is a pure function of the replica's facts and the evidence.
//!
//! The evidence may be outdated, or come from a forked history. So a host never erases what may be
//! the last copy of a committed entry, or part of a quorum, unless a current member has destroyed
//! the group.
//!
//! The *bootstrap ID* is a random number that tells apart groups with the same group ID. A
//! *tombstone* is the stored record of a deletion, and an *origin* is what a replica was created
//! from (see `host/catalog`).
//!
//! | evidence | data |
//! |---|---|
//! | The replica's own log has its removal, or a member that has its whole log reports it. | erased |
//! | A member reports a removal that the replica's log does not contradict. | set aside |
//! | The leader offers a snapshot in which the group has continued without the replica. | set aside |
//! | The voters of the replica's latest membership have committed the destruction. | erased |
//! | One member of that membership has destroyed the group, or reports that later voters have. | set aside |
//! | The replica is corrupt, and the leader has just heard a quorum without it. | set aside if possible |
//! | An operator discards the replica. | set aside, unless the operator asks to erase it |

use std::sync::Arc;

use crate::consensus::hosted::history::History;
use crate::host::catalog::{Cause, Tombstone};
use crate::host::link::notice::Removal;
use crate::id::{ChainLink, FoundingId, Incarnation, LogId, LogIndex, NodeId, RecoveryEpoch, Term};
use crate::membership::Membership;

/// The host's knowledge of one of its replicas.
#[derive(Clone, Debug)]
pub(super) struct ReplicaFacts {
    pub(super) node: NodeId,
    /// The bootstrap ID. `None` if it is unknown, which never counts as equal to a different
    /// replica's.
    pub(super) founding: Option<FoundingId>,
    pub(super) epoch: RecoveryEpoch,
    /// Whether an operator has brought the replica back from its set-aside copy. That overrules the
    /// evidence for its deletion that other hosts still have.
    pub(super) is_revived: bool,
    /// The latest membership in the replica's log or origin.
    pub(super) membership: Option<Arc<Membership>>,
    /// The log entry of that membership.
    pub(super) membership_at: LogId,
    pub(super) leader: Option<NodeId>,
    pub(super) contents: ReplicaData,
}

/// What a replica's stores hold.
#[derive(Clone, Copy, Debug)]
pub(super) enum ReplicaData {
    /// No more than an initial membership.
    Nothing,
    /// The replica has not started, so it may have anything.
    Unread,
    /// The replica has data, and this summary of its log.
    Log(History),
}

/// A reason to delete a replica.
#[derive(Clone, Copy, Debug)]
pub(super) enum Evidence {
    /// The group has removed this node.
    Removal(Removal, RemovalSource),
    /// The leader's snapshot [leaves the replica
    /// out](crate::snapshot::lineage::Objection::LeftOut). After the deletion, the leader creates
    /// the replica again.
    LeftOut,
    /// The replica's own log has a committed destruction.
    LoggedDestruction { at: LogId, current_term: Term },
    /// A different host has this tombstone.
    Tombstone {
        holder: NodeId,
        tombstone: Tombstone,
    },
    /// The group's leader has heard from a quorum since corruption stopped this replica, so the
    /// group works without it.
    QuorumElsewhere {
        founding: Option<FoundingId>,
        epoch: RecoveryEpoch,
    },
    /// The same group ID was created twice, and the other creation wins.
    RivalCreation { is_bootstrapped: bool },
    /// A caller wants the group destroyed, and the group cannot commit that.
    DestroyRequest,
    /// A caller wants this replica deleted, keeping a copy.
    DiscardRequest,
    /// A caller wants this replica deleted without a copy.
    EraseRequest,
}

/// How the replica has learned of its removal: from its own log, or from a member.
#[derive(Clone, Copy, Debug)]
pub(super) enum RemovalSource {
    OwnLog,
    Member {
        /// The index of the member's last committed membership.
        membership: LogIndex,
        /// The last entry of this replica's log, if the member has found it in its own log.
        holds: Option<ChainLink>,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Deletion {
    pub(super) tombstone: Tombstone,
    pub(super) disposal: Disposal,
}

/// What happens to a deleted replica's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disposal {
    /// The group has every entry elsewhere, or was destroyed through its log.
    Erase,
    /// The group has a quorum and every entry elsewhere. A copy helps to find the cause, but must
    /// not hold up the repair.
    SetAsideIfPossible,
    /// The data may be the last copy. Nothing is erased until it is set aside.
    SetAside,
}

/// The deletion that the evidence allows. `None` if the replica stays.
pub(super) fn decide(replica: &ReplicaFacts, evidence: &Evidence) -> Option<Deletion> {
    let mut deletion = match *evidence {
        Evidence::Removal(removal, source) => after_removal(replica, removal, source)?,
        Evidence::LoggedDestruction { at, current_term } => {
            let is_in_force = is_final(replica, at, current_term);
            let membership = replica.membership.as_deref().filter(|_| is_in_force)?;
            replica.deletion(Cause::destroyed_in_log(at, membership), Disposal::Erase)
        }
        Evidence::Tombstone { holder, tombstone } => Deletion {
            tombstone: attributed(replica, holder, tombstone),
            disposal: after_destruction(replica, holder, &tombstone)?,
        },
        Evidence::QuorumElsewhere { founding, epoch } => {
            replica.deletion(Cause::Discarded, for_repair(replica, founding, epoch)?)
        }
        Evidence::RivalCreation { is_bootstrapped } => {
            replica.deletion(Cause::Discarded, for_rival(replica, is_bootstrapped)?)
        }
        Evidence::DestroyRequest => {
            replica.deletion(unilateral_cause(replica)?, Disposal::SetAside)
        }
        Evidence::EraseRequest => replica.deletion(Cause::Discarded, Disposal::Erase),
        Evidence::DiscardRequest | Evidence::LeftOut => {
            replica.deletion(Cause::Discarded, Disposal::SetAside)
        }
    };

    if replica.is_empty() {
        deletion.disposal = Disposal::Erase;
    }
    Some(deletion)
}

/// Judges a removal. It counts only if it is not older than any membership that the replica knows,
/// and belongs to the same history as the replica's log (rule 198). An older one may precede the
/// node's addition to the group.
fn after_removal(
    replica: &ReplicaFacts,
    removal: Removal,
    source: RemovalSource,
) -> Option<Deletion> {
    let is_news = removal.as_of >= replica.membership_at;
    let is_same_group = replica.is_of(removal.founding) && replica.epoch == removal.epoch;
    if !is_news || !is_same_group || replica.leader == Some(replica.node) {
        return None;
    }

    let disposal = match (source, replica.contents) {
        (RemovalSource::OwnLog, _) | (_, ReplicaData::Nothing) => Disposal::Erase,
        (_, ReplicaData::Unread) => return None,
        (RemovalSource::Member { membership, holds }, ReplicaData::Log(own)) => {
            let is_outdated = membership < own.committed_membership
                || removal.as_of.index < own.committed.id.index;
            // An empty log may have been lost to corruption, and the state machine may still have
            // data that the member lacks.
            let has_all = holds == Some(own.last) && own.last != ChainLink::ORIGIN;
            match has_all {
                _ if is_outdated => return None,
                true => Disposal::Erase,
                false if replica.leader.is_some() || replica.is_revived => return None,
                false => Disposal::SetAside,
            }
        }
    };

    let tombstone = Tombstone {
        founding: removal.founding,
        epoch: removal.epoch,
        cause: Cause::Removed(removal.as_of),
    };
    Some(Deletion {
        tombstone,
        disposal,
    })
}

/// Whether the committed destruction in the entry `at` is final. A later leader overrules it if an
/// operator has brought that leader's replica back from its copy.
fn is_final(replica: &ReplicaFacts, at: LogId, current_term: Term) -> bool {
    let is_of_current_term = at.term == current_term;
    match replica.leader {
        // A replica that catches up may pass a destruction that is overruled already.
        _ if at != replica.membership_at => false,
        Some(_) if is_of_current_term => true,
        // A leader of a later term decides. Its followers wait until it sends its tombstone.
        Some(leader) => leader == replica.node && !replica.is_revived,
        None => is_of_current_term && !replica.is_revived,
    }
}

/// The tombstone that this host keeps and passes on, after `holder` has sent `tombstone`. It names
/// the host that first claimed the destruction. Otherwise a lagging voter would repeat a removed
/// member's claim, and others would believe it because it came from a voter.
fn attributed(replica: &ReplicaFacts, holder: NodeId, tombstone: Tombstone) -> Tombstone {
    if tombstone.cause != Cause::Destroyed {
        return tombstone;
    }
    let membership = replica.membership.as_deref();
    let incarnation = membership.and_then(|membership| membership.incarnation(holder));
    let cause = Cause::DestroyedBy {
        node: holder,
        incarnation: incarnation.unwrap_or_default(),
        membership_at: replica.membership_at,
    };
    Tombstone { cause, ..tombstone }
}

/// Judges a destruction that the host `holder` reports. It counts only if it comes from the
/// replica's own latest membership, so that a removed member cannot destroy the group (rule 202).
fn after_destruction(
    replica: &ReplicaFacts,
    holder: NodeId,
    tombstone: &Tombstone,
) -> Option<Disposal> {
    if !tombstone.is_destruction()
        || !replica.is_of(tombstone.founding)
        || tombstone.epoch < replica.epoch
    {
        return None;
    }

    let membership = replica.membership.as_deref()?;
    if replica.founding.is_none() {
        return membership.contains(holder).then_some(Disposal::Erase);
    }
    if !tombstone.reaches(holder, replica.membership_at, membership) {
        return None;
    }

    let is_logged = matches!(tombstone.cause, Cause::DestroyedInLog { .. });
    let is_from_leader = is_logged && replica.leader == Some(holder);
    match replica.contents {
        _ if replica.is_revived && !is_from_leader => None,
        // The replica has not started, and the membership in its origin may be long outdated. So
        // accept only a destruction that the group has committed.
        ReplicaData::Unread => is_logged.then_some(Disposal::SetAside),
        _ if tombstone.is_committed_by(membership) => Some(Disposal::Erase),
        ReplicaData::Nothing | ReplicaData::Log(_) => Some(Disposal::SetAside),
    }
}

/// Judges the deletion of a corrupt replica, given the leader's bootstrap ID and recovery epoch.
/// The leader is known to have all committed entries only of its own group and epoch, so the copy
/// is optional only if both match (rule 201).
fn for_repair(
    replica: &ReplicaFacts,
    founding: Option<FoundingId>,
    epoch: RecoveryEpoch,
) -> Option<Disposal> {
    match replica.founding {
        _ if epoch < replica.epoch => None,
        Some(own) if Some(own) != founding => None,
        Some(_) if epoch == replica.epoch => Some(Disposal::SetAsideIfPossible),
        Some(_) | None => Some(Disposal::SetAside),
    }
}

/// Judges the deletion of a replica that has lost against a concurrent creation of the same group
/// ID. It is deleted only if nothing suggests that its own group was ever bootstrapped (rule 203).
fn for_rival(replica: &ReplicaFacts, is_bootstrapped: bool) -> Option<Disposal> {
    match replica.contents {
        _ if replica.founding.is_some() => None,
        ReplicaData::Nothing => Some(Disposal::Erase),
        // Its log was lost to corruption, but the state machine may still have data.
        ReplicaData::Log(own) if own.last == ChainLink::ORIGIN => {
            is_bootstrapped.then_some(Disposal::SetAside)
        }
        ReplicaData::Log(_) | ReplicaData::Unread => None,
    }
}

/// The tombstone's cause if this host destroys the group without a quorum. `None` if no member
/// would accept such a tombstone.
fn unilateral_cause(replica: &ReplicaFacts) -> Option<Cause> {
    let incarnation = match replica.contents {
        ReplicaData::Unread => return replica.founding.map(|_| Cause::Destroyed),
        ReplicaData::Nothing => Incarnation::default(),
        ReplicaData::Log(own) => own.incarnation,
    };
    Some(Cause::DestroyedBy {
        node: replica.node,
        incarnation,
        membership_at: replica.membership_at,
    })
}

impl ReplicaFacts {
    fn is_empty(&self) -> bool {
        matches!(self.contents, ReplicaData::Nothing)
    }

    /// Whether evidence with this bootstrap ID concerns the replica. If the replica does not know
    /// its own ID, that is assumed only if it has no data to lose.
    fn is_of(&self, founding: Option<FoundingId>) -> bool {
        match self.founding {
            Some(own) => Some(own) == founding,
            None => self.is_empty(),
        }
    }

    fn deletion(&self, cause: Cause, disposal: Disposal) -> Deletion {
        let tombstone = Tombstone {
            founding: self.founding,
            epoch: self.epoch,
            cause,
        };
        Deletion {
            tombstone,
            disposal,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::fixtures::{link, log_id};

    const OWN: Option<FoundingId> = Some(FoundingId::new(5));
    const FOREIGN: Option<FoundingId> = Some(FoundingId::new(6));
    const EPOCH: RecoveryEpoch = RecoveryEpoch::new(3);

    /// Node 1, beside the voter 2 and the learner 3.
    fn replica() -> ReplicaFacts {
        let membership = Membership::new([(1, "a"), (2, "b")], [(3, "c")]).unwrap();
        ReplicaFacts {
            node: NodeId::new(1),
            founding: OWN,
            epoch: EPOCH,
            is_revived: false,
            membership: Some(membership.with_incarnations([(1, 11), (2, 22)]).into()),
            membership_at: log_id(4, 5),
            leader: None,
            contents: ReplicaData::Log(History {
                incarnation: Incarnation::new(11),
                last: link(4, 9, 1),
                committed: link(4, 8, 1),
                committed_membership: LogIndex::new(5),
            }),
        }
    }

    fn disposal(replica: &ReplicaFacts, evidence: Evidence) -> Option<Disposal> {
        decide(replica, &evidence).map(|deletion| deletion.disposal)
    }

    fn tombstone(holder: u64, founding: Option<FoundingId>, cause: Cause) -> Evidence {
        Evidence::Tombstone {
            holder: NodeId::new(holder),
            tombstone: Tombstone {
                founding,
                epoch: EPOCH,
                cause,
            },
        }
    }

    #[test]
    fn a_repair_needs_a_leader_of_the_same_group_and_keeps_the_data_that_it_may_lack() {
        let repair = |founding, epoch| Evidence::QuorumElsewhere {
            founding,
            epoch: RecoveryEpoch::new(epoch),
        };
        assert_eq!(
            disposal(&replica(), repair(OWN, 3)),
            Some(Disposal::SetAsideIfPossible)
        );
        assert_eq!(
            disposal(&replica(), repair(OWN, 4)),
            Some(Disposal::SetAside)
        );
        for evidence in [repair(OWN, 2), repair(FOREIGN, 3), repair(None, 3)] {
            assert_eq!(disposal(&replica(), evidence), None, "{evidence:?}");
        }
        let unknown = ReplicaFacts {
            founding: None,
            ..replica()
        };
        assert_eq!(disposal(&unknown, repair(OWN, 3)), Some(Disposal::SetAside));
    }

    #[test]
    fn an_unknown_or_different_bootstrap_id_deletes_no_data() {
        let logged = Cause::destroyed_in_log(log_id(4, 10), &replica().membership.unwrap());
        for (own, theirs) in [
            (OWN, OWN),
            (OWN, FOREIGN),
            (OWN, None),
            (None, OWN),
            (None, None),
        ] {
            let replica = ReplicaFacts {
                founding: own,
                ..replica()
            };
            let removal = Removal {
                founding: theirs,
                epoch: EPOCH,
                as_of: log_id(4, 10),
            };
            let source = RemovalSource::Member {
                membership: LogIndex::new(10),
                holds: Some(link(4, 9, 1)),
            };

            let expected = (own == OWN && theirs == OWN).then_some(Disposal::Erase);
            assert_eq!(
                disposal(&replica, Evidence::Removal(removal, source)),
                expected
            );
            assert_eq!(disposal(&replica, tombstone(2, theirs, logged)), expected);
        }
    }

    #[test]
    fn a_removal_without_proof_spares_a_replica_that_has_a_leader_or_was_brought_back() {
        let removal = Removal {
            founding: OWN,
            epoch: EPOCH,
            as_of: log_id(4, 10),
        };
        let source = RemovalSource::Member {
            membership: LogIndex::new(10),
            holds: None,
        };
        let evidence = Evidence::Removal(removal, source);
        assert_eq!(disposal(&replica(), evidence), Some(Disposal::SetAside));
        let led = ReplicaFacts {
            leader: Some(NodeId::new(2)),
            ..replica()
        };
        assert_eq!(disposal(&led, evidence), None);
        let revived = ReplicaFacts {
            is_revived: true,
            ..replica()
        };
        assert_eq!(disposal(&revived, evidence), None);
    }

    #[test]
    fn evidence_from_a_different_recovery_epoch_deletes_nothing() {
        let as_of = log_id(4, 10);
        let source = RemovalSource::Member {
            membership: as_of.index,
            holds: Some(link(4, 9, 1)),
        };
        let logged = Cause::destroyed_in_log(as_of, &replica().membership.unwrap());
        let deletes = |evidence| disposal(&replica(), evidence).is_some();

        for epoch in [2, 3, 4].map(RecoveryEpoch::new) {
            let removal = Removal {
                founding: OWN,
                epoch,
                as_of,
            };
            assert_eq!(deletes(Evidence::Removal(removal, source)), epoch == EPOCH);

            for cause in [logged, Cause::Destroyed] {
                let tombstone = Tombstone {
                    founding: OWN,
                    epoch,
                    cause,
                };
                // A leader asks this of a request to destroy its group.
                assert_eq!(tombstone.is_of(OWN, EPOCH), epoch == EPOCH);

                // The exception: the end of a recovered group is also that of the replicas which it
                // has given up.
                let holder = NodeId::new(2);
                assert_eq!(
                    deletes(Evidence::Tombstone { holder, tombstone }),
                    epoch >= EPOCH
                );
            }
        }
    }

    #[test]
    fn a_lagging_voter_does_not_vouch_for_the_word_of_a_former_member() {
        let kept = decide(&replica(), &tombstone(2, OWN, Cause::Destroyed)).unwrap();
        let relayed = tombstone(1, OWN, kept.tombstone.cause);
        let lagging = ReplicaFacts {
            node: NodeId::new(3),
            ..replica()
        };
        assert_eq!(disposal(&lagging, relayed), Some(Disposal::SetAside));
        let later = Membership::of_voters([(1, "a"), (3, "c")]).unwrap();
        let current = ReplicaFacts {
            membership: Some(later.with_incarnations([(1, 11), (3, 33)]).into()),
            membership_at: log_id(4, 8),
            ..lagging
        };
        assert_eq!(disposal(&current, relayed), None);
    }

    #[test]
    fn a_logged_destruction_erases_nothing_while_a_leader_may_overrule_it() {
        for (leader, term, is_revived, erases) in [
            (Some(2), 4, true, true),
            (Some(2), 5, false, false),
            (Some(1), 5, false, true),
            (Some(1), 5, true, false),
            (None, 4, false, true),
            (None, 4, true, false),
            (None, 5, false, false),
        ] {
            let replica = ReplicaFacts {
                leader: leader.map(NodeId::new),
                is_revived,
                ..replica()
            };
            let evidence = Evidence::LoggedDestruction {
                at: replica.membership_at,
                current_term: Term::new(term),
            };
            assert_eq!(
                disposal(&replica, evidence),
                erases.then_some(Disposal::Erase),
                "leader {leader:?} in term {term}, brought back: {is_revived}"
            );
        }
    }

    #[test]
    fn the_word_of_one_host_counts_only_if_it_has_been_a_member_since() {
        let by = |node, incarnation, index| Cause::DestroyedBy {
            node: NodeId::new(node),
            incarnation: Incarnation::new(incarnation),
            membership_at: log_id(4, index),
        };
        let by_other_voters = Cause::DestroyedInLog {
            at: log_id(4, 10),
            voters: 0,
        };

        for (holder, cause, counts) in [
            (2, by(2, 22, 2), true),
            (2, by(2, 21, 2), false),
            (3, by(3, 33, 5), true),
            (3, by(3, 33, 4), false),
            (2, by(4, 44, 9), false),
            (2, Cause::Destroyed, true),
            (3, Cause::Destroyed, false),
            (2, by_other_voters, true),
            (3, by_other_voters, false),
            (2, Cause::Discarded, false),
        ] {
            let found = disposal(&replica(), tombstone(holder, OWN, cause));
            assert_eq!(
                found,
                counts.then_some(Disposal::SetAside),
                "{holder}: {cause:?}"
            );
        }
    }
}
