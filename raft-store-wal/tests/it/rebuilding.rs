//! Damaged stores are rebuilt: which files are kept, and what the new stores record.

use std::fs;
use std::path::Path;

use raft_core::id::{ClusterId, GroupId, Incarnation, NodeId, RecoveryEpoch};
use raft_core::store::{MigrationMarker, StableRecord, StoreError, Stores};
use raft_core::{FormerIncarnations, HardState, Identity};
use raft_store_wal::{open_or_rebuild, rebuild};

use crate::used::{Used, change, frames, open_small, small};

fn identity() -> Identity {
    Identity {
        cluster: ClusterId::from_name("tests"),
        group: GroupId::default(),
        node: NodeId::new(3),
        incarnation: Incarnation::new(77),
        epoch: RecoveryEpoch::new(2),
    }
}

/// Closed stores of a node, in several segments.
fn used() -> Used {
    let mut used = Used::new(5);
    let mut stores = used.open();
    identity().save(&mut *stores.stable).expect("save");
    for _ in 0..40 {
        used.append(&mut stores, 1, 1, 100);
    }
    used
}

/// The record in rebuilt stores. They hold no data of the former incarnation.
#[track_caller]
fn remembered(stores: &Stores) -> FormerIncarnations {
    assert!(stores.log.bounds().expect("the bounds").is_empty());
    let vote = HardState::load(&*stores.stable).expect("readable");
    let identity = Identity::load(&*stores.stable).expect("readable");
    assert_eq!((vote, identity), (None, None));
    let former = FormerIncarnations::load(&*stores.stable).expect("readable");
    former.expect("former incarnations are remembered")
}

#[test]
fn whatever_is_damaged_the_stores_are_rebuilt_and_nothing_is_deleted() {
    type Spoil = fn(&Used);
    let spoils: [(Spoil, bool); 6] = [
        (
            |used| fs::remove_file(used.watermark()).expect("remove"),
            true,
        ),
        (
            |used| {
                change(&used.newest(), |bytes| {
                    let last = frames(bytes).pop().expect("a frame");
                    bytes[last.start + 60] ^= 1;
                });
            },
            true,
        ),
        (|used| fs::remove_file(used.newest()).expect("remove"), true),
        (|used| fs::write(used.newest(), "").expect("write"), true),
        (
            |used| {
                for segment in used.segments() {
                    fs::write(segment, "my notes\n".repeat(500)).expect("write");
                }
            },
            false,
        ),
        (
            |used| {
                let log = used.path().join("raft.wal");
                fs::remove_dir_all(&log).expect("remove");
                fs::write(log, "my notes").expect("write");
            },
            false,
        ),
    ];
    for (at, (spoil, is_readable)) in spoils.into_iter().enumerate() {
        let used = used();
        let path = used.path();
        spoil(&used);
        assert!(open_small(path).expect_err("it is damaged").is_damage());
        let stores = open_or_rebuild(path, &small()).expect("rebuilt");
        let former = remembered(&stores);
        drop(stores);
        let known = Some(identity()).filter(|_| is_readable);
        assert_eq!(former.identity, known, "{at}: {former:?}");
        assert_eq!(former.unknown, !is_readable, "{at}");
        assert!(path.join("damaged-1/raft.wal").exists());
        // From here on they behave like any other stores.
        assert_eq!(remembered(&open_small(path).expect("open")), former);
        assert!(!path.join("damaged-2").exists());
    }
}

#[test]
fn a_second_rebuilding_forgets_no_former_incarnation_and_a_fourth_is_refused() {
    let used = used();
    let mut stores = rebuild(used.path(), &small(), "rot").expect("rebuilt");
    let second = Identity {
        incarnation: Incarnation::new(78),
        ..identity()
    };
    second.save(&mut *stores.stable).expect("save");
    drop(stores);
    let stores = rebuild(used.path(), &small(), "rot").expect("rebuilt");
    let former = remembered(&stores);
    drop(stores);
    assert_eq!((former.identity, &*former.reason), (Some(second), "rot"));
    assert!(former.include(Incarnation::new(77)) && !former.include(Incarnation::new(79)));
    drop(rebuild(used.path(), &small(), "rot").expect("rebuilt"));
    let refused = rebuild(used.path(), &small(), "rot").map(drop);
    assert!(
        matches!(refused, Err(StoreError::KeepsFailing { times: 3, .. })),
        "{refused:?}"
    );
    remembered(&open_small(used.path()).expect("the stores are as they were"));
}

/// The node runs on other stores now. It must not start here again and report that its present incarnation
/// is over.
#[test]
fn stores_whose_node_was_moved_away_are_not_rebuilt() {
    let used = used();
    let mut stores = used.open();
    let to = "elsewhere".to_owned();
    let departed = MigrationMarker::Departed { ticket: 7, to };
    departed.save(&mut *stores.stable).expect("save");
    drop(stores);
    fs::remove_file(used.watermark()).expect("remove");
    let refused = open_or_rebuild(used.path(), &small()).map(drop);
    assert!(
        matches!(refused, Err(StoreError::Moved { .. })),
        "{refused:?}"
    );
    assert!(!used.path().join("damaged-1").exists());
}

#[test]
fn a_rebuilding_that_was_interrupted_is_gone_on_with_by_every_opening() {
    let used = used();
    let in_the_way = used.path().join("raft.wal.tmp");
    fs::write(&in_the_way, "").expect("write");
    let failed = rebuild(used.path(), &small(), "rot").map(drop);
    assert!(matches!(failed, Err(StoreError::Io { .. })), "{failed:?}");
    let is_absent = |path: &Path| !path.join("raft.wal").exists();
    assert!(is_absent(used.path()));
    // The directory does not pass for a new one meanwhile.
    assert!(open_small(used.path()).map(drop).is_err() && is_absent(used.path()));
    fs::remove_file(&in_the_way).expect("remove");
    let former = remembered(&open_small(used.path()).expect("open"));
    assert_eq!(former.identity, Some(identity()));
}
