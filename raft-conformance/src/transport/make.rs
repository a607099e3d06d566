//! Builds test messages of every kind and size.

use std::time::Duration;

use bytes::Bytes;
use raft_core::Identity;
use raft_core::entry::{Entries, Entry, HEADER_BYTES, Payload, Proposal};
use raft_core::id::{ChainLink, ClusterId, GroupId, Incarnation, LogId, LogIndex, NodeId};
use raft_core::id::{RecoveryEpoch, Term};
use raft_core::membership::Membership;
use raft_core::message::{Body, ForwardId, MESSAGE_BYTES, ReadId, Rejection, Round};
use raft_core::time::ClusterTime;

/// A node of the cluster that most properties use.
pub(crate) fn identity(node: u64) -> Identity {
    Identity {
        cluster: ClusterId::from_name("conformance"),
        group: GroupId::new(7),
        node: NodeId::new(node),
        incarnation: Incarnation::new(100 + node),
        epoch: RecoveryEpoch::new(2),
    }
}

/// The smallest message of the lane for heartbeats.
pub(super) fn heartbeat() -> Body {
    Body::Heartbeat {
        round: Round(3),
        commit: ChainLink {
            id: LogId::new(Term::new(2), LogIndex::new(4)),
            checksum: 7,
        },
        acknowledged: None,
    }
}

/// A message with one entry whose payload has this many bytes.
pub(super) fn append(payload_bytes: usize) -> Body {
    append_of(payload(payload_bytes))
}

/// A message with one entry that has this payload. The payload is shared, not copied.
pub(super) fn append_of(payload: Bytes) -> Body {
    Body::Append {
        previous: LogId::ORIGIN,
        entries: [entry(ChainLink::ORIGIN, Proposal::command(payload))].into(),
        commit: LogIndex::ZERO,
    }
}

/// A message of at most this many bytes, with as many empty entries as fit.
pub(super) fn append_of_many(bytes: usize) -> Body {
    let mut last = ChainLink::ORIGIN;
    let next = |_| {
        let entry = entry(last, Proposal::command(Bytes::new()));
        last = entry.link();
        entry
    };
    let count = bytes.saturating_sub(MESSAGE_BYTES) / HEADER_BYTES;
    Body::Append {
        previous: LogId::ORIGIN,
        entries: (0..count).map(next).collect(),
        commit: LogIndex::ZERO,
    }
}

/// A message with one command of this many bytes.
pub(super) fn propose(payload_bytes: usize) -> Body {
    Body::Propose {
        forward: ForwardId(9),
        commands: vec![Proposal::command(payload(payload_bytes))],
    }
}

/// The size of a message from [`append`] without its payload.
pub(super) const APPEND_BYTES: usize = MESSAGE_BYTES + HEADER_BYTES;

/// A pattern of this many bytes without repeating blocks, so that shifted or repeated data is
/// detected.
pub(super) fn payload(bytes: usize) -> Bytes {
    let word = |number: u64| number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
    let words: Vec<_> = (1..=bytes.div_ceil(8) as u64).map(word).collect();
    let mut payload = words.into_flattened();
    payload.truncate(bytes);
    payload.into()
}

/// The membership that entries and snapshots of this suite contain.
pub(super) fn membership() -> Membership {
    let voters = [(1, "one:7000"), (2, "two:7000"), (3, "three:7000")];
    Membership::of_voters(voters).expect("three voters with addresses")
}

/// Messages of every kind, with the smallest and the largest content.
pub(super) fn bodies() -> Vec<Body> {
    let last = LogId::new(Term::new(u64::MAX - 1), LogIndex::new(u64::MAX));
    let mut bodies = vec![
        heartbeat(),
        Body::HeartbeatReply {
            round: Round(u64::MAX),
            verified: LogIndex::ZERO,
            may_lead: false,
            supersedes: None,
            lost_after: None,
            command_version: 0,
        },
        Body::HeartbeatReply {
            round: Round(0),
            verified: LogIndex::new(9),
            may_lead: true,
            supersedes: Some(Incarnation::new(u64::MAX)),
            lost_after: Some(LogIndex::new(u64::MAX)),
            command_version: u16::MAX,
        },
        Body::TimeoutNow,
        Body::PrepareToLead,
        Body::ReadyToLead,
        Body::MemberMoved {
            node: NodeId::new(u64::MAX),
            address: "[::1]:1".to_owned(),
        },
        Body::AppendAccepted {
            matched: LogIndex::new(1 << 40),
        },
        Body::AppendRejected {
            previous: LogIndex::new(17),
            hint: last,
        },
        Body::SnapshotInstalled {
            through: LogIndex::FIRST,
        },
    ];

    for last in [LogId::ORIGIN, last] {
        bodies.push(Body::PreVote {
            last,
            transfer: last == LogId::ORIGIN,
        });
    }

    for yes in [false, true] {
        bodies.extend([
            Body::PreVoteReply {
                granted: yes,
                transfer: !yes,
                removed: yes.then_some(last),
            },
            Body::Vote {
                last,
                transfer: yes,
            },
            Body::VoteReply { granted: yes },
            Body::ReadIndex {
                read: ReadId(u64::MAX),
                lease: yes,
                time_within: yes.then_some(Duration::from_micros(7)),
            },
            Body::ReadIndexReply {
                read: ReadId(0),
                index: yes.then_some(LogIndex::new(5)),
            },
        ]);
    }

    bodies.extend(answers());
    bodies.extend(contents());
    bodies
}

/// The answers of a leader to forwarded commands.
fn answers() -> impl Iterator<Item = Body> {
    let refused = [
        None,
        Some(Rejection::NotLeader(None)),
        Some(Rejection::NotLeader(Some(NodeId::new(u64::MAX)))),
        Some(Rejection::Overloaded),
        Some(Rejection::TooLarge {
            bytes: 2,
            bytes_max: 1,
        }),
        Some(Rejection::Transferring(NodeId::new(2))),
        Some(Rejection::TooNew {
            version: u16::MAX,
            member: NodeId::new(1),
            known: None,
        }),
    ];
    refused.into_iter().map(|refused| Body::ProposeReply {
        forward: ForwardId(u64::MAX),
        first: LogIndex::new(6),
        count: u32::MAX,
        refused,
    })
}

/// Messages that contain entries, commands or responses, or could contain them.
fn contents() -> [Body; 5] {
    let membership = Payload::membership(membership()).expect("a small membership");
    let proposal = [
        Proposal::new(Payload::Blank),
        Proposal::command(""),
        Proposal::command("x"),
        Proposal::new(membership),
        Proposal::command(payload(100_000)),
    ];

    let mut link = ChainLink::ORIGIN;
    let entries = proposal.map(|proposal| {
        let entry = entry(link, proposal);
        link = entry.link();
        entry
    });

    let append = |previous, entries| Body::Append {
        previous,
        entries,
        commit: LogIndex::new(u64::MAX),
    };
    let commands = ["first", "", "third"].map(Proposal::command);
    [
        append(
            LogId::new(Term::new(3), LogIndex::new(8)),
            Entries::default(),
        ),
        append(LogId::ORIGIN, entries.into()),
        Body::Propose {
            forward: ForwardId(1),
            commands: commands.to_vec(),
        },
        Body::Responses {
            responses: vec![(LogId::ORIGIN, Bytes::new()), (link.id, payload(10_000))],
        },
        propose(100_000),
    ]
}

fn entry(previous: ChainLink, proposal: Proposal) -> Entry {
    let time = ClusterTime::from_micros(1 << 50);
    Entry::new(previous, Term::new(1), time, proposal)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// A new kind of message does not compile here until it has a number, and the test fails until
    /// [`bodies`] contains it.
    fn number(body: &Body) -> usize {
        match body {
            Body::PreVote { .. } => 0,
            Body::PreVoteReply { .. } => 1,
            Body::Vote { .. } => 2,
            Body::VoteReply { .. } => 3,
            Body::Append { .. } => 4,
            Body::AppendAccepted { .. } => 5,
            Body::AppendRejected { .. } => 6,
            Body::Heartbeat { .. } => 7,
            Body::HeartbeatReply { .. } => 8,
            Body::SnapshotInstalled { .. } => 9,
            Body::TimeoutNow => 10,
            Body::ReadIndex { .. } => 11,
            Body::ReadIndexReply { .. } => 12,
            Body::Propose { .. } => 13,
            Body::ProposeReply { .. } => 14,
            Body::PrepareToLead => 15,
            Body::ReadyToLead => 16,
            Body::Responses { .. } => 17,
            Body::MemberMoved { .. } => 18,
        }
    }

    #[test]
    fn every_kind_of_body_is_there() {
        let kinds: BTreeSet<usize> = bodies().iter().map(number).collect();
        assert_eq!(kinds, (0..19).collect());
    }

    #[test]
    fn a_payload_has_the_size_that_was_asked_for() {
        for bytes in [0, 1, 8, 100_003] {
            assert_eq!(payload(bytes).len(), bytes);
        }
    }
}
