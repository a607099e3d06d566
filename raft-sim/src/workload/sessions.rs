//! A workload that tests exactly-once sessions. Its clients retry commands whose outcome they do
//! not know, ask again for answers that they already have, stay silent until their session expires,
//! and close sessions. The state machine counts its commands, so one that is applied twice shows.

use std::collections::BTreeMap;
use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use raft_core::id::LogIndex;
use raft_core::internal::sim::{Call, Once, Reply, Request, Sequence};
use raft_core::sessions::{SessionId, SessionLimits, Sessions};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{
    Committed, DigestView, SnapshotView, StateMachine, StateMachineError,
};
use raft_core::time::ClusterTime;

use crate::check::ExactlyOnce;
use crate::rng::Chance;
use crate::user_machine::{Ending, Observed, Operation, Workload};

/// Counts the commands that it applies, and answers with the count.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    count: u64,
}

/// All clients with their sessions, and the expected answers.
#[derive(Clone, Debug, Default)]
pub(crate) struct SessionClients {
    clients: BTreeMap<u64, Client>,
    promised: ExactlyOnce,
    /// The time of the last applied command.
    time: ClusterTime,
}

/// One client.
#[derive(Clone, Debug, Default)]
struct Client {
    session: Option<SessionId>,
    /// The number of the last command.
    last: u64,
    is_answered: bool,
    /// The request whose answer the client is waiting for.
    asked: Option<Request>,
    /// The last one-off command, which carries a token instead of a session ID, and may be
    /// repeated.
    once: Option<Request>,
    /// The number of turns for which it sends nothing.
    silence: u64,
}

/// A state machine for sessions with exactly-once commands.
pub(crate) fn machine() -> Sessions<Tally> {
    Sessions::new(Tally::default())
}

impl StateMachine for Tally {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let count = |_| {
            self.count += 1;
            Bytes::copy_from_slice(&self.count.to_le_bytes())
        };
        Ok(batch.iter().map(count).collect())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.count.to_le_bytes().to_vec()))
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        let count = self.count.to_le_bytes();
        Ok(Some(DigestView::new(move |hasher| hasher.add(&[&count]))))
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let mut bytes = [0; 8];
        from.read_exact(&mut bytes)?;
        self.count = u64::from_le_bytes(bytes);
        Ok(())
    }
}

impl Workload<Sessions<Tally>> for SessionClients {
    fn next(&mut self, client: u64, chance: &mut Chance) -> Operation {
        if chance.below(5) == 0 {
            return Operation::read(Bytes::new());
        }
        let client = self.clients.entry(client).or_default();
        if client.silence > 0 {
            client.silence -= 1;
            return Operation::nothing();
        }
        let request = match chance.below(10) {
            0 => client.once(self.time, chance),
            _ => client.request(chance),
        };
        client.asked = Some(request.clone());
        Operation::command(request.encode())
    }

    /// The snapshot also has the stored responses and fingerprints, which the digest leaves out.
    fn state(&self, machine: &mut Sessions<Tally>) -> Result<Bytes, StateMachineError> {
        let mut bytes = Vec::new();
        machine.snapshot()?.write(&mut bytes)?;
        Ok(bytes.into())
    }

    fn read(&self, machine: &Sessions<Tally>, _: &[u8]) -> Bytes {
        Bytes::copy_from_slice(&machine.machine().count.to_le_bytes())
    }

    fn check(&mut self, observed: &Observed<'_>) -> Result<(), String> {
        match observed {
            Observed::Applied {
                id,
                time,
                command,
                response,
            } => {
                self.time = self.time.max(*time);
                self.promised.replied((*id, *time), command, response)
            }
            Observed::Read { .. } => Ok(()), // Compared with the reference machine.
        }
    }

    fn ended(&mut self, client: u64, ending: &Ending<'_>) {
        let client = self.clients.entry(client).or_default();
        // A retry sends the same command again, so nothing else has to be remembered.
        if let (Ending::Applied { id, response }, Some(asked)) = (ending, client.asked.take())
            && let Some(reply) = Reply::decode(response)
        {
            client.hears(id.index, &asked, &reply);
        }
    }
}

impl Client {
    /// A new one-off command, or the last one again, as if its answer had been lost. Sometimes it
    /// is repeated after a long time.
    fn once(&mut self, now: ClusterTime, chance: &mut Chance) -> Request {
        let again = self.once.take().filter(|_| chance.below(3) > 0);
        let request = again.unwrap_or_else(|| Request::Once {
            once: Once {
                token: u128::from(chance.below(u64::MAX)),
                until: now.plus(chance.duration(Duration::ZERO, Duration::from_secs(8))),
                sessions_max: u32::try_from(chance.between(4, 12)).unwrap_or(12),
                response_bytes_max: 64,
            },
            command: Bytes::from_static(b"count"),
        });
        self.once = Some(request.clone());
        request
    }

    fn request(&mut self, chance: &mut Chance) -> Request {
        let Some(session) = self.session else {
            return Request::Open(SessionLimits {
                lifetime: chance.duration(Duration::from_millis(200), Duration::from_secs(8)),
                sessions_max: u32::try_from(chance.between(2, 8)).unwrap_or(8),
                window_max: u32::try_from(chance.between(1, 4)).unwrap_or(4),
                response_bytes_max: 64,
            });
        };
        match chance.below(40) {
            0 => return Request::Close(session),
            5 => return plain(),
            1 | 2 => return Request::KeepAlive(session),
            3 => self.silence = chance.between(1, 60),
            // A call whose answer the client got long ago arrives again.
            4 if self.last > 1 => return call(session, self.last - 1),
            _ => {}
        }
        // The client sometimes repeats a command whose answer it has, as if the answer had been lost.
        if self.is_answered && chance.below(4) > 0 {
            self.last += 1;
            self.is_answered = false;
        }
        call(session, self.last)
    }

    fn hears(&mut self, at: LogIndex, asked: &Request, reply: &Reply) {
        match (asked, reply) {
            (Request::Open(_), Reply::Done) => {
                self.session = Some(SessionId::new(at));
                self.last = 1;
                self.is_answered = false;
            }
            (Request::Execute { call, .. }, Reply::Applied(_)) => {
                self.is_answered = call.sequence.0 == self.last;
            }
            (Request::Once { .. }, _) => {}
            (Request::Close(_), _) | (_, Reply::Expired) => self.session = None,
            (
                Request::Open(_)
                | Request::Execute { .. }
                | Request::KeepAlive(_)
                | Request::Plain(_),
                _,
            ) => {} // The client repeats the command in its next turn.
        }
    }
}

/// A command outside any session, as from a program that does not use sessions.
fn plain() -> Request {
    Request::Plain(Bytes::from_static(b"count"))
}

/// The command with this number, of a client that has all earlier answers.
fn call(session: SessionId, sequence: u64) -> Request {
    let call = Call {
        session,
        sequence: Sequence(sequence),
        acknowledged_below: Sequence(sequence),
    };
    let command = Bytes::from_static(b"count");
    Request::Execute { call, command }
}
