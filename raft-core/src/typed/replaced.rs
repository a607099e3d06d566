//! Keeps a copy of a database without records before a smaller state replaces it (rule 409).
//!
//! Such a database is usually empty, or an old copy of the group's data. But if the group was bootstrapped on the wrong node, it is
//! the only one with the data, and the library cannot tell.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use crate::state_machine::{SnapshotView, StateMachineError};
use crate::store::{create_directory, publish};

/// Writes the database's snapshot to a new file with the name `file` and a number, unless it has at most `new_bytes`. Blocks.
pub(super) fn keep_if_larger(
    mut snapshot: impl FnMut() -> Result<SnapshotView, StateMachineError>,
    new_bytes: u64,
    file: &Path,
) -> Result<(), StateMachineError> {
    let cannot = |error| {
        StateMachineError::new(format!(
            "cannot keep a copy of the database in {} before the group's state replaces it: {error}. Free some space, or empty \
             the database",
            file.display()
        ))
    };

    let old_bytes = snapshot()?.measure().map_err(cannot)?.size;
    if old_bytes <= new_bytes {
        return Ok(());
    }

    let copy = write(snapshot()?, file).map_err(cannot)?;
    tracing::warn!(
        old_bytes,
        new_bytes,
        "the group's state replaces a larger database that was not part of the group. Its snapshot is in {}: delete that file, or \
         import it with `raftctl restore --raw` if the group lacks this data",
        copy.display()
    );
    Ok(())
}

fn write(view: SnapshotView, file: &Path) -> Result<PathBuf, StateMachineError> {
    if let Some(folder) = file.parent() {
        create_directory(folder).map_err(StateMachineError::new)?;
    }

    let aside = file.with_extension("tmp");
    let mut out = BufWriter::new(File::create(&aside)?);
    let written = view.write(&mut out).and_then(|()| Ok(out.flush()?));
    if let Err(error) = written {
        // The next attempt overwrites a file that stays.
        let _ = fs::remove_file(&aside);
        return Err(error);
    }

    let mut number = 1_u64;
    while file.with_extension(number.to_string()).try_exists()? {
        number += 1;
    }
    let copy = file.with_extension(number.to_string());
    publish(&aside, &copy).map_err(StateMachineError::new)?;
    Ok(copy)
}
