//! Checks the sequence lock of published reads in every interleaving, and with every reordering
//! that loom models.
//!
//! The words stand for an applied index and the end of a lease, which is zero without one.

#![cfg(test)]

#[path = "../../../src/replica/published/seqlock.rs"]
mod seqlock;

use loom::sync::Arc;
use loom::sync::atomic::{AtomicBool, Ordering};

use seqlock::SeqLock;

const LEASE: [u64; 2] = [1, 100];
const NO_LEASE: [u64; 2] = [2, 0];

/// Runs an event loop whose node has a lease, and a reader. `send` lets the message leave that
/// gives up the lease. The reader is checked with what it has read, and with whether it had learnt
/// of that message before its read began.
fn race(event_loop: fn(&SeqLock<2>, &dyn Fn()), check: fn(Option<[u64; 2]>, bool)) {
    loom::model(move || {
        let shared = Arc::new((SeqLock::new(), AtomicBool::new(false)));
        shared.0.write(LEASE);
        let theirs = Arc::clone(&shared);
        let writer = loom::thread::Builder::new().spawn(move || {
            let (view, is_sent) = &*theirs;
            event_loop(view, &|| is_sent.store(true, Ordering::Release));
        });
        let (view, is_sent) = &*shared;
        let is_given_up = is_sent.load(Ordering::Acquire);
        check(view.read(), is_given_up);
        writer.unwrap().join().unwrap();
    });
}

fn has_no_stale_lease(read: Option<[u64; 2]>, is_given_up: bool) {
    assert!(!is_given_up || read != Some(LEASE), "a stale lease");
}

#[test]
fn a_reader_never_combines_the_words_of_two_writes() {
    race(
        |view, _| {
            view.write(NO_LEASE);
            view.write([3, 200]);
        },
        |read, _| assert!(read.is_none_or(|it| [LEASE, NO_LEASE, [3, 200]].contains(&it))),
    );
}

#[test]
fn no_read_after_the_vote_of_a_leader_uses_its_lease() {
    race(
        |view, send| {
            view.write(NO_LEASE);
            send();
            view.write([3, 0]);
        },
        has_no_stale_lease,
    );
}

#[test]
#[should_panic(expected = "a stale lease")]
fn a_vote_that_leaves_before_the_withdrawal_is_found() {
    race(
        |view, send| {
            send();
            view.write(NO_LEASE);
        },
        has_no_stale_lease,
    );
}

#[test]
fn no_read_succeeds_after_the_node_has_stopped() {
    race(
        |view, send| {
            view.close();
            send();
            view.write(LEASE);
        },
        |read, is_stopped| assert!(!is_stopped || read.is_none()),
    );
}
