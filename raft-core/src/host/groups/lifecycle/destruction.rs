//! Destroys a group on all its hosts. If the group has a quorum, it commits the destruction in its
//! log. Otherwise one member decides alone, and the others obey only if it belongs to their latest
//! membership (rule 202).
//!
//! Either way each host keeps a *tombstone*, a record of the destruction, with which it answers the
//! members that have not heard of it.

use tokio::sync::oneshot;

use crate::change::MembershipChange;
use crate::host::catalog::{Cause, Tombstone};
use crate::host::error::{DestroyedGroup, GroupError};
use crate::host::groups::agenda::Task;
use crate::host::groups::deletion::{Evidence, decide};
use crate::host::groups::driver::Driver;
use crate::host::groups::slots::{Hosted, Stage};
use crate::host::groups::state::Groups;
use crate::host::health::Finding;
use crate::host::link::notice::Notice;
use crate::host::status::HostEvent;
use crate::id::{GroupId, NodeId};
use crate::report::RoleName;

/// The number of times that the leader is asked. The pauses double from an eighth of an election
/// timeout, and add up to 16 election timeouts.
const ATTEMPTS_MAX: u32 = 7;
/// The smaller number of attempts while no quorum is reachable. It is not zero, because the host
/// may just have started, and have no links to other hosts yet.
const UNREACHABLE_ATTEMPTS_MAX: u32 = 3;

impl<D: Driver> Groups<D> {
    /// Begins to delete a group on all its members.
    ///
    /// # Errors
    /// If the host has no replica of it, was removed from it, or cannot know its bootstrap ID.
    pub fn destroy(&mut self, group: GroupId) -> Result<(), GroupError> {
        let key = self.slots.key_of(group).ok_or(GroupError::Unknown(group))?;
        let slot = self.slots.get(key).filter(|slot| !slot.info.is_internal());
        let slot = slot.ok_or(GroupError::Unknown(group))?;
        if slot
            .tombstone
            .as_ref()
            .is_some_and(|tombstone| matches!(tombstone.cause, Cause::Removed(_)))
        {
            return Err(GroupError::NotAMember(group));
        }
        let decision = self
            .facts_of(key)
            .and_then(|facts| decide(&facts, &Evidence::DestroyRequest));
        if decision.is_none() && slot.tombstone.is_none() && matches!(slot.stage, Stage::Stopped(_))
        {
            return Err(GroupError::NotDestroyed(group));
        }
        if self.agenda.destroying.insert(group) {
            let task = Task::Destroy { group, attempt: 0 };
            self.agenda.tasks.insert((self.now, task));
        }
        Ok(())
    }

    /// Asks the leader once to append the destruction. Does nothing unless the replica runs.
    pub(in crate::host) fn propose_destruction(&mut self, group: GroupId) {
        let hosted = self
            .slots
            .running(group)
            .filter(|hosted| !hosted.is_internal);
        if let Some(key) = hosted.map(|hosted| hosted.key) {
            self.visit(key, |groups, hosted| groups.ask_leader(hosted, 0));
        }
    }

    pub(super) fn try_destruction(&mut self, group: GroupId, attempt: u32) {
        if !self.agenda.destroying.contains(&group) {
            return;
        }

        let Some(slot) = self.slots.key_of(group).and_then(|key| self.slots.get(key)) else {
            // The replica is gone: it was new, and was dropped because its state machine failed to
            // open.
            return self.fail_destruction(group, GroupError::Unknown(group));
        };
        let key = slot.key;
        let condemned = slot
            .tombstone
            .as_deref()
            .map(|tombstone| (*tombstone, slot.disposal));

        let may_use_log = match slot.stage {
            _ if attempt >= ATTEMPTS_MAX || condemned.is_some() => false,
            Stage::Running(_) => {
                self.visit(key, |groups, hosted| groups.ask_leader(hosted, attempt)) == Some(true)
            }
            Stage::Starting(_) => slot.is_stored,
            _ => slot.restarts,
        };

        if may_use_log {
            let pause = self.settings.config.election_timeout / 8 * 2_u32.pow(attempt);
            let task = Task::Destroy {
                group,
                attempt: attempt + 1,
            };
            self.agenda.tasks.insert((self.now + pause, task));
        } else if let Some((tombstone, disposal)) =
            condemned.filter(|(tombstone, _)| tombstone.is_destruction())
        {
            // The caller repeats a deletion that has failed.
            self.agenda.destroying.remove(&group);
            self.delete(key, tombstone, disposal);
        } else if !self.delete_on(key, &Evidence::DestroyRequest) {
            self.fail_destruction(group, GroupError::NotDestroyed(group));
        }
    }

    /// Answers the callers that wait for the destruction of a group, if there are any.
    pub(super) fn fail_destruction(&mut self, group: GroupId, error: GroupError) {
        if self.agenda.destroying.remove(&group) {
            self.driver.publish(HostEvent::Failed { group, error });
        }
    }

    /// Asks the leader to append the destruction. Returns whether it may still be committed, so
    /// that the host should wait instead of acting alone.
    fn ask_leader(&mut self, hosted: &mut Hosted<D::Workers>, attempt: u32) -> bool {
        let raft = hosted.replica.raft();
        let has_quorum = raft.reaches_quorum() && !hosted.counted.judged.has(Finding::QuorumLost);
        let may_commit = has_quorum || attempt < UNREACHABLE_ATTEMPTS_MAX;

        match raft.leadership().leader {
            Some(leader) if leader == self.id() => {
                request_change(hosted, MembershipChange::destroy());
            }
            Some(leader) if self.is_lone_node(leader) => return false,
            Some(leader) => {
                let request = Notice::Destroy(Tombstone {
                    founding: hosted.founding(),
                    epoch: hosted.epoch,
                    cause: Cause::DestroyedBy {
                        node: self.id(),
                        incarnation: raft.history().incarnation,
                        membership_at: raft.membership_in_force().0,
                    },
                });
                self.notify(leader, hosted.group, request);
            }
            None if hosted.founding().is_none() => return false,
            None => {
                hosted.pace.has_caller = true;
                self.ask_members(hosted);
            }
        }
        may_commit
    }

    /// Handles a request from the host `from` to destroy the group. That host believes this replica
    /// to be the leader.
    pub(in crate::host::groups) fn on_destroy(
        &mut self,
        from: NodeId,
        group: GroupId,
        request: Tombstone,
    ) {
        let Some(hosted) = self.slots.running(group) else {
            return self.say_unknown(from, group);
        };
        let is_same_group = request.is_of(hosted.founding(), hosted.epoch);
        // Check the request against the current membership. A delayed one may be from before the
        // sender was removed and added again, and its caller was told that it has failed.
        let (at, membership) = hosted.replica.raft().membership_in_force();
        if is_same_group && request.reaches(from, at, membership) {
            self.visit(hosted.key, |_, hosted| {
                request_change(hosted, MembershipChange::destroy());
            });
        }
    }

    /// At the end of an event loop iteration: deletes the replica if its own log has a committed
    /// destruction.
    pub(in crate::host::groups) fn review_destruction(&mut self, hosted: &mut Hosted<D::Workers>) {
        let raft = hosted.replica.raft();
        let Some(at) = raft.committed_destruction() else {
            return;
        };
        let leadership = raft.leadership();
        let leads = leadership.role == RoleName::Leader;
        let evidence = Evidence::LoggedDestruction {
            at,
            current_term: leadership.term,
        };
        if !self.delete_running_on(hosted, &evidence) && leads {
            // The destruction is overruled, because an operator has since brought this replica back
            // from its copy. Undo it in the log.
            request_change(hosted, MembershipChange::revive());
        }
    }

    /// The tombstone of the group, if it was destroyed.
    pub(super) fn destruction(&self, group: GroupId) -> Option<Tombstone> {
        let tombstone = match self.slots.key_of(group) {
            Some(key) => self.slots.get(key)?.tombstone.as_deref()?,
            None => self.tombstones.get(&group)?,
        };
        tombstone.is_destruction().then_some(*tombstone)
    }

    pub(in crate::host) fn destroyed(&self, group: GroupId) -> Option<DestroyedGroup> {
        let is_committed = matches!(self.destruction(group)?.cause, Cause::DestroyedInLog { .. });
        Some(DestroyedGroup {
            group,
            is_committed,
        })
    }

    /// The notice that tells a member of the group's destruction.
    pub(super) fn destruction_notice(&self, group: GroupId) -> Option<Notice> {
        self.destruction(group).map(Notice::Tombstone)
    }

    pub(in crate::host::groups) fn on_tombstone(
        &mut self,
        from: NodeId,
        group: GroupId,
        tombstone: Tombstone,
    ) {
        let Some(slot) = self.slots.key_of(group).and_then(|key| self.slots.get(key)) else {
            return;
        };

        // Ignore the tombstone while the replica is starting. It is sent again, and can be judged
        // once the replica has read its own log.
        let is_starting = slot.is_stored && matches!(slot.stage, Stage::Starting(_));
        let is_known = slot
            .tombstone
            .as_ref()
            .is_some_and(|known| !tombstone.supersedes(known));

        if !is_starting
            && !is_known
            && !self.delete_on(
                slot.key,
                &Evidence::Tombstone {
                    holder: from,
                    tombstone,
                },
            )
        {
            self.on_unknown(from, group);
        }
    }
}

/// Requests a membership change, and ignores the answer, because a rejected request is repeated
/// anyway.
fn request_change<W>(hosted: &mut Hosted<W>, change: MembershipChange) {
    let (reply, _) = oneshot::channel();
    hosted.replica.change_membership(change, reply);
}
