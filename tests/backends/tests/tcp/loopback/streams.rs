//! Streams of snapshots: they are continued, slowed down, limited in number and ended early, and
//! never delay other lanes.

use std::io::{Cursor, Read};
use std::time::Duration;

use bytes::Bytes;
use raft_core::id::{GroupId, LogIndex, Term};
use raft_core::snapshot::ContentDigest;
use raft_core::store::FileSnapshotStore;
use raft_core::transport::{Inbound, OutboundSnapshot, Transport};
use raft_core::units::ByteSize;
use raft_core::wire::{Lane, SnapshotChunk, SnapshotOffer};
use tokio::time::Instant;

use super::End;
use super::snapshots::{
    begun, files, meta, next_outcome, on_files, outcome, send_halting, state, transfer,
};
use super::strangers::Raw;

/// A snapshot that can be read from any position.
pub(crate) fn whole(bytes: &[u8]) -> OutboundSnapshot {
    OutboundSnapshot {
        term: Term::new(3),
        meta: meta(bytes),
        data: Box::new(Cursor::new(Bytes::copy_from_slice(bytes))),
    }
}

/// Panics unless the node has the snapshot of these bytes.
#[track_caller]
fn assert_stored(end: &End, bytes: &[u8]) {
    let (found, mut data) = end.snapshots.open(meta(bytes).id()).unwrap();
    assert_eq!(found, meta(bytes));
    let mut stored = Vec::new();
    data.read_to_end(&mut stored).unwrap();
    assert!(stored == bytes, "the snapshot changed on its way");
}

async fn received(end: &mut End) {
    while !matches!(end.control().await, Inbound::SnapshotReceived { .. }) {}
}

/// Node 2 receives the first part of a snapshot from a node 1 that then stops.
async fn cut_off_at(two: &End, bytes: &[u8], at: usize) {
    let one = End::start(1);
    let before = two.transport.stats().bytes_received;
    let _go_on = send_halting(&one, two, bytes, at);
    let enough = before + at as u64;
    two.counts(|stats| stats.bytes_received >= enough).await;
    one.stop().await;
    two.counts(|stats| stats.inbound_open == 0).await;
}

#[tokio::test]
async fn a_restarted_receiver_goes_on_with_what_it_has() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = state(6 << 20);
    let two = on_files(dir.path());
    cut_off_at(&two, &bytes, 4 << 20).await;
    two.stop().await;
    drop(two);
    // The writing thread may hold the directory for a moment longer.
    while FileSnapshotStore::open(dir.path()).is_err() {
        tokio::task::yield_now().await;
    }
    let two = on_files(dir.path());
    let mut one = End::start(1);
    assert_eq!(transfer(&mut one, &two, whole(&bytes)).await, Ok(()));
    assert_stored(&two, &bytes);
    assert_eq!(one.transport.stats().snapshots_resumed, 1);
    assert_eq!(two.transport.stats().snapshots_resumed, 1);
    assert!(one.transport.stats().bytes_sent < 3 << 20);
}

#[tokio::test]
async fn a_part_of_another_snapshot_is_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let two = on_files(dir.path());
    let before = files(dir.path());
    cut_off_at(&two, &state(3 << 20), 2 << 20).await;
    let mut other = state((3 << 20) - 1);
    other[7] ^= 1;
    let mut one = End::start(1);
    assert_eq!(transfer(&mut one, &two, whole(&other)).await, Ok(()));
    assert_stored(&two, &other);
    assert_eq!(one.transport.stats().snapshots_resumed, 0);
    assert_eq!(files(dir.path()), before + 1);
}

#[tokio::test]
async fn a_stale_snapshot_ends_its_stream_and_is_not_sent_again() {
    for (term, committed, expected) in [(3, 9, None), (4, 0, Some("is over"))] {
        let dir = tempfile::tempdir().unwrap();
        let mut one = End::start(1);
        let two = on_files(dir.path());
        let before = files(dir.path());
        let bytes = state(30 << 20);

        let go_on = send_halting(&one, &two, &bytes, 2 << 20);
        begun(dir.path(), before).await;
        two.inbox
            .set_term_and_commit(Term::new(term), LogIndex::new(committed));
        go_on.send(()).unwrap();
        match (outcome(&mut one).await, expected) {
            (Ok(()), None) => assert_eq!(files(dir.path()), before, "nothing is kept of it"),
            (Err(reason), Some(text)) => assert!(reason.contains(text), "{reason}"),
            (ended, _) => panic!("{ended:?}"),
        }

        let mut three = End::start(3);
        let again = transfer(&mut three, &two, whole(&bytes)).await;
        assert_eq!(again.is_ok(), expected.is_none(), "{again:?}");
        assert!(three.transport.stats().bytes_sent < 10_000);
        assert_eq!(two.snapshots.list().unwrap(), []);
    }
}

#[tokio::test]
async fn a_receiver_takes_in_so_many_at_once_and_says_so() {
    let mut three = End::start(3);
    let one = End::start(1);
    let two = End::start_with(2, |config| config.snapshot_streams_max = 1);
    let bytes = state(1 << 20);
    let go_on = send_halting(&one, &two, &bytes, 600_000);
    two.counts(|stats| stats.bytes_received > 500_000).await;
    let reason = transfer(&mut three, &two, whole(&bytes)).await.unwrap_err();
    assert!(reason.contains("snapshot_streams_max"), "{reason}");
    go_on.send(()).unwrap();
    two.counts(|stats| stats.snapshots_received == 1).await;
    three.send_snapshot(&two, whole(&bytes));
    two.counts(|stats| stats.inbound_open == 0).await;
}

#[tokio::test]
async fn a_sender_sends_so_many_at_once_and_the_others_wait() {
    let mut one = End::start_with(1, |config| config.snapshot_streams_max = 1);
    let two = End::start(2);
    let mut three = End::start(3);
    let bytes = state(1 << 20);
    let go_on = send_halting(&one, &two, &bytes, 600_000);
    two.counts(|stats| stats.bytes_received > 500_000).await;
    one.send_snapshot(&three, whole(&bytes));
    for round in 1..=50 {
        one.reaches(&mut three, round).await;
    }
    assert_eq!(three.transport.stats().accepted, 1, "only the heartbeats");
    go_on.send(()).unwrap();
    for _ in 0..2 {
        assert_eq!(next_outcome(&mut one).await.1, Ok(()));
    }
    received(&mut three).await;
}

#[tokio::test]
async fn heartbeats_pass_while_a_large_snapshot_is_slowed_down() {
    const BYTES: usize = 4 << 20;
    // At this rate the snapshot would take more than four minutes.
    const RATE: u64 = 16 << 10;
    let mut one = End::start_with(1, |config| {
        config.snapshot_rate = Some(ByteSize(RATE));
    });
    let mut two = End::start(2);
    let snapshot = whole(&state(BYTES));
    let began = Instant::now();
    one.send_snapshot(&two, snapshot);
    two.counts(|stats| stats.bytes_received >= RATE).await;
    // All parts except the first have waited for their turn. A slow machine only adds to this time.
    let least = Duration::from_millis(800);
    assert!(began.elapsed() > least, "sent in {:?}", began.elapsed());
    // Heartbeats that waited for the snapshot's pace would each see a part arrive. A slow machine
    // needs more tries.
    for rounds in (1..).step_by(3) {
        let before = two.transport.stats().bytes_received;
        assert!(before < (BYTES / 2) as u64, "{before} bytes");
        for round in rounds..rounds + 3 {
            one.reaches(&mut two, round).await;
        }
        if two.transport.stats().bytes_received - before < RATE / 8 {
            break;
        }
    }
    one.transport.set_snapshot_rate(None);
    assert_eq!(outcome(&mut one).await, Ok(()));
}

#[tokio::test]
async fn a_new_rate_applies_to_a_snapshot_on_its_way_and_its_progress_only_grows() {
    let mut one = End::start_with(1, |config| {
        config.snapshot_rate = Some(ByteSize(1 << 10));
    });
    let two = End::start(2);
    // This would take half an hour.
    one.send_snapshot(&two, whole(&state(2 << 20)));

    let mut before = 0;
    loop {
        match one.control().await {
            Inbound::SnapshotProgressed { confirmed, .. } => {
                assert!(before < confirmed && confirmed <= 2 << 20, "{confirmed}");
                before = confirmed;
                one.transport.set_snapshot_rate(None);
            }
            Inbound::SnapshotSent { outcome, .. } => break assert_eq!(outcome, Ok(())),
            _ => {}
        }
    }
}

#[tokio::test]
async fn a_chunk_of_another_offer_is_refused() {
    let two = End::start(2);
    let bytes = state(1_000);
    let offer = SnapshotOffer {
        term: Term::new(3),
        meta: meta(&bytes),
    };
    let later = SnapshotOffer {
        term: Term::new(4),
        ..offer.clone()
    };
    assert_ne!(offer.mark(), later.mark());
    let group = GroupId::new(0);
    let mut raw = Raw::introduced(&two, Lane::Snapshot).await;
    raw.say(|out| out.put_snapshot_offer(group, &offer).unwrap())
        .await;
    assert_eq!(next_answer(&mut raw).await, Some(ContentDigest::NOTHING));
    let chunk = SnapshotChunk {
        offer: later.mark(),
        offset: 0,
        data: bytes.into(),
    };
    raw.say(|out| out.put_snapshot_chunk(group, chunk).unwrap())
        .await;
    raw.say(|out| out.put_snapshot_end(group)).await;
    assert_eq!(next_answer(&mut raw).await, None);
    assert_eq!(two.snapshots.list().unwrap(), []);
}

/// The part that the receiver has, or `None` if it has refused.
async fn next_answer(raw: &mut Raw) -> Option<ContentDigest> {
    loop {
        let frame = raw.frame().await;
        if let Ok(kept) = frame.snapshot_kept() {
            return Some(kept);
        }
        if let Ok(outcome) = frame.snapshot_outcome() {
            let reason = outcome.unwrap_err();
            assert!(reason.contains("another snapshot"), "{reason}");
            return None;
        }
    }
}
