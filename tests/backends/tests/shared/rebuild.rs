//! Corrupt stores are rebuilt: which files are kept, and what the new stores record.

use std::fs;
use std::path::Path;

use raft_core::id::Incarnation;
use raft_core::store::{MigrationMarker, StableRecord, StoreError, Stores};
use raft_core::{FormerIncarnations, HardState, Identity};

use super::files::{contents, remove};
use super::opening::roll_back;
use super::used::{Filled, assert_corrupt, corrupt_an_entry, identity};
use crate::store::{self, MAIN, open, open_or_rebuild, rebuild};

/// Corrupts a store with 40 entries. The flag tells whether the node's identity is still readable
/// afterwards.
pub(crate) type Corruption = (fn(&Filled), bool);

/// The corruptions that apply to every store, and those of this one.
pub(crate) fn corruptions() -> impl Iterator<Item = Corruption> {
    let common: [Corruption; 5] = [
        (|it| remove(&it.watermark()), true),
        (|it| fs::write(it.watermark(), "?").expect("write"), true),
        (|it| corrupt_an_entry(it.path()), true),
        (roll_back, true),
        (|it| remove(&it.main()), false),
    ];
    common.into_iter().chain(store::CORRUPTIONS.iter().copied())
}

/// The record in rebuilt stores. They hold no data of the former incarnation.
#[track_caller]
pub(crate) fn remembered(stores: &Stores) -> FormerIncarnations {
    assert!(stores.log.bounds().expect("the bounds").is_empty());
    let vote = HardState::load(&*stores.stable).expect("readable");
    let identity = Identity::load(&*stores.stable).expect("readable");
    assert_eq!((vote, identity), (None, None));
    let former = FormerIncarnations::load(&*stores.stable).expect("readable");
    former.expect("former incarnations are remembered")
}

#[test]
fn whatever_is_corrupt_the_stores_are_rebuilt_and_nothing_is_deleted() {
    for (at, (corrupt, is_readable)) in corruptions().enumerate() {
        for is_explicit in [true, false] {
            let filled = Filled::new(40);
            let path = filled.path();
            corrupt(&filled);
            assert_corrupt(path, "");
            let before = contents(&filled.main());

            let rebuilt = if is_explicit {
                rebuild(path, "rot")
            } else {
                open_or_rebuild(path)
            };
            let former = remembered(&rebuilt.expect("rebuild"));
            assert_eq!(former.identity, is_readable.then(identity), "{at}");
            assert_eq!(
                (former.unknown, former.is_repaired),
                (!is_readable, false),
                "{at}"
            );

            let kept = contents(&path.join("damaged-1").join(MAIN));
            assert_eq!(kept.is_empty(), before.is_empty(), "{at}");
            // A rebuild reads the corrupt store without changing it. A failed opening may write to
            // it.
            assert!(
                !is_explicit || (kept == before && former.reason == "rot"),
                "{at}"
            );

            // From here on they behave like any other stores.
            assert_eq!(remembered(&filled.open()), former);
            assert!(!path.join("damaged-2").exists());
        }
    }
}

#[test]
fn corruption_before_the_new_incarnation_is_recorded_forgets_no_former_one() {
    let filled = Filled::new(40);
    let path = filled.path();
    let mut stores = rebuild(path, "rot").expect("rebuild");
    let second = Identity {
        incarnation: Incarnation::new(78),
        ..identity()
    };
    second.save(&mut *stores.stable).expect("save");
    drop(stores);
    let former = remembered(&rebuild(path, "rot").expect("rebuild"));
    assert_eq!((former.identity, &*former.reason), (Some(second), "rot"));
    assert!(former.include(Incarnation::new(77)) && !former.include(Incarnation::new(79)));
    // The marker is corrupt during a rebuild, so the former owner is unknown.
    fs::write(path.join("beginning-anew"), "?").expect("write");
    assert_corrupt(path, "");
    assert!(remembered(&open_or_rebuild(path).expect("rebuild")).unknown);
    // The fourth rebuild in one directory is rejected.
    let refused = rebuild(path, "rot").map(drop);
    assert!(matches!(
        refused,
        Err(StoreError::KeepsFailing { times: 3, .. })
    ));
    // The stores have not changed.
    assert!(remembered(&open(path).expect("open")).unknown);
}

/// Records that the node runs on other stores now, and closes these.
pub(crate) fn depart(mut stores: Stores) {
    let to = "elsewhere".to_owned();
    let departed = MigrationMarker::Departed { ticket: 7, to };
    departed.save(&mut *stores.stable).expect("save");
}

/// Asserts that a corrupt store whose node has departed is left as it is.
#[track_caller]
pub(crate) fn assert_not_rebuilt(path: &Path) {
    assert_corrupt(path, "");
    let opened = open_or_rebuild(path);
    assert!(
        matches!(opened, Err(StoreError::Moved { .. })),
        "{opened:?}"
    );
    assert!(!path.join("beginning-anew").exists() && !path.join("damaged-1").exists());
}

/// The node must not start here again and report that its current incarnation is over.
#[test]
fn stores_whose_node_was_moved_away_are_not_rebuilt() {
    let filled = Filled::new(40);
    depart(filled.open());
    remove(&filled.watermark());
    assert_not_rebuilt(filled.path());
}

#[test]
fn an_interrupted_rebuild_is_completed_by_every_opening() {
    let filled = Filled::new(40);
    let path = filled.path();
    let obstacle = path.join(format!("{MAIN}.tmp"));
    match filled.main().is_dir() {
        true => fs::write(&obstacle, "my notes").expect("write"),
        false => fs::create_dir(&obstacle).expect("create"),
    }
    let failed = rebuild(path, "rot");
    assert!(matches!(failed, Err(StoreError::Io { .. })), "{failed:?}");
    // The directory does not pass for a new one meanwhile.
    assert!(open(path).is_err() && !filled.main().exists());
    remove(&obstacle);
    assert_eq!(remembered(&filled.open()).identity, Some(identity()));
    assert!(!path.join("beginning-anew").exists());
}
