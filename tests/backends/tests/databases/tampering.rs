//! Entries are changed behind the store's back through the database itself, so that its own
//! checksums hold.

use raft_conformance::entries_after;
use raft_core::entry::{Entry, HEADER_BYTES};

use crate::shared::used::{Filled, assert_reports};
use crate::store::{missing_entry, set_record};

pub(crate) fn record(entry: &Entry) -> Vec<u8> {
    let mut record = Vec::new();
    entry.encode_into(&mut record);
    record
}

#[track_caller]
fn assert_read_reports(filled: &Filled, words: &str) {
    assert_reports(&filled.verify().expect_err("it is corrupt"), words);
}

#[test]
fn swapped_records_are_corruption() {
    let filled = Filled::new(12);
    set_record(&filled, 3, Some(&record(&filled.entries[3])));
    set_record(&filled, 4, Some(&record(&filled.entries[2])));
    assert_read_reports(&filled, "entry 3: found entry 4.1");
}

#[test]
fn a_record_of_a_different_history_is_corruption() {
    let filled = Filled::new(12);
    let other = entries_after(filled.entries[3].link(), 2, 1);
    set_record(&filled, 5, Some(&record(&other[0])));
    assert_read_reports(&filled, "entry 6: it does not follow 5.2");
}

#[test]
fn a_flipped_bit_in_a_payload_names_the_entry() {
    let filled = Filled::new(12);
    let mut changed = record(&filled.entries[6]);
    changed[HEADER_BYTES + 2] ^= 4;
    set_record(&filled, 7, Some(&changed));
    assert_read_reports(&filled, "entry 7: payload of entry 7.1");
}

#[test]
fn a_removed_record_is_corruption_wherever_it_stood() {
    for index in [1, 6, 12] {
        let filled = Filled::new(12);
        set_record(&filled, index, None);
        for _ in 0..2 {
            assert_read_reports(&filled, &missing_entry(index));
        }
    }
}
