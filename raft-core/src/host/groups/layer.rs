//! What a host reports to `raft-cluster`, the layer that keeps the cluster directory on top of it:
//! the state of its replicas and its links.
//!
//! The layer polls with a *survey*, which says which groups have changed, so it never has to visit
//! idle ones.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use tokio::sync::Notify;

use super::driver::Driver;
use super::slots::Slot;
use super::state::{Changes, Groups};
use crate::consensus::Raft;
use crate::consensus::health::verdict::Fault;
use crate::host::catalog::Cause;
use crate::host::machines::GroupInfo;
use crate::host::status::{GroupState, LinkState};
use crate::id::{FoundingId, GroupId, LogId, NodeId, RecoveryEpoch};
use crate::membership::{Membership, Peer};

/// The state of a host, and its changes since the last survey.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Survey {
    /// The hosts and lone nodes that share any group with this host.
    pub links: Vec<(Peer, LinkState)>,
    /// The replicas of internal groups, which store the cluster directory, in the order of their
    /// IDs.
    pub internal: Vec<ReplicaView>,
    /// The groups whose replica may have a different state, leader, membership or verdict.
    pub changed: BTreeSet<GroupId>,
}

/// What a host has of one group.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Holding {
    /// It has no replica, and knows of no destruction.
    Nothing,
    /// It has a replica, in any state.
    Replica(ReplicaView),
    /// It has deleted its replica, because the group was destroyed.
    Destroyed {
        /// The bootstrap ID.
        bootstrap: Option<FoundingId>,
        /// The recovery epoch.
        epoch: RecoveryEpoch,
        /// The entry of the destruction. `None` if one member has acted alone.
        at: Option<LogId>,
    },
}

/// A replica that a host has deleted, of a group that still exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FormerReplica {
    /// The group.
    pub group: GroupId,
    /// Whether the group has removed the host. Otherwise the replica was discarded.
    pub was_removed: bool,
}

/// A replica, as the directory needs it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ReplicaView {
    /// The group.
    pub info: GroupInfo,
    /// Whether the label is known. It may have been lost to corruption.
    pub knows_label: bool,
    /// The state of the replica.
    pub state: GroupState,
    /// The leader that it knows.
    pub leader: Option<NodeId>,
    /// Its latest membership.
    pub membership: Option<Arc<Membership>>,
    /// The entry of that membership.
    pub membership_at: LogId,
    /// Whether it runs, and knows that entry to be committed.
    pub is_committed: bool,
    /// The bootstrap ID, which need not be committed.
    pub bootstrap: Option<FoundingId>,
    /// The recovery epoch.
    pub epoch: RecoveryEpoch,
    /// Whether an operator has brought it back from the copy that was kept when it was deleted.
    pub is_revived: bool,
    /// On a leader: the members that the group cannot rely on, or that catch up.
    pub unreliable: BTreeSet<NodeId>,
    /// As [`GroupSummary::size_bytes`](crate::host::GroupSummary::size_bytes).
    pub size_bytes: u64,
    /// The latest version of the commands in its log.
    pub command_version: u16,
    /// On a leader: the members that wait for an upgrade.
    pub outdated: Vec<NodeId>,
}

impl<D: Driver> Groups<D> {
    /// Returns the host's state, and the changes since the last call. From now on, `signal` is
    /// notified of each change that a survey shows.
    pub(in crate::host) fn survey(&mut self, signal: Arc<Notify>) -> Survey {
        let groups = BTreeSet::new();
        let former = self.changes.replace(Changes { signal, groups });
        let linked = self
            .neighbors
            .values()
            .filter(|neighbor| neighbor.groups > 0);
        let internal = self.slots.internal();
        Survey {
            links: linked
                .map(|neighbor| (neighbor.peer.clone(), neighbor.state()))
                .collect(),
            internal: internal.filter_map(|slot| self.view(slot)).collect(),
            changed: former.map(|changes| changes.groups).unwrap_or_default(),
        }
    }

    /// Tells the layer, if there is one, that `group` has changed. `None` stands for a change of a
    /// link or of an internal group.
    pub(super) fn note_change(&mut self, group: Option<GroupId>) {
        if let Some(changes) = &mut self.changes {
            changes.groups.extend(group);
            changes.signal.notify_one();
        }
    }

    /// The first `limit` groups after `after` that have a replica or a tombstone here.
    pub(in crate::host) fn catalog_page(
        &self,
        after: Option<GroupId>,
        limit: usize,
    ) -> Vec<GroupId> {
        let replicas = self.slots.after(after).map(|slot| slot.info.id);
        let tombstones = self.tombstones.range(after.unwrap_or(GroupId::new(0))..);
        let tombstones = tombstones.map(|(id, _)| *id).filter(|id| Some(*id) > after);
        let both = BTreeSet::from_iter(replicas.take(limit).chain(tombstones.take(limit)));
        both.into_iter().take(limit).collect()
    }

    pub(in crate::host) fn former_replicas(&self, ids: Range<GroupId>) -> Vec<FormerReplica> {
        let deleting = self
            .slots
            .after(ids.start.get().checked_sub(1).map(GroupId::new))
            .take_while(|slot| slot.info.id < ids.end)
            .filter_map(|slot| Some((&slot.info.id, slot.tombstone.as_deref()?)));

        self.tombstones
            .range(ids.clone())
            .chain(deleting)
            .filter(|(_, tombstone)| !tombstone.is_destruction())
            .map(|(group, tombstone)| FormerReplica {
                group: *group,
                was_removed: matches!(tombstone.cause, Cause::Removed(_)),
            })
            .collect()
    }

    pub(in crate::host) fn holding(&self, group: GroupId) -> Holding {
        if let Some(slot) = self.slots.key_of(group).and_then(|key| self.slots.get(key)) {
            return self.view(slot).map_or(Holding::Nothing, Holding::Replica);
        }
        match self
            .tombstones
            .get(&group)
            .filter(|tombstone| tombstone.is_destruction())
        {
            None => Holding::Nothing,
            Some(tombstone) => Holding::Destroyed {
                bootstrap: tombstone.founding,
                epoch: tombstone.epoch,
                at: match tombstone.cause {
                    Cause::DestroyedInLog { at, .. } => Some(at),
                    _ => None,
                },
            },
        }
    }

    fn view(&self, slot: &Slot<D::Workers>) -> Option<ReplicaView> {
        let facts = self.facts_of(slot.key)?;
        let raft = slot.hosted().map(|hosted| hosted.replica.raft());

        // A member that is only slow to apply entries endangers no quorum, and must not delay a
        // repair. The consensus core itself keeps a working voter until that backlog is gone.
        let endangers_quorum = |fault: &Fault| *fault != Fault::Applying;
        let mut unreliable = BTreeSet::new();
        if let Some(raft) = raft {
            unreliable.extend(raft.members_behind());
            raft.evidence_of_peers(|peer, evidence| {
                unreliable.extend(evidence.fault().filter(endangers_quorum).map(|_| peer));
            });
        }
        // Add the faults from the health verdicts, because only those include the faults of a
        // member's whole host, such as a stalled disk.
        let faults = self.verdicts.faults(slot.info.id).iter();
        unreliable.extend(
            faults
                .filter(|(_, fault)| endangers_quorum(fault))
                .map(|(id, _)| *id),
        );

        Some(ReplicaView {
            info: slot.info.clone(),
            knows_label: !slot.has_lost_record(),
            state: slot.state,
            leader: facts.leader,
            membership: facts.membership,
            membership_at: facts.membership_at,
            is_committed: raft
                .is_some_and(|raft| facts.membership_at.index <= raft.term_and_commit().1),
            bootstrap: facts.founding,
            epoch: facts.epoch,
            is_revived: facts.is_revived,
            unreliable,
            size_bytes: raft.map_or(0, Raft::size_bytes),
            command_version: raft.map_or(0, Raft::log_command_version),
            outdated: slot
                .hosted()
                .map(|hosted| hosted.replica.outdated_members())
                .unwrap_or_default(),
        })
    }

    /// Adds further addresses for known hosts. They are tried one after the other while the link
    /// with their host is down.
    pub(in crate::host) fn suggest_addresses(&mut self, peers: &[Peer]) {
        let form = self.settings.address_form;
        for peer in peers
            .iter()
            .filter(|peer| form.check(&peer.address).is_ok())
        {
            if let Some(neighbor) = self.neighbors.get_mut(&peer.id) {
                self.has_new_addresses |= neighbor.learn_address(&peer.address);
            }
        }
    }
}
