//! Answers the callers that wait for a replica to be created, started or deleted. That work takes
//! many turns, so each caller is kept here until the matching host event, or until its deadline.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::host::error::GroupError;
use crate::host::status::HostEvent;
use crate::id::GroupId;
use crate::time::Timestamp;

/// The event that ends a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Awaited {
    /// The new group is bootstrapped. The value is the caller's timeout.
    Created(Duration),
    /// A group that already existed has a leader. The value is the caller's timeout.
    Led(Duration),
    /// The replica runs.
    Started,
    /// The replica's data is removed.
    Deleted,
}

/// The answer to a waiting caller. For [`Awaited::Started`] it carries the replica's handle,
/// because the replica may have stopped again before the caller could look it up.
pub type HostAnswer<H> = Result<Option<H>, GroupError>;

/// The waiting callers. The driver keeps them, and `H` is its handle of a replica.
#[derive(Debug)]
pub struct HostCallers<H> {
    call_timeout: Duration,
    waiting: BTreeMap<GroupId, Vec<Caller<H>>>,
    deadlines: BTreeSet<(Timestamp, GroupId)>,
}

#[derive(Debug)]
struct Caller<H> {
    awaited: Awaited,
    deadline: Timestamp,
    reply: oneshot::Sender<HostAnswer<H>>,
}

impl<H> HostCallers<H> {
    /// No caller waits. `call_timeout` is that of the host's limits.
    pub fn new(call_timeout: Duration) -> Self {
        Self {
            call_timeout,
            waiting: BTreeMap::new(),
            deadlines: BTreeSet::new(),
        }
    }

    /// Adds a caller whose request the host has accepted.
    pub fn add(
        &mut self,
        group: GroupId,
        awaited: Awaited,
        reply: oneshot::Sender<HostAnswer<H>>,
        now: Timestamp,
    ) {
        // Forget the callers that have given up, or they would pile up behind a replica that hangs.
        self.answer(group, |caller| caller.reply.is_closed().then_some(Ok(None)));
        let deadline = match awaited {
            Awaited::Created(within) | Awaited::Led(within) => now + within,
            Awaited::Started | Awaited::Deleted => now + self.call_timeout,
        };
        self.deadlines.insert((deadline, group));
        self.waiting.entry(group).or_default().push(Caller {
            awaited,
            deadline,
            reply,
        });
    }

    /// Answers the callers that an event concerns.
    pub fn hear(&mut self, event: &HostEvent, handle: impl Fn(GroupId) -> Option<H>) {
        match *event {
            HostEvent::Created(group) => {
                self.answer(group, |caller| {
                    matches!(caller.awaited, Awaited::Created(_)).then_some(Ok(None))
                });
            }
            HostEvent::Started(group) => {
                self.answer(group, |caller| {
                    (caller.awaited == Awaited::Started).then(|| Ok(handle(group)))
                });
            }
            HostEvent::Deleted(group) => self.answer(group, |caller| match caller.awaited {
                Awaited::Deleted => Some(Ok(None)),
                // Keep waiting: the replica may have been deleted in favour of a concurrent
                // creation of the same group, which will replace it.
                Awaited::Led(_) => None,
                Awaited::Created(_) | Awaited::Started => Some(Err(GroupError::Deleted(group))),
            }),
            // Two failures do not end the wait: a replica that did not start can still be deleted,
            // and a group that exists is what `Led` waits on.
            HostEvent::Failed { group, ref error } => self.answer(group, |caller| {
                let goes_on = matches!(
                    (caller.awaited, error),
                    (Awaited::Deleted, GroupError::NotStarted { .. })
                        | (Awaited::Led(_), GroupError::Exists(_))
                );
                (!goes_on).then(|| Err(error.clone()))
            }),
            HostEvent::LeadershipChanged { group, leadership } if leadership.leader.is_some() => {
                self.answer(group, |caller| {
                    matches!(caller.awaited, Awaited::Led(_)).then_some(Ok(None))
                });
            }
            HostEvent::LeadershipChanged { .. }
            | HostEvent::Stopped { .. }
            | HostEvent::Erased { .. }
            | HostEvent::Healed { .. }
            | HostEvent::FaultyDigest(_)
            | HostEvent::LinkChanged { .. } => {}
        }
    }

    /// The time at which the next caller stops waiting.
    pub fn deadline(&self) -> Option<Timestamp> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// Answers the callers whose deadline has passed.
    pub fn expire(&mut self, now: Timestamp) {
        while let Some(&(at, group)) = self.deadlines.first().filter(|(at, _)| *at <= now) {
            self.answer(group, |caller| {
                let error = match caller.awaited {
                    Awaited::Created(_) | Awaited::Led(_) => GroupError::NoLeader(group),
                    Awaited::Started | Awaited::Deleted => GroupError::TimedOut(group),
                };
                (caller.deadline == at).then_some(Err(error))
            });
        }
    }

    fn answer(&mut self, group: GroupId, outcome: impl Fn(&Caller<H>) -> Option<HostAnswer<H>>) {
        for caller in self.waiting.remove(&group).into_iter().flatten() {
            self.deadlines.remove(&(caller.deadline, group));
            match outcome(&caller) {
                // Fails if the caller has gone.
                Some(outcome) => drop(caller.reply.send(outcome)),
                None => self.waiting.entry(group).or_default().push(caller),
            }
        }
        // Insert the remaining callers' deadlines again, because an answered caller may have had
        // the same one.
        let left = self.waiting.get(&group).into_iter().flatten();
        self.deadlines
            .extend(left.map(|caller| (caller.deadline, group)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_keeps_the_deadline_that_it_has_shared_with_an_answered_one() {
        let group = GroupId::new(1);
        let mut callers = HostCallers::<()>::new(Duration::from_millis(5));
        let [mut deleted, mut started] = [Awaited::Deleted, Awaited::Started].map(|awaited| {
            let (reply, answer) = oneshot::channel();
            callers.add(group, awaited, reply, Timestamp::ZERO);
            answer
        });
        callers.hear(&HostEvent::Started(group), |_| None);
        assert!(matches!(started.try_recv(), Ok(Ok(_))));
        callers.expire(Timestamp::from_millis(5));
        assert!(matches!(
            deleted.try_recv(),
            Ok(Err(GroupError::TimedOut(_)))
        ));
        assert_eq!(callers.deadline(), None);
    }
}
