//! Simulates the files of a partly received snapshot, to test that a transfer resumes correctly
//! after a crash.
//!
//! As in the real file store, one file has the data and one has *marks*: checksums of the data so
//! far. Both are in memory here. A crash keeps their synced bytes and any number of the others, one
//! of which may be wrong. The real store's code then decides how much is valid.

use std::io::{self, Write};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use raft_core::id::{LogId, LogIndex};
use raft_core::internal::sim::{Found, MARK_BYTES, encode_mark, marks_head};
use raft_core::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use raft_core::store::{SnapshotRead, SnapshotSink, SnapshotStore, StoreError};
use raft_core::transport::Inbox;

use crate::rng::Chance;

/// The received part of at most one snapshot, shared with the sinks that write it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Parts(Arc<Mutex<Slot>>);

#[derive(Debug, Default)]
struct Slot {
    part: Option<Part>,
    /// Counts transfers and crashes. Each takes the part away from the previous sink.
    attempts: u64,
    /// A complete snapshot, until the node takes it.
    finished: Option<Bytes>,
    /// Whether the last transfer has continued a part that an earlier process had received.
    is_from_former_process: bool,
}

/// The received part of one snapshot.
#[derive(Debug)]
struct Part {
    meta: SnapshotMeta,
    /// The size and checksum of `data`.
    kept: ContentDigest,
    data: Vec<u8>,
    marks: Vec<u8>,
    /// The number of synced bytes of `data` and of `marks`.
    synced: (usize, usize),
    /// The size of `data` at the last mark.
    marked: u64,
    /// The number of the only sink that may write, from `Slot::attempts`.
    owner: u64,
    /// Whether a crash has happened, after which the part must be verified.
    is_unverified: bool,
}

/// One transfer that writes a snapshot.
struct PartSink {
    parts: Parts,
    owner: u64,
    kept: ContentDigest,
}

/// The approximate number of marks in a snapshot. Every fourth mark is synced.
const MARKS: u64 = 12;
const SYNC_EVERY_MARKS: u64 = 4;
const PLACE: &str = "the simulated disk";
pub(crate) const INBOX_BYTES: u32 = 1 << 20;

impl Parts {
    /// The inbox of a node that receives into this part.
    pub(crate) fn inbox(&self) -> Inbox {
        // Drop the receiving end, because the cluster itself tells the replica of received
        // snapshots.
        Inbox::new(INBOX_BYTES, Arc::new(self.clone())).0
    }

    fn slot(&self) -> MutexGuard<'_, Slot> {
        self.0.lock()
    }

    /// Applies a power failure. The sinks are not told, and their next writes fail.
    pub(crate) fn crash(&self, chance: &mut Chance) {
        let mut slot = self.slot();
        slot.attempts += 1;
        let attempt = slot.attempts;
        if let Some(part) = &mut slot.part {
            part.owner = attempt;
            part.is_unverified = true;
            let (data, marks) = part.synced;
            tear(&mut part.data, data, chance);
            tear(&mut part.marks, marks, chance);
        }
    }

    /// Whether a part has unsynced bytes.
    pub(crate) fn may_tear(&self) -> bool {
        let slot = self.slot();
        slot.part
            .as_ref()
            .is_some_and(|part| part.synced.0 < part.data.len())
    }

    /// Whether the last transfer has continued a part that an earlier process had received.
    pub(crate) fn was_of_former_process(&self) -> bool {
        self.slot().is_from_former_process
    }

    /// The bytes of the last complete snapshot.
    pub(crate) fn take_finished(&self) -> Option<Bytes> {
        self.slot().finished.take()
    }
}

impl SnapshotStore for Parts {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        Ok(Vec::new()) // The node's disk has the complete snapshots.
    }

    fn create(&self, _: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        Err(misuse("nothing is created here"))
    }

    fn receive(&self, meta: &SnapshotMeta) -> Result<Box<dyn SnapshotSink>, StoreError> {
        let mut slot = self.slot();
        slot.attempts += 1;
        let owner = slot.attempts;
        let known = slot.part.take().filter(|part| part.meta == *meta);
        let is_unverified = known.as_ref().is_some_and(|part| part.is_unverified);
        let mut part = known.unwrap_or_else(|| Part::new(meta));
        if is_unverified {
            part.verify()?;
        }
        part.owner = owner;
        let kept = part.kept;
        slot.is_from_former_process = is_unverified && kept.size > 0;
        slot.part = Some(part);
        drop(slot);
        let parts = self.clone();
        Ok(Box::new(PartSink { parts, owner, kept }))
    }

    fn open(&self, _: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        Err(misuse("nothing is opened here"))
    }

    fn retain(&self, _: usize, _: LogIndex) -> Result<(), StoreError> {
        Ok(())
    }
}

impl Part {
    fn new(meta: &SnapshotMeta) -> Self {
        Self {
            meta: meta.clone(),
            kept: ContentDigest::NOTHING,
            data: Vec::new(),
            marks: head_of(meta),
            synced: (0, 0),
            marked: 0,
            owner: 0,
            is_unverified: false,
        }
    }

    /// Keeps the bytes that agree with the marks.
    fn verify(&mut self) -> Result<(), StoreError> {
        let head = head_of(&self.meta);
        let (mut marks, mut data) = (self.marks.as_slice(), self.data.as_slice());
        let found = Found::read((&mut marks, &head), (&mut data, &[]));
        let found = found.map_err(StoreError::io(PLACE, "verify what has arrived"))?;
        let Some(Found { kept, marks }) = found else {
            *self = Self::new(&self.meta);
            return Ok(());
        };
        let length = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
        self.data.truncate(length(kept.size));
        self.marks.truncate(head.len() + length(marks) * MARK_BYTES);
        self.kept = kept;
        self.marked = kept.size;
        self.is_unverified = false;
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) {
        self.data.extend_from_slice(bytes);
        self.kept.add(bytes);
        let every = self.meta.size / MARKS + 1;
        if self.kept.size - self.marked < every {
            return;
        }
        self.mark();
        if self.kept.size - self.synced.0 as u64 >= every * SYNC_EVERY_MARKS {
            self.synced = (self.data.len(), self.marks.len());
        }
    }

    fn mark(&mut self) {
        self.marks.extend_from_slice(&encode_mark(self.kept));
        self.marked = self.kept.size;
    }
}

impl PartSink {
    /// Uses the part, if this transfer may still write.
    fn with<T>(&self, act: impl FnOnce(&mut Part) -> T) -> Option<T> {
        let mut slot = self.parts.slot();
        let own = slot.part.as_mut().filter(|part| part.owner == self.owner)?;
        Some(act(own))
    }

    fn take(&self) -> Option<Part> {
        let mut slot = self.parts.slot();
        slot.part.take_if(|part| part.owner == self.owner)
    }
}

impl Write for PartSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.with(|part| part.write(bytes));
        written.ok_or_else(|| io::Error::other("another attempt has taken its place"))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SnapshotSink for PartSink {
    fn kept(&self) -> ContentDigest {
        self.kept
    }

    fn finish(self: Box<Self>) -> Result<SnapshotMeta, StoreError> {
        let Some(part) = self.take() else {
            return Err(misuse("another attempt has taken its place"));
        };
        self.parts.slot().finished = Some(part.data.into());
        Ok(part.meta)
    }

    fn discard(self: Box<Self>) {
        self.take();
    }
}

impl Drop for PartSink {
    /// Makes the received bytes durable when the connection is lost.
    fn drop(&mut self) {
        self.with(|part| {
            part.mark();
            part.synced = (part.data.len(), part.marks.len());
        });
    }
}

/// Keeps the synced bytes and some of the others. One of these may have any value.
fn tear(file: &mut Vec<u8>, synced: usize, chance: &mut Chance) {
    let rest = file.len().saturating_sub(synced);
    let kept = usize::try_from(chance.below(rest as u64 + 1)).unwrap_or(0);
    file.truncate(synced + kept);
    if kept == 0 || chance.coin() {
        return;
    }
    let at = synced + usize::try_from(chance.below(kept as u64)).unwrap_or(0);
    if let Some(byte) = file.get_mut(at) {
        *byte ^= 0x5a;
    }
}

fn head_of(meta: &SnapshotMeta) -> Vec<u8> {
    // This cannot fail, because the metadata was encoded once before, when the snapshot was taken.
    marks_head(meta).unwrap_or_default()
}

fn misuse(detail: &str) -> StoreError {
    StoreError::Misuse {
        place: PLACE.to_owned(),
        detail: detail.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_core::id::{ChainLink, NodeId, Term};
    use raft_core::membership::Membership;
    use raft_core::time::ClusterTime;
    use raft_core::transport::{IncomingSnapshot, SnapshotReceiver};

    const DATA: &[u8] = b"what a state machine has written, and a receiver gets in parts";

    fn meta() -> SnapshotMeta {
        let id = LogId::new(Term::new(1), LogIndex::new(7));
        SnapshotMeta {
            header: SnapshotHeader {
                command_version: 0,
                last: ChainLink { id, checksum: 0 },
                time: ClusterTime::ZERO,
                membership: Arc::new(Membership::of_voters([(1, "a")]).unwrap()),
                membership_at: id,
            },
            size: DATA.len() as u64,
            checksum: crc32c::crc32c(DATA),
        }
    }

    fn incoming(parts: &Parts) -> IncomingSnapshot {
        let receiver = parts
            .inbox()
            .receive_snapshot(NodeId::new(1), Term::new(1), meta());
        match receiver.unwrap() {
            SnapshotReceiver::Wanted(incoming) => incoming,
            SnapshotReceiver::Unneeded => unreachable!("nothing is committed"),
        }
    }

    #[test]
    fn what_a_crash_has_torn_is_gone_on_with_where_it_agrees_with_its_marks() {
        let mut resumed = 0;
        for seed in 0..300 {
            let (parts, mut chance) = (Parts::default(), Chance::of_test(seed));
            let mut first = incoming(&parts);
            let arrived = usize::try_from(chance.between(1, DATA.len() as u64 - 1)).unwrap();
            for (at, byte) in DATA.iter().enumerate().take(arrived) {
                first.take(at as u64, &[*byte]).unwrap();
            }
            parts.crash(&mut chance);
            drop(first);
            let mut second = incoming(&parts);
            let kept = usize::try_from(second.kept().size).unwrap();
            assert!(kept <= arrived, "seed {seed}");
            resumed += usize::from(kept > 0);
            second.take(kept as u64, &DATA[kept..]).unwrap();
            raft_core::internal::sim::complete(second).unwrap();
            assert_eq!(parts.take_finished().unwrap(), DATA, "seed {seed}");
        }
        assert!(resumed > 100, "{resumed} of 300 went on");
    }

    #[test]
    fn a_stream_that_was_cut_goes_on_after_all_that_has_arrived() {
        let parts = Parts::default();
        let mut first = incoming(&parts);
        first.take(0, &DATA[..20]).unwrap();
        drop(first);
        assert_eq!(incoming(&parts).kept().size, 20);
    }

    #[test]
    fn who_begins_again_takes_over() {
        let parts = Parts::default();
        let mut first = incoming(&parts);
        first.take(0, &DATA[..20]).unwrap();
        let mut second = incoming(&parts);
        first.take(20, &DATA[20..30]).unwrap_err();
        second.take(20, &DATA[20..]).unwrap();
        raft_core::internal::sim::complete(second).unwrap();
        assert_eq!(parts.take_finished().unwrap(), DATA);
    }
}
