//! Stores that cannot be opened, and files that are ignored.

use std::fs;

use crate::shared::used::assert_corrupt;
use crate::used::{Used, change, open_small};

#[track_caller]
fn assert_open_fails(used: &Used, words: &str) {
    let [first, second] = assert_corrupt(used.path(), words);
    assert_eq!(first, second);
}

#[test]
fn an_older_copy_of_any_segment_is_corruption() {
    let mut used = Used::new(4);
    let mut copies = Vec::new();
    let mut stores = used.open();
    for _ in 0..60 {
        let newest = used.newest();
        copies.push((newest.clone(), fs::read(newest).expect("read")));
        used.append(&mut stores, 1, 1, 100);
    }
    drop(stores);
    assert!(used.segments().len() > 3);
    for (segment, older) in copies {
        let whole = fs::read(&segment).expect("read");
        if older == whole {
            continue; // The segment was full.
        }
        fs::write(&segment, older).expect("write");
        let error = open_small(used.path()).expect_err("it is damaged");
        assert!(error.is_damage(), "{error}");
        fs::write(&segment, whole).expect("write");
    }
    used.verify().expect("all is as it was");
}

#[test]
fn a_segment_that_is_cut_short_is_corruption_unless_only_room_was_cut_off() {
    let used = Used::new(30);
    assert!(used.segments().len() > 2);
    for segment in used.segments() {
        let whole = fs::read(&segment).expect("read");
        let frames = crate::used::frames(&whole);
        let end = frames.last().expect("a frame").end;
        let is_framed = |at: &usize| *at < 40 || frames.iter().any(|frame| frame.contains(at));
        let lengths = (0..whole.len()).step_by(13);
        for length in lengths.filter(|at| is_framed(at) || at.is_multiple_of(37)) {
            fs::write(&segment, &whole[..length]).expect("write");
            match used.verify() {
                Ok(()) => assert!(length + 8 > end, "{length} of {end} bytes"),
                Err(error) => assert!(error.is_damage() && length < end, "{length}: {error}"),
            }
        }
        fs::write(&segment, whole).expect("write");
    }
    used.verify().expect("all is as it was");
}

#[test]
fn what_is_no_log_is_corruption() {
    let used = Used::new(12);
    fs::write(used.newest(), "my notes\n".repeat(2_000)).expect("write");
    assert_open_fails(&used, ": the header: ");
    let log = used.path().join("raft.wal");
    fs::remove_dir_all(&log).expect("remove");
    fs::write(&log, "my notes").expect("write");
    assert_open_fails(&used, "raft.wal: the whole log");
    fs::remove_file(&log).expect("remove");
    fs::create_dir_all(log.join("raft-disk")).expect("create");
    assert_open_fails(&used, "its folder is empty");
    fs::write(log.join("notes"), "my notes").expect("write");
    assert_open_fails(&used, "it has no segments");
}

#[test]
fn a_segment_that_is_missing_in_the_middle_is_corruption_and_its_entries_are_named() {
    let used = Used::new(60);
    let segments = used.segments();
    assert!(segments.len() > 4);
    for segment in &segments[..segments.len() - 1] {
        let whole = fs::read(segment).expect("read");
        fs::remove_file(segment).expect("remove");
        assert_open_fails(&used, "the segment with the entries 1 to ");
        // The header tells which store a segment belongs to. Without it, the segment counts as
        // missing.
        fs::write(segment, &whole).expect("write");
        change(segment, |bytes| bytes[20] ^= 1);
        assert_open_fails(&used, "the segment with the entries 1 to ");
        fs::write(segment, whole).expect("write");
    }
    let newest = used.newest();
    let whole = fs::read(&newest).expect("read");
    fs::remove_file(&newest).expect("remove");
    assert_open_fails(&used, "was made durable");
    fs::write(newest, whole).expect("write");
    used.verify().expect("all is as it was");
}

#[test]
fn other_files_are_no_segments() {
    let used = Used::new(12);
    let log = used.path().join("raft.wal");
    let names = [
        "ff.segment",
        "00000000000000ff.segment.old",
        "notes",
        ".segment",
    ];
    for name in names {
        fs::write(log.join(name), "my notes").expect("write");
    }
    used.verify().expect("it opens");
    assert!(names.iter().all(|name| log.join(name).exists()));
}

/// The store writes to an open file, which would succeed.
#[cfg(unix)]
#[test]
fn nothing_is_acknowledged_once_the_directory_or_the_newest_segment_is_deleted() {
    let deletions: [fn(&Used) -> std::io::Result<()>; 2] = [
        |used| fs::remove_dir_all(used.path()),
        |used| fs::remove_file(used.newest()),
    ];
    for delete in deletions {
        let mut used = Used::new(1);
        let mut stores = used.open();
        used.begin_segment(&mut stores);
        delete(&used).expect("delete");
        let vote = stores
            .stable
            .set(raft_core::store::StableKey::HardState, b"vote");
        let error = vote.expect_err("it would be lost");
        assert!(
            error.is_damage() && error.to_string().contains("deleted"),
            "{error}"
        );
    }
}

/// Linux answers a read at the beginning of a process's own memory with `EIO`.
#[cfg(target_os = "linux")]
#[test]
fn a_segment_that_the_disk_cannot_read_is_corrupt_and_is_rebuilt() {
    let used = Used::new(20);
    let oldest = used.segments().remove(0);
    fs::remove_file(&oldest).expect("remove");
    std::os::unix::fs::symlink("/proc/self/mem", &oldest).expect("link");
    let error = used.verify().expect_err("it cannot be read");
    assert!(
        error.is_damage() && error.to_string().contains("os error 5"),
        "{error}"
    );
    raft_store_wal::open_or_rebuild(used.path(), &crate::used::small()).expect("rebuild");
}
