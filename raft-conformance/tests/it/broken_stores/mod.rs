//! The conformance suites find faults. Each property has a store that violates it. The property must fail
//! on that store, and pass on a correct one.

mod broken;
mod careless;
mod clusters;
#[cfg(target_os = "linux")]
mod disk;
mod engines;
mod host;
mod journal;
mod lazy;
mod log;
mod on_files;
mod providers;
mod snapshots;
mod stable;

use raft_conformance::directory;
use tempfile::TempDir;

use self::broken::{Broken, Fault};
use self::careless::{Fault as CarelessFault, careless};
use self::host::{Fault as HostFault, broken_host};
use self::journal::{Fault as JournalFault, Journal};
use self::lazy::{Fault as LazyFault, Lazy};
use self::on_files::{on_files, open_snapshots};
use crate::quiet::quietly;

/// A property, a correct store, and one that violates the property.
struct Row {
    fault: String,
    property: &'static str,
    healthy: fn(),
    broken: fn(),
}

macro_rules! rows {
    ($make:path, $faults:ident, [$($fault:ident => $suite:ident::$property:ident,)*]) => {
        vec![$(Row {
            fault: format!("{:?}", $faults::$fault),
            property: stringify!($property),
            healthy: || { let _verdict = raft_conformance::$suite::$property(&mut $make(None)); },
            broken: || { let _verdict = raft_conformance::$suite::$property(&mut $make(Some($faults::$fault))); },
        },)*]
    };
}

fn of_logs() -> Vec<Row> {
    rows! { Broken::new, Fault, [
        NewLogBeginsSomewhere => log::a_new_log_is_empty,
        AltersAPayload => log::appended_entries_are_read_back,
        BlankBecomesCommand => log::entries_without_payload_are_read_back,
        CutsLargeEntries => log::an_entry_of_sixteen_mebibytes_is_read_back,
        AcceptsAGap => log::a_gap_is_refused,
        AppendsWhatStandsBeforeAGap => log::a_gap_is_refused,
        AcceptsABrokenChain => log::a_broken_chain_is_refused,
        AcceptsAFallingTerm => log::a_falling_term_is_refused,
        SyncDoesNothing => log::one_sync_covers_every_earlier_call,
        LosesTheLastEntryOnReopening => log::synced_entries_outlive_reopening,
        ForgetsTruncationOnReopening => log::a_truncated_suffix_is_replaced_by_another_term,
        ForgetsTruncationOnReopening => log::a_shorter_suffix_leaves_nothing_of_a_longer_one,
        TruncatesTheLastEntryFromBeyond => log::truncating_beyond_the_end_removes_nothing,
        TruncatesThePurged => log::truncating_the_purged_part_is_refused,
        ForgetsThePurgeOnReopening => log::purging_in_the_middle_keeps_the_rest,
        EmptyLogForgetsItsEnd => log::purging_at_the_end_leaves_an_empty_log_that_goes_on,
        PurgeBeyondTheEndDoesNothing => log::purging_beyond_the_end_drops_the_log,
        PurgeBeyondTheEndDoesNothing =>
            log::purging_beyond_entries_that_were_never_synced_drops_them,
        PurgeThroughAnotherEntryKeepsTheLog => log::purging_through_another_entry_drops_the_log,
        PurgeMovesBack => log::purging_again_changes_nothing,
        BoundsIgnoreBufferedCalls => log::calls_between_two_syncs_may_cross,
        PurgeThroughAnotherEntryKeepsTheLog => model::random_calls_agree_with_a_simple_model,
        GivesNothingOverTheLimit => reading::a_read_gives_at_least_one_entry_within_its_bytes,
        GivesOneEntryTooFew => reading::a_read_gives_at_least_one_entry_within_its_bytes,
        ReadsPastTheRange => reading::a_read_gives_at_least_one_entry_within_its_bytes,
        ReturnsPurgedEntries => reading::a_read_of_purged_entries_says_so,
        EndsInSilence => reading::a_read_beyond_the_end_is_misuse,
        RemembersWhatItRead => reading::a_reader_goes_on_during_truncation_and_purge,
        CallsNewEntriesCorrupt => reading::a_reader_reads_on_while_the_log_grows,
        OutlinesReplacedEntries => reading::an_outline_has_no_replaced_entry,
        ShowsGarbageUntilTheSync => reading::readers_see_whole_entries_while_another_thread_writes,
        RemembersWhatItRead => reading::readers_see_whole_entries_while_another_thread_writes,
        CountsIndexesInSixteenBits => reading::a_long_log_is_kept_and_found,
        AbsentIsEmpty => stable::a_record_that_was_never_set_is_none,
        RecordIsNotDurable => stable::a_set_record_is_there_at_once_and_after_reopening,
        RecordKeepsTheTailOfALongerOne => stable::a_record_is_replaced_as_a_whole,
        RecordsTouchEachOther => stable::records_do_not_touch_each_other_or_the_log,
        ForgetsRecordsSetWithTheLog =>
            stable::a_record_that_is_set_with_the_log_is_durable_after_the_sync,
        EmptyIsAbsent => stable::an_empty_record_is_not_an_absent_one,
        BuffersOnlyTheVote => stable::records_outlive_the_entries_around_them,
        SharedAppendTakesOneEntry => log::shared_entries_are_appended_like_others,
        PurgeOvertakesBufferedCalls => log::unsynced_calls_leave_a_prefix,
        ReclaimDropsTheLastEntry => log::reclaiming_changes_no_data,
        ReadsAThousandEntries => reading::a_read_has_no_limit_but_its_bytes,
        BoundsHaveIndexesOf32Bits => extremes::indexes_of_every_width_are_kept,
        BoundsHaveSignedTerms => extremes::terms_and_checksums_of_every_width_are_kept,
        ForgetsTheCommandVersion => extremes::every_field_of_an_entry_is_kept,
        LosesPayloadsOfOnePage => extremes::entries_of_every_size_are_kept,
        RecordsAreText => extremes::every_key_keeps_any_bytes,
    ] }
}

fn of_snapshots() -> Vec<Row> {
    rows! { Broken::new, Fault, [
        ListsAPhantom => snapshot::a_new_store_has_no_snapshots,
        ForgetsSnapshotsOnReopening =>
            snapshot::a_finished_snapshot_is_read_back_and_outlives_reopening,
        LeavesOutEmptySnapshots => snapshot::an_empty_snapshot_is_read_back,
        ShowsUnfinishedSnapshots =>
            snapshot::an_unfinished_snapshot_is_invisible_and_leaves_nothing,
        ListsTheOldestFirst => snapshot::the_newest_snapshot_comes_first,
        FinishesOnlyOnce => snapshot::finishing_the_same_snapshot_again_replaces_it,
        SinksShareABuffer => snapshot::two_snapshots_may_be_written_at_once,
        RetainsNone => snapshot::retention_keeps_the_newest_and_never_none,
        RemovesNewerSnapshots =>
            snapshot::retention_leaves_alone_what_is_newer_than_it_was_told_of,
        KeptOneByteMore => snapshot::a_received_snapshot_that_was_cut_off_is_gone_on_with,
        MixesPartsOfSnapshots =>
            snapshot::what_was_kept_of_another_snapshot_is_not_gone_on_with,
        DiscardedPartComesBack => snapshot::a_received_part_that_is_discarded_is_gone,
        TwoAttemptsMix => snapshot::a_second_attempt_does_not_mix_with_the_first,
        ReaderStartsElsewhere => snapshot::a_reader_that_starts_later_gives_the_rest,
        AbsenceIsCorruption => snapshot::a_snapshot_that_is_not_there_is_misuse,
        ReaderEndsWithTheRemoval => snapshot::an_open_reader_reads_on_after_removal,
        RemovesBeforeReplacing => snapshot::an_abandoned_replacement_leaves_the_finished_snapshot,
        RemovalDoesNothing => snapshot::a_removed_snapshot_stays_removed,
        ReadersShareAPosition => snapshot::readers_of_one_snapshot_are_independent,
        ListsOnlyOnce => snapshot::threads_share_the_snapshot_store,
        SkipsWithoutMoving => snapshot::skipping_bytes_keeps_the_position,
        CountsMebibytes => snapshot::the_reported_sizes_are_plausible,
        SortsIndexesAsText => extremes::snapshots_with_numbers_of_every_width_are_kept,
    ] }
}

fn of_snapshot_files() -> Vec<Row> {
    rows! { on_files, Fault, [
        ShowsUnfinishedSnapshots =>
            snapshot_files::a_copy_taken_while_a_snapshot_is_written_does_not_show_it,
        KeptOneByteMore =>
            snapshot_files::a_copy_taken_while_a_snapshot_is_received_goes_on_with_it,
        HidesCorruption =>
            snapshot_files::a_flipped_byte_of_a_snapshot_is_noticed_before_it_is_used,
        HidesCorruption => snapshot_files::a_snapshot_cut_short_is_noticed_before_it_is_used,
    ] }
}

fn of_careless_snapshots() -> Vec<Row> {
    rows! { careless, CarelessFault, [
        TrustsTheKeptPart => snapshot::a_kept_part_is_removed_by_a_newer_snapshot,
        TrustsTheKeptPart => snapshot_files::a_corrupt_kept_part_is_not_continued,
        ResumesWithoutChecks => snapshot_files::a_resumed_read_notices_corruption,
        RetentionRemovesCorruptFiles => snapshot_files::a_corrupt_snapshot_stays_for_inspection,
        LeavesTemporaryFiles => snapshot_files::unfinished_snapshots_leave_no_files,
    ] }
}

fn of_journals() -> Vec<Row> {
    rows! { Journal::new, JournalFault, [
        AcknowledgesBeforeTheSync => crash::a_crash_at_any_write_leaves_what_was_synced,
        ForgetsTruncations => crash::a_crash_at_any_write_brings_no_replaced_suffix_back,
        ForgetsPurges => crash::a_crash_at_any_write_leaves_a_purge_done_or_undone,
        BelievesTornFrames => crash::a_crash_at_any_write_leaves_the_old_record_or_the_new_one,
        RewritesItselfWhileOpening =>
            crash::a_crash_while_opening_after_a_crash_leaves_what_was_synced,
        ForgetsThatItFailed => faults::a_failed_sync_is_final_until_the_store_is_opened_again,
        ForgetsThatItFailed => faults::a_failed_record_is_final_until_the_store_is_opened_again,
        NamelessFailure => faults::a_failure_names_the_place_and_the_operation,
        KeepsTheLastFrameToItself => files::the_files_of_an_open_store_hold_what_was_acknowledged,
        TakesCorruptionForTheEnd => files::a_flipped_byte_is_noticed_before_it_is_used,
        TakesCorruptionForTheEnd => files::a_file_cut_short_is_noticed_before_it_is_used,
        NamelessCorruption => files::damage_is_named_by_place_and_record,
        TakesNoLock => files::an_open_store_is_locked,
        TakesCorruptionForTheEnd => loss::corruption_after_a_kill_is_not_taken_for_a_torn_write,
        BelievesTornFrames => loss::a_corrupt_record_of_any_kind_is_noticed,
        MissingJournalIsNew => loss::a_lost_file_is_not_taken_for_a_new_store,
        TakesCorruptionForTheEnd => loss::an_older_copy_of_a_file_is_noticed,
    ] }
}

fn of_readers_of_corruption() -> Vec<Row> {
    rows! { Lazy::new, LazyFault, [
        EndsBeforeACorruptEntry => files::a_flipped_byte_is_noticed_before_it_is_used,
        EndsBeforeACorruptEntry => files::a_file_cut_short_is_noticed_before_it_is_used,
        NamesNoEntry => files::damage_is_named_by_place_and_record,
    ] }
}

fn of_hosts() -> Vec<Row> {
    rows! { broken_host, HostFault, [
        ListsAPhantom => host_store::a_new_host_store_has_no_groups,
        CutsLongRecords => host_store::the_newest_record_of_each_group_outlives_reopening,
        StagesNothing => host_store::one_commit_covers_the_staged_writes_of_all_groups,
        StagesOnlyOnce => host_store::a_group_may_stage_many_times_before_a_commit,
        RecordsWaitForTheCommit => host_store::a_sync_of_a_group_needs_no_commit,
        OpeningDropsStagedWrites => host_store::a_group_that_is_opened_again_has_its_staged_writes,
        CountsGroupsInEightBits => host_store::groups_do_not_touch_each_other,
        ErasesNothing => host_store::erasing_removes_the_data_of_one_group_and_keeps_its_record,
        ErasesTheNextGroupToo =>
            host_store::erasing_removes_the_data_of_one_group_and_keeps_its_record,
        ErasingNothingFails => host_store::erasing_a_group_without_data_does_nothing,
        ErasesAtTheCommit => host_store::an_erased_group_begins_again_before_the_commit,
        RecordsWaitForTheCommit => host_store::each_group_keeps_a_prefix_of_its_calls,
        ErasesSnapshotsFirst => host_store::an_interrupted_erasure_spares_a_group_with_its_old_record,
        ErasesOnlyOpenedGroups => host_store::erasing_covers_every_key_and_the_bounds,
        CountsGroupsIn32Bits => host_store::group_ids_of_every_width_are_distinct,
        ListsAThousandGroups => host_store::the_catalog_lists_a_thousand_groups,
        LocksAnOpenedGroup => host_store::a_group_is_opened_and_erased_while_its_snapshot_is_read,
        NamesAnUnknownGroup => host_store::the_oldest_groups_exist_and_lose_nothing,
    ] }
}

#[track_caller]
fn check(rows: &[Row]) {
    let mut wrong = Vec::new();
    for row in rows {
        let Row {
            fault, property, ..
        } = row;
        if let Err(panicked) = quietly(row.healthy) {
            wrong.push(format!("`{property}` fails on a healthy store: {panicked}"));
        }
        if quietly(row.broken).is_ok() {
            wrong.push(format!("`{property}` does not find `{fault}`"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn every_broken_log_and_record_is_found() {
    check(&of_logs());
}

#[test]
fn every_broken_snapshot_store_is_found() {
    check(&of_snapshots());
    check(&of_snapshot_files());
    check(&of_careless_snapshots());
}

#[test]
fn every_broken_journal_is_found() {
    check(&of_journals());
    check(&of_readers_of_corruption());
}

#[test]
fn every_broken_host_store_is_found() {
    check(&of_hosts());
}

mod healthy {
    raft_conformance::log_conformance!(raft_test_backends::ShortLog(super::Journal::new(None)));
    raft_conformance::stable_conformance!(super::Journal::new(None));
    raft_conformance::kill_conformance!(
        super::directory(),
        |directory: &std::path::Path| super::journal::open_in(directory, None),
        30
    );
}

/// The child process runs this test, too, and is killed in it.
#[test]
fn a_journal_that_keeps_a_frame_to_itself_is_found_by_a_kill() {
    let test = concat!(
        module_path!(),
        "::a_journal_that_keeps_a_frame_to_itself_is_found_by_a_kill"
    );
    let fault = Some(JournalFault::KeepsTheLastFrameToItself);
    let open = |directory: &std::path::Path| journal::open_in(directory, fault);
    let property = raft_conformance::kill::what_was_acknowledged_outlives_a_kill::<TempDir>;
    let found = quietly(|| property(test, directory, &open, 5));
    assert!(found.expect_err("it is found").contains("expected"));
}

/// The child process runs this test, too, and is killed in it.
#[test]
fn a_snapshot_that_is_finished_later_is_found_by_a_kill() {
    let test = concat!(
        module_path!(),
        "::a_snapshot_that_is_finished_later_is_found_by_a_kill"
    );
    let open = |directory: &std::path::Path| {
        open_snapshots(directory, Some(Fault::FinishesLater)).expect("open the directory")
    };
    let property = raft_conformance::kill_snapshots::finished_snapshots_outlive_a_kill::<TempDir>;
    let found = quietly(|| property(test, directory, &open, 5));
    assert!(found.expect_err("it is found").contains("expected"));
}
