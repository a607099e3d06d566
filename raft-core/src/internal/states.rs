//! Snapshots and backups, for the service's states in memory and its values with names.

use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;

use crate::sessions::{DurableSessions, Sessions};
use crate::state_machine::{RestoreCheck, StateMachineError};
use crate::store::ReadOnlySnapshots;

/// The same check, for a machine that rewrites backups. `convert` gets a whole backup with its sessions, before that is stored.
/// It returns the bytes that take its place, or `None` to keep them.
pub fn with_conversion(
    mut check: RestoreCheck,
    convert: impl Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync + 'static,
) -> RestoreCheck {
    check.capabilities.convert_backup = Some(Arc::new(convert));
    check
}

/// If a smaller state replaces the machine's database while that has no records, its snapshot is first written to `file`, with a number
/// as the extension.
pub fn keep_replaced_database<M: DurableSessions>(machine: &Sessions<M>, file: PathBuf) {
    if let Some(ownership) = machine.machine().ownership() {
        ownership.keep_copy_in(file);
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

/// Whether this thread is decoding the response to a typed command.
pub fn is_decoding_response() -> bool {
    crate::codec::is_decoding_response()
}
