//! Runs one batch of commands through the session table: filters out the retries before the machine
//! applies the batch, and records the machine's responses afterwards.
//!
//! Replicas may split the same commands into different batches, so the result must not depend on
//! where a batch ends: the table after a batch equals the table after its commands one by one.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::reply::{Answer, Reply};
use super::request::{Once, Request, USAGE};
use super::table::{Table, Verdict};
use super::{Sequence, SessionId};
use crate::machine_error::not_understood;
use crate::node::SessionUsage;
use crate::state_machine::{Committed, StateMachineError};
use crate::time::ClusterTime;

/// The commands of a batch, and what is known of their replies.
#[derive(Debug, Default)]
pub(super) struct Batch {
    /// The commands for the machine.
    pub(super) commands: Vec<Committed>,
    /// The session commands that are being applied, with their positions in `commands`.
    pending: BTreeMap<(SessionId, Sequence), usize>,
    /// One reply for each command that was taken, in order.
    replies: Vec<PendingReply>,
    /// The responses to the named requests since the last *usage query* (a request for the size of
    /// the tables) in this batch, with their deadlines.
    uncounted: Vec<(ClusterTime, KeptResponse)>,
    /// The responses to earlier named requests in this batch that had not expired at that query.
    counted: BTreeSet<(ClusterTime, KeptResponse)>,
}

/// The reply to a command, as far as it is known before the machine has applied the batch.
#[derive(Debug)]
enum PendingReply {
    /// The table has answered, so the machine does not get the command.
    Ready(Reply),
    /// The machine's response at this position, for a command of a session or a named request.
    Response(usize),
    /// The machine's response at this position, for a command without a session.
    Plain(usize),
    /// A retry of an earlier command in this batch. It gets the response as the table keeps it, so
    /// that the reply is the same as if the retry were in a later batch.
    Repeated(KeptResponse),
    /// The reply to a usage query: the size of the tables, and the responses of this batch that
    /// this size does not include yet.
    Usage(SessionUsage, Unsettled),
}

/// A response of this batch by its position `of`, with the size limit above which the table does
/// not keep it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct KeptResponse {
    of: usize,
    response_bytes_max: u32,
}

/// The responses of this batch whose named requests were added or have expired since the last usage
/// query. Their sizes are known only after the machine has applied the batch.
#[derive(Debug, Default)]
struct Unsettled {
    added: Vec<KeptResponse>,
    expired: Vec<KeptResponse>,
}

impl Batch {
    /// An empty batch with room for this many commands.
    pub(super) fn with_capacity(commands: usize) -> Self {
        Self {
            commands: Vec::with_capacity(commands),
            replies: Vec::with_capacity(commands),
            ..Self::default()
        }
    }

    /// Looks the next command up in the table, and queues it for the machine unless the table
    /// answers it.
    pub(super) fn take(
        &mut self,
        table: &mut Table,
        committed: &Committed,
    ) -> Result<(), StateMachineError> {
        let now = committed.time;
        table.expire(now);

        let done =
            |is_done| PendingReply::Ready(if is_done { Reply::Done } else { Reply::Expired });
        let reply = match Request::decode(&committed.command) {
            Ok(Request::Open(limits)) => {
                let opened = table.open(SessionId::new(committed.id.index), limits, now);
                PendingReply::Ready(if opened {
                    Reply::Done
                } else {
                    Reply::TooManySessions
                })
            }
            Ok(Request::Execute { call, command }) => match table.judge(call, now) {
                Verdict::New => {
                    let key = (call.session, call.sequence);
                    let limits = table.get(call.session).map(|session| session.limits);
                    let bytes_max = limits.map_or(0, |limits| limits.response_bytes_max);
                    self.apply_once(key, bytes_max, committed, command)
                }
                Verdict::Repeated(answer) => PendingReply::Ready(answer.into()),
                Verdict::Settled => PendingReply::Ready(Reply::Settled),
                Verdict::WindowFull => PendingReply::Ready(Reply::WindowFull),
                Verdict::Expired => PendingReply::Ready(Reply::Expired),
            },
            Ok(Request::Once { once, command }) => self.once(table, committed, &once, command),
            Ok(Request::KeepAlive(USAGE)) => self.usage(table, now),
            Ok(Request::KeepAlive(session)) => done(table.renew(session, now)),
            Ok(Request::Close(session)) => done(table.close(session)),
            Ok(Request::Plain(command)) => PendingReply::Plain(self.push(committed, command)),
            Err(unknown) => {
                return Err(not_understood(format!(
                    "entry {}: {unknown}; upgrade before you start it on this data",
                    committed.id
                )));
            }
        };

        self.replies.push(reply);
        Ok(())
    }

    /// Records the responses of the machine in the table.
    pub(super) fn settle(
        &self,
        table: &mut Table,
        responses: &[Bytes],
    ) -> Result<(), StateMachineError> {
        if responses.len() != self.commands.len() {
            return Err(StateMachineError::new(format!(
                "apply returned {} responses to {} commands; it must return one for each",
                responses.len(),
                self.commands.len()
            )));
        }
        for ((session, sequence), at) in &self.pending {
            if let Some(response) = responses.get(*at) {
                table.applied(*session, *sequence, response);
            }
        }
        Ok(())
    }

    /// The replies, one for each command that was taken.
    pub(super) fn replies(self, responses: &[Bytes]) -> Vec<Bytes> {
        let response = |at: usize| responses.get(at).cloned().unwrap_or_default();
        let answer = |kept: KeptResponse| Answer::of(&response(kept.of), kept.response_bytes_max);
        let bytes = |kept: Vec<KeptResponse>| {
            kept.into_iter()
                .map(|kept| answer(kept).bytes())
                .sum::<u64>()
        };

        let mut unsettled_bytes = 0;
        let reply = |pending| {
            let reply = match pending {
                PendingReply::Plain(at) => return response(at),
                PendingReply::Ready(reply) => reply,
                PendingReply::Response(at) => Reply::Applied(response(at)),
                PendingReply::Repeated(kept) => answer(kept).into(),
                PendingReply::Usage(mut usage, Unsettled { added, expired }) => {
                    unsettled_bytes = unsettled_bytes + bytes(added) - bytes(expired);
                    usage.named_bytes += unsettled_bytes;
                    Reply::Usage(usage)
                }
            };
            reply.encode()
        };

        self.replies.into_iter().map(reply).collect()
    }

    /// Handles a named request: creates its table entry, or finds the entry of its first attempt.
    fn once(
        &mut self,
        table: &mut Table,
        committed: &Committed,
        once: &Once,
        command: Bytes,
    ) -> PendingReply {
        let id = SessionId::new(committed.id.index);
        let named = table.open_once(id, once, &command, committed.time);
        let named = match named.and_then(|id| table.named(id).ok_or(Reply::Expired)) {
            Ok(named) => named,
            Err(reply) => return PendingReply::Ready(reply),
        };
        if let Some(answer) = &named.answer {
            return PendingReply::Ready(answer.clone().into());
        }

        let (key, response_bytes_max) = ((named.id, Sequence(1)), named.response_bytes_max);
        let pending = self.apply_once(key, response_bytes_max, committed, command);
        if let PendingReply::Response(of) = pending {
            let kept = KeptResponse {
                of,
                response_bytes_max,
            };
            self.uncounted.push((named.deadline, kept));
        }
        pending
    }

    /// Answers a usage query. The responses of this batch are not in the tables yet, so `replies`
    /// adds their sizes later.
    fn usage(&mut self, table: &Table, now: ClusterTime) -> PendingReply {
        let mut unsettled = Unsettled::default();
        for (deadline, kept) in self.uncounted.drain(..) {
            unsettled.added.push(kept);
            self.counted.insert((deadline, kept));
        }
        while let Some((deadline, kept)) = self.counted.first().copied()
            && deadline <= now
        {
            self.counted.pop_first();
            unsettled.expired.push(kept);
        }
        PendingReply::Usage(table.usage(), unsettled)
    }

    /// Queues the command for the machine, unless this batch already has a command with this `key`.
    fn apply_once(
        &mut self,
        key: (SessionId, Sequence),
        response_bytes_max: u32,
        committed: &Committed,
        command: Bytes,
    ) -> PendingReply {
        let next = self.commands.len();
        let of = *self.pending.entry(key).or_insert(next);
        if of < next {
            return PendingReply::Repeated(KeptResponse {
                of,
                response_bytes_max,
            });
        }
        PendingReply::Response(self.push(committed, command))
    }

    fn push(&mut self, committed: &Committed, command: Bytes) -> usize {
        let at = self.commands.len();
        self.commands.push(Committed {
            id: committed.id,
            time: committed.time,
            command,
        });
        at
    }
}
