//! Checks client sessions: a command is applied once, a retry always gets the first answer, and an
//! expired session is reported as such (thesis §6.3).
//!
//! The checker gets every committed command with its reply, in log order. It has a model of its own, which
//! uses only the numbers of the requests and the times of the entries.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::id::LogId;
use raft_core::internal::sim::{Once, Reply, Request, Sequence};
use raft_core::sessions::{SessionId, SessionLimits};
use raft_core::time::ClusterTime;

/// The expected sessions of a group. Its state machine counts the commands that it applies, and answers
/// with the count.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExactlyOnce {
    sessions: BTreeMap<SessionId, ExpectedSession>,
    /// The one-off commands, which carry a token instead of a session ID: until when each is
    /// remembered, and its first answer.
    once: BTreeMap<u128, (ClusterTime, Bytes)>,
    /// The number of commands that the machine has applied.
    applied: u64,
}

/// The expected state of one session.
#[derive(Clone, Debug)]
struct ExpectedSession {
    limits: SessionLimits,
    /// The group time at which the session expires.
    until: ClusterTime,
    /// The client has acknowledged all answers below this sequence number.
    floor: Sequence,
    first_answers: BTreeMap<Sequence, Bytes>,
}

impl ExactlyOnce {
    /// Checks the reply to the next command of the log.
    pub(crate) fn replied(
        &mut self,
        (id, time): (LogId, ClusterTime),
        command: &Bytes,
        reply: &Bytes,
    ) -> Result<(), String> {
        let request = Request::decode(command);
        let reply = match &request {
            // A command outside any session gets the state machine's response without a wrapper.
            Ok(Request::Plain(_)) => Some(Reply::Applied(reply.clone())),
            Ok(_) | Err(_) => Reply::decode(reply),
        };
        let (Ok(request), Some(reply)) = (request, reply) else {
            return Err(format!("entry {id} is no request, or its reply is none"));
        };

        self.sessions.retain(|_, session| session.until > time);
        self.once.retain(|_, (until, _)| *until > time);

        let is_kept = match &request {
            Request::Open(limits) => self.opened(SessionId::new(id.index), *limits, time, &reply),
            Request::Execute { call, .. } => match self.sessions.get_mut(&call.session) {
                Some(session) => {
                    session.until = session.until.max(time.plus(session.limits.lifetime));
                    session.floor = session.floor.max(call.acknowledged_below);
                    session.executed(call.sequence, &reply, &mut self.applied)
                }
                None => reply == Reply::Expired,
            },
            Request::Once { once, .. } => self.executed_once(once, time, &reply),
            Request::KeepAlive(session) => match self.sessions.get_mut(session) {
                Some(session) => {
                    session.until = session.until.max(time.plus(session.limits.lifetime));
                    reply == Reply::Done
                }
                None => reply == Reply::Expired,
            },
            Request::Close(session) => match self.sessions.remove(session) {
                Some(_) => reply == Reply::Done,
                None => reply == Reply::Expired,
            },
            Request::Plain(_) => is_count(&reply, &mut self.applied),
        };
        if is_kept {
            return Ok(());
        }

        let applied = self.applied;
        Err(format!(
            "at {time}, {request:?} (entry {id}) is answered {reply:?}, after {applied} commands were \
             applied, with these sessions open: {:?}",
            self.sessions
        ))
    }

    fn opened(
        &mut self,
        id: SessionId,
        limits: SessionLimits,
        time: ClusterTime,
        reply: &Reply,
    ) -> bool {
        if self.is_full(limits.sessions_max) {
            return *reply == Reply::TooManySessions;
        }
        let session = ExpectedSession {
            limits,
            until: time.plus(limits.lifetime),
            floor: Sequence(1),
            first_answers: BTreeMap::new(),
        };
        self.sessions.insert(id, session);
        *reply == Reply::Done
    }

    fn executed_once(&mut self, once: &Once, time: ClusterTime, reply: &Reply) -> bool {
        if once.until <= time {
            return *reply == Reply::Expired;
        }
        if let Some((_, first)) = self.once.get(&once.token) {
            return matches!(reply, Reply::Applied(again) if again == first);
        }
        if self.is_full(once.sessions_max) {
            return *reply == Reply::TooManySessions;
        }
        if let Reply::Applied(answer) = reply {
            self.once.insert(once.token, (once.until, answer.clone()));
        }
        is_count(reply, &mut self.applied)
    }

    fn is_full(&self, sessions_max: u32) -> bool {
        let open = self.sessions.len() + self.once.len();
        open >= usize::try_from(sessions_max).unwrap_or(usize::MAX)
    }
}

impl ExpectedSession {
    fn executed(&mut self, sequence: Sequence, reply: &Reply, applied: &mut u64) -> bool {
        if sequence < self.floor {
            return *reply == Reply::Settled;
        }
        if let Some(first) = self.first_answers.get(&sequence) {
            return matches!(reply, Reply::Applied(again) if again == first);
        }
        if sequence.0 - self.floor.0 >= u64::from(self.limits.window_max) {
            return *reply == Reply::WindowFull;
        }
        if let Reply::Applied(answer) = reply {
            self.first_answers.insert(sequence, answer.clone());
        }
        is_count(reply, applied)
    }
}

/// Counts one more applied command, and returns whether the reply is that count.
fn is_count(reply: &Reply, applied: &mut u64) -> bool {
    *applied += 1;
    matches!(reply, Reply::Applied(count) if count.as_ref() == applied.to_le_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_core::id::{LogIndex, Term};
    use raft_core::internal::sim::Call;
    use std::time::Duration;

    struct Log {
        judge: ExactlyOnce,
        index: u64,
    }

    impl Log {
        /// One session, which entry 1 opens at time zero, and which expires after a second.
        fn with_session() -> Self {
            let (judge, index) = (ExactlyOnce::default(), 0);
            let mut log = Self { judge, index };
            let limits = SessionLimits {
                lifetime: Duration::from_secs(1),
                ..SessionLimits::default()
            };
            log.judge(0, &Request::Open(limits), &Reply::Done).unwrap();
            log
        }

        fn judge(&mut self, millis: u64, request: &Request, reply: &Reply) -> Result<(), String> {
            self.index += 1;
            let id = LogId::new(Term::new(1), LogIndex::new(self.index));
            let time = ClusterTime::ZERO.plus(Duration::from_millis(millis));
            self.judge
                .replied((id, time), &request.encode(), &reply.encode())
        }

        fn execute(&mut self, millis: u64, sequence: u64, reply: &Reply) -> Result<(), String> {
            let call = Call {
                session: SessionId::new(LogIndex::new(1)),
                sequence: Sequence(sequence),
                acknowledged_below: Sequence(1),
            };
            let command = Bytes::from_static(b"count");
            self.judge(millis, &Request::Execute { call, command }, reply)
        }
    }

    fn count(count: u64) -> Reply {
        Reply::Applied(Bytes::copy_from_slice(&count.to_le_bytes()))
    }

    #[test]
    fn a_repeated_command_has_to_get_its_first_answer() {
        let mut log = Log::with_session();
        log.execute(1, 1, &count(1)).unwrap();
        log.execute(2, 1, &count(1)).unwrap();
        log.execute(3, 1, &count(2)).unwrap_err();
    }

    #[test]
    fn a_command_that_was_applied_behind_the_clients_back_is_noticed_at_the_next() {
        let mut log = Log::with_session();
        log.execute(1, 1, &count(1)).unwrap();
        log.execute(2, 2, &count(3)).unwrap_err();
    }

    #[test]
    fn a_plain_command_has_to_be_applied_and_is_answered_by_the_machine_alone() {
        let (mut judge, command) = (ExactlyOnce::default(), Bytes::from_static(b"count"));
        let mut answered = |index: u64, reply: &Bytes| {
            let id = LogId::new(Term::new(1), LogIndex::new(index));
            judge.replied((id, ClusterTime::ZERO), &command, reply)
        };
        let number = |count: u64| Bytes::copy_from_slice(&count.to_le_bytes());
        answered(1, &number(1)).unwrap();
        answered(2, &number(2)).unwrap();
        answered(3, &number(2)).unwrap_err();
        answered(4, &Reply::Expired.encode()).unwrap_err();
    }

    #[test]
    fn a_session_has_to_expire_in_time_and_not_before() {
        let mut log = Log::with_session();
        log.execute(999, 1, &count(1)).unwrap();
        log.execute(1_998, 2, &count(2)).unwrap();
        log.execute(2_998, 3, &Reply::Expired).unwrap();
        let mut log = Log::with_session();
        log.execute(1_000, 1, &count(1)).unwrap_err();
        let mut log = Log::with_session();
        log.execute(999, 1, &Reply::Expired).unwrap_err();
    }
}
