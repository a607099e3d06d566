//! Keeps an older build from mistaking a newer build's data for corruption. A data directory's
//! format version is in the name of an empty file in it, such as `raft-format-2`.
//!
//! Locking the directory checks this name first, so files of a later build are never verified by
//! this build's checksums, and never rebuilt. A name needs no checksum, and a crash cannot leave
//! half of it. A directory without such a file is new, or has format 1 or 2, which this build
//! reads. A build that stores any other format must make its own format file durable first.
//!
//! Format 3 is the write-ahead log of a host. Only its own store opens it.
//!
//! A migration marks its directories with names of the same form, so that earlier builds reject
//! them too.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::store::error::{StoreError, is_lack_of_space};

const PREFIX: &str = "raft-format-";
const VERSION: &str = "2";
const HOST_VERSION: &str = "3";

/// Marks a directory whose host was migrated away. The file contains the path of the new directory.
pub const MIGRATED_FILE: &str = "raft-format-migrated";
/// Marks a directory into which a node or a host is being copied. The file contains the path of the
/// original.
pub const UNFINISHED_FILE: &str = "raft-format-unfinished";

/// Rejects a directory whose format this build does not know, and that of a host unless `is_host`.
/// Writes nothing.
pub(crate) fn check(directory: &Path, is_host: bool) -> Result<(), StoreError> {
    let place = directory.display().to_string();
    let listed = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        listed => listed.map_err(StoreError::io(&place, "list"))?,
    };

    for item in listed {
        let name = item.map_err(StoreError::io(&place, "list"))?.file_name();
        let other_directory =
            || fs::read_to_string(directory.join(&name)).map_err(StoreError::io(&place, "read"));
        if name == MIGRATED_FILE {
            let to = other_directory()?;
            return Err(StoreError::Moved { to });
        }
        if name == UNFINISHED_FILE {
            let from = other_directory()?;
            return Err(StoreError::Unfinished { from });
        }

        if let Some(found) = name.to_string_lossy().strip_prefix(PREFIX)
            && found != VERSION
            && !(is_host && found == HOST_VERSION)
        {
            let known = match found {
                HOST_VERSION => {
                    "1 and 2 for a lone node; format 3 is the directory of a host, which `open_host` opens"
                }
                _ => "1 to 3",
            };
            return Err(StoreError::Format {
                place,
                found: found.escape_debug().to_string(),
                known: known.to_owned(),
            });
        }
    }
    Ok(())
}

/// Records this build's format in a locked directory. Needs no fsync, because a missing file means
/// the same.
///
/// # Errors
/// [`StoreError::Io`], but not for a full disk: a node must be able to start there.
pub fn record_format(directory: &Path) -> Result<(), StoreError> {
    let path = directory.join(format!("{PREFIX}{VERSION}"));
    match File::create_new(&path) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists && !is_lack_of_space(&error) => {
            Err(StoreError::io(path.display().to_string(), "create")(error))
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// The file that marks `directory` as that of a host, and the file that it replaces.
pub fn host_format_files(directory: &Path) -> [PathBuf; 2] {
    [HOST_VERSION, VERSION].map(|version| directory.join(format!("{PREFIX}{version}")))
}
