//! The groups that an unfinished restore has completed.
//!
//! A group does not show which backup it got, and a second restore would discard the writes since the first one. The file
//! names a restored group by its bootstrap id, so it says nothing about a different cluster.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

pub(super) struct Journal {
    path: PathBuf,
    /// The lines of earlier runs that this one has not asked for yet.
    earlier: RefCell<BTreeSet<String>>,
    /// `None` in a dry run.
    file: Option<File>,
}

const FIRST_LINE: &str = "raftctl restore journal 1\n";

impl Journal {
    /// Reads the lines of earlier runs, and changes nothing.
    pub(super) fn read(path: &Path) -> io::Result<Self> {
        let text = match fs::read_to_string(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            read => read?,
        };
        if !text.is_empty() && !text.starts_with(FIRST_LINE) {
            return Err(io::Error::other("it is not a journal of this version"));
        }
        let lines = text.lines().skip(1).filter(|line| !line.is_empty());
        Ok(Self {
            path: path.to_owned(),
            earlier: RefCell::new(lines.map(str::to_owned).collect()),
            file: None,
        })
    }

    /// Opens the file for writing. Fails if a different restore uses it.
    pub(super) fn begin(&mut self) -> io::Result<()> {
        let mut file = File::options().create(true).append(true).open(&self.path)?;
        // Some network file systems have no locks.
        if matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock)) {
            return Err(io::Error::other("a different restore is using it"));
        }
        match file.metadata()?.len() {
            0 => file.write_all(FIRST_LINE.as_bytes())?,
            // A crash may have cut the last line short.
            _ => file.write_all(b"\n")?,
        }
        if let Some(folder) = std::path::absolute(&self.path)?.parent() {
            raft_core::store::sync_directory(folder).map_err(io::Error::other)?;
        }
        self.file = Some(file);
        Ok(())
    }

    /// Whether an earlier run has restored a group that this one has not come to.
    pub(super) fn has_earlier_lines(&self) -> bool {
        !self.earlier.borrow().is_empty()
    }

    /// Whether an earlier run has written the line.
    pub(super) fn has(&self, line: &str) -> bool {
        self.earlier.borrow().contains(line)
    }

    /// As [`Self::has`], and the line is found only once.
    pub(super) fn take(&self, line: &str) -> bool {
        self.earlier.borrow_mut().remove(line)
    }

    /// The line is durable on return.
    pub(super) fn add(&self, line: &str) -> io::Result<()> {
        let Some(mut file) = self.file.as_ref() else {
            return Ok(());
        };
        file.write_all(format!("{line}\n").as_bytes())?;
        file.sync_data()
    }

    /// Deletes the file, so that the next restore is a new one.
    pub(super) fn end(self) -> io::Result<()> {
        match self.file {
            Some(file) => drop(file),
            None => return Ok(()),
        }
        fs::remove_file(self.path)
    }
}
