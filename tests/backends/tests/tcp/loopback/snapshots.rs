//! The files and error messages that a failed snapshot leaves. The conformance suite tests the
//! transfer itself.

use std::io::{self, Cursor, Read};
use std::path::Path;
use std::sync::{Arc, mpsc};

use raft_core::id::{ChainLink, LogId, LogIndex, NodeId, Term};
use raft_core::membership::Membership;
use raft_core::memory::MemoryStores;
use raft_core::snapshot::{SnapshotHeader, SnapshotMeta};
use raft_core::store::{FileSnapshotStore, SnapshotRead};
use raft_core::time::ClusterTime;
use raft_core::transport::{Inbound, OutboundSnapshot, Transport};

use super::End;

/// Bytes that repeat with a prime period, so that no two chunks are equal.
pub(crate) fn state(bytes: usize) -> Vec<u8> {
    const PERIOD: usize = 65_521;
    let squares = (0_u64..).flat_map(|number| (number * number).to_le_bytes());
    let period: Vec<u8> = squares.take(PERIOD).collect();
    let mut state = period.repeat(bytes.div_ceil(PERIOD));
    state.truncate(bytes);
    state
}

pub(crate) fn meta(bytes: &[u8]) -> SnapshotMeta {
    let last = LogId::new(Term::new(1), LogIndex::new(9));
    SnapshotMeta {
        header: SnapshotHeader {
            command_version: 0,
            last: ChainLink {
                id: last,
                checksum: 7,
            },
            time: ClusterTime::ZERO,
            membership: Arc::new(Membership::of_voters([(1, "a"), (2, "b")]).unwrap()),
            membership_at: LogId::new(Term::new(1), LogIndex::FIRST),
        },
        size: bytes.len() as u64,
        checksum: crc32c::crc32c(bytes),
    }
}

pub(crate) fn outbound(meta: SnapshotMeta, data: impl Read + Send + 'static) -> OutboundSnapshot {
    OutboundSnapshot {
        term: Term::new(3),
        meta,
        data: Box::new(Once(data)),
    }
}

/// A reader that can only begin at its first byte.
struct Once<R>(R);

impl<R: Read> Read for Once<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into)
    }
}

impl<R: Read + Send> SnapshotRead for Once<R> {}

/// A reader that waits for a signal, and has no bytes.
struct Halt(mpsc::Receiver<()>);

impl Read for Halt {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        // A dropped sender has the same meaning.
        let _ = self.0.recv();
        Ok(0)
    }
}

/// Sends a snapshot whose reader waits at byte `at` for the returned signal.
pub(crate) fn send_halting(from: &End, to: &End, bytes: &[u8], at: usize) -> mpsc::Sender<()> {
    let (first, rest) = bytes.split_at(at);
    let [first, rest] = [first, rest].map(|part| Cursor::new(part.to_vec()));
    let (go_on, halt) = mpsc::channel();
    let data = first.chain(Halt(halt)).chain(rest);
    from.send_snapshot(to, outbound(meta(bytes), data));
    go_on
}

/// A reader that fails after its bytes.
pub(crate) struct Failing(pub(crate) Cursor<Vec<u8>>);

impl Read for Failing {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self.0.read(into)? {
            0 => Err(io::Error::other("the disk is gone")),
            read => Ok(read),
        }
    }
}

/// Sends a snapshot to node 2, and waits for the result.
pub(crate) async fn transfer(
    from: &mut End,
    to: &End,
    sent: OutboundSnapshot,
) -> Result<(), String> {
    from.send_snapshot(to, sent);
    outcome(from).await
}

/// The receiver and the result of the next snapshot that `end` has sent.
pub(crate) async fn next_outcome(end: &mut End) -> (NodeId, Result<(), String>) {
    loop {
        if let Inbound::SnapshotSent { to, outcome, .. } = end.control().await {
            return (to, outcome);
        }
    }
}

pub(crate) async fn outcome(end: &mut End) -> Result<(), String> {
    let (to, outcome) = next_outcome(end).await;
    assert_eq!(to, NodeId::new(2));
    outcome
}

pub(crate) fn on_files(dir: &Path) -> End {
    End::receiving_into(Arc::new(FileSnapshotStore::open(dir).unwrap()))
}

pub(crate) fn files(dir: &Path) -> usize {
    std::fs::read_dir(dir).unwrap().count()
}

/// Waits until the receiver has begun to write: the data, and its marks.
pub(crate) async fn begun(dir: &Path, before: usize) {
    while files(dir) < before + 2 {
        tokio::task::yield_now().await;
    }
}

/// The reason why a stream ends half way.
#[derive(Debug)]
enum Break {
    ReaderFails,
    SenderStops,
    ReceiverStops,
}

#[tokio::test]
async fn a_broken_stream_leaves_a_part_and_no_snapshot() {
    for cause in [Break::ReaderFails, Break::SenderStops, Break::ReceiverStops] {
        let dir = tempfile::tempdir().unwrap();
        let mut one = End::start(1);
        let two = on_files(dir.path());
        let before = files(dir.path());
        let bytes = state(1 << 20);

        // The sender's reader stays blocked until the end, unless it is released.
        let _go_on = match cause {
            Break::ReaderFails => {
                let data = Failing(Cursor::new(bytes[..700_000].to_vec()));
                let outcome = transfer(&mut one, &two, outbound(meta(&bytes), data)).await;
                assert_eq!(outcome, Err("the disk is gone".into()));
                None
            }
            Break::SenderStops => {
                let go_on = send_halting(&one, &two, &bytes, 600_000);
                begun(dir.path(), before).await;
                one.transport.stop();
                Some(go_on)
            }
            Break::ReceiverStops => {
                let go_on = send_halting(&one, &two, &bytes, 600_000);
                begun(dir.path(), before).await;
                two.stop().await;
                drop(go_on);
                assert!(outcome(&mut one).await.is_err());
                None
            }
        };

        two.counts(|stats| stats.inbound_open == 0).await;
        let left = files(dir.path()) - before;
        assert_eq!(left, 2, "{cause:?} leaves a part, and its marks");
        assert!(two.snapshots.list().unwrap().is_empty(), "{cause:?}");
    }
}

#[tokio::test]
async fn a_receiver_says_why_it_rejects_a_snapshot_and_keeps_its_other_connections() {
    let stores = MemoryStores::new();
    let mut one = End::start(1);
    let mut two = End::receiving_into(stores.open().snapshots);
    one.reaches(&mut two, 1).await;

    let bytes = state(300_000);
    let mut wrong = meta(&bytes);
    wrong.checksum ^= 1;
    let sent = outbound(wrong, Cursor::new(bytes));
    let reason = transfer(&mut one, &two, sent).await.unwrap_err();
    assert!(
        reason.contains("arrived as 300000 bytes with checksum"),
        "{reason}"
    );

    // The reason must reach a sender that is still writing.
    stores.fail_writes();
    let bytes = state(20 << 20);
    let sent = outbound(meta(&bytes), Cursor::new(bytes));
    let reason = transfer(&mut one, &two, sent).await.unwrap_err();
    assert!(reason.contains("the device failed"), "{reason}");

    two.inbox.set_term_and_commit(Term::new(4), LogIndex::ZERO);
    let bytes = state(3 << 20);
    let sent = outbound(meta(&bytes), Cursor::new(bytes));
    let reason = transfer(&mut one, &two, sent).await.unwrap_err();
    assert!(reason.contains("its term 3 is over"), "{reason}");

    one.reaches(&mut two, 2).await;
    let accepted = two.transport.stats().accepted;
    assert_eq!(accepted, 1 + 3, "the heartbeats, and each snapshot");
}
