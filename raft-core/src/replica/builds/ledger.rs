//! Records which log entries an earlier build has applied, and which groups need a snapshot before
//! the process stops. The replicas of a process update the ledger, and their service stores it.
//!
//! An entry is *foreign* to a replica if it was in the log when the current build first started
//! (see `replica/builds/mod.rs`).

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::codec;
use crate::entry::build_id::BuildId;
use crate::id::{GroupId, LogIndex};
use crate::store::records;

/// A process's build, the traces of earlier builds in its data directory, and the snapshots that
/// are still due.
#[derive(Debug)]
pub struct BuildLedger {
    build: BuildId,
    contents: Mutex<LedgerContents>,
    records_changed: Notify,
}

#[derive(Debug)]
struct LedgerContents {
    stored: StoredLedger,
    is_saved: bool,
    /// The groups whose state is in memory, and has changed since their last snapshot.
    to_snapshot: BTreeSet<GroupId>,
}

/// The part that outlasts the process. It is encoded after [`FORMAT`], and before a checksum.
#[derive(Debug, Serialize, Deserialize)]
struct StoredLedger {
    build: BuildId,
    /// Whether the data directory has only ever had this build, so that no entry is foreign.
    is_first_build: bool,
    /// Leaves out the records that equal the default.
    records: BTreeMap<GroupId, Record>,
}

/// The stored facts about one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    /// The end of the log when this build first started the replica. `None` before that, and in a first build.
    pub(super) foreign_through: Option<LogIndex>,
    /// Unused, but part of the encoding.
    verified_at: Option<LogIndex>,
    /// Unused, but part of the encoding.
    is_unverified: bool,
}

/// The reason why a stored ledger cannot be used.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UnreadableLedger {
    /// Its checksum or its encoding is wrong.
    #[error("it is corrupt")]
    Corrupt,
    /// A later release has written it.
    #[error("it has format {0}, and this program reads format {FORMAT}")]
    NewerFormat(u8),
}

const FORMAT: u8 = 1;
const NAME: &str = "build ledger";

impl BuildLedger {
    /// The ledger of a data directory that has no data yet.
    pub fn for_new_directory(build: BuildId) -> Self {
        let ledger = Self::after_unknown_build(build);
        ledger.lock().stored.is_first_build = true;
        ledger
    }

    /// The ledger of a data directory that has none, so that all its entries count as foreign.
    pub fn after_unknown_build(build: BuildId) -> Self {
        let stored = StoredLedger {
            build,
            is_first_build: false,
            records: BTreeMap::new(),
        };
        let contents = LedgerContents {
            stored,
            is_saved: false,
            to_snapshot: BTreeSet::new(),
        };

        Self {
            build,
            contents: Mutex::new(contents),
            records_changed: Notify::new(),
        }
    }

    /// Continues an [encoded](Self::encode) ledger under `build`.
    ///
    /// # Errors
    /// [`UnreadableLedger`] if the bytes are corrupt, or of a later release.
    pub fn decode(build: BuildId, sealed: &[u8]) -> Result<Self, UnreadableLedger> {
        let mut stored: StoredLedger = match records::unseal(NAME, NAME, sealed) {
            Ok([FORMAT, encoded @ ..]) => {
                codec::decode_large(NAME, encoded).map_err(|_| UnreadableLedger::Corrupt)?
            }
            Ok([format, ..]) => return Err(UnreadableLedger::NewerFormat(*format)),
            Ok([]) | Err(_) => return Err(UnreadableLedger::Corrupt),
        };

        let is_same_build = stored.build == build;
        if !is_same_build {
            stored.change_build(build);
        }

        let ledger = Self::after_unknown_build(build);
        ledger.lock().stored = stored;
        ledger.lock().is_saved = is_same_build;
        Ok(ledger)
    }

    /// The bytes to store. The ledger counts as saved from now on.
    pub fn encode(&self) -> Vec<u8> {
        let mut contents = self.lock();
        contents.is_saved = true;
        contents.stored.encode()
    }

    /// Whether nothing has changed since the ledger was decoded or last encoded.
    pub fn is_saved(&self) -> bool {
        self.lock().is_saved
    }

    /// Waits until the ledger is not [saved](Self::is_saved). For one caller at a time.
    pub async fn changed(&self) {
        while self.is_saved() {
            self.records_changed.notified().await;
        }
    }

    /// The groups that would replay commands at their next start, because their state is in memory.
    pub fn groups_to_snapshot(&self) -> Vec<GroupId> {
        self.lock().to_snapshot.iter().copied().collect()
    }

    pub(super) fn build(&self) -> BuildId {
        self.build
    }

    /// The record of a replica that starts with a log through `log_end`.
    pub(super) fn open_record(&self, group: GroupId, log_end: LogIndex) -> Record {
        let contents = self.lock();
        let mut record = contents
            .stored
            .records
            .get(&group)
            .copied()
            .unwrap_or_default();
        if !contents.stored.is_first_build {
            record.foreign_through = Some(record.foreign_through.unwrap_or(log_end).min(log_end));
        }
        drop(contents);

        self.set_record(group, record);
        record
    }

    fn set_record(&self, group: GroupId, record: Record) {
        let mut contents = self.lock();
        let former = if record == Record::default() {
            contents.stored.records.remove(&group)
        } else {
            contents.stored.records.insert(group, record)
        };

        if former.unwrap_or_default() != record {
            contents.is_saved = false;
            self.records_changed.notify_one();
        }
    }

    /// The group's replica is deleted.
    pub(crate) fn forget(&self, group: GroupId) {
        self.set_record(group, Record::default());
    }

    pub(super) fn set_needs_snapshot(&self, group: GroupId, is_needed: bool) {
        if is_needed {
            self.lock().to_snapshot.insert(group);
        } else {
            self.lock().to_snapshot.remove(&group);
        }
    }

    fn lock(&self) -> MutexGuard<'_, LedgerContents> {
        self.contents.lock()
    }
}

impl StoredLedger {
    /// Makes all entries foreign.
    fn change_build(&mut self, build: BuildId) {
        self.build = build;
        self.is_first_build = false;
        self.records.clear();
    }

    fn encode(&self) -> Vec<u8> {
        let encoded = codec::encode_within(NAME, &(FORMAT, self), usize::MAX)
            .expect("numbers can be encoded");
        records::seal(NAME, encoded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId::new(7);

    fn restart(ledger: &BuildLedger, build: &[u8]) -> BuildLedger {
        BuildLedger::decode(BuildId::of(build), &ledger.encode()).unwrap()
    }

    fn foreign_through(ledger: &BuildLedger, log_end: u64) -> Option<u64> {
        ledger
            .open_record(GROUP, LogIndex::new(log_end))
            .foreign_through
            .map(LogIndex::get)
    }

    #[test]
    fn only_a_change_of_the_build_makes_entries_foreign_and_needs_a_write() {
        let mut ledger = BuildLedger::for_new_directory(BuildId::of(b"old"));

        for (build, log_end, foreign, is_saved) in [
            (b"old", 10, None, true),
            (b"new", 20, Some(20), false),
            (b"new", 30, Some(20), true),
            (b"old", 40, Some(40), false),
        ] {
            ledger = restart(&ledger, build);
            assert_eq!(foreign_through(&ledger, log_end), foreign);
            assert_eq!(ledger.is_saved(), is_saved);
        }
    }

    #[test]
    fn the_format_is_pinned() {
        let ledger = BuildLedger::after_unknown_build(BuildId::of(b""));
        ledger.open_record(GROUP, LogIndex::new(9));

        let [build, count, group, index] = [0x2d06_8005_38d3_94c2, 1, 7, 9].map(u64::to_le_bytes);
        let content = [
            &[1][..],
            &build,
            &[0],
            &count,
            &group,
            &[1],
            &index,
            &[0, 0],
        ]
        .concat();
        assert_eq!(ledger.encode(), records::seal("build ledger", content));
    }

    #[test]
    fn corruption_is_told_from_a_newer_format() {
        let build = BuildId::of(b"any");
        let error = |bytes: &[u8]| BuildLedger::decode(build, bytes).unwrap_err();
        assert_eq!(
            error(&records::seal(NAME, vec![2])),
            UnreadableLedger::NewerFormat(2)
        );

        let intact = BuildLedger::for_new_directory(build).encode();
        for at in 0..intact.len() {
            let mut flipped = intact.clone();
            flipped[at] ^= 2;
            assert_eq!(error(&flipped), UnreadableLedger::Corrupt);
            assert_eq!(error(&intact[..at]), UnreadableLedger::Corrupt);
        }
    }
}
