//! The test suites for stores, one file for each subject. Each public function in them is a
//! property, which a macro turns into a `#[test]`. The crate's root re-exports the modules.

mod calls;
#[cfg(target_os = "linux")]
pub mod cost;
pub mod crash;
#[cfg(all(target_os = "linux", target_pointer_width = "64"))]
pub mod disk;
pub mod extremes;
pub mod faults;
pub mod files;
mod history;
pub mod host_store;
pub mod kill;
pub mod kill_snapshots;
pub mod log;
pub mod loss;
mod make;
pub mod medium;
pub mod model;
pub mod reading;
pub mod snapshot;
pub mod snapshot_files;
pub mod stable;

pub use make::{command, directory, entries_after, sized, store_snapshot};

use raft_core::store::Stores;

/// The stores to test.
pub trait Backend {
    /// Opens the stores. They are empty at the first opening, and later contain everything that was made
    /// durable. All stores of an earlier opening are dropped before this is called.
    fn open(&mut self) -> Stores;

    /// The number of entries in the test of a long log, at least ten. A fast store needs a few seconds for
    /// the default of a million; return less for a slow one.
    fn long_log_entries(&self) -> usize {
        1_000_000
    }

    /// The size of the large entries that follow in that test, in bytes. The default is 320 MiB, which the log of a node with
    /// default settings reaches.
    fn long_log_bytes(&self) -> usize {
        DEFAULT_LOG_BYTES
    }
}

/// With default settings, a log grows by 100,000 entries or 256 MiB between two snapshots. It keeps 10,000 entries or 64 MiB
/// from before.
pub(crate) const DEFAULT_LOG_ENTRIES: usize = 110_000;
pub(crate) const DEFAULT_LOG_BYTES: usize = 320 << 20;

/// Makes one `#[test]` for each property.
#[doc(hidden)]
#[macro_export]
macro_rules! conformance_tests {
    ($suite:ident, $backend:expr, [$($property:ident,)*]) => {
        $(
            #[test]
            fn $property() -> impl ::std::process::Termination {
                $crate::explained(stringify!($property), &mut || $crate::$suite::$property(&mut $backend))
            }
        )*
    };
}
