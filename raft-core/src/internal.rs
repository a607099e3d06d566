//! The items that this project's other crates use besides the public API, in one module for each kind of user.
//!
//! Only those crates of the same version may use this module. Anything in it may change in any release.

pub mod batches;
pub mod cluster;
pub mod program;
pub mod sim;
pub mod stamps;
pub mod states;
pub mod stores;
pub mod tasks;
pub mod text;

use crate::entry::Entry;

// The paths of release 0.1.3.
pub use self::cluster::*;
pub use self::sim::*;
pub use self::stores::*;

/// Whether the entry belongs to a verification of the state.
#[deprecated(since = "0.1.4", note = "use `cluster::EntryKind`")]
pub fn is_of_verification(entry: &Entry) -> bool {
    matches!(EntryKind::of(entry), EntryKind::Verification(_))
}
