//! A store on a key-value engine keeps its promises to the engine, and trusts the engine no further
//! than it must.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

use raft_backends::{
    Changes, KeyValueEngine, KeyValueStore, StoreConfig, StoreProvider, register_store,
};
use raft_core::entry::{Entry, Proposal};
use raft_core::id::{ChainLink, GroupId, LogIndex, Term};
use raft_core::store::{StableKey, StoreError, Stores};
use raft_core::time::ClusterTime;

type Values = BTreeMap<Vec<u8>, Vec<u8>>;

/// Rewrites one file for each commit. Each `KIND` is a different engine.
struct Whole<const KIND: usize> {
    path: Box<Path>,
    values: Values,
}

type First = KeyValueStore<Whole<0>>;

impl<const KIND: usize> KeyValueEngine for Whole<KIND> {
    const NAME: &'static str = ["first", "second", "../third"][KIND];
    type Settings = ();

    fn open(path: &Path, (): &()) -> io::Result<Self> {
        Ok(Self {
            path: path.into(),
            values: load(path),
        })
    }

    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok(self.values.get(key).cloned())
    }

    fn commit(&mut self, changes: Changes) -> io::Result<()> {
        for (key, _) in &changes.puts {
            let puts = changes.puts.iter().filter(|(other, _)| other == key);
            let deletions = changes.deletions.iter().filter(|range| range.contains(key));
            assert_eq!(puts.count() + deletions.count(), 1, "{key:?}");
        }

        self.values.extend(changes.puts);
        for range in changes.deletions {
            self.values.retain(|key, _| !range.contains(key));
        }
        save(&self.path, &self.values);
        Ok(())
    }
}

fn load(path: &Path) -> Values {
    let text = fs::read(path).unwrap_or_else(|_| b"[]".to_vec());
    let pairs: Vec<(Vec<u8>, Vec<u8>)> = serde_json::from_slice(&text).unwrap();
    pairs.into_iter().collect()
}

fn save(path: &Path, values: &Values) {
    fs::write(path, serde_json::to_vec(&Vec::from_iter(values)).unwrap()).unwrap();
}

fn append(stores: &mut Stores, term: u64, count: usize) -> Vec<Entry> {
    let mut next = || {
        let last = stores.log.bounds().unwrap().last;
        let proposal = Proposal::command("x");
        let entry = Entry::new(last, Term::new(term), ClusterTime::ZERO, proposal);
        stores.log.append(std::slice::from_ref(&entry)).unwrap();
        entry
    };
    (0..count).map(|_| next()).collect()
}

const DATABASE: &str = "raft-engine-first/data";

#[test]
fn a_commit_of_a_host_affects_no_key_twice_and_leaves_no_removed_entry() {
    let place = tempfile::tempdir().unwrap();
    let entry_count = || {
        let values = load(&place.path().join(DATABASE));
        values.keys().filter(|key| key.starts_with(b"e")).count()
    };
    let group = GroupId::new(3);
    let mut host = First::default().open_host(place.path()).unwrap();
    host.put(group, b"replica").unwrap();
    let mut stores = host.open(group).unwrap();
    let old = append(&mut stores, 1, 9);
    stores.log.sync().unwrap();

    // A truncation of the whole log needs no read, so all three stages wait for one commit.
    let mut new = Vec::new();
    for (term, count) in [(2, 7), (3, 5), (4, 2)] {
        stores.log.truncate_suffix(old[0].index()).unwrap();
        new = append(&mut stores, term, count);
        stores.log.stage().unwrap();
    }
    assert_eq!(entry_count(), 9);
    host.commit().unwrap();

    let mut reader = stores.log.reader().unwrap();
    let range = LogIndex::new(1)..LogIndex::new(3);
    assert_eq!(reader.read(range, usize::MAX).unwrap(), new);
    assert_eq!(entry_count(), 2);

    append(&mut stores, 4, 3);
    stores.log.stage().unwrap();
    drop(stores);
    host.erase(group).unwrap();
    host.commit().unwrap();
    assert_eq!(entry_count(), 0);
}

#[test]
fn an_older_vote_with_an_intact_checksum_is_corruption() {
    let place = tempfile::tempdir().unwrap();
    let file = place.path().join(DATABASE);
    let mut stores = First::default().open(place.path()).unwrap();
    stores.stable.set(StableKey::HardState, b"term 1").unwrap();
    let mut older = load(&file);
    stores.stable.set(StableKey::HardState, b"term 2").unwrap();
    drop(stores);

    older.retain(|key, _| key.starts_with(b"rstable/"));
    let mut mixed = load(&file);
    mixed.extend(older);
    save(&file, &mixed);

    let error = First::default().open(place.path()).unwrap_err();
    assert!(error.is_damage(), "{error}");
}

#[test]
fn the_directory_of_a_different_engine_is_neither_opened_nor_rebuilt() {
    let place = tempfile::tempdir().unwrap();
    let directory = place.path();
    let mut stores = First::default().open(directory).unwrap();
    let entries = append(&mut stores, 1, 1);
    stores.log.sync().unwrap();
    drop(stores);

    let second = KeyValueStore::<Whole<1>>::default();
    let errors = [
        second.open(directory).err(),
        second.open_host(directory).err(),
        second.rebuild(directory, "a test").err(),
        second.open_or_rebuild_host(directory).err(),
        second.open_read_only(directory).err(),
        second.open_host_read_only(directory).err(),
        #[cfg(feature = "wal")]
        raft_store_wal::open_or_rebuild(directory, &Default::default()).err(),
    ];
    for (way, error) in errors.into_iter().enumerate() {
        let text = error.map(|error| error.to_string()).unwrap_or_default();
        assert!(text.contains("holds a first store"), "{way}: {text}");
        assert!(text.contains("migrate"), "{way}: {text}");
    }

    // Nothing has recorded the name, so the folder tells it.
    let name = register_store("first", First::default()).unwrap();
    let found = StoreConfig::detect(directory).unwrap();
    assert_eq!(found.name(), name);
    let bounds = found.open().unwrap().log.bounds().unwrap();
    assert_eq!(bounds.last, entries[0].link());
}

#[test]
fn an_engine_whose_name_is_a_path_creates_nothing() {
    let place = tempfile::tempdir().unwrap();

    let opened = KeyValueStore::<Whole<2>>::default().open(place.path());

    assert!(matches!(opened, Err(StoreError::Misuse { .. })));
    assert_eq!(fs::read_dir(place.path()).unwrap().count(), 0);
}

#[test]
fn the_format_is_pinned() {
    let place = tempfile::tempdir().unwrap();
    let mut stores = First::default().open(place.path()).unwrap();
    assert_eq!(stores.log.bounds().unwrap().last, ChainLink::ORIGIN);
    append(&mut stores, 1, 1);
    stores.stable.set(StableKey::HardState, b"vote").unwrap();
    stores.log.sync().unwrap();

    let lines: Vec<String> = load(&place.path().join(DATABASE))
        .iter()
        .map(|(key, value)| {
            let value: String = value.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{} {value}\n", key.escape_ascii())
        })
        .collect();

    let found = lines.concat();
    assert!(found == include_str!("key_value.txt"), "{found}");
}
