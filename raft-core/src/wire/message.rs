//! Messages as frames. The wire has types of its own, so that the protocol's types can change
//! without changing the format.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::frame::{Frame, FrameError, FrameKind};
use super::out::{OutBuffer, Tail};
use crate::codec;
use crate::entry::{self, Entries, Entry, Proposal};
use crate::id::{ChainLink, FoundingId, Incarnation, LogId, LogIndex, NodeId, Term};
use crate::message::{Acknowledged, Body, ForwardId, Message, ReadId, Rejection, Round};

/// The control part of a message. The group is in the frame's header, the entries in its tail.
///
/// Earlier and later builds read it too: see [`codec::decode_grown`]. So new fields are added only
/// at the end of a body, and zeros in them must have the meaning of an earlier build without these
/// fields.
#[derive(Serialize, Deserialize)]
struct Control {
    from: NodeId,
    incarnation: Incarnation,
    founding: Option<FoundingId>,
    to: NodeId,
    term: Term,
    body: ControlBody,
}

/// [`Body`] without entries. The order of the variants is part of the format: add at the end.
#[derive(Clone, Serialize, Deserialize)]
enum ControlBody {
    PreVote {
        last: LogId,
        transfer: bool,
    },
    PreVoteReply {
        granted: bool,
        transfer: bool,
        removed: Option<LogId>,
    },
    Vote {
        last: LogId,
        transfer: bool,
    },
    VoteReply {
        granted: bool,
    },
    Append {
        previous: LogId,
        commit: LogIndex,
        entries: u32,
    },
    AppendAccepted {
        matched: LogIndex,
    },
    AppendRejected {
        previous: LogIndex,
        hint: LogId,
    },
    Heartbeat {
        round: u64,
        commit: ChainLink,
        acknowledged: Option<Acknowledged>,
    },
    HeartbeatReply {
        round: u64,
        verified: LogIndex,
        may_lead: bool,
        supersedes: Option<Incarnation>,
        lost_after: Option<LogIndex>,
        command_version: u16,
    },
    SnapshotInstalled {
        through: LogIndex,
    },
    TimeoutNow,
    ReadIndex {
        read: u64,
        lease: bool,
        /// In microseconds.
        time_within: Option<u64>,
    },
    ReadIndexReply {
        read: u64,
        index: Option<LogIndex>,
    },
    Propose {
        forward: u64,
        /// Length, checksum and version of each command. The tail holds their bytes.
        commands: Vec<(u32, u32, u16)>,
    },
    ProposeReply {
        forward: u64,
        first: LogIndex,
        count: u32,
        refused: Option<Rejection>,
    },
    PrepareToLead,
    ReadyToLead,
    Responses {
        responses: Vec<(LogId, Vec<u8>)>,
    },
    MemberMoved {
        node: NodeId,
        address: String,
    },
}

impl OutBuffer {
    /// Appends a message. The payloads of large entries are shared, not copied.
    ///
    /// # Errors
    /// [`FrameError::TooLarge`] if the entries take 4 GiB or more. The buffer is then unchanged.
    pub fn put_message(&mut self, message: &Message) -> Result<(), FrameError> {
        self.put_message_after(FrameKind::Message, &[], message)
    }

    /// Appends a frame whose control part is `prefix`, followed by that of the message.
    pub(super) fn put_message_after(
        &mut self,
        kind: FrameKind,
        prefix: &[u8],
        message: &Message,
    ) -> Result<(), FrameError> {
        let control = Control {
            from: message.from,
            incarnation: message.incarnation,
            founding: message.founding,
            to: message.to,
            term: message.term,
            body: control_body(&message.body),
        };
        let tail = match &message.body {
            Body::Append { entries, .. } => Tail::Entries(entries),
            Body::Propose { commands, .. } => Tail::Commands(commands),
            _ => Tail::Nothing,
        };
        self.put(kind, message.group, &tail, |open| {
            open.extend_from_slice(prefix);
            Ok(codec::encode_into("message", &control, open)?)
        })
    }
}

impl Frame {
    /// The message that the frame holds, every entry verified. Payloads share the frame's memory.
    ///
    /// The core checks that the entries follow each other and that the terms are possible.
    ///
    /// # Errors
    /// [`FrameError`] if the frame is not a message, or a corrupt one. [`FrameError::Control`]
    /// means that a later build has added this kind of message. The frame itself is intact, so
    /// ignore it and keep the connection.
    pub fn message(&self) -> Result<Message, FrameError> {
        self.expect_kind(FrameKind::Message)?;
        self.message_in(self.control())
    }

    /// The message that `control` describes, with the entries in this frame's tail.
    pub(super) fn message_in(&self, control: &[u8]) -> Result<Message, FrameError> {
        let control: Control = codec::decode_grown("message", control)?;
        let body = body_of(&control.body, self)?;
        Ok(Message {
            group: self.group(),
            from: control.from,
            incarnation: control.incarnation,
            founding: control.founding,
            to: control.to,
            term: control.term,
            body,
        })
    }
}

/// Splits `count` records off the tail. They must fill it.
fn split_entries(tail: &Bytes, count: usize) -> Result<Entries, FrameError> {
    let least = count.saturating_mul(entry::HEADER_BYTES);
    if least > tail.len() {
        return Err(FrameError::Tail {
            have: tail.len(),
            need: least,
        });
    }

    let mut rest = tail.clone();
    // With many groups, most appends have a single entry, so avoid allocating a vector for it.
    let entries = if count == 1 {
        Entries::from([Entry::take(&mut rest)?])
    } else {
        let mut entries = Vec::with_capacity(count);
        for _ in 0..count {
            entries.push(Entry::take(&mut rest)?);
        }
        Entries::from(entries)
    };

    match rest.len() {
        0 => Ok(entries),
        left => Err(FrameError::Tail {
            have: tail.len(),
            need: tail.len() - left,
        }),
    }
}

/// Splits the commands off the tail. They must fill it.
fn split_commands(tail: &Bytes, parts: &[(u32, u32, u16)]) -> Result<Vec<Proposal>, FrameError> {
    let need = parts.iter().map(|(length, ..)| *length as usize).sum();
    if need != tail.len() {
        let have = tail.len();
        return Err(FrameError::Tail { have, need });
    }
    let mut rest = tail.clone();
    let mut commands = Vec::with_capacity(parts.len());
    for (length, expected, version) in parts {
        let bytes = rest.split_to(*length as usize);
        let command = Proposal::from_parts(bytes, *expected);
        let expected = *expected;
        let command = command.map_err(|found| FrameError::Damaged { found, expected })?;
        commands.push(command.needing(*version));
    }
    Ok(commands)
}

/// Length, checksum and version of a command. A command of 4 GiB does not fit into a tail, and the
/// limit of frames rejects it.
fn part(command: &Proposal) -> (u32, u32, u16) {
    let length = u32::try_from(command.len()).unwrap_or(u32::MAX);
    (length, command.check(), command.command_version())
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// Translates between [`Body`] and [`ControlBody`]. Kinds with the same fields in both are listed
/// once; the others follow as arms.
macro_rules! translated {
    ($body:expr, $from:ident => $to:ident, $($others:tt)*) => {
        match $body {
            $from::PreVote { last, transfer } => $to::PreVote { last, transfer },
            $from::PreVoteReply { granted, transfer, removed } => {
                $to::PreVoteReply { granted, transfer, removed }
            }
            $from::Vote { last, transfer } => $to::Vote { last, transfer },
            $from::VoteReply { granted } => $to::VoteReply { granted },
            $from::AppendAccepted { matched } => $to::AppendAccepted { matched },
            $from::AppendRejected { previous, hint } => $to::AppendRejected { previous, hint },
            $from::SnapshotInstalled { through } => $to::SnapshotInstalled { through },
            $from::TimeoutNow => $to::TimeoutNow,
            $from::PrepareToLead => $to::PrepareToLead,
            $from::ReadyToLead => $to::ReadyToLead,
            $from::MemberMoved { node, ref address } => {
                let address = address.clone();
                $to::MemberMoved { node, address }
            }
            $($others)*
        }
    };
}

fn control_body(body: &Body) -> ControlBody {
    translated! { *body, Body => ControlBody,
        Body::Append {
            previous,
            ref entries,
            commit,
        } => ControlBody::Append {
            previous,
            commit,
            // The count saturates only for a frame so large that the frame limit rejects it.
            entries: u32::try_from(entries.len()).unwrap_or(u32::MAX),
        },
        Body::Heartbeat {
            round,
            commit,
            acknowledged,
        } => ControlBody::Heartbeat {
            round: round.0,
            commit,
            acknowledged,
        },
        Body::HeartbeatReply {
            round,
            verified,
            may_lead,
            supersedes,
            lost_after,
            command_version,
        } => ControlBody::HeartbeatReply {
            round: round.0,
            verified,
            may_lead,
            supersedes,
            lost_after,
            command_version,
        },
        Body::ReadIndex {
            read,
            lease,
            time_within,
        } => ControlBody::ReadIndex {
            read: read.0,
            lease,
            time_within: time_within.map(micros),
        },
        Body::ReadIndexReply { read, index } => ControlBody::ReadIndexReply {
            read: read.0,
            index,
        },
        Body::Propose {
            forward,
            ref commands,
        } => ControlBody::Propose {
            forward: forward.0,
            commands: commands.iter().map(part).collect(),
        },
        Body::ProposeReply {
            forward,
            first,
            count,
            refused,
        } => ControlBody::ProposeReply {
            forward: forward.0,
            first,
            count,
            refused,
        },
        Body::Responses { ref responses } => control_responses(responses),
    }
}

fn control_responses(responses: &[(LogId, Bytes)]) -> ControlBody {
    let each = |(id, response): &(LogId, Bytes)| (*id, response.to_vec());
    ControlBody::Responses {
        responses: responses.iter().map(each).collect(),
    }
}

/// The body with this control part, and with the entries or commands in the tail of `frame`.
fn body_of(body: &ControlBody, frame: &Frame) -> Result<Body, FrameError> {
    if !matches!(
        body,
        ControlBody::Append { .. } | ControlBody::Propose { .. }
    ) {
        frame.expect_no_tail()?;
    }
    Ok(translated! { *body, ControlBody => Body,
        ControlBody::Append {
            previous,
            commit,
            entries,
        } => Body::Append {
            previous,
            entries: split_entries(&frame.tail(), entries as usize)?,
            commit,
        },
        ControlBody::Heartbeat {
            round,
            commit,
            acknowledged,
        } => Body::Heartbeat {
            round: Round(round),
            commit,
            acknowledged,
        },
        ControlBody::HeartbeatReply {
            round,
            verified,
            may_lead,
            supersedes,
            lost_after,
            command_version,
        } => Body::HeartbeatReply {
            round: Round(round),
            verified,
            may_lead,
            supersedes,
            lost_after,
            command_version,
        },
        ControlBody::ReadIndex {
            read,
            lease,
            time_within,
        } => Body::ReadIndex {
            read: ReadId(read),
            lease,
            time_within: time_within.map(Duration::from_micros),
        },
        ControlBody::ReadIndexReply { read, index } => Body::ReadIndexReply {
            read: ReadId(read),
            index,
        },
        ControlBody::Propose { forward, ref commands } => Body::Propose {
            forward: ForwardId(forward),
            commands: split_commands(&frame.tail(), commands)?,
        },
        ControlBody::ProposeReply {
            forward,
            first,
            count,
            refused,
        } => Body::ProposeReply {
            forward: ForwardId(forward),
            first,
            count,
            refused,
        },
        ControlBody::Responses { ref responses } => Body::Responses {
            responses: responses
                .iter()
                .map(|(id, response)| (*id, Bytes::copy_from_slice(response)))
                .collect(),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::GroupId;
    use crate::wire::{FRAME_HEADER_BYTES, FrameLimits};

    const GROUP: GroupId = GroupId::new(7);

    /// A frame from another build.
    fn frame(kind: FrameKind, control: &[u8]) -> Frame {
        let mut out = OutBuffer::new();
        let written = out.put(kind, GROUP, &Tail::Nothing, |open| {
            open.extend_from_slice(control);
            Ok(())
        });
        written.unwrap();
        let bytes = bytes::Buf::copy_to_bytes(&mut out, control.len() + FRAME_HEADER_BYTES);
        Frame::decode(&bytes, FrameLimits::of_tail(0)).unwrap()
    }

    /// A message that a later build has added does not end the connection, and later frames are
    /// understood.
    #[test]
    fn what_a_later_build_adds_is_passed_over() {
        let control = Control {
            from: NodeId::new(1),
            incarnation: Incarnation::new(1),
            founding: None,
            to: NodeId::new(2),
            term: Term::new(3),
            body: ControlBody::HeartbeatReply {
                round: 4,
                verified: LogIndex::new(3),
                may_lead: true,
                supersedes: None,
                lost_after: None,
                command_version: 0,
            },
        };

        let now = codec::encode("message", &control).unwrap();
        let later = [&now[..], &[1, 2, 3]].concat();
        // An earlier build has no version of commands.
        let earlier = &now[..now.len() - 2];
        for control in [&now, &later, earlier] {
            let read = frame(FrameKind::Message, control).message().unwrap().body;
            assert!(matches!(
                read,
                Body::HeartbeatReply {
                    may_lead: true,
                    command_version: 0,
                    ..
                }
            ));
        }

        let mut unheard_of = now.clone();
        let body = now.len() - (4 + 8 + 8 + 1 + 1 + 1 + 2);
        unheard_of[body] = 200;
        let read = frame(FrameKind::Message, &unheard_of).message();
        assert!(matches!(read, Err(FrameError::Control(_))));
        assert_eq!(
            frame(FrameKind::Unknown, b"news").kind(),
            FrameKind::Unknown
        );
    }
}
