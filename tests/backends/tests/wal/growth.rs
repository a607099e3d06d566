//! The disk space that a log takes while it is appended to and purged for a long time.

use std::fs;
use std::path::Path;

use raft_conformance::directory;
use raft_core::store::StableKey;
use raft_core::units::ByteSize;
use raft_store_wal::{WalConfig, open_with};

use crate::used::{SMALL, Used, VOTE, open_small, segments_of, small};

pub(crate) fn stored_bytes(directory: &Path) -> u64 {
    file_sizes(directory).sum()
}

fn file_sizes(directory: &Path) -> impl Iterator<Item = u64> {
    let files = fs::read_dir(directory.join("raft.wal")).expect("the log");
    files.map(|file| file.expect("a file").metadata().expect("a size").len())
}

#[test]
fn a_log_that_is_purged_takes_bounded_disk_space_for_ever() {
    let mut used = Used::new(1);
    let mut stores = used.open();
    let mut most = 0;
    for _ in 0..300 {
        used.append(&mut stores, 1, 3, 100);
        used.append(&mut stores, 1, 3, 100);
        most = most.max(stored_bytes(used.path()));
        if used.entries.len() > 40 {
            used.purge(&mut stores, 30);
        }
    }
    drop(stores);
    // 40 entries take about 8 KiB. Each file may be partly filled.
    assert!(most < 10 * SMALL, "{most} bytes");
    used.verify().expect("it opens");
}

#[test]
fn a_segment_is_used_again() {
    use std::os::unix::fs::MetadataExt;
    let mut used = Used::new(60);
    let number = |path: &Path| fs::metadata(path).expect("a file").ino();
    let mut stores = used.open();
    let first = number(&used.segments()[0]);
    used.purge(&mut stores, 55);
    let spare = used.path().join("raft.wal/spare");
    assert_eq!(number(&spare), first);
    used.begin_segment(&mut stores);
    assert_eq!(number(&used.newest()), first);
    drop(stores);
    used.verify().expect("it opens");
}

#[test]
fn no_file_is_created_while_purged_ones_wait() {
    let mut used = Used::new(60);
    let mut stores = used.open();
    let (segments, before) = (used.segments().len(), files(&used));
    used.purge(&mut stores, 55);
    assert!(segments - used.segments().len() > 2, "several are purged");
    assert_eq!(files(&used), before);
    drop(stores);
    let mut stores = used.open();
    while used.segments().len() < segments {
        used.append(&mut stores, 1, 1, 20);
    }
    assert_eq!(files(&used), before);
    drop(stores);
    used.verify().expect("no old entry has come back");
}

#[test]
fn purged_files_beyond_the_limit_are_removed() {
    let mut used = Used::new(60);
    let config = WalConfig {
        spare_segments: 2.try_into().expect("not zero"),
        ..small()
    };
    let mut stores = open_with(used.path(), &config).expect("open");
    used.purge(&mut stores, 55);
    assert_eq!(files(&used), used.segments().len() + 2);
}

#[cfg(target_os = "linux")]
#[test]
fn an_opening_gives_spare_files_back_to_a_disk_that_is_getting_full() {
    let mut used = Used::new(60);
    let mut stores = used.open();
    used.purge(&mut stores, 55);
    drop(stores);
    assert!(files(&used) > used.segments().len() + 1);
    // No disk has room for many segments of this size.
    let segment = ByteSize(1 << 60);
    open_with(used.path(), &WalConfig { segment, ..small() }).expect("open");
    assert_eq!(files(&used), used.segments().len() + 1);
}

/// The space counts as used, so no other program can fill the disk so far that votes and purges
/// fail.
#[cfg(target_os = "linux")]
#[test]
fn the_newest_segment_and_a_spare_one_have_their_disk_space_from_the_start() {
    use std::os::unix::fs::MetadataExt;
    let Some(mut used) = with_preallocation() else {
        return;
    };
    let segment = ByteSize(1 << 20);
    let mut stores = open_with(used.path(), &WalConfig { segment, ..small() }).expect("open");
    while used.segments().len() < 4 {
        for path in [used.newest(), used.path().join("raft.wal/spare")] {
            let allocated = fs::metadata(&path).expect("a file").blocks() * 512;
            assert!(allocated > segment.0, "{allocated} bytes of {path:?}");
        }
        used.append(&mut stores, 1, 1, 100 << 10);
    }
}

/// An empty directory on a file system that allocates space in advance, if there is one.
#[cfg(target_os = "linux")]
#[expect(clippy::print_stdout, reason = "a skipped test must say so")]
fn with_preallocation() -> Option<Used> {
    const EXT4: rustix::fs::FsWord = 0xef53;
    const XFS: rustix::fs::FsWord = 0x5846_5342;
    let mut used = Used::new(0);
    used.directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let disk = rustix::fs::statfs(used.path()).expect("the file system");
    if ![EXT4, XFS].contains(&disk.f_type) {
        println!("not tested: this file system may not allocate space in advance");
        return None;
    }
    Some(used)
}

#[cfg(target_os = "linux")]
#[test]
fn the_commits_of_a_new_log_carry_no_zeros() {
    let Some(mut used) = with_preallocation() else {
        return;
    };
    let config = segments_of(ByteSize(4 << 20));
    let mut stores = open_with(used.path(), &config).expect("open");
    stores.stable.set(StableKey::HardState, VOTE).expect("set");
    let mut written_kib = |bytes| {
        let before = crate::io::written_bytes();
        used.append(&mut stores, 1, 1, bytes);
        (crate::io::written_bytes() - before) >> 10
    };
    for _ in 0..171 {
        assert_eq!(written_kib(256), 4);
    }
    for _ in 0..30 {
        // The header of a segment takes a further block.
        let written = written_kib(158 << 10);
        assert!([160, 164].contains(&written), "{written}");
    }
    assert_eq!(used.segments().len(), 2);
    drop(stores);
    used.verify().expect("no zeros have replaced an entry");
}

/// The number of segments and spare files that have been written to.
fn files(used: &Used) -> usize {
    file_sizes(used.path()).filter(|bytes| *bytes > 0).count()
}

/// A disk that was full when a segment was to begin leaves a short file.
#[test]
fn a_spare_that_is_too_short_is_replaced() {
    let mut used = Used::new(60);
    let spare = used.path().join("raft.wal/spare");
    fs::write(&spare, "short").expect("write");
    let mut stores = used.open();
    let first = fs::metadata(&used.segments()[0]).expect("a file").len();
    used.purge(&mut stores, 55);
    assert!(fs::metadata(&spare).expect("a file").len() >= first);
}

/// Elections alone fill segments too, without any purge.
#[test]
fn votes_alone_take_no_more_of_the_disk_however_many_there_are() {
    let directory = directory();
    let mut stores = open_small(directory.path()).expect("open");
    for term in 0..500 {
        let vote = format!("term {term}");
        let set = stores.stable.set(StableKey::HardState, vote.as_bytes());
        set.expect("set");
        let bytes = stored_bytes(directory.path());
        assert!(bytes <= 3 * SMALL, "{bytes} bytes after {term} votes");
    }
    stores.stable.set(StableKey::HardState, VOTE).expect("set");
    drop(stores);
    let stores = open_small(directory.path()).expect("open");
    let vote = stores.stable.get(StableKey::HardState).expect("get");
    assert_eq!(vote.as_deref(), Some(VOTE));
}

/// No snapshot replaces the entries of a node that only votes. The second log is larger than a
/// segment.
#[test]
fn idle_entries_do_not_keep_the_segments_that_votes_fill() {
    for (count, segments_max) in [(1, 5), (100, 9)] {
        let mut used = Used::new(3);
        let mut stores = used.open();
        used.append(&mut stores, 1, count, 1_000);

        for term in 0..300 {
            let vote = format!("term {term}");
            let set = stores.stable.set(StableKey::HardState, vote.as_bytes());
            set.expect("set");
            let segments = used.segments().len();
            assert!(segments <= segments_max, "{segments} after {term} votes");
        }

        stores.stable.set(StableKey::HardState, VOTE).expect("set");
        drop(stores);
        used.verify().expect("it opens");
    }
}

/// A commit that is larger than a segment gets a file as large as it needs, once.
#[test]
fn the_file_of_a_large_commit_is_not_kept() {
    let mut used = Used::new(3);
    let mut stores = used.open();
    used.append(&mut stores, 1, 1, 300 << 10);
    used.append(&mut stores, 1, 1, 10);
    assert!(stored_bytes(used.path()) > 300 << 10);
    used.purge(&mut stores, 4);
    let bytes = stored_bytes(used.path());
    assert!(bytes <= 4 * SMALL, "{bytes} bytes are left");
    drop(stores);
    used.verify().expect("it opens");
}

/// An opening with another size of segments continues with the existing ones.
#[test]
fn the_size_of_segments_may_change() {
    let mut used = Used::new(20);
    for segment in [ByteSize(0), ByteSize(16 << 20), ByteSize(1 << 10)] {
        let config = segments_of(segment);
        let mut stores = open_with(used.path(), &config).expect("open");
        for _ in 0..10 {
            used.append(&mut stores, 1, 1, 50);
        }
        used.purge(&mut stores, 5);
        drop(stores);
        used.verify().expect("it opens");
    }
}

/// The system refuses to let files grow, as if the disk were full.
#[test]
fn a_node_whose_disk_is_full_can_start_vote_and_purge() {
    let program = std::env::current_exe().expect("this program");
    let mut child = std::process::Command::new("sh");
    // The signal of the limit is ignored, so that the write fails instead.
    child.args(["-c", "trap '' XFSZ; ulimit -f 2048; exec \"$0\" \"$@\""]);
    child.arg(program);
    child.args(["growth::child", "--exact", "--ignored", "--nocapture"]);
    let output = child.output().expect("the child is started");
    assert!(output.status.success(), "{output:?}");
}

#[test]
#[ignore = "the child of the other test, which starts it"]
fn child() {
    let mut used = Used::new(1);
    let config = WalConfig::default();
    let mut stores = open_with(used.path(), &config).expect("open");

    let (refused, entry) = loop {
        let last = used.entries.last().expect("an entry").link();
        let entry = raft_conformance::sized(last, 1, 5_000);
        stores
            .log
            .append(std::slice::from_ref(&entry))
            .expect("append");
        match stores.log.sync() {
            Ok(()) => used.entries.push(entry),
            Err(error) => break (error, entry),
        }
    };
    assert!(
        refused.to_string().contains("segment: write failed"),
        "{refused}"
    );
    drop(stores);

    // A failed commit may have left the entry, or nothing.
    let stores = open_with(used.path(), &config).expect("it starts");
    let last = stores.log.bounds().expect("the bounds").last;
    used.entries
        .extend(Some(entry).filter(|entry| entry.link() == last));
    drop(stores);
    assert!(used.entries.len() > 50);

    for _ in 0..5 {
        let mut stores = open_with(used.path(), &config).expect("it starts");
        for _ in 0..20 {
            stores
                .stable
                .set(StableKey::HardState, VOTE)
                .expect("it votes");
        }
        used.purge(&mut stores, 10);
        drop(stores);
        used.verify().expect("nothing is lost");
    }
}
