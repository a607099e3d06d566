//! Lets a state machine rewrite a backup for the running program, before the backup is stored.
//!
//! A backup becomes a snapshot, which members load at any later start. So the operator's decision to restore it with fewer
//! fields must be in its bytes.

use std::io::{Cursor, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::node::workers::checking::{PIECE_BYTES, next_piece};
use crate::snapshot::{ContentDigest, SnapshotMeta};
use crate::state_machine::RestoreCheck;

/// Replaces `data`, and the size and checksum in `meta`, if the machine converts backups. The backup is then held in memory, like
/// the state of such a machine. Fails if `data` does not fit `meta`.
pub(super) fn convert(
    check: Option<&RestoreCheck>,
    meta: &mut SnapshotMeta,
    data: &mut Box<dyn Read + Send>,
) -> Result<(), String> {
    let Some(convert) = check.and_then(|it| it.capabilities.convert_backup.as_ref()) else {
        return Ok(());
    };

    let mut backup = Vec::new();
    let mut read = ContentDigest::NOTHING;
    loop {
        let piece = next_piece(data.as_mut(), meta, &mut read, PIECE_BYTES)?;
        if piece.is_empty() {
            break;
        }
        backup.extend_from_slice(&piece);
    }

    // The check reports a backup at which the machine panics.
    if let Ok(Some(converted)) = catch_unwind(AssertUnwindSafe(|| convert(&backup))) {
        meta.size = converted.len() as u64;
        meta.checksum = crc32c::crc32c(&converted);
        backup = converted;
    }
    *data = Box::new(Cursor::new(backup));
    Ok(())
}
