//! Memory stores with one deliberate bug each, which the conformance suites must find. This file
//! lists the bugs. `log.rs`, `stable.rs` and `snapshots.rs` implement them.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use raft_conformance::Backend;
use raft_core::entry::Entry;
use raft_core::id::{ChainLink, LogId};
use raft_core::memory::MemoryStores;
use raft_core::snapshot::{ContentDigest, SnapshotMeta};
use raft_core::store::{LogBounds, SnapshotRead, Stores};

use crate::broken_stores::log::BrokenLog;
use crate::broken_stores::snapshots::BrokenSnapshots;
use crate::broken_stores::stable::BrokenStable;

/// The fault of a store.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Fault {
    // Faults of the log.
    NewLogBeginsSomewhere,
    AltersAPayload,
    BlankBecomesCommand,
    CutsLargeEntries,
    AcceptsAGap,
    AcceptsABrokenChain,
    AcceptsAFallingTerm,
    AppendsWhatStandsBeforeAGap,
    SyncDoesNothing,
    LosesTheLastEntryOnReopening,
    ForgetsTruncationOnReopening,
    TruncatesTheLastEntryFromBeyond,
    TruncatesThePurged,
    ForgetsThePurgeOnReopening,
    EmptyLogForgetsItsEnd,
    PurgeBeyondTheEndDoesNothing,
    PurgeThroughAnotherEntryKeepsTheLog,
    PurgeMovesBack,
    BoundsIgnoreBufferedCalls,
    BoundsHaveIndexesOf32Bits,
    BoundsHaveSignedTerms,
    SharedAppendTakesOneEntry,
    PurgeOvertakesBufferedCalls,
    ReclaimDropsTheLastEntry,
    // Faults of the log's readers.
    GivesNothingOverTheLimit,
    GivesOneEntryTooFew,
    ReadsPastTheRange,
    ReturnsPurgedEntries,
    EndsInSilence,
    RemembersWhatItRead,
    CallsNewEntriesCorrupt,
    OutlinesReplacedEntries,
    ShowsGarbageUntilTheSync,
    CountsIndexesInSixteenBits,
    ForgetsTheCommandVersion,
    LosesPayloadsOfOnePage,
    ReadsAThousandEntries,
    // Faults of the stable records.
    AbsentIsEmpty,
    RecordIsNotDurable,
    RecordKeepsTheTailOfALongerOne,
    RecordsTouchEachOther,
    ForgetsRecordsSetWithTheLog,
    EmptyIsAbsent,
    RecordsAreText,
    BuffersOnlyTheVote,
    // Faults of the snapshots.
    ListsAPhantom,
    ForgetsSnapshotsOnReopening,
    LeavesOutEmptySnapshots,
    ShowsUnfinishedSnapshots,
    ListsTheOldestFirst,
    FinishesOnlyOnce,
    SinksShareABuffer,
    RetainsNone,
    RemovesNewerSnapshots,
    KeptOneByteMore,
    MixesPartsOfSnapshots,
    DiscardedPartComesBack,
    TwoAttemptsMix,
    ReaderStartsElsewhere,
    AbsenceIsCorruption,
    ReaderEndsWithTheRemoval,
    HidesCorruption,
    FinishesLater,
    SortsIndexesAsText,
    RemovesBeforeReplacing,
    RemovalDoesNothing,
    ReadersShareAPosition,
    ListsOnlyOnce,
    SkipsWithoutMoving,
    CountsMebibytes,
}

/// The state that a bug keeps between calls and reopenings. A clone is another handle to it.
#[derive(Clone)]
pub(crate) struct Remembered(Arc<Mutex<Memory>>);

#[derive(Default)]
pub(crate) struct Memory {
    pub(crate) fault: Option<Fault>,
    pub(crate) openings: usize,
    pub(crate) appended: Vec<Entry>,
    /// The entries that the latest truncation has removed.
    pub(crate) removed: Vec<Entry>,
    pub(crate) synced: LogBounds,
    pub(crate) is_dirty: bool,
    pub(crate) moved_back: Option<ChainLink>,
    pub(crate) record: Option<Vec<u8>>,
    pub(crate) buffer: Vec<u8>,
    pub(crate) kept: ContentDigest,
    pub(crate) hidden: BTreeSet<LogId>,
    pub(crate) attempts: usize,
    pub(crate) late: Vec<u8>,
    pub(crate) early_purge: Option<ChainLink>,
    pub(crate) listed: Option<Vec<SnapshotMeta>>,
    pub(crate) shared_reader: Option<Box<dyn SnapshotRead>>,
}

impl Remembered {
    pub(crate) fn new(fault: Option<Fault>) -> Self {
        Self(Arc::new(Mutex::new(Memory {
            fault,
            ..Memory::default()
        })))
    }

    pub(crate) fn get(&self) -> MutexGuard<'_, Memory> {
        self.0.lock()
    }

    /// Whether the store has this fault.
    pub(crate) fn is(&self, fault: Fault) -> bool {
        self.get().fault == Some(fault)
    }
}

/// Memory stores that lose power whenever they are closed.
pub(crate) struct Broken {
    memory: MemoryStores,
    remembered: Remembered,
}

impl Broken {
    pub(crate) fn new(fault: Option<Fault>) -> Self {
        Self {
            memory: MemoryStores::new(),
            remembered: Remembered::new(fault),
        }
    }
}

impl Backend for Broken {
    fn open(&mut self) -> Stores {
        self.memory.crash();
        let mut stores = self.memory.open();
        self.remembered.get().openings += 1;
        spoil(&mut stores, &self.remembered);
        let synced = stores.log.bounds().unwrap();
        self.remembered.get().synced = synced;
        self.remembered.get().record = None;
        Stores {
            log: Box::new(BrokenLog::new(stores.log, self.remembered.clone())),
            stable: Box::new(BrokenStable::new(stores.stable, self.remembered.clone())),
            snapshots: Arc::new(BrokenSnapshots::new(
                stores.snapshots,
                self.remembered.clone(),
            )),
        }
    }

    fn long_log_entries(&self) -> usize {
        70_000
    }

    fn long_log_bytes(&self) -> usize {
        2 << 20
    }
}

/// Changes the data while the store is closed.
fn spoil(stores: &mut Stores, remembered: &Remembered) {
    let bounds = stores.log.bounds().unwrap();
    if remembered.is(Fault::LosesTheLastEntryOnReopening) && !bounds.is_empty() {
        stores.log.truncate_suffix(bounds.last.id.index).unwrap();
        stores.log.sync().unwrap();
    }
    if let Some(through) = remembered.get().early_purge.take() {
        stores.log.purge_prefix(through).unwrap();
        stores.log.sync().unwrap();
    }
    let removed = std::mem::take(&mut remembered.get().removed);
    if let Some(first) = removed.first() {
        stores.log.truncate_suffix(first.index()).unwrap();
        stores.log.append(&removed).unwrap();
        stores.log.sync().unwrap();
    }
}
