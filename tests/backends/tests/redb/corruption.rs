//! Every byte of the database is flipped, one after the other.

use std::path::Path;

use raft_conformance::{directory, entries_after, sized};
use raft_core::id::ChainLink;
use raft_core::store::{StableRecord, StoreError, Stores};
use raft_core::units::ByteSize;
use raft_store_redb::RedbConfig;
use raft_test_support::sampled;

use crate::databases::flips::Flips;
use crate::shared::used::{Filled, append, identity, vote};
use crate::store::{MAIN, compact};

/// A small store. It has entries of two terms after a purge, one of them large, and both records.
fn small() -> Filled {
    let directory = directory();
    let mut stores = open(directory.path()).expect("open");
    let old = entries_after(ChainLink::ORIGIN, 1, 20);
    let mut entries = entries_after(old[9].link(), 2, 12);
    entries.push(sized(entries[11].link(), 2, 5_000));
    identity().save(&mut *stores.stable).expect("save");
    append(&mut stores, &old);
    vote().save(&mut *stores.stable).expect("save");
    let (from, purged) = (entries[0].index(), old[3].link());
    stores.log.truncate_suffix(from).expect("truncate");
    stores.log.purge_prefix(purged).expect("purge");
    append(&mut stores, &entries);
    entries.splice(..0, old[4..10].iter().cloned());
    drop(stores);
    compact(directory.path()).expect("compact");
    Filled {
        directory,
        purged,
        entries,
    }
}

fn open(directory: &Path) -> Result<Stores, StoreError> {
    raft_store_redb::open(directory)
}

/// The number of flips at these offsets that are noticed.
fn noticed(offsets: impl Iterator<Item = usize> + Clone) -> usize {
    let flips = Flips::of(small(), open);
    flips.while_closed(&flips.places(MAIN, offsets))
}

/// The sample has one of so many bytes. It is a prime, so the sample meets every alignment.
fn stride() -> usize {
    sampled(101, 1)
}

#[test]
fn a_flipped_byte_of_the_header_is_noticed_or_harmless() {
    let noticed = noticed(0..400);
    assert!(noticed > 20, "{noticed} noticed");
}

#[test]
fn a_flipped_byte_of_the_pages_is_noticed_or_harmless() {
    let noticed = noticed((400..).step_by(2 * stride()));
    assert!(noticed > 4_000 / stride(), "{noticed} noticed");
}

/// Separate from the even places, so that both halves run at the same time.
#[test]
fn a_flipped_byte_at_an_odd_place_of_the_pages_is_noticed_or_harmless() {
    let noticed = noticed((401..).step_by(2 * stride()));
    assert!(noticed > 4_000 / stride(), "{noticed} noticed");
}

/// The medium changes while redb, which has verified the pages, trusts them.
#[test]
fn a_byte_that_flips_while_the_store_is_open_is_noticed_or_harmless() {
    let flips = Flips::of(small(), |directory| {
        raft_store_redb::open_with(directory, &RedbConfig { cache: ByteSize(0) })
    });
    let (noticed, _) = flips.while_open(&flips.places(MAIN, (0..).step_by(331)));
    assert!(noticed > 20, "{noticed} noticed");
}
