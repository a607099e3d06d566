//! Makes sure that a database which is opened again is the one that was closed.
//!
//! The node continues from the position that it has in memory. So it would not notice by itself that a file was removed
//! or replaced while no descriptor held it.

use std::fs::{self, File};
use std::io::ErrorKind;

use super::cache::Entry;
use super::files::Files;
use super::stamp::Stamp;
use super::writer::{POSITION_KEY, Wal, Writer};
use crate::error::Error;
use crate::options::Options;

#[derive(Clone)]
pub(super) struct Closed {
    /// The library's record with the applied index. `None` before the first command.
    position: Option<Vec<u8>>,
    pub(super) main: Stamp,
    pub(super) has_wal: bool,
}

impl Closed {
    pub(super) fn close(writer: Writer, files: &Files, wal: Wal) -> Result<Self, Error> {
        let position = writer.position()?;
        let main = writer.close(files, wal)?;

        Ok(Self {
            position,
            main,
            has_wal: files.wal().try_exists()?,
        })
    }

    /// `None` if the files have changed since the entry was made.
    pub(super) fn of_entry(entry: Entry, files: &Files) -> Option<Self> {
        let is_current = Stamp::of(&files.directory).ok()? == entry.directory
            && Stamp::of(&files.main).ok()? == entry.main;
        let position = entry
            .records
            .into_iter()
            .find(|(key, _)| *key == POSITION_KEY);

        is_current.then(|| Self {
            position: position.map(|(_, value)| value),
            main: entry.main,
            has_wal: false,
        })
    }

    pub(super) fn reopen(&self, files: &Files, options: &Options) -> Result<Writer, Error> {
        let found = match Stamp::of(&files.main) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                // A repair needs a file to move aside.
                fs::create_dir_all(&files.directory)?;
                File::create_new(&files.main)?;
                return Err(changed());
            }
            found => found?,
        };

        // A different process that reads the database checkpoints and removes its WAL.
        let may_be_checkpointed =
            || self.has_wal && found.inode == self.main.inode && !files.wal().exists();
        if found != self.main && !may_be_checkpointed() {
            return Err(changed());
        }

        let writer = Writer::open(files, options)?;
        if writer.position()? != self.position {
            return Err(changed());
        }
        Ok(writer)
    }
}

fn changed() -> Error {
    Error::Corrupt(
        "the database was removed, replaced or changed while its host was running".into(),
    )
}
