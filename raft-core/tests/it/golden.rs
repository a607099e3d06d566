//! Pins the stored and sent formats, byte by byte. A difference here is a change of format, which
//! needs a new version.
//!
//! `REGENERATE=1 cargo test -p raft-core --test it golden::` writes the files again.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use bytes::{Buf, Bytes};
use raft_core::Identity;
use raft_core::entry::{Entry, Payload, Proposal};
use raft_core::id::{
    ChainLink, ClusterId, FoundingId, GroupId, Incarnation, LogId, LogIndex, NodeId, RecoveryEpoch,
    Term,
};
use raft_core::membership::Membership;
use raft_core::message::{Acknowledged, Body, ForwardId, Message, ReadId, Rejection, Round};
use raft_core::restoration::Restoration;
use raft_core::snapshot::ContentDigest;
use raft_core::time::ClusterTime;
use raft_core::wire::{
    Frame, FrameLimits, Hello, Lane, OutBuffer, Refusal, RefusalReason, SnapshotChunk,
    SnapshotOffer, WholeSnapshot,
};

use crate::fixtures::{chained, hex, link, meta_of};

/// Names and bytes, in the order of the file.
type Cases = Vec<(String, Vec<u8>)>;

fn compare(file: &str, cases: &Cases) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/golden")
        .join(file);
    let mut text = String::new();
    for (name, bytes) in cases {
        writeln!(text, "# {name}").unwrap();
        for line in bytes.chunks(32) {
            let words: Vec<String> = line.chunks(4).map(hex).collect();
            writeln!(text, "{}", words.join(" ")).unwrap();
        }
    }
    if std::env::var_os("REGENERATE").is_some() {
        std::fs::write(&path, &text).unwrap();
    }
    let golden = std::fs::read_to_string(&path).unwrap();
    assert_eq!(golden, text, "the format in {} changed", path.display());
}

fn entries() -> Vec<Entry> {
    let membership = Membership::new([(1, "a:7000"), (2, "b:7000")], [(3, "c:7000")]).unwrap();
    let payloads = [
        Payload::membership(membership).unwrap(),
        Payload::Blank,
        Payload::Command(Bytes::from_static(b"set x = 1")),
        Payload::Command(Bytes::new()),
    ];
    let place = |(at, payload): (u64, Payload)| (1 + at / 2, 1_000 * at, Proposal::new(payload));
    chained(ChainLink::ORIGIN, (0..).zip(payloads).map(place))
}

fn restorations() -> Vec<Entry> {
    let begin = LogIndex::new(1);
    let parts = [
        Restoration::Begin {
            size: 6,
            checksum: crc32c::crc32c(b"backup"),
        },
        Restoration::Chunk {
            begin,
            offset: 0,
            data: Bytes::from_static(b"backup"),
        },
        Restoration::End {
            begin,
            time: ClusterTime::from_micros(9_000),
        },
        Restoration::Abort { begin },
        Restoration::Jump {
            begin,
            time: ClusterTime::from_micros(9_000),
            above: LogIndex::new(1 << 40),
        },
    ];
    let place = |part| (2, 1, Proposal::new(Payload::restoration(&part)));
    chained(ChainLink::ORIGIN, parts.map(place))
}

fn bodies() -> Vec<Body> {
    let last = LogId::new(Term::new(3), LogIndex::new(17));
    let index = LogIndex::new(16);
    let read = ReadId(5);
    vec![
        Body::PreVote {
            last,
            transfer: false,
        },
        Body::PreVoteReply {
            granted: true,
            transfer: false,
            removed: None,
        },
        Body::PreVoteReply {
            granted: false,
            transfer: true,
            removed: Some(last),
        },
        Body::Vote {
            last,
            transfer: false,
        },
        Body::VoteReply { granted: false },
        Body::Append {
            previous: LogId::ORIGIN,
            entries: entries().into(),
            commit: LogIndex::FIRST,
        },
        Body::AppendAccepted { matched: index },
        Body::AppendRejected {
            previous: index,
            hint: last,
        },
        Body::SnapshotInstalled { through: index },
        Body::TimeoutNow,
        Body::PrepareToLead,
        Body::ReadyToLead,
        Body::ReadIndex {
            read,
            lease: true,
            time_within: Some(Duration::from_millis(1)),
        },
        Body::ReadIndexReply {
            read,
            index: Some(index),
        },
        Body::ReadIndexReply { read, index: None },
        Body::MemberMoved {
            node: NodeId::new(3),
            address: "db-3.example.org:7000".to_owned(),
        },
    ]
}

/// The answers to commands that another node has proposed.
fn forwards() -> Vec<Body> {
    let last = LogId::new(Term::new(3), LogIndex::new(17));
    let (index, forward) = (LogIndex::new(16), ForwardId(6));
    vec![
        Body::Propose {
            forward,
            commands: vec![
                Proposal::command("set x = 1"),
                Proposal::command("").needing(2),
            ],
        },
        Body::ProposeReply {
            forward,
            first: index,
            count: 2,
            refused: None,
        },
        Body::Responses {
            responses: vec![(last, Bytes::from_static(b"done"))],
        },
        refused(Rejection::NotLeader(Some(NodeId::new(3)))),
        refused(Rejection::NotLeader(None)),
        refused(Rejection::Overloaded),
        refused(Rejection::TooLarge {
            bytes: 9,
            bytes_max: 8,
        }),
        refused(Rejection::Transferring(NodeId::new(3))),
        refused(Rejection::DiskFull),
        refused(Rejection::TooNew {
            version: 2,
            member: NodeId::new(3),
            known: Some(1),
        }),
    ]
}

fn heartbeats() -> Vec<Body> {
    let (round, index) = (Round(9), LogIndex::new(16));
    let commit = link(3, 16, 5);
    vec![
        Body::Heartbeat {
            round,
            commit,
            acknowledged: None,
        },
        Body::Heartbeat {
            round,
            commit,
            acknowledged: Some(Acknowledged {
                incarnation: Incarnation::new(7),
                through: index,
            }),
        },
        Body::HeartbeatReply {
            round,
            verified: index,
            may_lead: true,
            supersedes: None,
            lost_after: None,
            command_version: 0,
        },
        Body::HeartbeatReply {
            round,
            verified: index,
            may_lead: false,
            supersedes: Some(Incarnation::new(7)),
            lost_after: Some(LogIndex::FIRST),
            command_version: 3,
        },
    ]
}

fn refused(reason: Rejection) -> Body {
    Body::ProposeReply {
        forward: ForwardId(6),
        first: LogIndex::ZERO,
        count: 0,
        refused: Some(reason),
    }
}

fn message(body: Body) -> Message {
    Message {
        group: GroupId::new(7),
        from: NodeId::new(1),
        incarnation: Incarnation::new(9),
        founding: Some(FoundingId::new(11)),
        to: NodeId::new(2),
        term: Term::new(4),
        body,
    }
}

fn hello() -> Hello {
    let local = Identity {
        cluster: ClusterId::from_name("golden"),
        group: GroupId::new(7),
        node: NodeId::new(1),
        incarnation: Incarnation::new(0x1122_3344_5566_7788),
        epoch: RecoveryEpoch::new(0x99),
    };
    Hello::new(local, NodeId::new(2), Lane::Bulk).reached_at("a:7000")
}

fn offer() -> SnapshotOffer {
    let mut meta = meta_of(entries().last().unwrap().link(), b"state");
    meta.header.time = ClusterTime::from_micros(3_000);
    let term = Term::new(4);
    SnapshotOffer { term, meta }
}

/// The frames that `fill` puts into a buffer.
pub(crate) fn bytes_of(fill: impl FnOnce(&mut OutBuffer)) -> Vec<u8> {
    let mut out = OutBuffer::new();
    fill(&mut out);
    out.copy_to_bytes(out.remaining()).to_vec()
}

#[test]
fn entry_records_keep_their_format() {
    let files = [
        ("entries.hex", entries()),
        ("restorations.hex", restorations()),
    ];
    for (file, entries) in files {
        let cases = entries.into_iter().map(|entry| {
            let mut bytes = Vec::new();
            entry.encode_into(&mut bytes);
            assert_eq!(Entry::decode(&bytes.clone().into()).unwrap(), entry);
            (format!("{entry:?}"), bytes)
        });
        compare(file, &cases.collect());
    }
}

#[test]
fn message_frames_keep_their_format() {
    let bodies = [bodies(), forwards(), heartbeats()].concat();
    let cases = bodies.into_iter().map(|body| {
        let message = message(body);
        let bytes = bytes_of(|out| out.put_message(&message).unwrap());
        let frame = Frame::decode(&bytes, FrameLimits::of_tail(1 << 20)).unwrap();
        assert_eq!(frame.message().unwrap(), message);
        (message.body.name().to_string(), bytes)
    });
    compare("messages.hex", &cases.collect());
}

#[test]
fn handshake_and_snapshot_frames_keep_their_format() {
    let group = GroupId::new(7);
    let refusal = Refusal::new(RefusalReason::WrongCluster, "not you");
    let kept = ContentDigest {
        size: 2,
        checksum: crc32c::crc32c(b"st"),
    };
    let chunk = SnapshotChunk {
        offer: offer().mark(),
        offset: 2,
        data: Bytes::from_static(b"ate"),
    };
    let failed = Err("disk full".to_string());

    let cases = [
        ("hello", bytes_of(|out| out.put_hello(&hello()))),
        ("refusal", bytes_of(|out| out.put_refusal(group, &refusal))),
        ("ping", bytes_of(|out| out.put_ping(group))),
        (
            "snapshot offer",
            bytes_of(|out| out.put_snapshot_offer(group, &offer()).unwrap()),
        ),
        (
            "snapshot chunk",
            bytes_of(|out| out.put_snapshot_chunk(group, chunk.clone()).unwrap()),
        ),
        ("snapshot end", bytes_of(|out| out.put_snapshot_end(group))),
        (
            "snapshot done",
            bytes_of(|out| out.put_snapshot_outcome(group, &Ok(())).unwrap()),
        ),
        (
            "snapshot failed",
            bytes_of(|out| out.put_snapshot_outcome(group, &failed).unwrap()),
        ),
        (
            "snapshot kept",
            bytes_of(|out| out.put_snapshot_kept(group, kept).unwrap()),
        ),
    ];

    let limits = FrameLimits::of_tail(1 << 20);
    let frames: Vec<Frame> = cases
        .iter()
        .map(|(_, b)| Frame::decode(b, limits).unwrap())
        .collect();
    assert_eq!(frames[0].hello().unwrap(), hello());
    assert_eq!(frames[1].refusal().unwrap(), refusal);
    assert_eq!(frames[3].snapshot_offer().unwrap(), offer());
    assert_eq!(frames[4].snapshot_chunk().unwrap(), chunk);
    assert_eq!(frames[6].snapshot_outcome().unwrap(), Ok(()));
    assert_eq!(frames[7].snapshot_outcome().unwrap(), failed);
    assert_eq!(frames[8].snapshot_kept().unwrap(), kept);

    let cases = cases.map(|(name, bytes)| (name.to_string(), bytes));
    compare("connection.hex", &cases.into());
}

#[test]
fn the_frames_of_hosts_keep_their_format() {
    let (local, data) = (hello().from, Bytes::from_static(b"state"));
    let hello = Hello::of_host(local, NodeId::new(2), Lane::Control);
    let append = message(Body::Append {
        previous: LogId::ORIGIN,
        entries: entries().into(),
        commit: LogIndex::FIRST,
    });
    let whole = WholeSnapshot::new(local.epoch, offer(), data.clone());
    let cases = [
        ("hello of a host", bytes_of(|out| out.put_hello(&hello))),
        (
            "envelope",
            bytes_of(|out| out.put_envelope(local.epoch, &append).unwrap()),
        ),
        (
            "host message",
            bytes_of(|out| out.put_host_message(data.clone()).unwrap()),
        ),
        (
            "whole snapshot",
            bytes_of(|out| out.put_whole_snapshot(local.group, whole.clone()).unwrap()),
        ),
    ];

    let decode = |bytes: &[u8]| Frame::decode(bytes, FrameLimits::of_tail(1 << 20));
    let frames = cases.each_ref().map(|(_, bytes)| decode(bytes).unwrap());
    assert_eq!(frames[0].hello().unwrap(), hello);
    assert_eq!(frames[1].envelope().unwrap(), (local.epoch, append));
    assert_eq!(frames[2].host_message().unwrap(), data);
    assert_eq!(frames[3].whole_snapshot().unwrap(), whole);

    for (name, bytes) in &cases[1..] {
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            let is_read = |it: Frame| {
                it.envelope().is_ok() || it.host_message().is_ok() || it.whole_snapshot().is_ok()
            };
            assert!(!decode(&changed).is_ok_and(is_read), "byte {at} of {name}");
        }
    }

    let cases = cases.map(|(name, bytes)| (name.to_string(), bytes));
    compare("hosts.hex", &cases.into());
}
