//! Checks how a store handles a failed fsync, which the backend injects on request. The store must
//! report it, and reject all writes until it is reopened.

use raft_core::store::{StableKey, StoreError, Stores};

use super::Backend;
use super::calls::reopen;
use super::history::{Call, History, Step, StoreContents, run, vote};

/// A backend whose device can be made to fail.
pub trait FaultyBackend: Backend {
    /// Makes the next sync of the device fail, once. After that, [`Backend::open`] finds the device
    /// repaired. It has everything that was durable before, and may have what the failed sync should have
    /// made durable.
    fn fail_next_sync(&mut self);
}

/// Generates the tests of a store whose fsync fails. `$backend` creates a new, empty
/// [`FaultyBackend`].
///
/// The store must return an error that names the place and the operation, and keep failing until it
/// is reopened: a repeated fsync can report success although the data is lost. After reopening, it
/// must have all acknowledged data.
#[macro_export]
macro_rules! fault_conformance {
    ($backend:expr) => {
        $crate::conformance_tests! { faults, $backend, [
            a_failed_sync_is_final_until_the_store_is_opened_again,
            a_failed_record_is_final_until_the_store_is_opened_again,
            a_failure_names_the_place_and_the_operation,
        ] }
    };
}

/// A second fsync would report success although the data is lost, so the store must keep failing.
pub fn a_failed_sync_is_final_until_the_store_is_opened_again(backend: &mut dyn FaultyBackend) {
    let (mut stores, mut history) = used(backend);
    let step = Step::Append { term: 2, count: 3 };
    for call in step.calls(&history.now()) {
        history.begun(&call);
        if matches!(call, Call::Sync) {
            backend.fail_next_sync();
            assert_io(&call.make(&mut stores));
        } else {
            call.make(&mut stores).expect("the call");
        }
    }
    for _ in 0..2 {
        assert!(stores.log.sync().is_err(), "a retried sync reports success");
    }
    let calls = step.calls(&history.now());
    let done: Result<(), StoreError> = calls.iter().try_for_each(|call| {
        history.begun(call);
        call.make(&mut stores)
    });
    assert!(done.is_err(), "entries after the failure are acknowledged");
    assert_goes_on(backend, stores, &history);
}

/// It is unknown whether the record was replaced, but no third value may appear.
pub fn a_failed_record_is_final_until_the_store_is_opened_again(backend: &mut dyn FaultyBackend) {
    let (mut stores, mut history) = used(backend);
    let vote = Call::Set(StableKey::HardState, b"term 2".to_vec());
    history.begun(&vote);
    backend.fail_next_sync();
    assert_io(&vote.make(&mut stores));
    for _ in 0..2 {
        let again = vote.make(&mut stores);
        assert!(again.is_err(), "a retry reports success");
    }
    assert_goes_on(backend, stores, &history);
}

/// The operator who reads the error must be able to find the device.
pub fn a_failure_names_the_place_and_the_operation(backend: &mut dyn FaultyBackend) {
    let (mut stores, _) = used(backend);
    backend.fail_next_sync();
    let failed = stores.stable.set(StableKey::HardState, b"term 2");
    let Err(StoreError::Io {
        place, operation, ..
    }) = failed
    else {
        unreachable!("{failed:?} is not an I/O error");
    };
    assert!(!place.is_empty(), "no place");
    assert!(!operation.is_empty(), "no operation");
}

/// A store with some acknowledged history.
fn used(backend: &mut dyn FaultyBackend) -> (Stores, History) {
    let mut stores = backend.open();
    let mut history = History::default();
    let steps = [
        Step::Append { term: 1, count: 5 },
        vote(1, 40),
        Step::Replace {
            keep: 3,
            term: 2,
            count: 4,
        },
    ];
    run(&mut stores, &mut history, &steps);
    (stores, history)
}

#[track_caller]
fn assert_io(failed: &Result<(), StoreError>) {
    assert!(matches!(failed, Err(StoreError::Io { .. })), "{failed:?}");
}

/// Checks that the store, once opened again, has everything that it had acknowledged, and accepts more.
#[track_caller]
fn assert_goes_on(backend: &mut dyn FaultyBackend, stores: Stores, history: &History) {
    let mut stores = reopen(backend, stores);
    let found = StoreContents::read(&stores).expect("everything is readable");
    history.check(&found, &"after the failure");
    let mut history = History::of(found);
    let steps = [Step::Append { term: 3, count: 2 }, vote(3, 9)];
    run(&mut stores, &mut history, &steps);
    let found = StoreContents::read(&reopen(backend, stores)).expect("everything is readable");
    assert_eq!(found, history.now());
}
