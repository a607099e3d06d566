//! Checks the store for small records such as the term and the vote. A node that forgets its vote
//! could vote twice, so each record must be durable when promised, and be replaced as a whole. Each
//! public function is one test of `stable_conformance!`.

use raft_core::id::ChainLink;
use raft_core::store::{StableKey, Stores};

use super::calls::{append, assert_log, commit, link, purge, reopen, sync, truncate};
use super::{Backend, entries_after};

/// Generates the tests of a [`StableStore`](raft_core::store::StableStore). `$backend` creates a
/// new, empty [`Backend`].
///
/// The tests check that a record is durable when `set` returns, or after the log's sync for
/// `set_with_log`. A record must be replaced as a whole, may contain any bytes or none, and must
/// affect neither other records nor the log.
#[macro_export]
macro_rules! stable_conformance {
    ($backend:expr) => {
        $crate::conformance_tests! { stable, $backend, [
            a_record_that_was_never_set_is_none,
            a_set_record_is_there_at_once_and_after_reopening,
            a_record_is_replaced_as_a_whole,
            records_do_not_touch_each_other_or_the_log,
            an_empty_record_is_not_an_absent_one,
            a_record_that_is_set_with_the_log_is_durable_after_the_sync,
            records_outlive_the_entries_around_them,
        ] }
        $crate::conformance_tests! { extremes, $backend, [
            every_key_keeps_any_bytes,
        ] }
    };
}

/// Reading a missing record returns `None`, not an error.
pub fn a_record_that_was_never_set_is_none(backend: &mut dyn Backend) {
    let stores = backend.open();
    for key in StableKey::ALL {
        assert_eq!(get(&stores, key), None);
    }
}

/// A record is durable when the call returns, without a sync.
pub fn a_set_record_is_there_at_once_and_after_reopening(backend: &mut dyn Backend) {
    let mut stores = backend.open();
    set(&mut stores, StableKey::HardState, b"term 3");
    assert_eq!(get(&stores, StableKey::HardState), some(b"term 3"));
    let stores = reopen(backend, stores);
    assert_eq!(get(&stores, StableKey::HardState), some(b"term 3"));
    assert_eq!(get(&stores, StableKey::Identity), None);
}

/// Nothing of a longer earlier record remains.
pub fn a_record_is_replaced_as_a_whole(backend: &mut dyn Backend) {
    let mut stores = backend.open();
    for value in [&[1; 300][..], &[2; 20], &[3; 7000], &[4]] {
        set(&mut stores, StableKey::HardState, value);
        assert_eq!(get(&stores, StableKey::HardState), some(value));
        stores = reopen(backend, stores);
        assert_eq!(get(&stores, StableKey::HardState), some(value));
    }
}

/// A record does not affect the records of other keys, nor the log.
pub fn records_do_not_touch_each_other_or_the_log(backend: &mut dyn Backend) {
    let mut stores = backend.open();
    let entries = entries_after(ChainLink::ORIGIN, 1, 5);
    set(&mut stores, StableKey::Identity, b"node 1");
    append(&mut stores, &entries);
    set(&mut stores, StableKey::HardState, b"term 1");
    sync(&mut stores);
    set(&mut stores, StableKey::HardState, b"term 2");
    set(&mut stores, StableKey::FormerIncarnations, b"life 7");
    let stores = reopen(backend, stores);
    assert_eq!(get(&stores, StableKey::Identity), some(b"node 1"));
    assert_eq!(get(&stores, StableKey::HardState), some(b"term 2"));
    assert_eq!(get(&stores, StableKey::FormerIncarnations), some(b"life 7"));
    assert_log(&stores, ChainLink::ORIGIN, &entries);
}

/// The content of a record is arbitrary, and may be empty.
pub fn an_empty_record_is_not_an_absent_one(backend: &mut dyn Backend) {
    let mut stores = backend.open();
    set(&mut stores, StableKey::HardState, b"");
    let stores = reopen(backend, stores);
    assert_eq!(get(&stores, StableKey::HardState), some(b""));
}

/// The node sets a vote and appends entries with one sync. The record is durable also if the log does not change.
pub fn a_record_that_is_set_with_the_log_is_durable_after_the_sync(backend: &mut dyn Backend) {
    let mut stores = backend.open();
    let entries = entries_after(ChainLink::ORIGIN, 1, 3);
    for (term, entry) in (1..).zip(&entries) {
        let vote = [term];
        let result = stores.stable.set_with_log(StableKey::HardState, &vote);
        result.expect("set");
        assert_eq!(get(&stores, StableKey::HardState), some(&vote));
        commit(&mut stores, std::slice::from_ref(entry));
        stores = reopen(backend, stores);
        assert_eq!(get(&stores, StableKey::HardState), some(&vote));
    }
    let vote = b"without entries";
    let result = stores.stable.set_with_log(StableKey::HardState, vote);
    result.expect("set");
    sync(&mut stores);
    let mut stores = reopen(backend, stores);
    assert_eq!(get(&stores, StableKey::HardState), some(vote));
    assert_log(&stores, ChainLink::ORIGIN, &entries);
    // A record that is durable at once does not lose to one that was to come later.
    let result = stores.stable.set_with_log(StableKey::HardState, b"old");
    result.expect("set");
    set(&mut stores, StableKey::HardState, b"new");
    sync(&mut stores);
    let stores = reopen(backend, stores);
    assert_eq!(get(&stores, StableKey::HardState), some(b"new"));
}

/// Several records wait for one sync. Neither a truncation nor a purge of the whole log removes them.
pub fn records_outlive_the_entries_around_them(backend: &mut dyn Backend) {
    let entries = entries_after(ChainLink::ORIGIN, 1, 3);
    let mut stores = backend.open();
    append(&mut stores, &entries);
    for key in StableKey::ALL {
        stores
            .stable
            .set_with_log(key, key.name().as_bytes())
            .expect("set");
    }
    truncate(&mut stores, 1);
    commit(&mut stores, &entries);
    purge(&mut stores, link(100, 2));
    sync(&mut stores);

    let stores = reopen(backend, stores);
    for key in StableKey::ALL {
        assert_eq!(get(&stores, key), some(key.name().as_bytes()), "{key:?}");
    }
}

fn some(value: &[u8]) -> Option<Vec<u8>> {
    Some(value.to_vec())
}

#[track_caller]
fn get(stores: &Stores, key: StableKey) -> Option<Vec<u8>> {
    stores.stable.get(key).expect("get")
}

#[track_caller]
fn set(stores: &mut Stores, key: StableKey, value: &[u8]) {
    stores.stable.set(key, value).expect("set");
}
