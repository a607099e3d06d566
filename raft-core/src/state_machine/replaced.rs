//! Saves a copy of a user's database before a snapshot replaces it, if the database lacks the
//! library's records for its group (rule 409).
//!
//! Such a database is usually empty, or an old copy of the group's data. But it may have the only
//! copy of some rows, and neither its size nor anything else reveals that. So the saved copy stays
//! until an operator deletes it. The exception is a database that was created with its replica: its
//! copies are deleted with the replica (rule 446).

use std::fs::{self, File};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::{self, Path, PathBuf};

use xxhash_rust::xxh3::Xxh3Default;

use super::{Body, SnapshotView, StateMachineError};
use crate::id::{GroupId, LogIndex};
use crate::store::{create_directory, publish, sync_directory};
use crate::units::ByteSize;

/// Where the copy of one replica's database goes.
#[derive(Debug)]
pub(super) struct DatabaseCopy {
    pub(super) data_directory: PathBuf,
    pub(super) group: GroupId,
    pub(super) is_hosted: bool,
    /// Whether the database began with its replica.
    pub(super) is_new: bool,
    /// Whether the replica's directory has no data. The database may be an old one elsewhere, so
    /// its copy outlives the replica.
    pub(super) is_blank: bool,
}

/// Hashes the bytes that pass through.
struct Hashing<W> {
    out: W,
    hasher: Xxh3Default,
}

/// The folder in the data directory.
const FOLDER: &str = "replaced";

impl DatabaseCopy {
    /// Stores the database's snapshot durably. The state that replaces it ends at `replaced_at`.
    /// Blocks.
    pub(super) fn keep(
        &self,
        view: SnapshotView,
        replaced_at: LogIndex,
    ) -> Result<(), StateMachineError> {
        // A machine may decline snapshots until it has its first rows, and must still be able to
        // join its group.
        let group = self.group;
        let is_declined = matches!(view.body(), Body::Declined(_));
        if (self.is_new || self.is_blank) && is_declined {
            tracing::info!(%group, "the group's state replaces a new database, of which the state machine declines a copy");
            return Ok(());
        }

        let remedy = match is_declined {
            true => {
                "If it is empty and in the replica's directory, delete that directory, so that it counts as new. Otherwise let the \
                 machine's `snapshot` succeed on it. Then start the node again"
            }
            false => "Fix that cause, and start the node again",
        };
        let folder = path::absolute(match self.is_new {
            true => folder_of_new(&self.data_directory, group),
            false => self.data_directory.join(FOLDER),
        })?;
        let (copy, size) = self.write(view, &folder).map_err(|error| {
            StateMachineError::new(format!(
                "cannot keep a copy of its database in {}, before the group's state replaces it: {error}. The database is \
                 unchanged. {remedy}",
                folder.display()
            ))
        })?;

        let kept = format!("Its snapshot of {size} is in {}", copy.display());
        if self.is_new {
            tracing::info!(%group, "the group's state replaces a new database. {kept}");
            return Ok(());
        }

        let group_flag = match self.is_hosted {
            true => format!(" --group {group}"),
            false => String::new(),
        };
        tracing::warn!(
            %group,
            "the group's state replaces a database that lacks the group's records. {kept}. If the group has these rows, or there \
             were none, delete the file. Otherwise this command describes how to replace the group's whole state by them: \
             `raftctl restore {} --raw --above {replaced_at}{group_flag}`",
            shell_word(&copy),
        );
        Ok(())
    }

    /// Writes the copy, and returns its path and size. The file is named by a hash of its content,
    /// so a node that keeps failing after this step does not fill its disk with duplicates.
    fn write(
        &self,
        view: SnapshotView,
        folder: &Path,
    ) -> Result<(PathBuf, ByteSize), StateMachineError> {
        create_directory(folder).map_err(StateMachineError::new)?;

        let of_group = format!("g{}", self.group.get());
        let aside = folder.join(format!("{of_group}.tmp"));
        let mut out = BufWriter::new(Hashing {
            out: File::create(&aside)?,
            hasher: Xxh3Default::new(),
        });
        let written = view.write(&mut out).and_then(|()| Ok(out.flush()?));
        if let Err(error) = written {
            // If the removal fails, the next attempt overwrites the file.
            let _ = fs::remove_file(&aside);
            return Err(error);
        }

        let hash = out.get_ref().hasher.digest();
        let copy = folder.join(format!("{of_group}.{hash:016x}"));
        drop(out);
        let size = ByteSize(fs::metadata(&aside)?.len());
        publish(&aside, &copy).map_err(StateMachineError::new)?;
        Ok((copy, size))
    }
}

/// Deletes the copies of a group's databases that began with their replica. Any other copy stays.
/// Blocks.
///
/// # Errors
/// [`StateMachineError`] with the path, if the disk fails.
pub fn remove_copies_of_new_database(
    data_directory: &Path,
    group: GroupId,
) -> Result<(), StateMachineError> {
    let folder = folder_of_new(data_directory, group);
    match fs::remove_dir_all(&folder) {
        Ok(()) => sync_directory(&data_directory.join(FOLDER)).map_err(StateMachineError::new),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(StateMachineError::new(format!(
            "cannot remove {}: {error}",
            folder.display()
        ))),
    }
}

/// The folder for copies of databases that were created with their replica. Each group has its own,
/// so that deleting one group's copies need not list those of all groups.
fn folder_of_new(data_directory: &Path, group: GroupId) -> PathBuf {
    let name = format!("g{}.new", group.get());
    data_directory.join(FOLDER).join(name)
}

impl<W: Write> Write for Hashing<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.hasher.update(bytes.split_at(written).0);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// The path as one argument of a command that people paste into a shell.
fn shell_word(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = |letter: char| letter.is_alphanumeric() || "/._-".contains(letter);
    match text.chars().all(is_plain) {
        true => text,
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_with_special_characters_stays_one_argument() {
        assert_eq!(shell_word(Path::new("/data/g0.1f")), "/data/g0.1f");
        assert_eq!(shell_word(Path::new("/a b/it's")), r"'/a b/it'\''s'");
    }
}
