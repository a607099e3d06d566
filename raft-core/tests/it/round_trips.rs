//! Every encoder against its decoder: a value is either rejected or read back as it was. The sizes
//! gather around the limits, where the two could disagree. `wire` does the same for every kind of
//! message.

use std::fmt::Debug;
use std::io::{Read as _, Write as _};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use raft_core::codec::{self, CONTROL_BYTES_MAX};
use raft_core::entry::{Entry, Payload, Proposal};
use raft_core::id::{
    ChainLink, ClusterId, GroupId, Incarnation, LogId, LogIndex, NodeId, RecoveryEpoch, Term,
};
use raft_core::internal::sim::{Call, Once, Reply, Request, Sequence, marks_head};
use raft_core::membership::Membership;
use raft_core::message::{Body, Message};
use raft_core::node::BackupMeta;
use raft_core::sessions::{SessionId, SessionLimits};
use raft_core::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use raft_core::store::{
    FileSnapshotStore, LogBounds, MigrationMarker, ProtectiveStop, SnapshotStore as _,
    StableRecord, records,
};
use raft_core::time::ClusterTime;
use raft_core::units::{ByteSize, HumanDuration};
use raft_core::wire::{
    Frame, FrameLimits, HANDSHAKE_LIMITS, Hello, Lane, OutBuffer, Refusal, RefusalReason,
    SnapshotChunk, SnapshotOffer,
};
use raft_core::{FormerIncarnations, HardState, Identity};
use serde::Serialize;
use serde::de::DeserializeOwned;

const LIMITS: FrameLimits = FrameLimits::of_tail(64 << 20);

/// A text that is short, or about as long as the limit of the codec.
fn text() -> impl Strategy<Value = String> {
    let long = CONTROL_BYTES_MAX - 128..CONTROL_BYTES_MAX + 16;
    prop_oneof![any::<String>(), long.prop_map(|bytes| "x".repeat(bytes))]
}

fn bytes() -> impl Strategy<Value = Bytes> {
    prop::collection::vec(any::<u8>(), 0..60).prop_map(Bytes::from)
}

fn link() -> impl Strategy<Value = ChainLink> {
    (any::<u64>(), 1..u64::MAX, any::<u32>()).prop_map(|(term, index, checksum)| ChainLink {
        id: LogId::new(Term::new(term), LogIndex::new(index)),
        checksum,
    })
}

fn identity() -> impl Strategy<Value = Identity> {
    any::<(u128, [u64; 4])>().prop_map(|(cluster, [group, node, incarnation, epoch])| Identity {
        cluster: ClusterId::new(cluster),
        group: GroupId::new(group),
        node: NodeId::new(node),
        incarnation: Incarnation::new(incarnation),
        epoch: RecoveryEpoch::new(epoch),
    })
}

/// A group of `count` voters. The address of the last one is longer by `extra` bytes.
fn voters(count: usize, extra: usize) -> Membership {
    let host = ["x".repeat(49).as_str(); 2].join(".");
    let address = |id: usize| {
        let extra = if id == count { extra } else { 0 };
        format!("n{id:05}.{host}{}:1", ".x".repeat(extra / 2))
    };
    Membership::of_voters((1..=count).map(|id| (id as u64, address(id)))).unwrap()
}

fn header(membership: Membership, last: ChainLink) -> SnapshotHeader {
    SnapshotHeader {
        last,
        time: ClusterTime::from_micros(last.id.term.get()),
        membership: Arc::new(membership),
        membership_at: last.id,
        command_version: u16::MAX,
    }
}

/// The one frame in `out`.
fn frame(mut out: OutBuffer, limits: FrameLimits) -> Frame {
    Frame::decode(&out.copy_to_bytes(out.remaining()), limits).unwrap()
}

/// Returns whether the codec accepts the value.
fn codec_agrees<T: Serialize + DeserializeOwned + PartialEq>(value: &T) -> bool {
    let mut appended = BytesMut::from("before");
    let is_appended = codec::encode_into("value", value, &mut appended).is_ok();
    let encoded = codec::encode("value", value).ok();
    assert_eq!(encoded.is_some(), is_appended);
    if let Some(encoded) = encoded {
        assert!(appended.ends_with(&encoded));
        assert!(codec::decode::<T>("value", &encoded).unwrap() == *value);
        assert!(codec::decode_grown::<T>("value", &encoded).unwrap() == *value);
    }
    is_appended
}

fn record_agrees<R: StableRecord + PartialEq + Debug>(record: &R) {
    match record.to_record() {
        Ok(stored) => assert!(R::from_record(&stored).unwrap() == *record),
        Err(error) => assert!(error.to_string().contains("the limit is"), "{error}"),
    }
}

/// The snapshot is read back from a file, an offer and the description of a backup.
fn snapshot_agrees(header: &SnapshotHeader, data: &[u8]) {
    let directory = tempfile::tempdir().unwrap();
    let store = FileSnapshotStore::open(directory.path()).unwrap();
    let mut sink = store.create(header).unwrap();
    sink.write_all(data).unwrap();
    let meta: SnapshotMeta = sink.finish().unwrap();
    let (found, mut reader) = store.open(meta.id()).unwrap();
    let mut read = Vec::new();
    reader.read_to_end(&mut read).unwrap();
    assert!(found == meta && found.header == *header && read == data);
    marks_head(&meta).unwrap();

    let (term, mut out) = (header.last.id.term, OutBuffer::new());
    let offer = SnapshotOffer { term, meta };
    out.put_snapshot_offer(GroupId::new(1), &offer).unwrap();
    assert!(frame(out, LIMITS).snapshot_offer().unwrap() == offer);

    let backup = BackupMeta {
        cluster: Some(ClusterId::new(term.get().into())),
        snapshot: offer.meta,
    };
    let json = serde_json::to_vec(&backup).unwrap();
    assert!(serde_json::from_slice::<BackupMeta>(&json).unwrap() == backup);
}

fn request() -> impl Strategy<Value = Request> {
    let session = || any::<u64>().prop_map(|index| SessionId::new(LogIndex::new(index)));
    let limits = || (1..=u64::MAX, 1..=u32::MAX, 1..=4_096_u32, 0..=1_u32 << 20);
    let open = limits().prop_map(|(micros, sessions_max, window_max, response_bytes_max)| {
        Request::Open(SessionLimits {
            lifetime: Duration::from_micros(micros),
            sessions_max,
            window_max,
            response_bytes_max,
        })
    });

    let execute = (session(), any::<[u64; 2]>(), bytes());
    let execute = execute.prop_map(|(session, [one, other], command)| {
        let call = Call {
            session,
            sequence: Sequence(one.max(other)),
            acknowledged_below: Sequence(one.min(other)),
        };
        Request::Execute { call, command }
    });

    let once = (any::<u128>(), limits(), bytes()).prop_map(|(token, limits, command)| {
        let (until, sessions_max, _, response_bytes_max) = limits;
        let once = Once {
            token,
            until: ClusterTime::from_micros(until),
            sessions_max,
            response_bytes_max,
        };
        Request::Once { once, command }
    });

    let any = prop_oneof![
        open,
        execute,
        once,
        session().prop_map(Request::KeepAlive),
        session().prop_map(Request::Close),
        bytes().prop_map(Request::Plain),
    ];
    // A plain command may look like any other request.
    (any, prop::bool::ANY).prop_map(|(request, is_nested)| match is_nested {
        true => Request::Plain(request.encode()),
        false => request,
    })
}

#[test]
fn the_limit_of_the_codec_is_the_same_byte_in_both_directions() {
    let text = |bytes: usize| "x".repeat(bytes - 8);
    assert!(codec_agrees(&text(CONTROL_BYTES_MAX)));
    assert!(!codec_agrees(&text(CONTROL_BYTES_MAX + 1)));
}

#[test]
fn the_largest_membership_of_an_entry_fits_into_snapshots_too() {
    let size = |count| codec::encode("voters", &voters(count, 0)).unwrap().len();
    let (each, limit) = (size(2) - size(1), CONTROL_BYTES_MAX - 1_024);
    let (count, extra) = (1 + (limit - size(1)) / each, (limit - size(1)) % each);
    assert!(Payload::membership(voters(count, extra + 2)).is_err());
    let largest = voters(count, extra);
    let proposal = Proposal::new(Payload::membership(largest.clone()).unwrap());
    let entry = Entry::new(ChainLink::ORIGIN, Term::new(1), ClusterTime::ZERO, proposal);
    let mut record = Vec::new();
    entry.encode_into(&mut record);
    assert!(Entry::decode(&record.into()).unwrap() == entry);
    snapshot_agrees(&header(largest, entry.link()), b"state");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn the_codec_reads_every_value_that_it_encodes(
        text in text(),
        rest in any::<(char, Option<u128>, bool, Vec<i16>, Result<usize, ()>)>(),
    ) {
        let is_short = text.len() < 1_000;
        prop_assert!(codec_agrees(&(rest, text)) || !is_short);
    }

    #[test]
    fn every_stable_record_that_is_encoded_is_read_back(
        identity in identity(),
        text in text(),
        ticket in any::<u64>(),
    ) {
        record_agrees(&identity);
        let vote = ticket.is_multiple_of(2).then_some(identity.node);
        record_agrees(&HardState { term: Term::new(ticket), vote });
        record_agrees(&ProtectiveStop::new(text.clone()));
        record_agrees(&MigrationMarker::Arriving { ticket, identity, from: text.clone() });
        record_agrees(&MigrationMarker::Departed { ticket, to: text.clone() });
        record_agrees(&MigrationMarker::Arrived { ticket, from: text.clone() });
        record_agrees(&FormerIncarnations {
            identity: Some(identity),
            earlier: vec![identity.incarnation; 3],
            unknown: vote.is_some(),
            reason: text,
            is_repaired: false,
            stores_were_empty: true,
        });
    }

    #[test]
    fn the_records_of_a_database_are_read_back(
        (group, version, commits) in any::<(u64, u32, u64)>(),
        (one, other) in (link(), link()),
        (key, value) in (text(), bytes()),
    ) {
        let group = GroupId::new(group);
        let sealed = records::encode_store(version, commits);
        prop_assert_eq!(records::decode_store("db", version, &sealed).unwrap(), commits);
        let (purged, last) = if one.id.index < other.id.index { (one, other) } else { (other, one) };
        let bounds = LogBounds { purged, last };
        let sealed = records::encode_log(group, bounds);
        prop_assert_eq!(records::decode_log("db", group, &sealed).unwrap(), bounds);
        let is_long = key.len() > 1_000;
        let stable = [(key, value.to_vec())].into();
        match records::encode_stable("db", group, &stable) {
            Ok(sealed) => prop_assert!(records::decode_stable("db", group, &sealed).unwrap() == stable),
            Err(_) => prop_assert!(is_long),
        }
    }

    #[test]
    fn a_message_is_read_back_or_leaves_the_buffer_empty(from in identity(), address in text()) {
        let is_long = address.len() > 1_000;
        let message = Message {
            group: from.group,
            from: from.node,
            incarnation: from.incarnation,
            founding: None,
            to: NodeId::new(1),
            term: Term::new(1),
            body: Body::MemberMoved { node: from.node, address },
        };
        let mut out = OutBuffer::new();
        match out.put_message(&message) {
            Ok(()) => prop_assert!(frame(out, LIMITS).message().unwrap() == message),
            Err(_) => prop_assert!(is_long && !out.has_remaining()),
        }
    }

    #[test]
    fn a_handshake_is_read_back_within_its_limits(
        from in identity(),
        (address_bytes, is_stated) in (0..2 * Hello::ADDRESS_BYTES_MAX, any::<bool>()),
        text in text(),
    ) {
        let address = "x".repeat(address_bytes);
        let mut hello = Hello { address, is_stated, ..Hello::new(from, NodeId::new(1), Lane::Bulk) };
        let mut out = OutBuffer::new();
        out.put_hello(&hello);
        if address_bytes > Hello::ADDRESS_BYTES_MAX {
            hello.address.clear();
        }
        prop_assert_eq!(frame(out, HANDSHAKE_LIMITS).hello().unwrap(), hello);
        let (refusal, mut out) = (Refusal::new(RefusalReason::Malformed, &text), OutBuffer::new());
        out.put_refusal(from.group, &refusal);
        prop_assert_eq!(frame(out, HANDSHAKE_LIMITS).refusal().unwrap(), refusal);
    }

    #[test]
    fn the_frames_of_a_snapshot_stream_are_read_back(
        (size, checksum) in any::<(u64, u32)>(),
        data in bytes(),
        reason in text(),
    ) {
        let (group, kept) = (GroupId::new(size), ContentDigest { size, checksum });
        let mut out = OutBuffer::new();
        out.put_snapshot_kept(group, kept).unwrap();
        prop_assert_eq!(frame(out, LIMITS).snapshot_kept().unwrap(), kept);
        let (chunk, mut out) = (SnapshotChunk { offer: checksum, offset: size, data }, OutBuffer::new());
        out.put_snapshot_chunk(group, chunk.clone()).unwrap();
        prop_assert_eq!(frame(out, LIMITS).snapshot_chunk().unwrap(), chunk);
        let printable = Refusal::new(RefusalReason::Malformed, &reason).text;
        let mut out = OutBuffer::new();
        out.put_snapshot_outcome(group, &Err(reason)).unwrap();
        prop_assert_eq!(frame(out, LIMITS).snapshot_outcome().unwrap(), Err(printable));
    }

    #[test]
    fn requests_and_replies_of_sessions_are_read_back(request in request(), response in bytes()) {
        prop_assert_eq!(Request::decode(&request.encode()).unwrap(), request);
        let replies = [
            Reply::Applied(response),
            Reply::Done,
            Reply::Expired,
            Reply::Settled,
            Reply::NotKept,
            Reply::WindowFull,
            Reply::TooManySessions,
        ];
        for reply in replies {
            prop_assert_eq!(Reply::decode(&reply.encode()), Some(reply));
        }
    }

    #[test]
    fn durations_and_sizes_are_read_as_they_are_printed(
        (number, shift) in (any::<u64>(), 0..64_u32),
        nanos in 0..1_000_000_000_u32,
    ) {
        let duration = HumanDuration(Duration::new(number >> shift, nanos));
        prop_assert_eq!(duration.to_string().parse(), Ok(duration));
        let size = ByteSize(number << shift);
        prop_assert_eq!(size.to_string().parse(), Ok(size));
    }
}

proptest! {
    // Each case syncs a file.
    #![proptest_config(ProptestConfig { cases: 8, rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn a_snapshot_is_read_back(last in link(), count in 1..9_usize, data in bytes()) {
        snapshot_agrees(&header(voters(count, 0), last), &data);
    }
}
