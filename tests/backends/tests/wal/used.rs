//! Stores that were used, and access to their files.

use std::fs;
use std::path::{Path, PathBuf};

use raft_conformance::{directory, entries_after, sized};
use raft_core::entry::Entry;
use raft_core::id::ChainLink;
use raft_core::store::{StableKey, StoreError, Stores};
use raft_core::units::ByteSize;
use raft_store_wal::{WalConfig, open_with};
use raft_test_support::sampled;
use tempfile::TempDir;

pub(crate) use crate::shared::files::change;
pub(crate) use crate::shared::used::append;

/// The size of segments that a few commits fill.
pub(crate) const SMALL: u64 = 64 << 10;

pub(crate) fn small() -> WalConfig {
    segments_of(ByteSize(SMALL))
}

/// The default settings, with segments of this size.
pub(crate) fn segments_of(segment: ByteSize) -> WalConfig {
    WalConfig {
        segment,
        ..WalConfig::default()
    }
}

pub(crate) fn open_small(directory: &Path) -> Result<Stores, StoreError> {
    open_with(directory, &small())
}

/// Opens with segments that the scripts of the conformance suites do not fill. The long tier has
/// the default size. Those suites copy and replay whole segments hundreds of times.
pub(crate) fn open_large(directory: &Path) -> Result<Stores, StoreError> {
    let segment = sampled(ByteSize(512 << 10), WalConfig::default().segment);
    open_with(directory, &segments_of(segment))
}

/// The distance between the bytes that a test alters. The sample's is a prime, so it meets every
/// alignment.
pub(crate) fn stride() -> usize {
    sampled(7, 1)
}

/// A closed store with some entries, each a commit of its own, and a vote after the first.
pub(crate) struct Used {
    pub(crate) directory: TempDir,
    pub(crate) entries: Vec<Entry>,
    pub(crate) purged: ChainLink,
}

pub(crate) const VOTE: &[u8] = b"term 1, vote 3";

impl Used {
    /// Uses small segments.
    pub(crate) fn new(count: usize) -> Self {
        let directory = directory();
        let mut stores = open_small(directory.path()).expect("open");
        let entries = entries_after(ChainLink::ORIGIN, 1, count);
        for (at, entry) in entries.iter().enumerate() {
            append(&mut stores, std::slice::from_ref(entry));
            if at == 0 {
                stores.stable.set(StableKey::HardState, VOTE).expect("set");
            }
        }
        Self {
            directory,
            entries,
            purged: ChainLink::ORIGIN,
        }
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn open(&self) -> Stores {
        open_small(self.path()).expect("open")
    }

    /// Appends `count` entries of `bytes` bytes each in one commit.
    pub(crate) fn append(&mut self, stores: &mut Stores, term: u64, count: usize, bytes: usize) {
        for _ in 0..count {
            let last = self.entries.last().map_or(self.purged, Entry::link);
            self.entries.push(sized(last, term, bytes));
        }
        append(stores, &self.entries[self.entries.len() - count..]);
    }

    /// Appends small entries until another segment has begun.
    pub(crate) fn begin_segment(&mut self, stores: &mut Stores) {
        let newest = self.newest();
        while self.newest() == newest {
            self.append(stores, 1, 1, 50);
        }
    }

    /// Removes all but the first `kept` entries, without a sync.
    pub(crate) fn truncate(&mut self, stores: &mut Stores, kept: usize) {
        self.entries.truncate(kept);
        let from = self.entries[kept - 1].index().next();
        stores.log.truncate_suffix(from).expect("truncate");
    }

    pub(crate) fn purge(&mut self, stores: &mut Stores, count: usize) {
        self.purged = self.entries[count - 1].link();
        self.entries.drain(..count);
        stores.log.purge_prefix(self.purged).expect("purge");
        stores.log.sync().expect("sync");
    }

    /// Opens the store and reads everything. Panics if the data differ from those that were
    /// written.
    pub(crate) fn verify(&self) -> Result<(), StoreError> {
        assert_holds(&open_small(self.path())?, self.purged, &self.entries)
    }

    pub(crate) fn segments(&self) -> Vec<PathBuf> {
        segments(self.path())
    }

    pub(crate) fn newest(&self) -> PathBuf {
        self.segments().pop().expect("a segment")
    }

    pub(crate) fn watermark(&self) -> PathBuf {
        self.path().join("floor")
    }
}

pub(crate) fn assert_holds(
    stores: &Stores,
    purged: ChainLink,
    entries: &[Entry],
) -> Result<(), StoreError> {
    let bounds = stores.log.bounds()?;
    assert_eq!(bounds.purged, purged);
    assert_eq!(bounds.last, entries.last().map_or(purged, Entry::link));
    if !entries.is_empty() {
        let found = stores.log.reader()?.read(bounds.range(), usize::MAX)?;
        assert_eq!(found, entries);
    }
    let vote = stores.stable.get(StableKey::HardState)?;
    assert_eq!(vote.as_deref(), Some(VOTE));
    Ok(())
}

/// The files of the segments, the oldest first.
pub(crate) fn segments(directory: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(directory.join("raft.wal")).expect("the log");
    let paths = files.map(|file| file.expect("a file").path());
    let mut paths: Vec<_> = paths
        .filter(|path| path.extension().is_some_and(|kind| kind == "segment"))
        .collect();
    paths.sort();
    paths
}

/// The positions of a segment's frames according to the format: at multiples of 8, and the first of
/// each commit at a multiple of 4096.
pub(crate) fn frames(segment: &[u8]) -> Vec<std::ops::Range<usize>> {
    let salt = |at: usize| segment.get(at + 16..at + 24);
    let (mut at, mut frames) = (40, Vec::new());
    while segment[at..].starts_with(b"rwF1") && salt(at) == salt(40) {
        let length = segment[at + 4..].first_chunk().expect("a header");
        let length = usize::try_from(u32::from_le_bytes(*length)).expect("small");
        let end = (at + 40 + length).next_multiple_of(8);
        frames.push(at..end);
        let is_last = segment[at + 24] != 0;
        at = if is_last {
            end.next_multiple_of(4096)
        } else {
            end
        };
    }
    frames
}
