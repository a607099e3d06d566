//! The files after a crash: torn commits, and old frames.

use std::fs;

use raft_core::entry::Entry;

use crate::used::{Used, change, frames, stride};

/// A store whose watermark does not count the last commit, as after a loss of power.
struct Torn {
    used: Used,
    watermark: Vec<u8>,
    /// The bytes of the newest segment before the last commit, and after it.
    before: Vec<u8>,
    after: Vec<u8>,
}

impl Torn {
    /// The last commit has `count` large frames.
    fn new(mut used: Used, count: usize) -> Self {
        let mut stores = used.open();
        // A large commit begins a segment. The next one is written after it, if there is room.
        let (watermark, segment) = (fs::read(used.watermark()).expect("read"), used.newest());
        let before = fs::read(&segment).expect("read");
        used.append(&mut stores, 1, count, 100);
        drop(stores);
        assert_eq!(used.newest(), segment, "the commit fits into the segment");
        let after = fs::read(segment).expect("read");
        used.entries.truncate(used.entries.len() - count);
        Self {
            used,
            watermark,
            before,
            after,
        }
    }

    /// Checks that the log ends with the commit before, if these bytes are found in place of the
    /// last one.
    #[track_caller]
    fn ends_before(&self, found: &[u8]) {
        if found == self.after {
            return; // All the new bytes were lost.
        }
        fs::write(self.used.newest(), found).expect("write");
        fs::write(self.used.watermark(), &self.watermark).expect("write");
        self.used.verify().expect("a torn commit is no damage");
    }
}

#[test]
fn a_commit_that_is_torn_anywhere_never_was() {
    let torn = Torn::new(Used::new(1), 3);
    let last = frames(&torn.after).pop().expect("a frame");
    for at in (last.start..last.end - 8).step_by(stride()) {
        let mut found = torn.after.clone();
        // The end is missing, the beginning is missing, or the middle has other bytes.
        found[at..last.end].fill(0);
        torn.ends_before(&found);
        found.copy_from_slice(&torn.after);
        found[last.start..=at].fill(0);
        torn.ends_before(&found);
        found.copy_from_slice(&torn.after);
        found[at] ^= 0x55;
        torn.ends_before(&found);
        torn.ends_before(&torn.after[..at]);
    }
    torn.ends_before(&torn.before);
}

/// A file that is used again has old frames after the last new one. They neither count as the next
/// commit, nor show that a torn one had been stored.
#[test]
fn frames_that_a_file_held_before_do_not_count() {
    let mut used = Used::new(60);
    let mut stores = used.open();
    let spare = used.path().join("raft.wal/spare");
    used.purge(&mut stores, 50);
    assert!(spare.exists());
    used.begin_segment(&mut stores);
    drop(stores);
    used.verify().expect("it opens");
    let found = fs::read(used.newest()).expect("read");
    let end = frames(&found).last().expect("a frame").end;
    let is_old = |rest: &[u8]| rest.windows(4).any(|window| window == b"rwF1");
    assert!(is_old(&found[end + 200..]), "old frames are there");
    let torn = Torn::new(used, 1);
    let last = frames(&torn.after).pop().expect("a frame");
    for at in (last.start..last.end - 8).step_by(stride()) {
        // Some of the new bytes have reached the disk.
        let found = [&torn.after[..at], &torn.before[at..]].concat();
        torn.ends_before(&found);
    }
}

/// The power fails twice, each time during a commit of several frames. Frames of the first commit
/// never complete the second.
#[test]
fn what_a_torn_commit_left_never_completes_the_next_one() {
    const LARGE: usize = 70 << 10;
    let mut used = Used::new(1);
    let mut stores = used.open();
    used.append(&mut stores, 1, 1, 10);
    let watermark = fs::read(used.watermark()).expect("read");
    let config = raft_store_wal::WalConfig::default();
    drop(stores);

    let write = |used: &mut Used, term| {
        let mut stores = raft_store_wal::open_with(used.path(), &config).expect("open");
        used.append(&mut stores, term, 4, LARGE);
        drop(stores);
        used.entries.truncate(2);
        fs::read(used.newest()).expect("read")
    };

    let first = write(&mut used, 1);
    let lost = frames(&first);
    let [.., second_last, last] = &lost[..] else {
        panic!("several frames: {lost:?}");
    };
    let found = [
        &first[..second_last.start],
        &[0; 64],
        &first[second_last.start + 64..],
    ];
    fs::write(used.newest(), found.concat()).expect("write");
    fs::write(used.watermark(), &watermark).expect("write");
    used.verify().expect("the first torn commit never was");

    let second = write(&mut used, 2);
    assert_eq!(frames(&second), lost, "the frames lie in the same places");
    let found = [&second[..last.start], &first[last.start..]];
    fs::write(used.newest(), found.concat()).expect("write");
    fs::write(used.watermark(), &watermark).expect("write");
    used.verify().expect("the second one neither");
}

/// Segments were given back, and the power failed before their names were durably gone.
#[test]
fn names_that_a_crash_brought_back_change_nothing() {
    let mut used = Used::new(100);
    let old: Vec<_> = used
        .segments()
        .into_iter()
        .map(|path| (fs::read(&path).expect("read"), path))
        .collect();

    let mut stores = used.open();
    used.purge(&mut stores, 90);
    drop(stores);
    let left = used.segments();
    let gone: Vec<_> = old
        .iter()
        .filter(|(_, path)| !left.contains(path))
        .collect();
    assert!(gone.len() > 3, "{} segments were given back", gone.len());

    for skipped in 0..=gone.len() {
        for (at, (bytes, path)) in gone.iter().enumerate() {
            if at == skipped {
                let _ = fs::remove_file(path);
            } else {
                fs::write(path, bytes).expect("write");
            }
        }
        used.verify().expect("it opens");
    }

    // The next purge removes them again.
    let mut stores = used.open();
    used.purge(&mut stores, 1);
    let now = used.segments();
    assert!(now.iter().all(|path| left.contains(path)), "{now:?}");
}

/// After a truncation other entries follow, also after a restart.
#[test]
fn a_truncated_suffix_does_not_come_back() {
    let mut used = Used::new(40);
    let mut stores = used.open();
    for (kept, term) in [(30, 2), (20, 3), (25, 4), (12, 5)] {
        used.truncate(&mut stores, kept);
        used.append(&mut stores, term, 9, 30);
        drop(stores);
        used.verify().expect("it opens");
        stores = used.open();
    }
    let from = used.entries[5].index();
    stores.log.truncate_suffix(from).expect("truncate");
    stores.log.sync().expect("sync");
    drop(stores);
    used.entries.truncate(5);
    used.verify().expect("it opens");
    assert_eq!(used.entries.last().map(Entry::index), Some(from.previous()));
}

/// A sync may have failed before the process ended. Then the system shows the last commit and
/// believes that it has written it, although it is not on the disk.
#[cfg(target_os = "linux")]
#[test]
fn an_opening_reads_the_last_commit_from_the_disk_and_not_from_the_cache() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let disk = rustix::fs::statfs(directory.path()).expect("the file system");
    let (ext4, xfs) = (0xef53, 0x5846_5342);
    let fetched = || {
        let text = fs::read_to_string("/proc/thread-self/io").expect("Linux tells");
        let mut lines = text.lines();
        let line = lines.find_map(|line| line.strip_prefix("read_bytes: "));
        line.expect("it is there")
            .parse::<usize>()
            .expect("a number")
    };
    if ![ext4, xfs].contains(&disk.f_type) {
        return println!("not tested: this file system may not count its reads");
    }
    let mut stores = raft_store_wal::open(directory.path()).expect("open");
    let entry = raft_conformance::sized(raft_core::id::ChainLink::ORIGIN, 1, 1 << 20);
    crate::used::append(&mut stores, &[entry]);
    drop(stores);
    let cached = fs::read(&crate::used::segments(directory.path())[0]).expect("read");
    let before = fetched();
    drop(raft_store_wal::open(directory.path()).expect("open"));
    // The blocks after the last commit were never written, so the system does not fetch them.
    let written = cached
        .iter()
        .rposition(|byte| *byte != 0)
        .expect("a commit");
    assert!(fetched() - before > written);
}

/// The last release began its commits at multiples of 512 bytes.
#[test]
fn a_segment_of_version_2_is_read_and_never_written_to() {
    let mut used = Used::new(5);
    let old = used.newest();
    change(&old, |bytes| {
        let mut packed = [b"raftwal2", &bytes[8..32]].concat();
        packed.extend(crc32c::crc32c(&packed).to_le_bytes());
        packed.extend([0; 4]);
        for frame in frames(bytes) {
            packed.extend(&bytes[frame]);
            packed.resize(packed.len().next_multiple_of(512), 0);
        }
        assert!(!packed.len().is_multiple_of(4096), "it ends in a sector");
        packed.resize(bytes.len(), 0);
        *bytes = packed;
    });
    let before = fs::read(&old).expect("read");
    let mut stores = used.open();
    used.append(&mut stores, 1, 2, 10);
    drop(stores);
    used.verify().expect("both versions are read");
    assert!(
        fs::read(used.newest())
            .expect("read")
            .starts_with(b"raftwal3")
    );
    assert!(fs::read(&old).expect("read") == before);
}

/// A crash while a segment is begun leaves arbitrary bytes in the spare file.
#[test]
fn whatever_stands_in_the_spare_is_written_over() {
    let mut used = Used::new(10);
    let newest = fs::read(used.newest()).expect("read");
    let spare = used.path().join("raft.wal/spare");
    for content in [&newest[..], b"", b"my notes", &[0xff; 5_000]] {
        fs::write(&spare, content).expect("write");
        let mut stores = used.open();
        used.begin_segment(&mut stores);
        assert_eq!(fs::read(&spare).expect("read"), b"", "it is a new file");
        drop(stores);
        used.verify().expect("it opens");
    }
    change(&used.newest(), |bytes| bytes.extend([0xff; 100]));
    used.verify()
        .expect("what lies behind the end does not count");
}
