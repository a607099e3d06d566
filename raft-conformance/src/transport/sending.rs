//! The snapshots that the transport tests send. Their bytes are generated on reading, so a snapshot
//! of a gigabyte needs no memory. A reader can also pause, fail or end early at a chosen offset.

use std::io::{self, Read};
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use raft_core::id::{ChainLink, LogId, LogIndex, Term};
use raft_core::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use raft_core::store::SnapshotRead;
use raft_core::time::ClusterTime;
use raft_core::transport::OutboundSnapshot;
use tokio::sync::oneshot;

use super::make;
use super::throttle::Gate;

/// The leader's term in which the snapshots are sent.
pub(super) const SENT_IN: Term = Term::new(3);

/// A synthetic snapshot. Its bytes follow from its size and index.
#[derive(Clone, Copy, Debug)]
pub(super) struct TestSnapshot {
    /// The size in bytes.
    pub(super) size: u64,
    /// The index of the last entry that it contains.
    pub(super) index: u64,
}

/// Reads a [`TestSnapshot`].
#[derive(Debug)]
pub(super) struct Source {
    state: TestSnapshot,
    offset: u64,
    gate: Option<Gate>,
    fails_at: Option<u64>,
    ends_at: u64,
    goes_on: bool,
    wrong: u32,
    read: Arc<Reading>,
    /// Notifies the test when the source is dropped.
    _given_back: oneshot::Sender<()>,
}

/// The progress of a [`Source`], as seen by the test.
#[derive(Debug, Default)]
pub(super) struct Reading {
    bytes: AtomicU64,
    began_at: AtomicU64,
}

/// Resolves when nobody holds the [`Source`] any longer.
pub(super) type GivenBack = oneshot::Receiver<()>;

const BLOCK_BYTES: usize = 64 << 10;
const BLOCK: u64 = BLOCK_BYTES as u64;
const NUMBER_BYTES: usize = 8;

impl TestSnapshot {
    /// A snapshot of this many bytes that ends with entry 9.
    pub(super) const fn of(size: u64) -> Self {
        Self { size, index: 9 }
    }

    /// The snapshot's metadata.
    pub(super) fn meta(self) -> SnapshotMeta {
        let id = LogId::new(Term::new(2), LogIndex::new(self.index));
        SnapshotMeta {
            header: SnapshotHeader {
                command_version: 0,
                last: ChainLink { id, checksum: 5 },
                time: ClusterTime::from_micros(self.index),
                membership: Arc::new(make::membership()),
                membership_at: LogId::new(Term::new(1), LogIndex::FIRST),
            },
            size: self.size,
            checksum: self.checksum(),
        }
    }

    /// Fills `out` with the bytes from `offset` on. `out` must end before the state does.
    pub(super) fn fill(self, mut offset: u64, mut out: &mut [u8]) {
        while !out.is_empty() {
            let (number, at) = (offset / BLOCK, usize_of(offset % BLOCK));
            let count = out.len().min(BLOCK_BYTES - at);
            let (now, later) = out.split_at_mut(count);
            let head = self.head(number);
            let (_, head) = head.split_at(at.min(NUMBER_BYTES));
            let (_, body) = pattern().split_at(at.saturating_sub(NUMBER_BYTES));
            head.chain(body).read_exact(now).expect("within a block");
            offset += count as u64;
            out = later;
        }
    }

    /// The first bytes of a block. They differ between blocks, and between states.
    fn head(self, number: u64) -> [u8; NUMBER_BYTES] {
        (number ^ (self.index << 40)).to_le_bytes()
    }

    fn checksum(self) -> u32 {
        let whole = (0..self.size / BLOCK).fold(0, |sum, number| {
            crc32c::crc32c_append(crc32c::crc32c_append(sum, &self.head(number)), pattern())
        });
        let mut tail = vec![0; usize_of(self.size % BLOCK)];
        self.fill(self.size - self.size % BLOCK, &mut tail);
        crc32c::crc32c_append(whole, &tail)
    }
}

impl Source {
    /// A reader of `state` that can start at any offset, with handles that show its progress and
    /// when it is dropped.
    pub(super) fn watched(state: TestSnapshot) -> (Self, Arc<Reading>, GivenBack) {
        let (sender, given_back) = oneshot::channel();
        let read = Arc::new(Reading::default());
        let source = Self {
            state,
            offset: 0,
            gate: None,
            fails_at: None,
            ends_at: state.size,
            goes_on: true,
            wrong: 0,
            read: Arc::clone(&read),
            _given_back: sender,
        };
        (source, read, given_back)
    }

    /// Makes the source pause at the throttle's offset.
    pub(super) fn through(mut self, gate: Gate) -> Self {
        self.gate = Some(gate);
        self
    }

    /// Makes the source fail after this many bytes.
    pub(super) fn failing_at(mut self, offset: u64) -> Self {
        self.fails_at = Some(offset);
        self
    }

    /// Makes the source end too early, at this offset.
    pub(super) fn ending_at(mut self, offset: u64) -> Self {
        self.ends_at = offset;
        self
    }

    /// Makes the source able to start only at the beginning.
    pub(super) fn only_from_the_beginning(mut self) -> Self {
        self.goes_on = false;
        self
    }

    /// Announces the state with a wrong checksum.
    pub(super) fn with_a_wrong_checksum(mut self) -> Self {
        self.wrong = 1;
        self
    }

    /// The snapshot in the form that a transport sends.
    pub(super) fn outbound(self) -> OutboundSnapshot {
        let mut meta = self.state.meta();
        meta.checksum ^= self.wrong;
        OutboundSnapshot {
            term: SENT_IN,
            meta,
            data: Box::new(self),
        }
    }
}

impl From<TestSnapshot> for Source {
    fn from(state: TestSnapshot) -> Self {
        Self::watched(state).0
    }
}

impl Reading {
    /// The number of bytes that were read.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The offset at which reading began.
    pub(super) fn began_at(&self) -> u64 {
        self.began_at.load(Ordering::Relaxed)
    }
}

impl Read for Source {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let mut count = (self.ends_at - self.offset).min(out.len() as u64);
        if let Some(fails_at) = self.fails_at {
            if self.offset >= fails_at {
                return Err(io::Error::other("the disk is gone"));
            }
            count = count.min(fails_at - self.offset);
        }
        if count == 0 {
            return Ok(0);
        }
        if let Some(gate) = &self.gate {
            count = count.min(gate.pass(self.offset));
        }
        let (now, _) = out.split_at_mut(usize_of(count));
        self.state.fill(self.offset, now);
        self.offset += count;
        self.read.bytes.fetch_add(count, Ordering::Relaxed);
        if let Some(gate) = &self.gate {
            gate.note(self.offset);
        }
        Ok(now.len())
    }
}

impl SnapshotRead for Source {
    fn start_after(&mut self, kept: ContentDigest) -> io::Result<bool> {
        if self.goes_on {
            self.offset = kept.size;
            self.read.began_at.store(kept.size, Ordering::Relaxed);
        }
        Ok(self.goes_on)
    }
}

/// The content of every block after its first bytes.
fn pattern() -> &'static [u8] {
    static PATTERN: OnceLock<bytes::Bytes> = OnceLock::new();
    PATTERN.get_or_init(|| make::payload(BLOCK_BYTES - NUMBER_BYTES))
}

fn usize_of(small: u64) -> usize {
    usize::try_from(small).expect("below the size of a buffer")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(state: TestSnapshot) -> Vec<u8> {
        let mut bytes = Vec::new();
        Source::from(state).read_to_end(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn the_checksum_is_that_of_the_bytes() {
        for size in [0, 1, BLOCK - 1, BLOCK, BLOCK + 5, 3 * BLOCK + 100] {
            let state = TestSnapshot::of(size);
            let bytes = bytes(state);
            assert_eq!(bytes.len() as u64, size);
            assert_eq!(crc32c::crc32c(&bytes), state.meta().checksum, "{size}");
        }
    }

    #[test]
    fn bytes_are_the_same_wherever_reading_begins() {
        let state = TestSnapshot::of(2 * BLOCK + 77);
        let whole = bytes(state);
        for offset in [1, 7, 8, 9, BLOCK - 1, BLOCK, BLOCK + 3, 2 * BLOCK + 76] {
            for count in [1_u64, 5, 70, BLOCK] {
                let count = count.min(state.size - offset);
                let mut part = vec![0; usize_of(count)];
                state.fill(offset, &mut part);
                let (from, to) = (usize_of(offset), usize_of(offset + count));
                assert!(part == whole[from..to], "{count} bytes at {offset}");
            }
        }
    }

    #[test]
    fn blocks_and_states_differ() {
        let one = bytes(TestSnapshot::of(2 * BLOCK));
        let (first, second) = one.split_at(BLOCK_BYTES);
        assert!(first != second);
        assert!(
            one != bytes(TestSnapshot {
                index: 10,
                size: 2 * BLOCK
            })
        );
    }
}
