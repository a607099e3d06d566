//! The fixed sequence of committed commands that every instance in a test applies, with or without
//! client sessions.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use raft_core::id::{LogId, LogIndex, Term};
use raft_core::internal::sim::{Call, Once, Request, Sequence};
use raft_core::sessions::{SessionId, SessionLimits};
use raft_core::state_machine::Committed;
use raft_core::time::ClusterTime;

use super::tested::TestedMachine;

/// The committed commands. A *position* is the number of commands applied so far.
pub(super) struct Script(Vec<Committed>);

pub(super) const ENTRIES: usize = 60;
/// A session is opened, used and closed in this many entries.
const ROUND: usize = 10;
/// The offsets, within a round, of a request and of its retry.
const RETRIES: [(usize, usize); 3] = [(1, 4), (2, 5), (2, 9)];
/// The size of the largest response that a session stores for retries.
const RESPONSE_BYTES_MAX: u32 = 1 << 20;

impl Script {
    pub(super) fn plain(tested: &impl TestedMachine) -> Self {
        let entry = |at| committed(at, tested.command(at as u64).into());
        Self((0..ENTRIES).map(entry).collect())
    }

    pub(super) fn with_sessions(tested: &impl TestedMachine) -> Self {
        let mut numbers = 0..;
        let mut next = || Bytes::from(tested.command(numbers.next().unwrap_or_default()));
        let mut entries = Vec::new();
        for start in (0..ENTRIES).step_by(ROUND) {
            let session = SessionId::new(id(start).index);
            let execute = |sequence, command| {
                let call = Call {
                    session,
                    sequence: Sequence(sequence),
                    acknowledged_below: Sequence(1),
                };
                Request::Execute { call, command }
            };

            let once = Once {
                token: start as u128,
                until: time(start + ROUND + 3), // It expires in the next round.
                sessions_max: 100,
                response_bytes_max: RESPONSE_BYTES_MAX,
            };
            let (first_command, command) = (next(), next());
            let (first, named) = (
                execute(1, first_command.clone()),
                Request::Once { once, command },
            );

            let round: [Request; ROUND] = [
                Request::Open(SessionLimits {
                    response_bytes_max: RESPONSE_BYTES_MAX,
                    ..SessionLimits::default()
                }),
                first.clone(),
                named.clone(),
                execute(2, next()),
                first,
                named.clone(),
                Request::Plain(next()),
                Request::Close(session),
                execute(3, first_command), // Rejected, because the session has ended.
                named,
            ];
            let round = (start..).zip(round);
            entries.extend(round.map(|(at, request)| committed(at, request.encode())));
        }

        Self(entries)
    }

    /// The offsets of each request that [`Script::with_sessions`] repeats, and of its retry.
    pub(super) fn retries() -> impl Iterator<Item = (usize, usize)> {
        let of_round = |start| RETRIES.map(|(first, retry)| (start + first, start + retry));
        (0..ENTRIES).step_by(ROUND).flat_map(of_round)
    }

    pub(super) fn entries(&self, range: Range<usize>) -> &[Committed] {
        self.0.get(range).expect("the entries are in the script")
    }

    /// The last entry before a position.
    pub(super) fn id(&self, position: usize) -> LogId {
        id(position - 1)
    }

    /// The position of a machine with this `last_applied`. `None` if the script has no such entry.
    pub(super) fn position(&self, applied: Option<LogId>) -> Option<usize> {
        let Some(applied) = applied else {
            return Some(0);
        };
        Some(self.0.iter().position(|entry| entry.id == applied)? + 1)
    }
}

fn committed(at: usize, command: Bytes) -> Committed {
    let (id, time) = (id(at), time(at));
    Committed { id, time, command }
}

/// The log ID of the command at this offset. The indexes have gaps, as Raft's own entries cause in
/// a real log.
fn id(at: usize) -> LogId {
    let at = at as u64;
    LogId::new(Term::new(1 + at / 20), LogIndex::new(3 + at + at / 5))
}

fn time(at: usize) -> ClusterTime {
    ClusterTime::ZERO.plus(Duration::from_secs(at as u64))
}
