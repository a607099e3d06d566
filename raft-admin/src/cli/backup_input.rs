//! Reads the backup that a command line names: a file, a pipe, or standard input.
//!
//! A regular file can be verified first and then read again. A pipe can be read only once.

use std::fs::File;
use std::io::{self, BufReader, IsTerminal as _, Read};
use std::path::Path;

use super::terminal::progress_of_bytes;
use crate::backup::file::Verifier;

const BUFFER_BYTES: usize = 256 << 10;

pub(super) enum BackupInput {
    File(File),
    Standard(io::Stdin),
}

/// Whether the argument stands for standard input or output. A file of that name is `./-`.
pub(super) fn is_standard_stream(path: &Path) -> bool {
    path.as_os_str() == "-"
}

impl BackupInput {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        match is_standard_stream(path) {
            false => File::open(path).map(Self::File),
            true if io::stdin().is_terminal() => Err(io::Error::other(
                "it is a terminal: pipe a backup into the command, or name a file",
            )),
            true => Ok(Self::Standard(io::stdin())),
        }
    }

    /// The input's name for messages.
    pub(super) fn name(path: &Path) -> String {
        if is_standard_stream(path) {
            "standard input".into()
        } else {
            path.display().to_string()
        }
    }

    /// Reads the input to its end, and checks that it is an intact backup.
    #[cfg(feature = "client")]
    pub(super) fn verify(&mut self) -> io::Result<crate::backup::file::Header> {
        let mut verifier = Verifier::default();
        self.read_into(&mut verifier)?;
        verifier.finish()
    }

    /// Passes the whole input to `verifier`, with a progress bar.
    pub(super) fn read_into(&mut self, verifier: &mut Verifier) -> io::Result<()> {
        let bar = progress_of_bytes("verifying the backup", self.size().unwrap_or_default());
        let mut data = BufReader::with_capacity(BUFFER_BYTES, bar.wrap_read(self));
        let read = io::copy(&mut data, verifier);
        bar.finish_and_clear();
        read.map(drop)
    }

    /// Verifies a regular file, and rewinds it. Does nothing for a pipe.
    #[cfg(feature = "client")]
    pub(super) fn verify_if_rewindable(&mut self) -> io::Result<()> {
        if self.size().is_some() {
            self.verify()?;
            if let Self::File(file) = self {
                io::Seek::rewind(file)?;
            }
        }
        Ok(())
    }

    /// Builds a backup header for a raw snapshot, which has only the state machine's bytes, and
    /// rewinds the file.
    #[cfg(feature = "client")]
    pub(super) fn describe_raw(
        &mut self,
        last_index: u64,
    ) -> io::Result<crate::backup::file::Header> {
        let (Some(size), Self::File(file)) = (self.size(), self) else {
            let text =
                "a raw snapshot is read twice, so it cannot come from a pipe: name a regular file";
            return Err(io::Error::other(text));
        };
        let bar = progress_of_bytes("reading the snapshot", size);
        let data = BufReader::with_capacity(BUFFER_BYTES, bar.wrap_read(&*file));
        let last_index = raft_core::id::LogIndex::new(last_index);
        let backup = raft_core::node::BackupDescription::of_raw(data, last_index);
        bar.finish_and_clear();
        io::Seek::rewind(file)?;
        Ok(crate::backup::file::Header {
            backup: backup?,
            recovery_epoch: None,
            scheduled_as: None,
        })
    }

    /// The size in bytes. `None` unless the input is a regular file.
    fn size(&self) -> Option<u64> {
        let Self::File(file) = self else { return None };
        let metadata = file.metadata().ok()?;
        metadata.is_file().then_some(metadata.len())
    }
}

impl Read for BackupInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::File(file) => file.read(buffer),
            Self::Standard(input) => input.read(buffer),
        }
    }
}
