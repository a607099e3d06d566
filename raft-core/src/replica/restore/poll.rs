//! Keeps a backup that does not load from becoming the state, which would stop every member. Before
//! the switch, the leader asks each member to try it.
//!
//! The leader tries it first, so a backup that crashes the process takes down only one member. Then
//! it waits for every member that answers. A member that never answers counts as down, and does not
//! prevent the restore, which may be needed most while members are down.

use std::collections::BTreeMap;

use crate::config::Config;
use crate::consensus::has_majority;
use crate::id::{LogIndex, NodeId};
use crate::replica::api::backup::BackupRejection;
use crate::replica::api::error::RestoreError;
use crate::replica::peer_request::restore::{Question, Readiness};
use crate::replica::workers::trial::Objection;
use crate::report::RaftStatus;
use crate::time::Timestamp;

/// A member counts as down when it has ignored the questions for this many election timeouts. A
/// leader without a quorum steps down earlier.
pub(super) const SILENT_TIMEOUTS: u32 = 2;

/// The leader's question of whether the backup loads, and the members' answers.
pub(super) struct Poll {
    pub(super) question: Question,
    members: BTreeMap<NodeId, Member>,
}

#[derive(Default)]
struct Member {
    /// Its last answer.
    readiness: Option<Readiness>,
    /// The index through which it stores the backup.
    stored: LogIndex,
    /// The number of questions since the member last showed progress. Unlike a time, this does not
    /// grow while the leader is paused.
    unanswered: u32,
    asked_at: Option<Timestamp>,
}

impl Poll {
    pub(super) fn new(question: Question) -> Self {
        Self {
            question,
            members: BTreeMap::new(),
        }
    }

    pub(super) fn hear(&mut self, from: NodeId, readiness: Readiness) {
        let Some(member) = self.members.get_mut(&from) else {
            return;
        };
        // An answer from a member that lacks chunks does not count as progress. That member may
        // need a snapshot, which it cannot get before the restore has ended.
        if readiness != Readiness::Staging || member.stored == self.question.through {
            member.unanswered = 0;
        }
        // Answers may overtake each other.
        let is_news = match member.readiness {
            None | Some(Readiness::Staging) => true,
            Some(Readiness::Trying) => readiness != Readiness::Staging,
            Some(Readiness::Ready) => matches!(readiness, Readiness::Objects(_)),
            Some(Readiness::Objects(_)) => false,
        };
        if is_news {
            member.readiness = Some(readiness);
        }
    }

    /// The members for which the switch has to wait, or the reason why it must not happen.
    pub(super) fn awaited(
        &self,
        status: &RaftStatus,
        config: &Config,
    ) -> Result<Vec<NodeId>, RestoreError> {
        if self.waits_for(status.id, config)? {
            return Ok(vec![status.id]);
        }
        let mut awaited = Vec::new();
        for id in status.membership.members().keys() {
            if self.waits_for(*id, config)? {
                awaited.push(*id);
            }
        }
        Ok(awaited)
    }

    /// Checks that a quorum still answers, before the leader proposes an entry that makes the log
    /// skip ahead (see `gap.rs`). If that entry could not be committed, it would stop all writes.
    pub(super) fn check_jump(&self, status: &RaftStatus) -> Result<(), RestoreError> {
        let has_answered = |id| {
            self.members
                .get(&id)
                .is_some_and(|member| member.readiness.is_some())
        };
        let membership = &status.membership;
        let mut members = membership.members().keys().copied();
        match members.find(|id| membership.is_voter(*id) && !has_answered(*id)) {
            Some(silent) if !has_majority(membership, has_answered) => {
                let reason = "it no longer answers".into();
                Err(rejection(silent, Objection::NotStaged(reason)))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns whether the member is to be asked now, and counts that question.
    pub(super) fn asks(
        &mut self,
        id: NodeId,
        status: &RaftStatus,
        config: &Config,
        now: Timestamp,
    ) -> bool {
        let member = self.members.entry(id).or_default();
        let is_recent = |asked_at| now.since(asked_at) < config.heartbeat_interval;
        if member.asked_at.is_some_and(is_recent) {
            return false;
        }
        let peer = status.peers.iter().find(|peer| peer.id == id);
        let matched = peer.map_or(status.durable, |peer| peer.matched);
        let stored = matched.min(self.question.through);
        if stored > member.stored {
            member.unanswered = 0;
        }
        member.stored = stored;
        member.unanswered += 1;
        member.asked_at = Some(now);
        true
    }

    fn waits_for(&self, id: NodeId, config: &Config) -> Result<bool, RestoreError> {
        let Some(member) = self.members.get(&id) else {
            return Ok(true);
        };
        let silence = member.unanswered * config.heartbeat_interval;
        let is_silent = silence > SILENT_TIMEOUTS * config.election_timeout;
        match &member.readiness {
            Some(Readiness::Ready) => Ok(false),
            Some(Readiness::Objects(objection)) => Err(rejection(id, objection.clone())),
            // The backup may have crashed the member, and would then do so at every start.
            Some(Readiness::Trying) if is_silent => {
                let reason = "it stopped answering while it tried the backup".into();
                Err(rejection(id, Objection::NotStaged(reason)))
            }
            Some(Readiness::Trying | Readiness::Staging) | None => Ok(!is_silent),
        }
    }
}

fn rejection(member: NodeId, objection: Objection) -> RestoreError {
    match objection {
        Objection::Unreadable(reason) => {
            RestoreError::Unreadable(format!("{reason} (on node {member})"))
        }
        Objection::NoSpace { free, needed } => RestoreError::Rejected(BackupRejection::NoSpace {
            member,
            free,
            needed,
        }),
        Objection::NotStaged(reason) => BackupRejection::NotStaged { member, reason }.into(),
    }
}
