//! Temporary files for a state machine's snapshots, which are cleaned up after a failure or a
//! crash.

use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use super::files::{BUFFER_BYTES, Temporary, at, names, remove_needless};
use crate::store::rng::entropy;
use crate::store::support::directory::private_directory;

const PREFIX: &str = "scratch-";

/// A directory for the temporary files of one state machine, if its database can only export to a
/// file or load from one.
///
/// | the machine | calls |
/// |---|---|
/// | starts | [`open`](Self::open) |
/// | takes a snapshot | [`SnapshotView::through_file`](crate::state_machine::SnapshotView::through_file) |
/// | restores or tries a snapshot | [`copy_of`](Self::copy_of) |
///
/// Keep it on the file system of the node's directory, which `disk_reserve` watches. Every method
/// blocks, and none fsyncs.
#[derive(Clone, Debug)]
pub struct ScratchDirectory {
    path: PathBuf,
}

/// A temporary file in a directory of its own. Dropping it removes that directory, with any journal
/// that a database has put there. To keep the file, move it out with
/// [`publish`](crate::store::publish).
#[derive(Debug)]
pub struct ScratchFile {
    path: PathBuf,
    _directory: Temporary,
}

impl ScratchDirectory {
    /// Creates the directory if it is missing, and removes the scratch files that a crash has left
    /// in it. So lock the database first, and give each state machine a different directory.
    ///
    /// # Errors
    /// I/O errors.
    pub fn open(path: impl Into<PathBuf>) -> io::Result<Self> {
        let path = path.into();
        private_directory()
            .recursive(true)
            .create(&path)
            .map_err(at(&path))?;
        for name in names(&path)?.iter().filter(|name| is_scratch(name)) {
            remove_needless(&path.join(name));
        }
        Ok(Self { path })
    }

    /// Writes all bytes of `from` to a new file.
    ///
    /// # Errors
    /// I/O errors, and the errors of `from`. Nothing is left behind.
    pub fn copy_of(&self, from: &mut dyn Read) -> io::Result<ScratchFile> {
        let scratch = self.new_file()?;
        let file = File::create_new(&scratch.path).map_err(at(&scratch.path))?;
        let mut file = BufWriter::with_capacity(BUFFER_BYTES, file);
        io::copy(from, &mut file).map_err(at(&scratch.path))?;
        file.flush().map_err(at(&scratch.path))?;
        Ok(scratch)
    }

    /// A place for a file that does not exist yet.
    pub(crate) fn new_file(&self) -> io::Result<ScratchFile> {
        let name = format!("{PREFIX}{:016x}", entropy());
        let directory = Temporary::create(self.path.join(name))?;
        Ok(ScratchFile {
            path: directory.path.join("file"),
            _directory: directory,
        })
    }
}

impl ScratchFile {
    /// The path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn write_to(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut file = File::open(&self.path).map_err(at(&self.path))?;
        io::copy(&mut file, out).map(drop)
    }
}

/// Whether a name is that of a scratch file's directory. The check is strict, because the user may
/// keep other files in the same directory.
fn is_scratch(name: &str) -> bool {
    name.strip_prefix(PREFIX)
        .is_some_and(|number| number.len() == 16 && u64::from_str_radix(number, 16).is_ok())
}
