//! Keeps the restore of a large backup from filling the log. A backup is replicated as log entries,
//! in chunks. While the chunks are applied, they are written into an unfinished checkpoint, a
//! *spool*, so the log need not keep them.
//!
//! A spool is a directory `checkpoint-N` whose files grow, with one more file, `head`, for the
//! bytes before the manifest. Every byte has a fixed place there, so a write can be repeated after
//! a failure or a crash. To purge the log meanwhile, the node stores a placeholder snapshot (see
//! `stub`), which only has to name the spool and say how many bytes are durable. The files are
//! verified when they become the state machine's database.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::sync::Arc;

use super::directory::StateDirectory;
use super::files::{SYNC_BYTES, at, corrupt, sync_file};
use super::manifest::{Listed, Manifest};
use super::reader::{CheckpointReader, Hold};
use crate::snapshot::ContentDigest;

const HEAD: &str = "head";

/// The files of a backup that is being restored. Only [`Spool::remove`] and `StateDirectory::sweep`
/// remove them.
pub(crate) struct Spool {
    home: StateDirectory,
    pub(super) hold: Hold,
    pub(super) head: Vec<u8>,
    directory: PathBuf,
    /// The files, each with the offset of its end in the stream.
    files: Vec<(Listed, u64)>,
    /// The files that have changed since the last fsync.
    unsynced: BTreeSet<PathBuf>,
    unsynced_bytes: u64,
}

impl Spool {
    /// Makes a durable spool with empty files.
    pub(super) fn create(
        home: &StateDirectory,
        head: &[u8],
        manifest: Manifest,
    ) -> io::Result<Self> {
        let checkpoint = home.begin_checkpoint()?;
        let directory = checkpoint.files();
        fs::create_dir(&directory).map_err(at(&directory))?;
        for file in &manifest.files {
            let path = directory.join(&file.name);
            File::create_new(&path).map_err(at(&path))?;
        }
        let path = directory.with_file_name(HEAD);
        fs::write(&path, head).map_err(at(&path))?;
        sync_file(&path)?;
        let hold = checkpoint.keep(&manifest)?;
        Ok(Self::new(home, (manifest, directory, hold), head.to_vec()))
    }

    /// Opens the spool with this number, which must be that of a backup with the digest `whole`.
    pub(super) fn open(
        home: &StateDirectory,
        number: u64,
        whole: ContentDigest,
    ) -> io::Result<Self> {
        let loaded = home.load(number)?;
        let path = loaded.1.with_file_name(HEAD);
        let head = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            read => read.map_err(at(&path))?,
        };
        match loaded.0.digest_after(&head) == whole {
            true => Ok(Self::new(home, loaded, head)),
            false => Err(corrupt(&path, "the file has a wrong checksum")),
        }
    }

    fn new(home: &StateDirectory, loaded: (Manifest, PathBuf, Hold), head: Vec<u8>) -> Self {
        let (manifest, directory, hold) = loaded;
        Self {
            home: home.clone(),
            hold,
            files: manifest.ends_after(&head),
            head,
            directory,
            unsynced: BTreeSet::new(),
            unsynced_bytes: 0,
        }
    }

    /// Writes the bytes that the stream has at `offset`. Those of the head and the manifest are
    /// ignored.
    pub(crate) fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let past = offset + bytes.len() as u64;
        let first = self.files.partition_point(|(_, end)| *end <= offset);
        for (listed, end) in self.files.iter().skip(first) {
            let start = end - listed.digest.content.size;
            if start >= past {
                break;
            }

            let (from, to) = (start.max(offset), past.min(*end));
            let place = |at: u64| usize::try_from(at - offset).unwrap_or(usize::MAX);
            let part = bytes.get(place(from)..place(to)).unwrap_or_default();

            let path = self.directory.join(&listed.name);
            let written = File::options()
                .write(true)
                .open(&path)
                .and_then(|mut file| {
                    file.seek(SeekFrom::Start(from - start))?;
                    file.write_all(part)
                });
            written.map_err(|error| match error.kind() {
                ErrorKind::NotFound => corrupt(&path, "the file is missing"),
                _ => at(&path)(error),
            })?;
            self.unsynced.insert(path);
        }

        self.unsynced_bytes += bytes.len() as u64;
        Ok(())
    }

    /// Whether enough was written that an fsync is due.
    pub(crate) fn wants_sync(&self) -> bool {
        self.unsynced_bytes >= SYNC_BYTES
    }

    /// Makes the written bytes durable. After an error, all bytes since the last success must be
    /// written again.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.unsynced_bytes = 0;
        let unsynced = std::mem::take(&mut self.unsynced);
        unsynced.iter().try_for_each(|path| sync_file(path))
    }

    /// Reads a complete spool as the stream of its backup, and verifies each file.
    pub(crate) fn reader(&self) -> io::Result<Box<dyn Read + Send>> {
        let (manifest, files, hold) = self.home.load(*self.hold)?;
        // Use a separate corruption flag: a spool shares no file with the database, so its
        // corruption must not discard the database's cached digests.
        let doubt = Arc::default();
        let reader = CheckpointReader::new(&self.head, manifest, files, hold, doubt);
        Ok(Box::new(reader))
    }

    /// The size of the files that a database cannot share with the spool, in bytes.
    pub(crate) fn mutable_bytes(&self) -> u64 {
        let files = self.files.iter().map(|(listed, _)| listed);
        let mutable = files.filter(|file| !self.home.is_immutable(&file.name));
        mutable.map(|file| file.digest.content.size).sum()
    }

    /// A `Hold` with the spool's checkpoint number. `StateDirectory::sweep` does not remove the
    /// spool while a clone of it exists.
    pub(crate) fn hold(&self) -> Hold {
        Hold::clone(&self.hold)
    }

    /// Frees the space of a restore that has failed, although a placeholder may still name the
    /// spool.
    pub(crate) fn remove(self) {
        self.home.remove_checkpoint(*self.hold);
    }
}
