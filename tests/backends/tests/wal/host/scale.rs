//! The costs of many groups.

use raft_conformance::files::read_files;
use raft_core::id::GroupId;
use raft_core::store::{HostStore, WatermarkRecord};
use raft_test_support::sampled;

use super::model::Model;

fn commits(model: &Model) -> u64 {
    let mark = WatermarkRecord::read(&model.path().join("floor"));
    mark.expect("the watermark").commits
}

fn names(model: &Model) -> Vec<String> {
    read_files(model.path())
        .expect("the files")
        .into_keys()
        .collect()
}

#[test]
fn new_groups_share_one_commit_and_have_no_files() {
    let mut model = Model::new(1 << 20);
    let before = (commits(&model), names(&model));
    for group in 0..500 {
        model.vote(group, "a vote");
        model.append(group, 1, 1, 50);
    }
    assert_eq!(commits(&model), before.0);
    model.commit();
    model.commit();
    assert_eq!((commits(&model) - 1, names(&model)), before);
    model.verify();
}

#[test]
fn only_a_snapshot_of_more_than_64_kib_is_a_file_and_erasure_removes_it() {
    let mut model = Model::new(1 << 20);
    let (before, files) = (names(&model), model.path().join("host-snapshots/1/257"));
    model.append(257, 1, 1, 50);
    model.snapshot(257, 64 << 10);
    assert_eq!(names(&model), before);
    model.append(257, 1, 1, 50);
    model.snapshot(257, (64 << 10) + 1);
    assert_eq!(files.read_dir().expect("its directory").count(), 1);
    model.verify();
    model.erase(257);
    assert!(files.exists(), "the tombstone must be durable first");
    model.verify();
    assert!(!files.exists());
}

#[cfg(target_os = "linux")]
#[test]
fn an_idle_group_takes_about_a_kibibyte_and_no_descriptor() {
    crate::io::run_alone("host::scale::child");
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "the child of the other test, which starts it"]
fn child() {
    use raft_core::store::StableKey;
    let memory = || {
        let text = std::fs::read_to_string("/proc/self/status").expect("Linux tells");
        let line = text.lines().find_map(|line| line.strip_prefix("RssAnon:"));
        let kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok());
        kib.expect("a number") << 10
    };

    let (mut model, count) = (Model::new(16 << 20), sampled(6_000, 100_000));
    let entries = raft_conformance::entries_after(Default::default(), 1, 2);
    let (mut open, mut before) = (Vec::with_capacity(104_000), 0);

    // The first groups pay for the buffers.
    for group in (0..count + 4_000).map(GroupId::new) {
        if group.get() == 4_000 {
            before = memory();
        }
        let store = model.store();
        store.put(group, &[1; 150]).expect("put");
        let mut stores = store.open(group).expect("open");
        stores
            .stable
            .set_with_log(StableKey::Identity, &[2; 220])
            .expect("set");
        for entry in entries.chunks(1) {
            stores.log.append(entry).expect("append");
            stores.log.stage().expect("stage");
        }
        if group.get() % 200 == 199 {
            store.commit().expect("commit");
        }
        open.push(stores);
    }

    let each = (memory() - before) / count;
    println!("{each} bytes for each group");
    assert!(each < 1_200, "{each} bytes");
    assert!(std::fs::read_dir("/proc/self/fd").expect("list").count() < 20);
}
