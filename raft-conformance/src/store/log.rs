//! Checks a log store's basic contract: appending, truncating and purging give exactly the expected
//! entries, also after reopening, and an invalid append is rejected. Each public function is one
//! test of `log_conformance!`, and gets a new, empty backend.

#![expect(clippy::indexing_slicing, reason = "a property that fails panics")]

use raft_core::entry::{Entries, Entry, Payload, Proposal};
use raft_core::id::{ChainLink, LogIndex, Term};
use raft_core::store::{LogBounds, StableKey, StoreError};
use raft_core::time::ClusterTime;

use super::calls::{
    append, assert_log, assert_rejected, bounds, commit, filled, full_disk, last_link, link, purge,
    reopen, sync, truncate,
};
use super::history::{Call, History, Step, StoreContents, run, vote};
use super::{Backend, command, entries_after, sized};

/// Generates the tests of a [`LogStore`](raft_core::store::LogStore). `$backend` creates a new,
/// empty [`Backend`]. The tests check that:
///
/// - entries of every size and kind are read back unchanged, also after reopening;
/// - a gap, a broken checksum chain and a falling term are rejected;
/// - truncations and purges remove exactly the right entries;
/// - one sync covers all earlier calls, and without a sync a prefix of the calls survives;
/// - readers keep to their byte limit, and see whole entries while a different thread writes;
/// - a long log, and a random sequence of calls, give the expected contents.
#[macro_export]
macro_rules! log_conformance {
    ($backend:expr) => {
        $crate::conformance_tests! { log, $backend, [
            a_new_log_is_empty,
            appended_entries_are_read_back,
            entries_without_payload_are_read_back,
            an_entry_of_sixteen_mebibytes_is_read_back,
            a_gap_is_refused,
            a_broken_chain_is_refused,
            a_falling_term_is_refused,
            one_sync_covers_every_earlier_call,
            synced_entries_outlive_reopening,
            a_truncated_suffix_is_replaced_by_another_term,
            a_shorter_suffix_leaves_nothing_of_a_longer_one,
            truncating_beyond_the_end_removes_nothing,
            truncating_the_purged_part_is_refused,
            purging_in_the_middle_keeps_the_rest,
            purging_at_the_end_leaves_an_empty_log_that_goes_on,
            purging_beyond_the_end_drops_the_log,
            purging_beyond_entries_that_were_never_synced_drops_them,
            purging_through_another_entry_drops_the_log,
            purging_again_changes_nothing,
            calls_between_two_syncs_may_cross,
            shared_entries_are_appended_like_others,
            unsynced_calls_leave_a_prefix,
            reclaiming_changes_no_data,
        ] }
        $crate::conformance_tests! { reading, $backend, [
            a_read_gives_at_least_one_entry_within_its_bytes,
            a_read_of_purged_entries_says_so,
            a_read_beyond_the_end_is_misuse,
            a_reader_goes_on_during_truncation_and_purge,
            a_reader_reads_on_while_the_log_grows,
            an_outline_has_no_replaced_entry,
            readers_see_whole_entries_while_another_thread_writes,
            a_long_log_is_kept_and_found,
            a_read_has_no_limit_but_its_bytes,
        ] }
        $crate::conformance_tests! { model, $backend, [
            random_calls_agree_with_a_simple_model,
        ] }
        $crate::conformance_tests! { extremes, $backend, [
            indexes_of_every_width_are_kept,
            terms_and_checksums_of_every_width_are_kept,
            every_field_of_an_entry_is_kept,
            entries_of_every_size_are_kept,
        ] }
    };
}

/// The log has no entry, and no entry is purged.
pub fn a_new_log_is_empty(backend: &mut dyn Backend) {
    let stores = backend.open();
    assert_eq!(bounds(&stores), LogBounds::default());
    assert!(bounds(&stores).is_empty());
}

/// Entries are read as they were appended, byte for byte.
pub fn appended_entries_are_read_back(backend: &mut dyn Backend) {
    let mut stores = backend.open();
    let entries = entries_after(ChainLink::ORIGIN, 1, 100);
    append(&mut stores, &entries[..1]);
    commit(&mut stores, &entries[1..]);
    assert_log(&stores, ChainLink::ORIGIN, &entries);
}

/// Blank entries and empty commands keep their kind.
pub fn entries_without_payload_are_read_back(backend: &mut dyn Backend) {
    let mut stores = backend.open();
    let (term, time) = (Term::new(1), ClusterTime::ZERO);
    let blank = Entry::new(ChainLink::ORIGIN, term, time, Proposal::new(Payload::Blank));
    let empty = Entry::new(blank.link(), term, time, Proposal::command(Vec::new()));
    let entries = [blank, empty];
    append(&mut stores, &entries);
    commit(&mut stores, &[]);
    assert_log(&stores, ChainLink::ORIGIN, &entries);
}

/// A large entry is stored like any other.
pub fn an_entry_of_sixteen_mebibytes_is_read_back(backend: &mut dyn Backend) {
    let mut stores = backend.open();
    let mut entries = entries_after(ChainLink::ORIGIN, 1, 2);
    entries.push(sized(last_link(&entries), 1, 16 << 20));
    entries.push(command(last_link(&entries), 1));
    commit(&mut stores, &entries);
    assert_log(&reopen(backend, stores), ChainLink::ORIGIN, &entries);
}

/// An entry that skips an index is misuse. Nothing of the call is appended.
pub fn a_gap_is_refused(backend: &mut dyn Backend) {
    let entries = entries_after(ChainLink::ORIGIN, 1, 5);
    for rejected in [&entries[3..], &entries[1..2], &entries[..1]] {
        assert_rejected(backend, &entries[..2], rejected);
    }
    let with_gap = [entries[2].clone(), entries[4].clone()];
    assert_rejected(backend, &entries[..2], &with_gap);
}

/// An entry that names another predecessor is misuse.
pub fn a_broken_chain_is_refused(backend: &mut dyn Backend) {
    let entries = entries_after(ChainLink::ORIGIN, 1, 3);
    let mut stranger = entries[1].link();
    stranger.checksum ^= 1;
    assert_rejected(backend, &entries[..2], &[command(stranger, 1)]);
}

/// An entry with a lower term than its predecessor is misuse.
pub fn a_falling_term_is_refused(backend: &mut dyn Backend) {
    let entries = entries_after(ChainLink::ORIGIN, 2, 2);
    assert_rejected(backend, &entries, &[command(last_link(&entries), 1)]);
}

/// One sync makes several appends, a truncation and a purge durable.
pub fn one_sync_covers_every_earlier_call(backend: &mut dyn Backend) {
    let mut stores = backend.open();
    let first = entries_after(ChainLink::ORIGIN, 1, 6);
    for entry in &first {
        append(&mut stores, std::slice::from_ref(entry));
    }
    truncate(&mut stores, 5);
    let second = entries_after(first[3].link(), 2, 3);
    append(&mut stores, &second);
    purge(&mut stores, first[1].link());
    sync(&mut stores);
    sync(&mut stores);
    drop(stores);
    let expected = [&first[2..4], &second].concat();
    assert_log(&backend.open(), first[1].link(), &expected);
}

/// The synced entries are there after each of several openings.
pub fn synced_entries_outlive_reopening(backend: &mut dyn Backend) {
    let entries = entries_after(ChainLink::ORIGIN, 1, 30);
    for (from, to) in [(0, 10), (10, 11), (11, 30)] {
        let mut stores = backend.open();
        assert_log(&stores, ChainLink::ORIGIN, &entries[..from]);
        commit(&mut stores, &entries[from..to]);
    }
    assert_log(&backend.open(), ChainLink::ORIGIN, &entries);
}

/// Entries of a new leader replace the old suffix, which never returns.
pub fn a_truncated_suffix_is_replaced_by_another_term(backend: &mut dyn Backend) {
    let mut stores = backend.open();
    let old = entries_after(ChainLink::ORIGIN, 1, 20);
    commit(&mut stores, &old);
    truncate(&mut stores, 8);
    assert_eq!(bounds(&stores).last, old[6].link());
    let new = entries_after(old[6].link(), 2, 5);
    commit(&mut stores, &new);
    let expected = [&old[..7], &new].concat();
    assert_log(&stores, ChainLink::ORIGIN, &expected);
    let mut stores = reopen(backend, stores);
    assert_log(&stores, ChainLink::ORIGIN, &expected);
    truncate(&mut stores, 1);
    sync(&mut stores);
    assert_log(&reopen(backend, stores), ChainLink::ORIGIN, &[]);
}

/// The entries beyond the new end are gone, although nothing was written over them.
pub fn a_shorter_suffix_leaves_nothing_of_a_longer_one(backend: &mut dyn Backend) {
    let (mut stores, old) = filled(backend, 40);
    let mut kept = old[..10].to_vec();
    truncate(&mut stores, 11);
    for term in 2..5 {
        sync(&mut stores);
        stores = reopen(backend, stores);
        assert_log(&stores, ChainLink::ORIGIN, &kept);
        let new = command(last_link(&kept), term);
        append(&mut stores, std::slice::from_ref(&new));
        kept.push(new);
    }
    sync(&mut stores);
    let mut stores = reopen(backend, stores);
    assert_log(&stores, ChainLink::ORIGIN, &kept);
    let more = entries_after(last_link(&kept), 5, 40);
    commit(&mut stores, &more);
    drop(stores);
    let expected = [kept, more].concat();
    assert_log(&backend.open(), ChainLink::ORIGIN, &expected);
}

/// A truncation after the last entry has no effect.
pub fn truncating_beyond_the_end_removes_nothing(backend: &mut dyn Backend) {
    let (mut stores, entries) = filled(backend, 4);
    truncate(&mut stores, 5);
    truncate(&mut stores, 900);
    sync(&mut stores);
    assert_log(&stores, ChainLink::ORIGIN, &entries);
}

/// Purged entries cannot be truncated, but the entry after them can.
pub fn truncating_the_purged_part_is_refused(backend: &mut dyn Backend) {
    let (mut stores, entries) = filled(backend, 6);
    purge(&mut stores, entries[2].link());
    let rejected = stores.log.truncate_suffix(LogIndex::new(3));
    assert!(
        matches!(rejected, Err(StoreError::Purged { requested, purged })
            if (requested, purged) == (LogIndex::new(3), LogIndex::new(3))),
        "{rejected:?}"
    );
    let mut stores = reopen(backend, stores);
    purge(&mut stores, entries[2].link());
    truncate(&mut stores, 4);
    sync(&mut stores);
    assert_log(&stores, entries[2].link(), &[]);
}

/// The entries after the purged ones stay, also after reopening.
pub fn purging_in_the_middle_keeps_the_rest(backend: &mut dyn Backend) {
    let (mut stores, entries) = filled(backend, 10);
    purge(&mut stores, entries[3].link());
    assert_eq!(bounds(&stores).purged, entries[3].link());
    sync(&mut stores);
    assert_log(&stores, entries[3].link(), &entries[4..]);
    assert_log(&reopen(backend, stores), entries[3].link(), &entries[4..]);
}

/// The empty log still knows the last purged entry, and accepts only its successor.
pub fn purging_at_the_end_leaves_an_empty_log_that_goes_on(backend: &mut dyn Backend) {
    let (mut stores, entries) = filled(backend, 4);
    purge(&mut stores, entries[3].link());
    sync(&mut stores);
    assert_log(&stores, entries[3].link(), &[]);
    let mut stores = reopen(backend, stores);
    assert_log(&stores, entries[3].link(), &[]);
    let more = entries_after(entries[3].link(), 2, 2);
    commit(&mut stores, &more);
    assert_log(&stores, entries[3].link(), &more);
}

/// A snapshot from the leader may end after the last entry of the log. Then the whole log is removed.
pub fn purging_beyond_the_end_drops_the_log(backend: &mut dyn Backend) {
    let (mut stores, _) = filled(backend, 4);
    let ahead = link(100, 7);
    purge(&mut stores, ahead);
    assert_eq!(bounds(&stores).last, ahead);
    sync(&mut stores);
    let mut stores = reopen(backend, stores);
    assert_log(&stores, ahead, &[]);
    let more = entries_after(ahead, 7, 3);
    commit(&mut stores, &more);
    assert_log(&reopen(backend, stores), ahead, &more);
}

/// The snapshot arrived before the entries were synced.
pub fn purging_beyond_entries_that_were_never_synced_drops_them(backend: &mut dyn Backend) {
    let (mut stores, entries) = filled(backend, 4);
    append(&mut stores, &entries_after(entries[3].link(), 1, 5));
    let ahead = link(12, 3);
    purge(&mut stores, ahead);
    let more = entries_after(ahead, 3, 1);
    commit(&mut stores, &more);
    assert_log(&stores, ahead, &more);
    let mut stores = reopen(backend, stores);
    assert_log(&stores, ahead, &more);
    purge(&mut stores, link(40, 4));
    sync(&mut stores);
    assert_log(&reopen(backend, stores), link(40, 4), &[]);
}

/// The purge names an entry that has another term or checksum in this log. So nothing in the log can be
/// trusted, and all of it is removed.
pub fn purging_through_another_entry_drops_the_log(backend: &mut dyn Backend) {
    let (mut stores, entries) = filled(backend, 6);
    let mut other = entries[2].link();
    other.id.term = Term::new(9);
    purge(&mut stores, other);
    sync(&mut stores);
    assert_log(&stores, other, &[]);
    let more = entries_after(other, 9, 6);
    commit(&mut stores, &more);
    let mut other = more[1].link();
    other.checksum ^= 1;
    purge(&mut stores, other);
    sync(&mut stores);
    assert_log(&reopen(backend, stores), other, &[]);
}

/// A purge through an entry that is already purged has no effect.
pub fn purging_again_changes_nothing(backend: &mut dyn Backend) {
    let (mut stores, entries) = filled(backend, 6);
    for at in [3, 3, 1] {
        purge(&mut stores, entries[at].link());
    }
    purge(&mut stores, link(2, 8));
    sync(&mut stores);
    assert_log(&stores, entries[3].link(), &entries[4..]);
}

/// Appends, truncates and purges entries that are not synced yet.
pub fn calls_between_two_syncs_may_cross(backend: &mut dyn Backend) {
    let (mut stores, old) = filled(backend, 6);
    truncate(&mut stores, 5);
    let new = entries_after(old[3].link(), 2, 6);
    append(&mut stores, &new);
    truncate(&mut stores, 8);
    purge(&mut stores, new[1].link());
    assert_eq!(bounds(&stores).purged, new[1].link());
    assert_eq!(bounds(&stores).last, new[2].link());
    let newer = entries_after(new[2].link(), 3, 2);
    commit(&mut stores, &newer);
    let expected = [&new[2..3], &newer].concat();
    assert_log(&stores, new[1].link(), &expected);
    assert_log(&reopen(backend, stores), new[1].link(), &expected);
}

/// The node appends only by `append_shared`, and often passes a part of a batch.
pub fn shared_entries_are_appended_like_others(backend: &mut dyn Backend) {
    let entries = entries_after(ChainLink::ORIGIN, 1, 9);
    let batch: Entries = entries.iter().cloned().collect();

    let mut stores = backend.open();
    for (from, to) in [(0, 1), (1, 4), (4, 9)] {
        let mut part = batch.clone();
        part.truncate(to);
        part.advance(from);
        stores.log.append_shared(&part).expect("append");
        assert_eq!(bounds(&stores).last, entries[to - 1].link());
    }
    truncate(&mut stores, 8);
    purge(&mut stores, entries[1].link());
    sync(&mut stores);

    assert_log(&stores, entries[1].link(), &entries[2..7]);
    assert_log(&reopen(backend, stores), entries[1].link(), &entries[2..7]);
}

/// The store is dropped after a vote, a truncation, an append and a purge, or after the first of them, without a sync.
pub fn unsynced_calls_leave_a_prefix(backend: &mut dyn Backend) {
    let mut state = StoreContents::default();
    for count in 1..=4_u8 {
        let term = 2 * u64::from(count);
        let mut stores = backend.open();
        let mut history = History::of(state);
        run(
            &mut stores,
            &mut history,
            &[Step::Append { term, count: 6 }],
        );

        let old = history.now().log.entries;
        let calls = [
            Call::SetWithLog(StableKey::HardState, vec![count]),
            Call::Truncate(old[4].index()),
            Call::Append(entries_after(old[3].link(), term + 1, 4)),
            Call::Purge(old[1].link()),
        ];
        for call in &calls[..count.into()] {
            history.make(call, &mut stores).expect("the call");
        }

        state = StoreContents::read(&reopen(backend, stores)).expect("everything is readable");
        history.check(&state, &format!("dropped after {count} calls"));
    }
}

/// Entries, records and open readers survive the reclaiming of space, and later writes go to the
/// right place.
pub fn reclaiming_changes_no_data(backend: &mut dyn Backend) {
    let mut stores = backend.open();
    let mut reader = stores.log.reader().expect("open a reader");
    let mut history = History::default();
    for term in 1..=2 {
        let steps = [
            vote(term, 20),
            Step::Large {
                term,
                bytes: 2 << 20,
            },
            Step::Append { term, count: 3 },
        ];
        run(&mut stores, &mut history, &steps);
        let count = history.now().log.entries.len() - 3;
        run(&mut stores, &mut history, &[Step::Purge { count }]);

        stores.log.reclaim(full_disk()).expect("reclaim");
        assert_eq!(StoreContents::read(&stores).expect("read"), history.now());

        run(
            &mut stores,
            &mut history,
            &[Step::Append { term, count: 1 }],
        );
        let found = reader.read(bounds(&stores).range(), usize::MAX);
        assert_eq!(found.expect("read"), history.now().log.entries);
    }

    drop(reader);
    assert_eq!(
        StoreContents::read(&reopen(backend, stores)).expect("read"),
        history.now()
    );
}
