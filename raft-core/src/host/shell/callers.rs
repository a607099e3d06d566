//! The callers of a host that wait for a replica to be created, started or deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::common::Common;
use crate::host::error::GroupError;
use crate::host::status::HostEvent;
use crate::id::GroupId;
use crate::node::handle::Shared;
use crate::time::Timestamp;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::host) enum Awaited {
    /// With the time that the caller waits.
    Created(Duration),
    /// A group that exists already has a leader. With the time that the caller waits.
    Led(Duration),
    Started,
    Deleted,
}

/// The answer to [`Awaited::Started`] has the replica, because that may have stopped again when the caller runs.
pub(in crate::host) type Answer = Result<Option<Arc<Shared>>, GroupError>;
pub(super) type Reply = oneshot::Sender<Answer>;

#[derive(Default)]
pub(super) struct Callers {
    waiting: BTreeMap<GroupId, Vec<Caller>>,
    deadlines: BTreeSet<(Timestamp, GroupId)>,
}

struct Caller {
    awaited: Awaited,
    deadline: Option<Timestamp>,
    reply: Reply,
}

impl Callers {
    pub(super) fn add(&mut self, group: GroupId, awaited: Awaited, reply: Reply, now: Timestamp) {
        let deadline = match awaited {
            Awaited::Created(within) | Awaited::Led(within) => Some(now + within),
            Awaited::Started | Awaited::Deleted => None,
        };
        self.deadlines.extend(deadline.map(|at| (at, group)));
        let waiting = self.waiting.entry(group).or_default();
        // A replica that hangs would otherwise collect the callers that have given up.
        waiting.retain(|caller| caller.deadline.is_some() || !caller.reply.is_closed());
        waiting.push(Caller {
            awaited,
            deadline,
            reply,
        });
    }

    /// Answers the callers that an event concerns.
    pub(super) fn hear(&mut self, event: &HostEvent, common: &Common) {
        match *event {
            HostEvent::Created(group) => {
                self.answer(group, |it| {
                    matches!(it.awaited, Awaited::Created(_)).then_some(Ok(None))
                });
            }
            HostEvent::Started(group) => {
                self.answer(group, |it| {
                    (it.awaited == Awaited::Started)
                        .then(|| Ok(common.replicas().get(&group).cloned()))
                });
            }
            HostEvent::Deleted(group) => self.answer(group, |it| match it.awaited {
                Awaited::Deleted => Some(Ok(None)),
                // The replica may have given way to that of a different creation.
                Awaited::Led(_) => None,
                Awaited::Created(_) | Awaited::Started => Some(Err(GroupError::Deleted(group))),
            }),
            // A replica that did not start can still be deleted.
            HostEvent::Failed { group, ref error } => self.answer(group, |it| {
                let goes_on = matches!(
                    (it.awaited, error),
                    (Awaited::Deleted, GroupError::NotStarted { .. })
                        | (Awaited::Led(_), GroupError::Exists(_))
                );
                (!goes_on).then(|| Err(error.clone()))
            }),
            HostEvent::LeadershipChanged { group, leadership } if leadership.leader.is_some() => {
                self.answer(group, |it| {
                    matches!(it.awaited, Awaited::Led(_)).then_some(Ok(None))
                });
            }
            HostEvent::LeadershipChanged { .. }
            | HostEvent::Stopped { .. }
            | HostEvent::LinkChanged { .. } => {}
        }
    }

    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    pub(super) fn expire(&mut self, now: Timestamp) {
        while let Some(&(at, group)) = self.deadlines.first().filter(|(at, _)| *at <= now) {
            self.deadlines.pop_first();
            self.answer(group, |it| {
                (it.deadline == Some(at)).then_some(Err(GroupError::NoLeader(group)))
            });
        }
    }

    fn answer(&mut self, group: GroupId, outcome: impl Fn(&Caller) -> Option<Answer>) {
        for caller in self.waiting.remove(&group).into_iter().flatten() {
            let Some(outcome) = outcome(&caller) else {
                self.waiting.entry(group).or_default().push(caller);
                continue;
            };
            if let Some(at) = caller.deadline {
                self.deadlines.remove(&(at, group));
            }
            // Fails if the caller has gone.
            let _ = caller.reply.send(outcome);
        }
    }
}
