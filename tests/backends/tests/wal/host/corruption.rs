//! Corruption is an error. If the caller lets the log be rebuilt, only the groups that it may have
//! touched lose their data.

use std::fs;
use std::path::PathBuf;

use raft_conformance::files::{read_files, write_files};
use raft_core::FormerIncarnations;
use raft_core::id::GroupId;
use raft_core::internal::stores::{LOST_RECORD, unnamed_loss};
use raft_core::recover::Remains;
use raft_core::store::{HostStore, StableRecord, StoreError};
use raft_store_wal::{open_host, open_host_or_rebuild, open_host_read_only};

use super::adoption::identity;
use super::model::{BUSY, Model, contents};
use crate::used::{SMALL, change, frames, segments};

/// The groups 1 to 4, each with an identity, a vote and entries.
fn filled() -> Model {
    let mut model = Model::new(SMALL);
    for group in 1..=4 {
        model.stage(group, |stores, _| {
            identity(group)
                .save_with_log(stores.stable.as_mut())
                .expect("save");
        });
        model.vote(group, "first vote");
        model.append(group, 1, 3, 100);
    }
    model.commit();
    model
}

/// The newest segment with this text, and its position.
fn find(model: &Model, text: &[u8]) -> (PathBuf, usize) {
    let position = |path: PathBuf| {
        let bytes = fs::read(&path).expect("read");
        Some((path, bytes.windows(text.len()).rposition(|it| it == text)?))
    };
    segments(model.path())
        .into_iter()
        .rev()
        .find_map(position)
        .expect("it is stored")
}

fn flip(model: &Model, text: &[u8]) {
    let (path, at) = find(model, text);
    change(&path, |bytes| bytes[at] ^= 1);
}

/// Checks the error, rebuilds the log, and returns the groups that have a new incarnation. All
/// others must be whole.
#[track_caller]
fn affected(model: &mut Model) -> Vec<u64> {
    model.close();
    let before = read_files(model.path()).expect("the files");
    let error = open_host(model.path(), &model.config).expect_err("it is corrupt");
    assert!(error.is_damage(), "{error}");

    let reader = open_host_read_only(model.path()).expect("open");
    assert!(reader.damage().is_some());
    let mut unreadable: Vec<u64> = model.groups.keys().copied().collect();
    unreadable.retain(|group| reader.open(GroupId::new(*group)).is_err());
    drop(reader);
    assert!(read_files(model.path()).expect("the files") == before);

    let log = read_files(&model.path().join("raft.wal")).expect("the log");
    drop(open_host_or_rebuild(model.path(), &model.config).expect("rebuild"));
    assert!(read_files(&model.path().join("damaged-1/raft.wal")).expect("it is kept") == log);

    let (found, mut affected) = (contents(model.store()), Vec::new());
    for (group, expected) in model.groups.clone() {
        let stores = model.store().open(GroupId::new(group)).expect("open");
        let former = FormerIncarnations::load(stores.stable.as_ref()).expect("load");
        match (found.get(&group), former) {
            (Some(found), None) => assert!(*found == expected, "group {group}"),
            (Some(found), Some(former)) => {
                assert!(former.is_rebuilding() && former.include(identity(group).incarnation));
                assert!(
                    found.vote.is_none()
                        && found.entries.is_empty()
                        && (found.record == expected.record || found.record == LOST_RECORD)
                );
                affected.push(group);
            }
            (None, _) => unreachable!("group {group} is not in the catalog"),
        }
    }
    assert_eq!(unreadable, affected, "a reader foretells the rebuild");

    model.groups = found;
    model.append(BUSY, 9, 1, 10);
    model.verify();
    affected
}

#[test]
fn a_corrupt_frame_costs_its_own_group_even_in_a_shared_commit() {
    let mut model = filled();
    for group in 1..=4 {
        model.vote(group, &format!("second vote of {group}"));
    }
    model.commit();
    model.churn(1);
    flip(&model, b"second vote of 2");
    assert_eq!(affected(&mut model), [2]);
    assert_eq!(model.groups[&2].record, b"group 2");
    assert_eq!(unnamed_loss(model.path()), None);
    let stores = model.store().open(GroupId::new(2)).expect("open");
    let former = FormerIncarnations::load(stores.stable.as_ref()).expect("load");
    assert_eq!(former.and_then(|it| it.identity), Some(identity(2)));
}

#[test]
fn a_lost_commit_costs_the_groups_in_it_also_across_a_restart() {
    let mut model = filled();
    model.vote(1, "second vote");
    model.append(3, 1, 1, 10);
    model.verify();
    model.churn(1);
    let (path, at) = find(&model, b"second vote");
    change(&path, |bytes| bytes[at / 4096 * 4096..][..4096].fill(0));
    assert_eq!(affected(&mut model), [1, 3]);
}

#[test]
fn several_lost_commits_spare_the_groups_that_were_restated_and_have_their_entries() {
    let mut model = filled();
    model.vote(1, "second vote");
    model.commit();
    model.append(2, 1, 1, 10);
    // The bounds of this log stay the same but for a checksum, and its old entries are still in the
    // segment.
    model.truncate(3, 1);
    model.append(3, 2, 2, 100);
    model.commit();
    let (path, at) = find(&model, b"second vote");
    model.churn(12);
    change(&path, |bytes| bytes[at / 4096 * 4096..][..8192].fill(0));
    assert_eq!(affected(&mut model), [2, 3]);
}

#[test]
fn a_lost_end_or_watermark_costs_all_groups() {
    let corruptions: [fn(&Model); 3] = [
        |model| flip(model, b"last vote"),
        |model| fs::remove_file(segments(model.path()).pop().expect("a segment")).expect("remove"),
        |model| fs::remove_file(model.path().join("floor")).expect("remove"),
    ];
    for corrupt in corruptions {
        let mut model = filled();
        model.churn(10);
        model.vote(1, "last vote");
        model.commit();
        model.close();
        corrupt(&model);
        assert_eq!(affected(&mut model), [1, 2, 3, 4, BUSY]);
    }
}

#[test]
fn a_missing_oldest_segment_costs_the_groups_with_data_in_it() {
    let mut model = filled();
    model.snapshot(2, 10);
    model.purge(2, 0);
    model.purge(4, 0);
    model.churn(12);
    model.close();
    fs::remove_file(&segments(model.path())[0]).expect("remove");
    assert_eq!(affected(&mut model), [1, 2, 3]);
}

#[test]
fn no_corrupt_frame_goes_unnoticed() {
    let mut model = filled();
    model.snapshot(1, 10);
    model.erase(4);
    model.put(4, "group 4");
    model.churn(8);
    model.close();
    for path in segments(model.path()) {
        let whole = fs::read(&path).expect("read");
        for frame in frames(&whole) {
            change(&path, |bytes| bytes[frame.start + 44] ^= 1);
            assert!(
                open_host(model.path(), &model.config).is_err_and(|it| it.is_damage()),
                "{frame:?}"
            );
            fs::write(&path, &whole).expect("write");
        }
    }
    model.verify();
}

#[test]
fn corruption_while_the_store_is_open_concerns_one_group() {
    let mut model = filled();
    model.stage(5, |stores, it| {
        super::model::write_snapshot(stores, it.last(), b"a snapshot").expect("a snapshot");
    });
    flip(&model, b"a snapshot");
    model.churn(60);
    let stores = model.store().open(GroupId::new(5)).expect("open");
    assert_eq!(stores.snapshots.list().expect("list"), []);
    assert_eq!(stores.snapshots.damaged().expect("list").len(), 1);
    drop(stores);
    assert_eq!(affected(&mut model), [5]);
}

#[test]
fn a_group_is_restated_without_a_read_of_its_record() {
    let mut model = Model::new(SMALL);
    model.put(1, "a record");
    model.commit();
    let oldest = model.segments()[0];
    flip(&model, b"a record");
    model.churn(60);
    assert!(model.segments()[0] > oldest);
    model.verify();
}

#[test]
fn an_interrupted_rebuild_is_completed_and_the_fourth_is_rejected() {
    let mut model = filled();
    let path = model.path().to_path_buf();
    for time in 1..=4 {
        model.vote(1, "a corrupt vote");
        model.commit();
        model.churn(1);
        model.close();
        flip(&model, b"a corrupt vote");
        let corrupt = read_files(&path.join("raft.wal")).expect("the log");
        let rebuilt = open_host_or_rebuild(&path, &model.config).map(|mut it| contents(&mut it));
        if time == 4 {
            return assert!(matches!(rebuilt, Err(StoreError::KeepsFailing { .. })));
        }
        model.groups = rebuilt.expect("rebuild");
        // A crash between the renames needs no permission to rebuild.
        fs::rename(path.join("raft.wal"), path.join("raft.wal.new")).expect("rename");
        let error = open_host_read_only(&path).expect_err("it is unfinished");
        assert!(error.to_string().contains("start the host"), "{error}");
        model.verify();
        assert!(
            read_files(&path.join(format!("damaged-{time}/raft.wal"))).expect("it is kept")
                == corrupt
        );
    }
}

#[test]
fn a_crash_before_the_corrupt_log_is_moved_repeats_the_rebuild() {
    let mut model = filled();
    model.vote(1, "a corrupt vote");
    model.commit();
    model.churn(1);
    model.close();
    let left = read_files(&model.path().join("raft.wal")).expect("the log");
    for name in ["raft.wal.new", "raft.wal.tmp"] {
        fs::create_dir(model.path().join(name)).expect("create");
        write_files(&model.path().join(name), &left).expect("write");
    }
    fs::create_dir(model.path().join("damaged-1")).expect("create");
    flip(&model, b"a corrupt vote");
    assert_eq!(affected(&mut model), [1]);
}

#[test]
fn foreign_names_among_the_snapshots_are_not_groups() {
    let mut model = filled();
    for name in ["007", "5/+5", "5/6", "300/300"] {
        fs::create_dir_all(model.path().join("host-snapshots").join(name)).expect("create");
    }
    model.verify();
}

#[test]
fn an_erasure_that_fails_is_never_reported_as_done() {
    let mut model = filled();
    model.snapshot(1, 65 << 10);
    let files = model.path().join("host-snapshots/1/1");
    fs::remove_dir_all(&files).expect("remove");
    fs::write(&files, "not a directory").expect("write");
    model.erase(1);
    // An error of `open` stops only the replica, and the host commits afterwards.
    assert!(model.store().open(GroupId::new(1)).is_err());
    assert!(model.store().commit().is_err());
}

#[test]
fn a_corrupt_header_of_any_segment_costs_no_group() {
    let corruptions: [fn(&mut Vec<u8>); 3] = [
        |bytes| bytes[9] ^= 1,
        |bytes| bytes[7] ^= 1,
        |bytes| bytes[..40].fill(0),
    ];
    for (commits, segment) in [(0, 0), (10, 0), (10, 1)] {
        for corrupt in corruptions {
            let mut model = filled();
            model.churn(commits);
            model.close();
            change(&segments(model.path())[segment], corrupt);
            assert!(affected(&mut model).is_empty());
            assert_eq!(unnamed_loss(model.path()), None);
        }
    }
}

#[test]
fn a_group_whose_record_is_lost_stays_in_the_catalog_and_is_no_lone_node() {
    let mut model = filled();
    model.churn(1);
    model.vote(5, "its only commit");
    model.commit();
    model.churn(1);
    flip(&model, b"group 2");
    let (path, at) = find(&model, b"its only commit");
    change(&path, |bytes| bytes[at / 4096 * 4096..][..4096].fill(0));
    assert_eq!(affected(&mut model), [2, 5]);
    for group in [2, 5] {
        assert_eq!(model.groups[&group].record, LOST_RECORD);
    }
}

#[test]
fn a_loss_that_may_hide_groups_is_noted_until_the_note_is_deleted() {
    let mut model = filled();
    model.vote(1, "second vote");
    model.commit();
    model.churn(2);
    let (path, at) = find(&model, b"second vote");
    change(&path, |bytes| bytes[at / 4096 * 4096..][..8192].fill(0));
    assert_eq!(affected(&mut model), [1, 2, 3, 4, BUSY]);
    assert_eq!(model.groups[&1].record, LOST_RECORD);
    let note = model.path().join("damaged-1/lost-groups");
    assert_eq!(unnamed_loss(model.path()), Some(note.clone()));
    fs::remove_file(note).expect("remove");
    assert_eq!(unnamed_loss(model.path()), None);
}

#[test]
fn the_intact_entries_and_the_bounds_in_a_corrupt_frame_are_read() {
    let mut model = filled();
    model.append(2, 7, 3, 100);
    model.commit();
    model.churn(1);
    model.close();
    let entries = &model.groups[&2].entries;
    let mut record = Vec::new();
    entries[3].encode_into(&mut record);
    flip(&model, &record);
    let host = open_host_read_only(model.path()).expect("open");
    let remains = Remains::read_group(model.path(), &host, GroupId::new(2)).expect("read");
    let mut stores = remains.into_stores().expect("read");
    let end = stores.bounds().range().end;
    assert!(
        stores
            .read(entries[3].index()..end, 1)
            .is_err_and(|it| it.is_damage())
    );
    let after = stores.read(entries[4].index()..end, usize::MAX);
    assert_eq!(after.expect("read"), entries[4..]);
}
