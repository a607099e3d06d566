//! A node's data is moved from one store to another, whatever interrupts the move.

use std::io::{Read, Write};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use raft_core::entry::{Entry, Proposal};
use raft_core::id::{ChainLink, LogIndex, NodeId, Term};
use raft_core::membership::Membership;
use raft_core::memory::MemoryStores;
use raft_core::migrate::{MigrateError, MigrationPaths, MigrationReport, migrate};
use raft_core::recover::plan;
use raft_core::snapshot::SnapshotMeta;
use raft_core::store::{LogBounds, MigrationMarker, StableRecord, Stores};
use raft_core::time::ClusterTime;
use raft_core::{HardState, Identity};
use raft_test_support::{Book, assert_matches, assert_says, failing_after, lone, on_log_read};

use crate::fixtures::{commands, header, identity, link};

const PLACES: MigrationPaths<'static> = MigrationPaths {
    from: "the old disk",
    to: "the new disk",
};

fn append(stores: &mut Stores, count: usize) {
    let last = stores.log.bounds().unwrap().last;
    stores.log.append(&commands(last, 3, count)).unwrap();
    stores.log.sync().unwrap();
}

fn take_snapshot(stores: &Stores, last: ChainLink) {
    let mut sink = stores.snapshots.create(&header(last)).unwrap();
    let state = format!("the state at {last}");
    sink.write_all(state.repeat(100).as_bytes()).unwrap();
    sink.finish().unwrap();
}

/// A node with a snapshot at entry 10, entries 6 to 30, and a vote.
fn used() -> MemoryStores {
    let memory = MemoryStores::new();
    let mut stores = memory.open();
    identity(1).save(stores.stable.as_mut()).unwrap();
    let vote = HardState {
        term: Term::new(4),
        vote: Some(NodeId::new(2)),
    };
    vote.save(stores.stable.as_mut()).unwrap();
    let entries = commands(ChainLink::ORIGIN, 3, 30);
    stores.log.append(&entries).unwrap();
    stores.log.sync().unwrap();
    take_snapshot(&stores, entries[9].link());
    stores.log.purge_prefix(entries[4].link()).unwrap();
    stores.log.sync().unwrap();
    memory
}

fn run(from: &MemoryStores, to: &MemoryStores) -> Result<MigrationReport, MigrateError> {
    migrate(&mut from.open(), &mut to.open(), PLACES, &mut |_| {})
}

/// Like [`run`], but the target fails after this many writes. The log is copied in several batches.
fn cut_off(
    from: &MemoryStores,
    to: &MemoryStores,
    writes: usize,
) -> Result<MigrationReport, MigrateError> {
    let endless = Arc::new(AtomicUsize::new(usize::MAX));
    let mut source = fragile(from, &endless);
    let mut target = fragile(to, &Arc::new(AtomicUsize::new(writes)));
    migrate(&mut source, &mut target, PLACES, &mut |_| {})
}

/// Whether a node could start with these stores: they have an identity, and no migration forbids
/// it.
fn is_startable(memory: &MemoryStores) -> bool {
    let stores = memory.open();
    let named = Identity::load(stores.stable.as_ref()).unwrap().is_some();
    named && MigrationMarker::check(stores.stable.as_ref()).is_ok()
}

/// The contents without the identity and the migration marker.
type Contents = (
    LogBounds,
    Vec<Entry>,
    Vec<(SnapshotMeta, Vec<u8>)>,
    Option<HardState>,
);

fn contents(memory: &MemoryStores) -> Contents {
    let stores = memory.open();
    let bounds = stores.log.bounds().unwrap();
    let mut reader = stores.log.reader().unwrap();
    let entries = reader.read(bounds.range(), usize::MAX).unwrap();
    let mut snapshots = Vec::new();
    for meta in stores.snapshots.list().unwrap() {
        let (_, mut data) = stores.snapshots.open(meta.id()).unwrap();
        let mut bytes = Vec::new();
        data.read_to_end(&mut bytes).unwrap();
        snapshots.push((meta, bytes));
    }
    let vote = HardState::load(stores.stable.as_ref()).unwrap();
    (bounds, entries, snapshots, vote)
}

/// Stores that fail after this many writes, and return only a few entries for each read.
fn fragile(memory: &MemoryStores, left: &Arc<AtomicUsize>) -> Stores {
    let stores = failing_after(memory.open(), left);
    on_log_read(stores, |reader, range, bytes_max| {
        let end = range.end.min(range.start.plus(7));
        reader.read(range.start..end, bytes_max)
    })
}

#[test]
fn everything_arrives_and_the_node_starts_there_and_here_no_more() {
    let (from, to) = (used(), MemoryStores::new());
    let before = contents(&from);
    let moved = run(&from, &to).unwrap();
    assert_eq!(moved.identity, identity(1));
    assert!(!moved.was_complete);
    assert_eq!(contents(&to), before);
    let stores = to.open();
    let arrived = Identity::load(stores.stable.as_ref()).unwrap();
    assert_eq!(arrived, Some(identity(1)), "the incarnation is the same");
    assert!(is_startable(&to) && !is_startable(&from));
    let error = MigrationMarker::check(from.open().stable.as_ref()).unwrap_err();
    assert_says(error, "the new disk");
    assert!(
        run(&from, &to).unwrap().was_complete,
        "again changes nothing"
    );
}

#[test]
fn a_move_that_is_cut_off_anywhere_leaves_one_incarnation_and_can_be_continued() {
    for writes in 0.. {
        let (from, to) = (used(), MemoryStores::new());
        let before = contents(&from);
        let left = Arc::new(AtomicUsize::new(writes));
        let outcome = {
            let (mut source, mut target) = (fragile(&from, &left), fragile(&to, &left));
            migrate(&mut source, &mut target, PLACES, &mut |_| {})
        };
        from.crash();
        to.crash();
        let (here, there) = (is_startable(&from), is_startable(&to));
        assert!(!(here && there), "after {writes} writes it exists twice");
        if outcome.is_ok() {
            assert!(there && writes > 12, "{writes} places to fail at");
            return;
        }
        assert_eq!(contents(&from), before, "after {writes} writes");
        run(&from, &to).unwrap_or_else(|error| panic!("after {writes} writes: {error}"));
        assert_eq!(contents(&to), before, "after {writes} writes");
        assert!(is_startable(&to) && !is_startable(&from));
    }
}

#[test]
fn what_the_node_did_between_two_attempts_arrives_too() {
    // The node continues; it replaces its tail; it takes a snapshot and purges everything that was
    // copied.
    let changes: [fn(&mut Stores); 3] = [
        |stores| append(stores, 9),
        |stores| {
            stores.log.truncate_suffix(LogIndex::new(20)).unwrap();
            stores.log.sync().unwrap();
            append(stores, 15);
        },
        |stores| {
            append(stores, 40);
            let last = stores.log.bounds().unwrap().last;
            take_snapshot(stores, last);
            stores.log.purge_prefix(last).unwrap();
            stores.log.sync().unwrap();
        },
    ];

    // The marker is written; half of the log is copied; everything is copied and the source is not
    // retired yet.
    for (change, writes) in changes.into_iter().flat_map(|change| {
        let writes = [1, 9, 12, 13];
        writes.map(|writes| (change, writes))
    }) {
        let (from, to) = (used(), MemoryStores::new());
        assert!(cut_off(&from, &to, writes).is_err() && is_startable(&from));
        change(&mut from.open());
        let before = contents(&from);
        run(&from, &to).unwrap();
        assert_eq!(contents(&to), before);
    }
}

#[test]
fn a_source_that_was_moved_elsewhere_completes_no_older_copy() {
    let (from, old, new) = (used(), MemoryStores::new(), MemoryStores::new());
    cut_off(&from, &old, 9).unwrap_err();
    run(&from, &new).unwrap();
    let again = run(&from, &old);
    assert_matches!(again, Err(MigrateError::Departed { .. }));
    assert!(is_startable(&new) && !is_startable(&old) && !is_startable(&from));
    // The data can be moved on from there, but not back to the old place.
    let back = run(&new, &from);
    assert_matches!(back, Err(MigrateError::Occupied { .. }));
    let third = MemoryStores::new();
    run(&new, &third).unwrap();
    assert!(is_startable(&third) && !is_startable(&new));
}

#[test]
fn what_is_no_empty_target_is_rejected_and_kept() {
    let from = used();
    let other = used();
    identity(2).save(other.open().stable.as_mut()).unwrap();
    let kept = contents(&other);
    let refused = run(&from, &other).unwrap_err().to_string();
    assert_says(&refused, "node 2");
    assert_eq!(contents(&other), kept);
    // An unfinished copy of another node may be the only data that this node has left.
    let half = MemoryStores::new();
    cut_off(&other, &half, 9).unwrap_err();
    let kept = contents(&half);
    let refused = run(&from, &half);
    assert_matches!(refused, Err(MigrateError::Occupied { .. }));
    assert_eq!(contents(&half), kept);
    assert!(is_startable(&from));
    let nobody = run(&MemoryStores::new(), &MemoryStores::new());
    assert_matches!(nobody, Err(MigrateError::NoNode));
}

/// Makes the log return another entry 20 than the stored one, with a valid checksum.
fn with_another_entry(stores: Stores) -> Stores {
    on_log_read(stores, |reader, range, bytes_max| {
        let mut entries = reader.read(range, bytes_max)?;
        let at = LogIndex::new(20);
        if let Some(entry) = entries.iter_mut().find(|entry| entry.index() == at) {
            let before = link(3, 19, entry.previous_checksum());
            let proposal = Proposal::command("another command");
            *entry = Entry::new(before, Term::new(3), ClusterTime::ZERO, proposal);
        }
        Ok(entries)
    })
}

#[test]
fn a_copy_that_differs_does_not_count() {
    let (from, to) = (used(), MemoryStores::new());
    let mut target = with_another_entry(to.open());
    let differs = migrate(&mut from.open(), &mut target, PLACES, &mut |_| {});
    let error = differs.unwrap_err().to_string();
    assert_says(error, "entry 20.3");
    drop(target);
    assert!(is_startable(&from) && !is_startable(&to));
}

#[test]
fn an_entry_that_is_missing_in_a_later_batch_ends_the_move() {
    let (from, to) = (used(), MemoryStores::new());
    let mut source = on_log_read(from.open(), |reader, range, bytes_max| {
        match range.start < LogIndex::new(20) {
            true => reader.read(range.start..range.start.plus(7), bytes_max),
            false => Ok(Vec::new()),
        }
    });

    let error = migrate(&mut source, &mut to.open(), PLACES, &mut |_| {}).unwrap_err();
    assert_says(error, "entry 20");
    drop(source);
    assert!(is_startable(&from) && !is_startable(&to));
}

#[test]
fn progress_rises_to_its_end_in_every_stage() {
    let (from, to) = (used(), MemoryStores::new());
    let mut seen = Vec::new();
    let watch = &mut |progress| seen.push(progress);
    migrate(&mut from.open(), &mut to.open(), PLACES, watch).unwrap();
    for pair in seen.windows(2) {
        if pair[0].stage == pair[1].stage {
            assert!(pair[0].done <= pair[1].done, "{pair:?}");
        } else {
            assert_eq!(pair[0].done, pair[0].total, "{pair:?}");
        }
    }
    let stages = seen.chunk_by(|one, other| one.stage == other.stage).count();
    assert_eq!(stages, 4);
}

/// The reason why no node starts with these stores.
async fn refusal(memory: &MemoryStores) -> String {
    let node = lone(1, memory.open(), Book::new()).start().await;
    node.unwrap_err().to_string()
}

#[tokio::test]
async fn no_node_starts_on_what_was_moved_away_or_is_an_unfinished_copy() {
    for writes in [1, 9, 12] {
        let (from, half) = (used(), MemoryStores::new());
        cut_off(&from, &half, writes).unwrap_err();
        let why = refusal(&half).await;
        assert_says(&why, "unfinished copy of the old disk");
    }
    let (from, to) = (used(), MemoryStores::new());
    run(&from, &to).unwrap();
    let why = refusal(&from).await;
    assert_says(&why, "moved to the new disk");
    // A recovery would first write a vote.
    let alone = Membership::of_voters([(1, "a:1")]).unwrap();
    let why = plan(&from.open(), alone).unwrap_err().to_string();
    assert_says(why, "moved to the new disk");
}
