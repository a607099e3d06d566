//! A closed store with known contents, and assertions about it.

use std::path::{Path, PathBuf};

use raft_conformance::{directory, entries_after};
use raft_core::entry::Entry;
use raft_core::id::{ChainLink, ClusterId, GroupId, Incarnation, NodeId, RecoveryEpoch, Term};
use raft_core::store::{StableRecord, StoreError, Stores};
use raft_core::{HardState, Identity};
use tempfile::TempDir;

use super::files::{change, contents};
use crate::store::{MAIN, open};

/// A closed store with [`identity`], [`vote`] and these entries.
pub(crate) struct Filled {
    pub(crate) directory: TempDir,
    pub(crate) purged: ChainLink,
    pub(crate) entries: Vec<Entry>,
}

pub(crate) fn identity() -> Identity {
    Identity {
        cluster: ClusterId::from_name("tests"),
        group: GroupId::default(),
        node: NodeId::new(3),
        incarnation: Incarnation::new(77),
        epoch: RecoveryEpoch::new(2),
    }
}

pub(crate) fn vote() -> HardState {
    HardState {
        term: Term::new(1),
        vote: Some(NodeId::new(2)),
    }
}

impl Filled {
    /// Each of the `count` entries is a commit of its own, and so is each of the two records.
    pub(crate) fn new(count: usize) -> Self {
        let directory = directory();
        let mut stores = open(directory.path()).expect("open");
        identity().save(&mut *stores.stable).expect("save");
        vote().save(&mut *stores.stable).expect("save");
        let entries = entries_after(ChainLink::ORIGIN, 1, count);
        entries
            .chunks(1)
            .for_each(|entry| append(&mut stores, entry));
        let purged = ChainLink::ORIGIN;
        Self {
            directory,
            purged,
            entries,
        }
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn main(&self) -> PathBuf {
        self.path().join(MAIN)
    }

    pub(crate) fn watermark(&self) -> PathBuf {
        self.path().join("floor")
    }

    pub(crate) fn open(&self) -> Stores {
        open(self.path()).expect("open")
    }

    /// Opens the store and reads everything. Panics if the data differ from those that were
    /// written.
    pub(crate) fn verify(&self) -> Result<(), StoreError> {
        self.verify_open(&open(self.path())?)
    }

    pub(crate) fn verify_open(&self, stores: &Stores) -> Result<(), StoreError> {
        let bounds = stores.log.bounds()?;
        assert_eq!(bounds.purged, self.purged);
        assert_eq!(Some(bounds.last), self.entries.last().map(Entry::link));
        let found = stores.log.reader()?.read(bounds.range(), usize::MAX)?;
        assert_eq!(found, self.entries);
        assert_eq!(HardState::load(&*stores.stable)?, Some(vote()));
        assert_eq!(Identity::load(&*stores.stable)?, Some(identity()));
        Ok(())
    }
}

pub(crate) fn append(stores: &mut Stores, entries: &[Entry]) {
    stores.log.append(entries).expect("append");
    stores.log.sync().expect("sync");
}

/// Flips a bit in every stored copy of entry 8 of term 1.
pub(crate) fn corrupt_an_entry(directory: &Path) {
    let (payload, mut copies) = (b"entry 8 of term 1", 0);
    for name in contents(&directory.join(MAIN)).keys() {
        change(&directory.join(name), |bytes| {
            while let Some(at) = bytes.windows(payload.len()).position(|it| it == payload) {
                bytes[at + 6] ^= 0x10;
                copies += 1;
            }
        });
    }
    assert!(copies > 0, "the entry is in no file");
}

/// Asserts that `error` reports corruption, with `words` in the form `PLACE: RECORD: DETAIL`.
#[track_caller]
#[expect(clippy::panic, reason = "a test that fails panics")]
pub(crate) fn assert_reports(error: &StoreError, words: &str) {
    let StoreError::Damaged {
        place,
        what,
        detail,
    } = error
    else {
        panic!("not corruption: {error}");
    };
    assert!(
        format!("{place}: {what}: {detail}").contains(words),
        "{error}"
    );
}

/// Asserts that the store does not open because it is corrupt, and returns the errors of two
/// attempts.
#[track_caller]
pub(crate) fn assert_corrupt(directory: &Path, words: &str) -> [String; 2] {
    let first = open(directory).expect_err("it is corrupt");
    assert_reports(&first, words);
    let second = open(directory).expect_err("it is still corrupt");
    assert!(second.is_damage(), "{second}");
    [first.to_string(), second.to_string()]
}

/// Asserts that an error about a flipped byte reports corruption or an unknown format, and names
/// `place`.
#[track_caller]
pub(crate) fn assert_names(error: &StoreError, place: &str, at: usize) {
    let text = error.to_string();
    let is_honest = error.is_damage() || matches!(error, StoreError::Format { .. });
    let is_named = text.contains(place) && !text.contains("panicked");
    assert!(is_honest && is_named, "{place}, byte {at}: {text}");
}

#[track_caller]
pub(crate) fn assert_in_use<T>(opened: Result<T, StoreError>) {
    let opened = opened.map(drop);
    assert!(
        matches!(opened, Err(StoreError::InUse { .. })),
        "{opened:?}"
    );
}
