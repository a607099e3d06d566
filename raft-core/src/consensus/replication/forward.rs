//! Forwards proposals from a follower to its leader, so that any member can accept writes. A
//! command must be appended at most once, whatever the network does.
//!
//! The node sends the commands to the leader, and the leader answers at which indexes it has
//! appended them. Neither of them repeats a message or passes it on. If a message is lost, the node
//! does not know whether the commands were appended.
//!
//! The leader must append the commands at most once, even if the network repeats the message. So it
//! records the numbers of the messages that it has received in its term. It must also reject only
//! commands that it has not appended. So it keeps these numbers after it has lost its leadership,
//! and a node that has not led the term of the message answers nothing.
//!
//! A message is rejected if a later one from the same node has overtaken it, because its callers
//! may have given up and sent their next commands.
//!
//! After each start a node numbers its messages from another random number, so an answer to a
//! message from before does not fit a new one.

use std::time::Duration;

use crate::config::Config;
use crate::consensus::Raft;
use crate::consensus::effect::{Effect, Effects, Refusal};
use crate::consensus::state::role::{Leader, Role};
use crate::consensus::state::timer::Timer;
use crate::consensus::state::{Forwards, NodeState, PlacedForward, SentForward};
use crate::entry::{HEADER_BYTES, Proposal};
use crate::id::{LogIndex, NodeId, Term};
use crate::message::{Body, ForwardId, Rejection};
use crate::report::InvalidMessage;
use crate::time::Timestamp;

/// The leader's answer.
#[derive(Clone, Copy, Debug)]
struct Answer {
    forward: ForwardId,
    /// The index of the first command.
    first: LogIndex,
    /// The number of commands that were appended.
    count: u32,
    /// The reason why the others were rejected, if any were.
    refused: Option<Rejection>,
}

/// The largest number of commands in one message, whatever their size.
const COMMANDS_MAX: usize = 1_024;
/// The assumed throughput of the slowest usable link, in bytes per second. The timeout for an
/// answer grows with the size of the unanswered commands, at this rate.
const SLOWEST_LINK_BYTES: usize = 64 << 10;

impl Forwards {
    /// `first` must differ from the numbers that this node has used before its last start.
    /// Otherwise the leader could take a new message for a repeated one.
    pub(crate) fn new(first: u64) -> Self {
        Self {
            next: ForwardId(first),
            ..Self::default()
        }
    }

    /// This node begins to lead `term`, in which it has received no commands yet.
    pub(crate) fn begin_term(&mut self, term: Term) {
        self.led = term;
        self.taken.clear();
    }

    /// Records a message with commands for the leader of `term`. Returns whether the message is
    /// certainly not a duplicate: `term` is the last term that this node has led, and the message's
    /// number was not recorded yet.
    fn take_if_new(&mut self, term: Term, from: NodeId, forward: ForwardId) -> bool {
        term == self.led && self.taken.entry(from).or_default().insert(forward.0)
    }
}

impl Raft {
    /// Handles the messages about forwarded commands, which `from` has sent in `term`. They are
    /// valid although this node may have a later term now. Returns the body of any other message.
    pub(crate) fn on_forwarding(
        &mut self,
        from: NodeId,
        term: Term,
        body: Body,
        out: &mut Effects,
    ) -> Option<Body> {
        match body {
            Body::Propose { forward, commands } => {
                self.on_forwarded(from, term, forward, commands, out);
            }
            Body::ProposeReply {
                forward,
                first,
                count,
                refused,
            } => {
                let answer = Answer {
                    forward,
                    first,
                    count,
                    refused,
                };
                self.state.on_forward_answer(from, term, answer, out);
            }
            Body::Responses { responses } => out.push(Effect::ForwardResponded { responses }),
            other => return Some(other),
        }
        None
    }

    /// Once a new leader is known, stops waiting for answers from silent leaders of earlier terms,
    /// so that the callers can retry. It keeps waiting for a leader that was heard until the end,
    /// as in a transfer, because that one is about to answer.
    pub(crate) fn end_former_forwards(&mut self) {
        if self.leader().is_none() {
            return;
        }

        let state = &mut self.state;
        let term = state.term();
        for sent in state.forwards.waiting.values_mut() {
            if sent.term < term {
                sent.until = sent.until.min(sent.silent_at.max(state.now));
            }
        }
        state.set_forwards_timer();
    }

    /// Another node has sent commands to the leader of `term`. That may be an earlier term than the
    /// current one.
    fn on_forwarded(
        &mut self,
        from: NodeId,
        term: Term,
        forward: ForwardId,
        commands: Vec<Proposal>,
        out: &mut Effects,
    ) {
        let leader = self.leader();
        let taken = self.state.forwards.taken.get(&from);
        let is_overtaken = taken.is_some_and(|taken| taken.has_successor_of(forward.0));
        if !self.state.membership().contains(from)
            || !self.state.forwards.take_if_new(term, from, forward)
        {
            return; // This node cannot tell whether the commands were appended, so it must not reject them.
        }

        let refused = match &mut self.role {
            Role::Leader(role) if role.term == term && is_overtaken => Rejection::Overloaded,
            Role::Leader(role) if role.term == term => {
                return role.take_forwarded(&mut self.state, from, forward, commands, out);
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => {
                Rejection::NotLeader(leader)
            }
        };
        let answer = Body::ProposeReply {
            forward,
            first: LogIndex::ZERO,
            count: 0,
            refused: Some(refused),
        };
        self.state.send(from, answer, out);
    }
}

impl Leader {
    /// Appends the commands before the first one that must be rejected, and rejects all others, so
    /// that their order stays. Tells the node that forwarded them.
    fn take_forwarded(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        forward: ForwardId,
        mut commands: Vec<Proposal>,
        out: &mut Effects,
    ) {
        let (mut bytes, mut count, mut refused) = (0, 0_u32, None);
        for command in &commands {
            if let Some(reason) = self.refusal(state, command, bytes) {
                refused = Some(rejection(&reason));
                break;
            }
            bytes += command.len();
            count += 1;
        }
        commands.truncate(count as usize);

        let first = state.log.last().id.index.next();
        let answer = Body::ProposeReply {
            forward,
            first,
            count,
            refused,
        };
        // Sent before the entries, so that the node usually knows its indexes before it applies
        // them.
        state.send(from, answer, out);

        if count > 0 {
            out.push(Effect::TakenFrom {
                node: from,
                term: self.term,
                indexes: first..first.plus(count.into()),
            });
        }

        self.append_commands(state, commands, bytes, out);
        self.add_commit_notice(from, state.log.last().id.index);
    }
}

impl NodeState {
    /// Sends commands to the leader, in messages of limited size. Rejects those that are too large
    /// for an entry. With `in_order`, only one message is sent and the remaining commands are
    /// rejected, because a second message could arrive although the first is lost.
    pub(crate) fn forward(
        &mut self,
        leader: NodeId,
        batch: Vec<Proposal>,
        in_order: bool,
        out: &mut Effects,
    ) {
        let mut commands: Vec<Proposal> = Vec::new();
        let (mut bytes, mut has_gap) = (0, false);
        for proposal in batch {
            let size = proposal.len();
            let bytes_max = self.config.entry_bytes_max;
            let headers = (commands.len() + 1) * HEADER_BYTES;
            let is_full = headers + bytes + size > self.config.append_bytes_max
                || commands.len() == COMMANDS_MAX
                || size > bytes_max;

            if is_full && !commands.is_empty() {
                let full = std::mem::take(&mut commands);
                self.send_commands(leader, full, bytes, out);
                (bytes, has_gap) = (0, in_order);
            }

            if size > bytes_max {
                let (count, bytes) = (1, size);
                let reason = Refusal::TooLarge { bytes, bytes_max };
                out.push(Effect::Refused { count, reason });
                has_gap = in_order;
                continue;
            }
            if has_gap {
                let reason = Refusal::Overloaded;
                out.push(Effect::Refused { count: 1, reason });
                continue;
            }

            bytes += size;
            commands.push(proposal);
        }

        if !commands.is_empty() {
            self.send_commands(leader, commands, bytes, out);
        }
    }

    /// Sends one message with commands to the leader, or rejects them if too many wait for an
    /// answer.
    fn send_commands(
        &mut self,
        to: NodeId,
        commands: Vec<Proposal>,
        bytes: usize,
        out: &mut Effects,
    ) {
        let count = commands.len();
        let forwards = &mut self.forwards;
        let is_full = forwards.waiting_bytes + bytes > self.config.unapplied_bytes_max;
        if is_full && !forwards.waiting.is_empty() {
            let reason = Refusal::Overloaded;
            return out.push(Effect::Refused { count, reason });
        }

        let forward = forwards.next;
        forwards.next = ForwardId(forward.0.wrapping_add(1));
        forwards.waiting_bytes += bytes;

        // The message travels behind earlier ones on the same link.
        let travel = (forwards.waiting_bytes / SLOWEST_LINK_BYTES) as u64;
        let until = self.now + forward_timeout(&self.config) + Duration::from_secs(travel);
        let sent = SentForward {
            to,
            term: self.hard_state.term,
            // A message has at most `COMMANDS_MAX` commands.
            count: u32::try_from(count).unwrap_or(u32::MAX),
            bytes,
            since: self.now,
            until,
            silent_at: until,
        };
        forwards.waiting.insert(forward, sent);
        self.timers.bring_forward(Timer::Forwards, sent.until);

        out.push(Effect::Forwarded { forward, count });
        let body = Body::Propose { forward, commands };
        self.send(to, body, out);
    }

    /// The leader of `term` has answered. The answer is valid even if this node has a later term
    /// now.
    fn on_forward_answer(&mut self, from: NodeId, term: Term, answer: Answer, out: &mut Effects) {
        let forward = answer.forward;
        self.note_answered(forward);
        let Some(sent) = self.forwards.waiting.get(&forward).copied() else {
            return; // The answer is repeated, or the question was given up.
        };
        let all = answer.count == sent.count;
        let fits = sent.to == from && answer.count <= sent.count && all != answer.refused.is_some();
        let end = answer.first.get().checked_add(answer.count.into());
        let Some(end) = end.filter(|_| fits) else {
            let claim = "to have taken proposals that it was not sent";
            return self.drop_invalid(InvalidMessage::Impossible { from, claim }, out);
        };
        self.forwards.waiting.remove(&forward);
        self.forwards.waiting_bytes -= sent.bytes;
        if answer.count > 0 {
            self.note_placed(PlacedForward {
                term,
                last: LogIndex::new(end).previous(),
                bytes: sent.bytes,
                since: sent.since,
            });
        }

        out.push(Effect::ForwardAnswered {
            forward,
            term,
            indexes: answer.first..LogIndex::new(end),
            refused: answer.refused.map(|reason| refusal(from, reason)),
        });
    }

    /// Shortens the timeout for the commands forwarded to `peer`, because the connection broke or
    /// `peer` no longer leads, so answers come soon or never. Once a later term has a leader, the
    /// wait ends as early as `silent_at`.
    pub(crate) fn doubt_forwards(&mut self, peer: NodeId, silent_at: Timestamp) {
        let soon = self.now + forward_timeout(&self.config);
        self.forwards.unanswered.0 = None;
        for sent in self.forwards.waiting.values_mut() {
            if sent.to == peer {
                sent.until = sent.until.min(soon);
                sent.silent_at = sent.silent_at.min(silent_at);
            }
        }
        self.set_forwards_timer();
    }

    /// Gives up commands that were not answered in time.
    pub(crate) fn expire_forwards(&mut self, out: &mut Effects) {
        let now = self.now;
        let mut lost = Vec::new();
        self.forwards.waiting.retain(|&forward, sent| {
            let is_lost = sent.until <= now;
            lost.extend(is_lost.then_some((forward, *sent)));
            !is_lost
        });

        for (forward, sent) in lost {
            self.forwards.waiting_bytes -= sent.bytes;
            self.note_unanswered(forward, &sent);
            out.push(Effect::ForwardLost { forward });
        }
        self.set_forwards_timer();
    }

    fn set_forwards_timer(&mut self) {
        let untils = self.forwards.waiting.values().map(|sent| sent.until);
        if let Some(first) = untils.min() {
            self.timers.set(Timer::Forwards, first);
        }
    }
}

/// The timeout for an answer, excluding the time that the commands need to cross the link.
fn forward_timeout(config: &Config) -> Duration {
    2 * config.election_timeout
}

/// The form of a leader's rejection in a message.
fn rejection(reason: &Refusal) -> Rejection {
    match *reason {
        Refusal::NotLeader(leader) => Rejection::NotLeader(leader),
        Refusal::TooLarge { bytes, bytes_max } => Rejection::TooLarge {
            bytes: bytes as u64,
            bytes_max: bytes_max as u64,
        },
        Refusal::Transferring(to) => Rejection::Transferring(to),
        Refusal::DiskFull(_) => Rejection::DiskFull,
        Refusal::TooNew {
            version,
            member,
            known,
        } => Rejection::TooNew {
            version,
            member,
            known,
        },
        // `Leader::refusal` returns none of the last three.
        Refusal::Overloaded
        | Refusal::TermChanged { .. }
        | Refusal::TimedOut
        | Refusal::TooStale { .. } => Rejection::Overloaded,
    }
}

fn refusal(from: NodeId, reason: Rejection) -> Refusal {
    match reason {
        Rejection::NotLeader(leader) => Refusal::NotLeader(leader),
        Rejection::Overloaded => Refusal::Overloaded,
        Rejection::TooLarge { bytes, bytes_max } => Refusal::TooLarge {
            bytes: usize::try_from(bytes).unwrap_or(usize::MAX),
            bytes_max: usize::try_from(bytes_max).unwrap_or(usize::MAX),
        },
        Rejection::Transferring(to) => Refusal::Transferring(to),
        Rejection::DiskFull => Refusal::DiskFull(from),
        Rejection::TooNew {
            version,
            member,
            known,
        } => Refusal::TooNew {
            version,
            member,
            known,
        },
    }
}
