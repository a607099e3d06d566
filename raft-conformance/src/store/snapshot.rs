//! Checks a snapshot store's contract. A log is purged behind its snapshot, so a finished snapshot
//! must never be lost or changed, and an unfinished one must never be listed. Further tests cover
//! retention, resumed transfers and concurrent readers. Each public function is one test of
//! `snapshot_conformance!`.

use std::ops::Range;
use std::slice;
use std::sync::Arc;
use std::thread;

use raft_core::id::{ChainLink, LogId, LogIndex, Term};
use raft_core::membership::Membership;
use raft_core::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use raft_core::store::{SnapshotSink, StoreError, Stores};
use raft_core::time::ClusterTime;

use super::Backend;
use super::calls::reopen;
use crate::transport::Verdict;

/// Generates the tests of a [`SnapshotStore`](raft_core::store::SnapshotStore). `$backend` creates
/// a new, empty [`Backend`]. The tests check that:
///
/// - a finished snapshot is read back unchanged, and an unfinished one is never listed;
/// - the list begins with the newest snapshot, which retention always keeps;
/// - an interrupted transfer resumes, and never mixes the bytes of two snapshots;
/// - several readers and writers work at the same time, and a reader outlives its snapshot's
///   removal.
#[macro_export]
macro_rules! snapshot_conformance {
    ($backend:expr) => {
        $crate::conformance_tests! { snapshot, $backend, [
            a_new_store_has_no_snapshots,
            a_finished_snapshot_is_read_back_and_outlives_reopening,
            an_empty_snapshot_is_read_back,
            an_unfinished_snapshot_is_invisible_and_leaves_nothing,
            the_newest_snapshot_comes_first,
            finishing_the_same_snapshot_again_replaces_it,
            two_snapshots_may_be_written_at_once,
            retention_keeps_the_newest_and_never_none,
            retention_leaves_alone_what_is_newer_than_it_was_told_of,
            a_received_snapshot_that_was_cut_off_is_gone_on_with,
            what_was_kept_of_another_snapshot_is_not_gone_on_with,
            a_received_part_that_is_discarded_is_gone,
            a_second_attempt_does_not_mix_with_the_first,
            a_reader_that_starts_later_gives_the_rest,
            a_snapshot_that_is_not_there_is_misuse,
            an_open_reader_reads_on_after_removal,
            an_abandoned_replacement_leaves_the_finished_snapshot,
            a_kept_part_is_removed_by_a_newer_snapshot,
            a_removed_snapshot_stays_removed,
            readers_of_one_snapshot_are_independent,
            threads_share_the_snapshot_store,
            skipping_bytes_keeps_the_position,
            the_reported_sizes_are_plausible,
        ] }
        $crate::conformance_tests! { extremes, $backend, [
            snapshots_with_numbers_of_every_width_are_kept,
        ] }
    };
}

/// The list of snapshots is empty.
pub fn a_new_store_has_no_snapshots(backend: &mut dyn Backend) {
    assert_eq!(list(&backend.open()), []);
}

/// The description and the bytes are read as they were written.
pub fn a_finished_snapshot_is_read_back_and_outlives_reopening(backend: &mut dyn Backend) {
    let stores = backend.open();
    let data: Vec<u8> = (0..=255).cycle().take(300_000).collect();
    let meta = write(&stores, 9, &data);
    assert_eq!(meta.header, header(9));
    assert_eq!(meta.size, data.len() as u64);
    assert_eq!(meta.checksum, crc32c::crc32c(&data));
    let stores = reopen(backend, stores);
    assert_eq!(list(&stores), slice::from_ref(&meta));
    assert_eq!(read(&stores, &meta), data);
}

/// A state machine may have no data.
pub fn an_empty_snapshot_is_read_back(backend: &mut dyn Backend) {
    let stores = backend.open();
    let meta = write(&stores, 1, &[]);
    assert_eq!(list(&stores), slice::from_ref(&meta));
    assert!(read(&stores, &meta).is_empty());
}

/// The snapshot is not listed while it is written, nor after it was given up, nor after reopening.
pub fn an_unfinished_snapshot_is_invisible_and_leaves_nothing(backend: &mut dyn Backend) {
    let stores = backend.open();
    let mut sink = create(&stores, 5);
    sink.write_all(&[1; 100_000]).expect("write");
    assert_eq!(list(&stores), []);
    drop(sink);
    assert_eq!(list(&stores), []);
    assert_eq!(list(&reopen(backend, stores)), []);
}

/// The list is sorted by index, not by the time of writing.
pub fn the_newest_snapshot_comes_first(backend: &mut dyn Backend) {
    let stores = backend.open();
    for index in [20, 100, 3] {
        write(&stores, index, b"x");
    }
    assert_eq!(indexes(&stores), [100, 20, 3]);
}

/// The later snapshot replaces the earlier one.
pub fn finishing_the_same_snapshot_again_replaces_it(backend: &mut dyn Backend) {
    let stores = backend.open();
    write(&stores, 7, b"the first");
    let second = write(&stores, 7, b"the second one");
    assert_eq!(list(&stores), slice::from_ref(&second));
    assert_eq!(read(&stores, &second), b"the second one");

    let shorter = write(&stores, 7, b"third");
    assert_eq!(read(&reopen(backend, stores), &shorter), b"third");
}

/// Both may end with the same entry: this node may take one while it receives the other from the leader.
pub fn two_snapshots_may_be_written_at_once(backend: &mut dyn Backend) {
    let stores = backend.open();
    let mut first = create(&stores, 4);
    let mut second = create(&stores, 4);
    let mut third = create(&stores, 6);
    for (sink, byte) in [(&mut first, 1_u8), (&mut second, 2), (&mut third, 3)] {
        sink.write_all(&[byte; 5000]).expect("write");
    }
    first.finish().expect("finish");
    let third = third.finish().expect("finish");
    let second = second.finish().expect("finish");
    assert_eq!(list(&stores), [third.clone(), second.clone()]);
    assert_eq!(read(&stores, &second), [2; 5000]);
    assert_eq!(read(&stores, &third), [3; 5000]);
}

/// Keeping zero snapshots means keeping one, because a purged log is useless without its snapshot.
pub fn retention_keeps_the_newest_and_never_none(backend: &mut dyn Backend) {
    let stores = backend.open();
    for index in 1..=5 {
        write(&stores, index, b"x");
    }
    for (keep, left) in [(9, &[5, 4, 3, 2, 1][..]), (2, &[5, 4]), (0, &[5])] {
        retain(&stores, keep, u64::MAX);
        assert_eq!(indexes(&stores), left);
    }
    assert_eq!(indexes(&reopen(backend, stores)), [5]);
}

/// Newer snapshots are kept, because the node may be about to restore one of them.
pub fn retention_leaves_alone_what_is_newer_than_it_was_told_of(backend: &mut dyn Backend) {
    let stores = backend.open();
    for index in 1..=5 {
        write(&stores, index, b"x");
    }
    retain(&stores, 1, 3);
    assert_eq!(indexes(&stores), [5, 4, 3]);
    retain(&stores, 2, 4);
    assert_eq!(indexes(&stores), [5, 4, 3]);
    retain(&stores, 1, 4);
    assert_eq!(indexes(&stores), [5, 4]);
}

/// The transfer continues after the stored part, or from the beginning, also when the process has
/// restarted.
pub fn a_received_snapshot_that_was_cut_off_is_gone_on_with(backend: &mut dyn Backend) {
    let data = pattern(5_000_000);
    let meta = announced(8, &data);
    for cut in [0, 1, 1_234_567, 4_999_999, 5_000_000] {
        let mut stores = backend.open();
        let mut sink = stores.snapshots.receive(&meta).expect("receive");
        let from = check_kept(sink.as_ref(), &data);
        sink.write_all(part(&data, from..cut.max(from)))
            .expect("write");
        drop(sink);
        assert_eq!(list(&stores), [], "a part is not a snapshot");
        if cut % 2 == 1 {
            stores = reopen(backend, stores);
            assert_eq!(list(&stores), [], "a part is not a snapshot");
        }
    }
    let stores = backend.open();
    assert_eq!(complete(&stores, &meta, &data), meta);
    assert_eq!(list(&stores), slice::from_ref(&meta));
    assert_eq!(read(&stores, &meta), data);
}

/// The stored part is not used for a snapshot that ends with a different entry or has other bytes.
pub fn what_was_kept_of_another_snapshot_is_not_gone_on_with(backend: &mut dyn Backend) {
    let stores = backend.open();
    let data = pattern(3_000_000);
    let other: Vec<u8> = data.iter().map(|byte| byte ^ 1).collect();
    for (index, data) in [(8, &data), (8, &other), (9, &other), (8, &data)] {
        let meta = announced(index, data);
        let mut sink = stores.snapshots.receive(&meta).expect("receive");
        assert_eq!(sink.kept(), ContentDigest::NOTHING);
        sink.write_all(part(data, 0..2_500_000)).expect("write");
    }
    let meta = announced(8, &data);
    complete(&stores, &meta, &data);
    assert_eq!(read(&stores, &meta), data);
}

/// A node that has found a part to be wrong must not find it again.
pub fn a_received_part_that_is_discarded_is_gone(backend: &mut dyn Backend) {
    let data = pattern(3_000_000);
    let meta = announced(8, &data);
    let stores = backend.open();
    let mut sink = stores.snapshots.receive(&meta).expect("receive");
    sink.write_all(part(&data, 0..2_000_000)).expect("write");
    sink.discard();
    let sink = stores.snapshots.receive(&meta).expect("receive");
    assert_eq!(sink.kept(), ContentDigest::NOTHING);
    sink.discard();
    let stores = reopen(backend, stores);
    let sink = stores.snapshots.receive(&meta).expect("receive");
    assert_eq!(sink.kept(), ContentDigest::NOTHING);
}

/// The node may notice a dead connection only after the next one has begun.
pub fn a_second_attempt_does_not_mix_with_the_first(backend: &mut dyn Backend) {
    let stores = backend.open();
    let data = pattern(3_000_000);
    let meta = announced(8, &data);
    let mut first = stores.snapshots.receive(&meta).expect("receive");
    first.write_all(part(&data, 0..2_000_000)).expect("write");
    let mut second = stores.snapshots.receive(&meta).expect("receive");
    let from = check_kept(second.as_ref(), &data);
    // This write either fails or goes elsewhere.
    let _ = first.write_all(&[0; 100_000]);
    second.write_all(rest(&data, from)).expect("write");
    drop(first);
    second.finish().expect("finish");
    assert_eq!(read(&stores, &meta), data);
}

/// A receiver that has the first part gets only the rest, and the checksum still covers both parts.
pub fn a_reader_that_starts_later_gives_the_rest(backend: &mut dyn Backend) {
    let stores = backend.open();
    let data = pattern(700_000);
    let meta = write(&stores, 3, &data);
    for from in [0, 1, 300_000, 700_000] {
        let mut kept = ContentDigest::NOTHING;
        kept.add(part(&data, 0..from));
        let (_, mut reader) = stores.snapshots.open(meta.id()).expect("open");
        let mut found = Vec::new();
        let has_moved = reader.start_after(kept).expect("start");
        reader.read_to_end(&mut found).expect("read");
        let position = if has_moved { from } else { 0 };
        assert!(
            found == rest(&data, position),
            "the bytes after {position} differ"
        );
    }
}

/// Reading a snapshot that is not listed is misuse, not corruption.
pub fn a_snapshot_that_is_not_there_is_misuse(backend: &mut dyn Backend) {
    let stores = backend.open();
    write(&stores, 3, b"x");
    let of_other_term = LogId::new(Term::new(1), LogIndex::new(3));
    for id in [header(2).last.id, header(4).last.id, of_other_term] {
        let rejected = stores.snapshots.open(id).err();
        assert!(
            matches!(rejected, Some(StoreError::Misuse { .. })),
            "snapshot {id}: {rejected:?}"
        );
    }
}

/// A reader that was opened for a transfer can read the snapshot to its end.
pub fn an_open_reader_reads_on_after_removal(backend: &mut dyn Backend) {
    let stores = backend.open();
    let old = write(&stores, 1, &[9; 700_000]);
    let (_, mut reader) = stores.snapshots.open(old.id()).expect("open");
    write(&stores, 2, b"newer");
    retain(&stores, 1, u64::MAX);
    assert_eq!(indexes(&stores), [2]);
    let mut data = Vec::new();
    reader.read_to_end(&mut data).expect("read");
    assert_eq!(data, [9; 700_000]);
}

/// A snapshot is replaced when its successor is finished, not when that is begun.
pub fn an_abandoned_replacement_leaves_the_finished_snapshot(backend: &mut dyn Backend) {
    let stores = backend.open();
    let finished = write(&stores, 7, b"finished");

    let mut sink = create(&stores, 7);
    sink.write_all(&[1; 300_000]).expect("write");
    sink.flush().expect("flush");
    assert_eq!(read(&stores, &finished), b"finished");

    sink.discard();
    drop(create(&stores, 7));
    assert_eq!(read(&reopen(backend, stores), &finished), b"finished");
}

/// Otherwise the part takes space until the next transfer.
pub fn a_kept_part_is_removed_by_a_newer_snapshot(backend: &mut dyn Backend) {
    let data = pattern(3_000_000);
    let meta = announced(8, &data);
    let stores = backend.open();
    let mut sink = stores.snapshots.receive(&meta).expect("receive");
    sink.write_all(part(&data, 0..2_500_000)).expect("write");
    drop(sink);

    write(&stores, 9, &data);
    let sink = stores.snapshots.receive(&meta).expect("receive");
    assert_eq!(sink.kept(), ContentDigest::NOTHING);
}

/// The newest snapshot can be removed, and the others stay.
pub fn a_removed_snapshot_stays_removed(backend: &mut dyn Backend) -> Verdict {
    let stores = backend.open();
    let older = write(&stores, 1, b"older");
    let newest = write(&stores, 2, b"newest");
    match stores.snapshots.remove_snapshot(&newest) {
        Err(StoreError::Misuse { .. }) => {
            return Verdict::Skipped("SnapshotStore::remove_snapshot");
        }
        removed => removed.expect("remove"),
    }

    assert_eq!(indexes(&stores), [1]);
    assert_eq!(list(&reopen(backend, stores)), [older]);
    Verdict::Held
}

/// A leader sends one snapshot to several followers, in pieces of any size.
pub fn readers_of_one_snapshot_are_independent(backend: &mut dyn Backend) {
    let data = pattern(600_000);
    let stores = backend.open();
    let meta = write(&stores, 1, &data);

    let mut readers = [(); 2].map(|()| stores.snapshots.open(meta.id()).expect("open").1);
    for range in [0..1, 1..4_098, 4_098..300_000, 300_000..600_000] {
        for reader in &mut readers {
            let mut found = vec![0; range.len()];
            reader.read_exact(&mut found).expect("read");
            assert!(
                found == part(&data, range.clone()),
                "the bytes {range:?} differ"
            );
        }
    }
}

/// Threads write, list and read at the same time. Retention leaves a snapshot alone that is still being written.
pub fn threads_share_the_snapshot_store(backend: &mut dyn Backend) {
    let stores = backend.open();
    let mut unfinished = create(&stores, 99);
    unfinished.write_all(&[9; 300_000]).expect("write");

    let snapshots = &stores.snapshots;
    let write_and_find = |index| {
        let sink = snapshots.create(&header(index)).expect("create");
        let meta = sink.finish().expect("finish");
        assert!(
            snapshots.list().expect("list").contains(&meta),
            "{meta} is not listed"
        );
        assert_eq!(snapshots.open(meta.id()).expect("open").0, meta);
    };
    thread::scope(|scope| {
        for first in [10, 20, 30] {
            scope.spawn(move || (first..first + 5).for_each(write_and_find));
        }
    });
    assert_eq!(list(&stores).len(), 15);

    retain(&stores, 1, 50);
    let meta = unfinished.finish().expect("finish");
    assert!(read(&stores, &meta) == [9; 300_000], "the bytes differ");
}

/// A sink or a reader that skips bytes says so, and continues right after them.
pub fn skipping_bytes_keeps_the_position(backend: &mut dyn Backend) {
    let data = pattern(100_000);
    let meta = announced(8, &data);
    let stores = backend.open();

    let mut sink = stores.snapshots.receive(&meta).expect("receive");
    let held = sink.skip_held().expect("skip");
    assert_eq!(
        held.unwrap_or(ContentDigest::NOTHING),
        ContentDigest::NOTHING,
        "a new store holds no bytes"
    );
    sink.write_all(&data).expect("write");
    sink.finish().expect("finish");

    let (_, mut reader) = stores.snapshots.open(meta.id()).expect("open");
    let has_moved = reader.skip_to(70_000).expect("skip");
    let position = if has_moved { 70_000 } else { 0 };
    let mut found = Vec::new();
    reader.read_to_end(&mut found).expect("read");
    assert!(
        found == rest(&data, position),
        "the bytes after {position} differ"
    );
}

/// A size is unknown, or in bytes. A store that reports no room makes its group reject commands.
pub fn the_reported_sizes_are_plausible(backend: &mut dyn Backend) {
    let stores = backend.open();
    let free = stores.snapshots.free_bytes().expect("the free space");
    let size = write(&stores, 1, &pattern(1 << 20)).size;
    let stored = stores.snapshots.stored_bytes().expect("the stored size");

    // The store may compress.
    let is_plausible = |bytes| bytes >= size / 100;
    assert!(
        free.is_none_or(is_plausible),
        "{size} bytes fit into {free:?}"
    );
    assert!(
        stored.is_none_or(is_plausible),
        "{size} bytes are stored in {stored:?}"
    );
}

pub(super) fn header(index: u64) -> SnapshotHeader {
    let membership = Membership::of_voters([(1, "a:7000"), (2, "b:7000"), (3, "c:7000")]);
    SnapshotHeader {
        command_version: 0,
        last: ChainLink {
            id: LogId::new(Term::new(2), LogIndex::new(index)),
            checksum: 0xfeed,
        },
        time: ClusterTime::from_micros(index * 1000),
        membership: Arc::new(membership.expect("three voters")),
        membership_at: LogId::new(Term::new(1), LogIndex::new(1)),
    }
}

pub(super) fn pattern(bytes: usize) -> Vec<u8> {
    let numbers = (0_u64..).flat_map(|number| (number * number).to_le_bytes());
    numbers.take(bytes).collect()
}

pub(super) fn part(data: &[u8], range: Range<usize>) -> &[u8] {
    data.get(range).expect("a part")
}

pub(super) fn rest(data: &[u8], from: usize) -> &[u8] {
    data.get(from..).expect("a rest")
}

pub(super) fn announced(index: u64, data: &[u8]) -> SnapshotMeta {
    SnapshotMeta {
        header: header(index),
        size: data.len() as u64,
        checksum: crc32c::crc32c(data),
    }
}

/// Checks that the stored part is the beginning of `data`, and returns its length.
pub(super) fn check_kept(sink: &dyn SnapshotSink, data: &[u8]) -> usize {
    let mut expected = ContentDigest::NOTHING;
    let end = usize::try_from(sink.kept().size).expect("a length");
    expected.add(part(data, 0..end));
    assert_eq!(sink.kept(), expected);
    end
}

/// Receives what the store lacks of the snapshot, and finishes it.
pub(super) fn complete(stores: &Stores, meta: &SnapshotMeta, data: &[u8]) -> SnapshotMeta {
    let mut sink = stores.snapshots.receive(meta).expect("receive");
    let from = check_kept(sink.as_ref(), data);
    sink.write_all(rest(data, from)).expect("write");
    sink.finish().expect("finish")
}

pub(super) fn retain(stores: &Stores, keep: usize, through: u64) {
    let through = LogIndex::new(through);
    stores.snapshots.retain(keep, through).expect("retain");
}

pub(super) fn create(stores: &Stores, index: u64) -> Box<dyn SnapshotSink> {
    stores.snapshots.create(&header(index)).expect("create")
}

pub(super) fn write(stores: &Stores, index: u64, data: &[u8]) -> SnapshotMeta {
    let mut sink = create(stores, index);
    sink.write_all(data).expect("write");
    sink.finish().expect("finish")
}

pub(super) fn read(stores: &Stores, meta: &SnapshotMeta) -> Vec<u8> {
    let (opened, mut reader) = stores.snapshots.open(meta.id()).expect("open");
    assert_eq!(opened, *meta);
    let mut data = Vec::new();
    reader.read_to_end(&mut data).expect("read");
    data
}

pub(super) fn list(stores: &Stores) -> Vec<SnapshotMeta> {
    stores.snapshots.list().expect("list")
}

fn indexes(stores: &Stores) -> Vec<u64> {
    let listed = list(stores);
    listed.iter().map(|meta| meta.id().index.get()).collect()
}
