//! Tests a store while system calls fail, the disk fills up, or the power fails. Run it with
//! [`disk_conformance!`](crate::disk_conformance).
//!
//! [`fault_conformance!`](crate::fault_conformance) and
//! [`crash_conformance!`](crate::crash_conformance) test the same on files in memory. Some engines
//! cannot use such files, for example a library in a different language with its own threads, so
//! this suite intercepts their system calls. It also covers what files in memory cannot: the
//! durability of file names, and files that are written by other means.
//!
//! The suite compiles a small shim in C (`shim.c`) with the C compiler that `CC` names (by default
//! `cc`). `LD_PRELOAD` loads the shim into a child process, which is the test's own binary, started
//! again with the test's name. The child works through a script that follows from a seed, on stores
//! in a directory that the shim watches. It reports each call on the stores when it begins and when
//! it has returned.
//!
//! - The shim can make a system call fail: to create, write, sync, set a length, allocate, rename or
//!   remove. The store must then return an error that names the place and the operation, and must accept
//!   nothing more. When it is opened again, it must have everything that it had acknowledged, and nothing
//!   that was never stored.
//! - The shim records every call in order, with its bytes, and the reports of the child in between. From
//!   this the parent reconstructs what a power failure at any call would leave. Bytes and names that were
//!   not synced are lost, kept, torn at the border of a sector, or kept in part, as [`super::medium`]
//!   describes. Names are durable once their folder was synced. A failed sync has given up what it should
//!   have made durable. A write to a file that was opened with `O_DSYNC` is followed by its sync.
//! - With `torn_sectors`, a power failure also destroys a whole physical sector of 4 KiB that is being written,
//!   including the bytes of it that the write did not touch.
//!
//! The shim does not see writes through mapped memory or kernel rings, nor what the C library does
//! internally (`fprintf`). The suite fails if the store needs such content, which it does not for a
//! lock file. A rename that bypasses the C library is found when its folder is synced, if the file
//! has stayed in that folder. An engine's threads run in varying order, so a call's number differs
//! from run to run. A failure therefore names the call.
//!
//! Works only on 64-bit Linux.

mod child;
mod durable;
mod engine;
mod failing;
mod image;
mod plan;
mod power;
mod script;
mod shim;
mod trace;

use std::path::Path;

#[doc(hidden)]
pub use durable::{
    a_finished_snapshot_is_durable, each_call_is_durable_by_itself,
    each_call_of_a_host_is_durable_by_itself,
};
#[doc(hidden)]
pub use engine::{
    a_failed_read_of_an_engine_starts_no_repair, a_large_commit_of_an_engine_is_atomic,
};
#[doc(hidden)]
pub use failing::{
    a_disk_that_fails_once_loses_nothing, a_disk_that_fills_up_loses_nothing,
    a_write_that_is_cut_short_loses_nothing,
};
#[doc(hidden)]
pub use power::{
    a_loss_of_power_at_any_call_leaves_what_was_acknowledged,
    a_loss_of_power_while_opening_after_one_leaves_what_was_acknowledged,
    a_torn_sector_of_4_kib_leaves_what_was_acknowledged, lose_power_during,
};

use raft_core::store::{StoreError, Stores};

/// Pass this as `$runs` of [`disk_conformance`](crate::disk_conformance) to inject a fault at every
/// system call. Only the test with two power failures still takes a sample.
pub const EVERY_CALL: usize = usize::MAX;

/// Generates the tests that fail a store's system calls, fill its disk and cut its power. The store
/// must report each error, and keep all acknowledged data. The module [`disk`](crate::disk)
/// describes how the faults are injected.
///
/// `$directory` makes an empty directory that exists as long as the value does. `$open` opens the stores
/// below a `&Path`, and creates them if there are none. `$runs` is the number of failing calls, and of
/// losses of power, in each test; they are spread over the whole script, or are at
/// [every call](crate::disk::EVERY_CALL). Call the macro in a test binary
/// with the usual harness.
///
/// Add `torn_sectors` as a fourth argument if the store never writes to a sector of 4 KiB that holds acknowledged data.
/// A store that fails that test needs a disk that writes a sector completely or not at all.
#[macro_export]
macro_rules! disk_conformance {
    ($directory:expr, $open:expr, $runs:expr, torn_sectors) => {
        $crate::disk_conformance!($directory, $open, $runs);
        $crate::kill_tests! { disk, $directory, $open, $runs, [
            a_torn_sector_of_4_kib_leaves_what_was_acknowledged,
        ] }
    };
    ($directory:expr, $open:expr, $runs:expr) => {
        $crate::kill_tests! { disk, $directory, $open, $runs, [
            a_disk_that_fails_once_loses_nothing,
            a_disk_that_fills_up_loses_nothing,
            a_write_that_is_cut_short_loses_nothing,
            a_loss_of_power_at_any_call_leaves_what_was_acknowledged,
            a_loss_of_power_while_opening_after_one_leaves_what_was_acknowledged,
            each_call_is_durable_by_itself,
            a_finished_snapshot_is_durable,
        ] }
    };
}

/// Opens the stores below a directory.
type Open<'a, S = Stores> = &'a (dyn Fn(&Path) -> Result<S, StoreError> + Sync);
