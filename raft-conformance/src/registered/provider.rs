//! Properties of a [`StoreProvider`](raft_backends::StoreProvider), on which repairs and the offline commands rely.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use raft_backends::StoreConfig;
use raft_core::entry::Entry;
use raft_core::id::{ChainLink, GroupId};
use raft_core::store::{HostStore, ReadOnlyStores, Stores};

use super::store::RegisteredStore;
use crate::store::files::{read_files, write_files};
use crate::store::{directory, entries_after, store_snapshot};

/// The provider recognizes exactly the files that its store creates. A repair would leave an
/// unrecognized file in place for the new store to read, and would move an application's file that
/// the provider wrongly claims.
pub fn the_provider_owns_all_its_files(store: &mut RegisteredStore) {
    let lone = directory();
    let hosted = directory();
    let _open = (
        filled(store, lone.path()),
        filled_host(store, hosted.path()),
    );

    for directory in [lone.path(), hosted.path()] {
        let config = StoreConfig::named(store.name, directory);
        let items = fs::read_dir(directory).expect("the directory is read");
        let names = items.map(|item| item.expect("the directory is read").file_name());

        // Sorted, so that every file system gives the same failure.
        for name in BTreeSet::from_iter(names) {
            assert!(
                config.owns(&name.to_string_lossy()),
                "the store does not own its file {name:?}"
            );
        }
        assert!(
            !config.owns("application"),
            "the store owns a file of the application"
        );
    }
}

/// A durable store reports that it may block, and where its disk is. Its fsyncs must stay off the
/// event loop, and a host must be able to watch its free space.
pub fn a_durable_store_declares_its_disk(store: &mut RegisteredStore) {
    let lone = directory();
    let stores = filled(store, lone.path());
    assert!(
        stores.log.may_block(),
        "the log claims that it never blocks"
    );
    assert!(
        stores.stable.may_block(),
        "the stable store claims that it never blocks"
    );

    let hosted = directory();
    let host = filled_host(store, hosted.path());
    assert!(
        host.may_block(),
        "the host store claims that it never blocks"
    );
    if let Some(meter) = host.space_meter() {
        assert!(
            meter().expect("the free space") > 0,
            "the meter finds no room"
        );
    } else {
        let named = host
            .directory()
            .expect("the host store names its directory");
        let [named, given] =
            [&named, hosted.path()].map(|path| fs::canonicalize(path).expect("a directory"));
        assert!(
            named.is_dir() && named.starts_with(given),
            "{named:?} is not the store's directory"
        );
    }
}

/// A host must not overlook a lone node's data in its directory: it would start empty, and could
/// vote twice in a term.
pub fn a_host_adopts_or_rejects_the_data_of_a_lone_node(store: &mut RegisteredStore) {
    let place = directory();
    drop(filled(store, place.path()));

    let Ok(mut host) = store.open_host(place.path()) else {
        let stores = store
            .open(place.path())
            .expect("the lone node still starts");
        return assert_filled(ReadOnlyStores::of(stores).expect("read"));
    };
    let (group, _) = host
        .catalog()
        .expect("the catalog")
        .pop()
        .expect("the lone node's group is listed");
    assert_filled(host.open(group).and_then(ReadOnlyStores::of).expect("read"));
}

/// Opening read-only changes no file, even on the files of a killed process, which a normal opening
/// would recover.
pub fn reading_offline_changes_no_byte(store: &mut RegisteredStore) {
    let lone = directory();
    let _stores = filled(store, lone.path());
    read_a_copy(lone.path(), |copy| {
        assert_filled(
            store
                .provider
                .open_read_only(copy)
                .expect("the store opens"),
        );
    });

    let hosted = directory();
    let _host = filled_host(store, hosted.path());
    read_a_copy(hosted.path(), |copy| {
        let host = store
            .provider
            .open_host_read_only(copy)
            .expect("the store opens");
        assert_filled(host.open(GROUP).expect("the group opens"));
    });
}

/// After a rebuild the log is empty, but the stores must not look like those of a new node. They
/// may keep the intact snapshots.
pub fn a_rebuild_sets_the_data_aside(store: &mut RegisteredStore) {
    let place = directory();
    drop(filled(store, place.path()));

    let stores = store
        .provider
        .rebuild(place.path(), "a test")
        .expect("rebuild");
    assert_eq!(
        stores.log.bounds().expect("the bounds").last,
        ChainLink::ORIGIN
    );
    assert!(
        stores.has_state().expect("read"),
        "the loss is not recorded"
    );

    let aside = store
        .provider
        .open_read_only(&place.path().join("damaged-1"));
    assert_entries(&mut aside.expect("the former data opens"));
}

const GROUP: GroupId = GroupId::new(7);

fn entries() -> Vec<Entry> {
    entries_after(ChainLink::ORIGIN, 1, 5)
}

fn fill(stores: &mut Stores) {
    stores.log.append(&entries()).expect("append");
    stores.log.sync().expect("sync");
    store_snapshot(stores, stores.log.bounds().expect("the bounds").last);
}

fn filled(store: &RegisteredStore, directory: &Path) -> Stores {
    let mut stores = store.open(directory).expect("the store opens");
    fill(&mut stores);
    stores
}

fn filled_host(store: &RegisteredStore, directory: &Path) -> Box<dyn HostStore> {
    let mut host = store.open_host(directory).expect("the store opens");
    host.catalog().expect("the catalog");
    host.put(GROUP, b"replica").expect("put");
    fill(&mut host.open(GROUP).expect("the group opens"));
    host
}

#[track_caller]
fn assert_filled(mut stores: ReadOnlyStores) {
    assert_entries(&mut stores);
    assert_eq!(
        stores.snapshots().expect("list").len(),
        1,
        "the number of snapshots"
    );
}

#[track_caller]
fn assert_entries(stores: &mut ReadOnlyStores) {
    assert!(!stores.bounds().is_empty(), "the entries are missing");
    assert_eq!(
        stores
            .read(stores.bounds().range(), usize::MAX)
            .expect("read"),
        entries()
    );
}

/// Checks that `read` changes no file in a copy of the directory.
fn read_a_copy(original: &Path, read: impl FnOnce(&Path)) {
    let before = read_files(original).expect("the directory is read");
    let copy = directory();
    write_files(copy.path(), &before).expect("the copy is written");

    read(copy.path());
    let after = read_files(copy.path()).expect("the directory is read");
    for name in before.keys().chain(after.keys()) {
        assert!(
            before.get(name) == after.get(name),
            "reading has changed {name}"
        );
    }
}
