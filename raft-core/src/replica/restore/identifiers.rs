//! Keeps identifiers from repeating after a restore.
//!
//! Entity tags, fencing tokens and the names of sessions are log indexes, and a backup contains those of a
//! different log. So the group's log continues beyond the backup's last index (`replica/restore/gap.rs`), and the
//! backup's sessions are left out, because this group may have given their names to other clients. They are left out
//! before the backup enters the log, so all members apply it alike.

use std::io::{self, Cursor, Read};

use crate::id::LogIndex;
use crate::restoration::BACKUP_INDEX_MAX;
use crate::snapshot::{Digesting, SnapshotMeta};
use crate::state_machine::{RestoreCheck, StateMachineError};

/// Rejects the last index of a backup if no log can have reached it.
pub(crate) fn check_index(index: LogIndex) -> Result<(), String> {
    match index <= BACKUP_INDEX_MAX {
        true => Ok(()),
        false => Err(format!(
            "its description is corrupt: no log reaches index {index}"
        )),
    }
}

/// Removes a backup's sessions: rewrites the first bytes of `data` as `check` requires, and adjusts
/// the size and checksum in `meta`. Those match the new bytes if and only if they matched the old
/// ones.
pub(crate) fn without_sessions(
    check: &RestoreCheck,
    meta: &mut SnapshotMeta,
    data: &mut Box<dyn Read + Send>,
) -> Result<(), StateMachineError> {
    let mut former = Digesting::new(data.as_mut());
    let head = (check.capabilities.rewrite_head)(&mut former)?;
    let former = former.digest;
    let rest = meta.size.checked_sub(former.size).map(usize::try_from);
    let Some(Ok(rest)) = rest else {
        return Err(StateMachineError::new(format!("it is longer than {meta}")));
    };
    // A CRC is linear: the difference of the heads is shifted by the length of the rest.
    let difference = former.checksum ^ crc32c::crc32c(&head);
    meta.checksum ^= crc32c::crc32c_combine(difference, 0, rest);
    meta.size = (rest as u64).saturating_add(head.len() as u64);
    let rest = std::mem::replace(data, Box::new(io::empty()));
    *data = Box::new(Cursor::new(head).chain(rest));
    Ok(())
}
