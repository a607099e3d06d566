//! Lets a state machine rewrite a backup for the running program, before the backup is stored.
//!
//! A backup becomes a snapshot, which members load at any later start. So the operator's decision to restore it with fewer
//! fields must be in its bytes.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufReader, Cursor, Read, Seek as _};
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::id::Term;
use crate::replica::workers::checking::{PIECE_BYTES, next_piece, pass_all};
use crate::snapshot::{ContentDigest, Digesting, SnapshotMeta};
use crate::state_machine::RestoreCheck;

/// Replaces `data`, and the size and checksum in `meta`, if the machine converts backups. The backup is then held in memory, like
/// the state of such a machine. Fails if `data` does not fit `meta`.
pub(crate) fn convert(
    check: Option<&RestoreCheck>,
    meta: &mut SnapshotMeta,
    data: &mut Box<dyn Read + Send>,
) -> Result<(), String> {
    let Some(convert) = check.and_then(|check| check.capabilities.convert_backup.as_ref()) else {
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

    // Ignore a panic here. The later check of the backup reports it.
    if let Ok(Some(converted)) = catch_unwind(AssertUnwindSafe(|| convert(&backup))) {
        meta.size = converted.len() as u64;
        meta.checksum = crc32c::crc32c(&converted);
        backup = converted;
    }
    *data = Box::new(Cursor::new(backup));
    Ok(())
}

/// Replaces `data`, and the size and checksum in `meta`, if it is a raw import and the machine rewrites those. The error is `invalid`
/// if `data` does not fit `meta`, and `rejected` if the machine fails.
pub(crate) fn rewrite_import<E: Display>(
    check: Option<&RestoreCheck>,
    meta: &mut SnapshotMeta,
    data: &mut Box<dyn Read + Send>,
    invalid: fn(String) -> E,
    rejected: fn(String) -> E,
) -> Result<(), E> {
    // Only raw bytes come from no log, and so have no term.
    let check = check.filter(|_| meta.id().term == Term::ZERO);
    let Some(rewrite) = check.and_then(|check| check.capabilities.rewrite_import.as_ref()) else {
        return Ok(());
    };

    let mut read = ContentDigest::NOTHING;
    let next = || next_piece(data.as_mut(), meta, &mut read, PIECE_BYTES).map_err(invalid);
    let file = pass_all(|from| rewrite(from), next, rejected)?;

    let digest = digest_and_rewind(&file)
        .map_err(|error| invalid(format!("failed to read this node's copy of it: {error}")))?;
    meta.size = digest.size;
    meta.checksum = digest.checksum;
    *data = Box::new(file);
    Ok(())
}

fn digest_and_rewind(mut file: &File) -> io::Result<ContentDigest> {
    let mut content = Digesting::new(BufReader::with_capacity(PIECE_BYTES, file));
    io::copy(&mut content, &mut io::sink())?;

    file.rewind()?;
    Ok(content.digest)
}
