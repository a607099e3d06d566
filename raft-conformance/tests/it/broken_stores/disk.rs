//! The disk suite finds faults in journals on real files.

use std::env;
use std::path::Path;

use raft_conformance::{directory, disk};
use raft_core::store::{DirectoryPerGroup, HostStore, StoreError, Stores};
use tempfile::TempDir;

use crate::broken_stores::careless::{Fault as CarelessFault, open_careless};
use crate::broken_stores::journal::{Fault, try_open_in};
use crate::quiet::quietly;

mod healthy {
    raft_conformance::disk_conformance!(
        super::directory(),
        |path: &super::Path| super::try_open_in(path, None),
        super::RUNS
    );
}

/// Makes a test for each row: the property must find the fault, with words that it uses for no other fault.
/// The child process runs this test, too.
macro_rules! found {
    ($($test:ident: $open:expr => $property:ident, $words:literal;)*) => {
        $(
            #[test]
            fn $test() {
                let test = concat!(module_path!(), "::", stringify!($test));
                let judge = || disk::$property::<TempDir>(test, directory, &$open, RUNS);
                if env::var_os("RAFT_CONFORMANCE_CHILD").is_some() {
                    return judge();
                }
                let said = quietly(judge).expect_err("it is found");
                assert!(said.contains($words), "{said}");
            }
        )*
    };
}

found! {
    a_journal_that_goes_on_after_a_failure_is_found: journal(Some(Fault::ForgetsThatItFailed)) =>
        a_disk_that_fails_once_loses_nothing, "another call was accepted";
    a_journal_that_does_not_say_where_it_failed_is_found: journal(Some(Fault::NamelessFailure)) =>
        a_disk_that_fills_up_loses_nothing, "no place";
    a_journal_that_goes_on_after_half_a_frame_is_found: journal(Some(Fault::ForgetsThatItFailed)) =>
        a_write_that_is_cut_short_loses_nothing, "another call was accepted";
    a_journal_that_acknowledges_before_the_sync_is_found: journal(Some(Fault::AcknowledgesBeforeTheSync)) =>
        a_loss_of_power_at_any_call_leaves_what_was_acknowledged, "expected";
    a_journal_that_rewrites_itself_while_it_is_opened_is_found: journal(Some(Fault::RewritesItselfWhileOpening)) =>
        a_loss_of_power_while_opening_after_one_leaves_what_was_acknowledged, "were made durable";
    a_journal_that_appends_within_a_sector_is_found: journal(None) =>
        a_torn_sector_of_4_kib_leaves_what_was_acknowledged, "with the torn sector";
    a_journal_that_syncs_only_appends_is_found: journal(Some(Fault::SyncsOnlyAppends)) =>
        each_call_is_durable_by_itself, "expected one of";
    snapshots_in_an_unsynced_directory_are_found: unsynced_snapshots =>
        a_finished_snapshot_is_durable, "after the first snapshot";
    a_host_that_does_not_sync_a_staged_vote_is_found: host_with_unsynced_votes =>
        each_call_of_a_host_is_durable_by_itself, "expected one of";
}

fn journal(fault: Option<Fault>) -> impl Fn(&Path) -> Result<Stores, StoreError> {
    move |path| try_open_in(path, fault)
}

fn unsynced_snapshots(path: &Path) -> Result<Stores, StoreError> {
    open_careless(path, Some(CarelessFault::DoesNotSyncItsDirectory))
}

fn host_with_unsynced_votes(path: &Path) -> Result<Box<dyn HostStore>, StoreError> {
    Ok(Box::new(DirectoryPerGroup::new(
        path,
        journal(Some(Fault::SyncsOnlyAppends)),
    )?))
}

const RUNS: usize = 80;
