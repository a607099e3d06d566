//! Every flipped byte is either reported as corruption or harmless. The store never returns
//! different data or fewer entries than were fsynced, and never panics.

use std::fs;

use raft_core::entry::Entry;

use crate::shared::used::assert_names;
use crate::used::{Used, assert_holds, change, frames, stride};

/// Entries of several terms and sizes after a purge and a truncation, in several segments.
fn used() -> Used {
    let mut used = Used::new(50);
    let mut stores = used.open();
    used.purge(&mut stores, 20);
    used.truncate(&mut stores, 25);
    used.append(&mut stores, 2, 3, 700);
    used.append(&mut stores, 3, 1, 10);
    used.append(&mut stores, 3, 2, 10);
    used
}

#[test]
fn a_flipped_bit_anywhere_in_the_log_is_corruption_or_harmless() {
    let used = used();
    let segments = used.segments();
    assert!(segments.len() > 2);
    for segment in segments {
        let whole = fs::read(&segment).expect("read");
        let frames = frames(&whole);
        let is_sampled = |at: &usize| at.is_multiple_of(stride());
        let framed = frames.iter().cloned().flatten().filter(is_sampled).count();

        let mut noticed = 0;
        for at in (0..whole.len()).filter(is_sampled) {
            // Bytes outside the frames do not count.
            if at > 40 && at % 1009 != 0 && !frames.iter().any(|frame| frame.contains(&at)) {
                continue;
            }
            let mut flipped = whole.clone();
            flipped[at] ^= 1 << (at % 8);
            fs::write(&segment, flipped).expect("write");
            if let Err(error) = used.verify() {
                noticed += 1;
                assert_names(&error, "raft.wal", at);
            }
        }

        // All but the last bytes of a header, and the padding of frames.
        assert!(
            noticed * 100 > framed * 95,
            "{noticed} of {framed} bytes noticed"
        );
        fs::write(&segment, whole).expect("write");
    }
    used.verify().expect("all is as it was");
}

/// The medium changes after the opening has verified it.
#[test]
fn a_bit_that_flips_while_the_store_is_open_is_corruption_or_harmless() {
    let used = used();
    let stores = used.open();
    let mut noticed = 0;
    for segment in used.segments() {
        let whole = fs::read(&segment).expect("read");
        for at in frames(&whole).into_iter().flatten().step_by(stride()) {
            change(&segment, |bytes| bytes[at] ^= 1 << (at % 8));
            if let Err(error) = assert_holds(&stores, used.purged, &used.entries) {
                noticed += 1;
                assert_names(&error, "raft.wal", at);
            }
            fs::write(&segment, &whole).expect("write");
        }
    }
    let entry_bytes: usize = used.entries.iter().map(Entry::record_bytes).sum();
    assert!(
        noticed >= entry_bytes / stride(),
        "{noticed} of {entry_bytes} bytes"
    );
}

/// After a loss of power the watermark may lag behind. Then only a corrupt last commit looks like a
/// torn one.
#[test]
fn a_flipped_bit_before_the_last_commit_is_corruption_whatever_the_watermark_knows() {
    let mut used = used();
    let stores = used.open();
    let watermark = fs::read(used.watermark()).expect("read");
    drop(stores);
    let mut stores = used.open();
    used.append(&mut stores, 3, 1, 10);
    used.append(&mut stores, 3, 1, 10);
    drop(stores);
    let segment = used.newest();
    let whole = fs::read(&segment).expect("read");
    let all = frames(&whole);
    let last = all.last().expect("a frame").clone();
    let is_tried =
        |at: &usize| at.is_multiple_of(101) || all.iter().any(|frame| frame.contains(at));
    for at in (40..last.end - 8).filter(is_tried).step_by(stride()) {
        let mut flipped = whole.clone();
        flipped[at] ^= 1 << (at % 8);
        fs::write(&segment, flipped).expect("write");
        fs::write(used.watermark(), &watermark).expect("write");
        let is_last = last.contains(&at);
        let removed = is_last.then(|| used.entries.pop()).flatten();
        match used.verify() {
            Ok(()) => assert!(is_last || is_padding(&all, &whole, at), "byte {at}"),
            Err(error) => assert!(!is_last && error.is_damage(), "byte {at}: {error}"),
        }
        used.entries.extend(removed);
    }
}

/// Whether the byte at `at` is padding, in a frame or after a commit.
fn is_padding(frames: &[std::ops::Range<usize>], bytes: &[u8], at: usize) -> bool {
    let frame = frames.iter().find(|frame| frame.contains(&at));
    frame.is_none_or(|frame| {
        let length = bytes[frame.start + 4..].first_chunk().expect("a header");
        at >= frame.start + 40 + u32::from_le_bytes(*length) as usize
    })
}

#[test]
fn corruption_in_the_middle_names_the_place_and_the_entries_that_are_lost() {
    let used = Used::new(40);
    for (segment, words) in used
        .segments()
        .iter()
        .zip(["some of the entries 2 to ", "some of the entries"])
    {
        let whole = fs::read(segment).expect("read");
        let third = frames(&whole)[3].clone();
        change(segment, |bytes| bytes[third.start + 50] ^= 1);
        let error = used.verify().expect_err("it is damaged");
        let text = error.to_string();
        let name = segment.file_name().expect("a name").to_string_lossy();
        assert!(text.contains(&*name), "{text}");
        assert!(
            text.contains(&format!("the frame at byte {}", third.start)),
            "{text}"
        );
        assert!(text.contains(words), "{text}");
        fs::write(segment, whole).expect("write");
    }
}
