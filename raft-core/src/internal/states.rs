//! Hooks into snapshots, backups and users' databases, for the service's state machines.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::sessions::Sessions;
use crate::state_machine::ownership::{Ownership, Standing};
use crate::state_machine::{RestoreCheck, StateMachine, StateMachineError};
use crate::store::ReadOnlySnapshots;

pub use crate::codec::outline::{Detail, Outline};
pub use crate::codec::site::{Nil, Site, is_field_name};
pub use crate::codec::spellings::Spellings;
pub use crate::state_machine::replaced::remove_copies_of_new_database;

/// The same check, for a machine that rewrites backups. `convert` gets a whole backup with its
/// sessions, before that is stored. It returns the bytes that take its place, or `None` to keep
/// them.
pub fn with_conversion(
    mut check: RestoreCheck,
    convert: impl Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync + 'static,
) -> RestoreCheck {
    check.capabilities.convert_backup = Some(Arc::new(convert));
    check
}

/// Wraps a machine in memory. Its group begins with the state of its first leader, and stores that
/// state in the log.
pub fn with_stored_first_state<M: StateMachine>(machine: M) -> Sessions<M> {
    Sessions::new(machine).storing_first_state()
}

/// Whether the machine has a user's database without the records of any replica.
pub fn lacks_records(machine: &dyn StateMachine) -> bool {
    machine.last_applied().is_none() && ownership_of(machine).is_some()
}

/// Sets the data directory in which a copy of the user's database is saved before a snapshot
/// replaces it. `is_new` means that the database was created with its replica, and has not changed
/// since.
pub fn place_database(machine: &dyn StateMachine, data_directory: &Path, is_new: bool) {
    if let Some(ownership) = ownership_of(machine) {
        let standing = if is_new {
            Standing::New
        } else {
            Standing::Unknown
        };
        ownership.place(data_directory.to_owned(), standing);
    }
}

/// As [`place_database`], if the replica's directory has no data. The database is then new, unless
/// the machine keeps it elsewhere.
pub fn place_blank_database(machine: &dyn StateMachine, data_directory: &Path) {
    if let Some(ownership) = ownership_of(machine) {
        ownership.place(data_directory.to_owned(), Standing::Blank);
    }
}

fn ownership_of(machine: &dyn StateMachine) -> Option<Arc<Ownership>> {
    machine.restore_check()?.capabilities.ownership
}

/// The state machine's own bytes in a snapshot or a backup.
///
/// # Errors
/// [`StateMachineError`] if the table of sessions cannot be read.
pub fn skip_sessions(from: &mut dyn Read) -> Result<impl Read, StateMachineError> {
    crate::sessions::skip_sessions(from)
}

/// The snapshot files in `directory`, also while a node runs. That node may remove one before it is
/// opened.
pub fn snapshots_in(directory: PathBuf) -> ReadOnlySnapshots {
    ReadOnlySnapshots::without_lock(directory)
}

/// Whether this thread decodes the response to a typed command, or encodes it with spellings.
pub fn is_in_response() -> bool {
    crate::codec::is_in_response()
}
