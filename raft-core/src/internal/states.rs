//! Snapshots and backups, for the service's states in memory and its values with names.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::sessions::{DurableSessions, Sessions};
use crate::state_machine::{RestoreCheck, StateMachineError};
use crate::store::ReadOnlySnapshots;

pub use crate::codec::outline::{Detail, Outline};
pub use crate::codec::site::{Nil, Site, is_field_name};
pub use crate::codec::spellings::Spellings;
pub use crate::state_machine::ownership::Standing;

/// The same check, for a machine that rewrites backups. `convert` gets a whole backup with its sessions, before that is stored.
/// It returns the bytes that take its place, or `None` to keep them.
pub fn with_conversion(
    mut check: RestoreCheck,
    convert: impl Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync + 'static,
) -> RestoreCheck {
    check.capabilities.convert_backup = Some(Arc::new(convert));
    check
}

/// Tells a user's database the data directory, which gets its copy before a snapshot replaces it. `standing` is only called for a
/// database without records.
pub fn place_database<M: DurableSessions>(
    machine: &Sessions<M>,
    data_directory: &Path,
    standing: &dyn Fn() -> Standing,
) {
    let machine = machine.machine();
    if let Some(ownership) = machine.ownership() {
        let standing = machine.last_applied().is_none().then(standing);
        ownership.place(data_directory.to_owned(), standing.unwrap_or_default());
    }
}

/// The state machine's own bytes in a snapshot or a backup.
///
/// # Errors
/// [`StateMachineError`] if the table of sessions cannot be read.
pub fn skip_sessions(from: &mut dyn Read) -> Result<impl Read, StateMachineError> {
    crate::sessions::skip_sessions(from)
}

/// The snapshot files in `directory`, also while a node runs. That node may remove one before it is opened.
pub fn snapshots_in(directory: PathBuf) -> ReadOnlySnapshots {
    ReadOnlySnapshots::without_lock(directory)
}

/// Whether this thread decodes the response to a typed command, or encodes it with spellings.
pub fn is_in_response() -> bool {
    crate::codec::is_in_response()
}
