//! The operations on files that checkpoints need. Every error names its path.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::Xxh3Default;

use crate::snapshot::ContentDigest;
use crate::store::StoreError;

pub(super) const BUFFER_BYTES: usize = 256 << 10;
/// The files of a backup that is being restored (see `spool`) are fsynced after this many bytes, so
/// that no large fsync delays those of the log.
pub(super) const SYNC_BYTES: u64 = 16 << 20;

/// Identifies the content of a file. A CRC alone is too short to decide that a member has a file
/// already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileDigest {
    pub(super) content: ContentDigest,
    pub(super) hash: u128,
}

/// Computes the digest of the bytes that are written to it.
#[derive(Default)]
pub(super) struct Digester {
    pub(super) content: ContentDigest,
    hasher: Xxh3Default,
}

impl Digester {
    pub(super) fn of_file(path: &Path) -> io::Result<Self> {
        let mut file = File::open(path).map_err(at(path))?;
        Self::copy(&mut file, &mut io::sink()).map_err(at(path))
    }

    /// Copies all bytes, and returns their digest.
    pub(super) fn copy(from: &mut dyn Read, to: &mut dyn Write) -> io::Result<Self> {
        let (mut digester, mut buffer) = (Self::default(), vec![0; BUFFER_BYTES]);
        loop {
            let bytes = match from.read(&mut buffer) {
                Ok(0) => return Ok(digester),
                Ok(count) => buffer.get(..count).unwrap_or_default(),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            digester.add(bytes);
            to.write_all(bytes)?;
        }
    }

    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.content.add(bytes);
        self.hasher.update(bytes);
    }

    pub(super) fn digest(&self) -> FileDigest {
        FileDigest {
            content: self.content,
            hash: self.hasher.digest128(),
        }
    }
}

/// The digest of the bytes of `first`, followed by those of `second`.
pub(super) fn joined(first: ContentDigest, second: ContentDigest) -> ContentDigest {
    let (mut checksum, mut left) = (first.checksum, second.size);
    // In steps, because the length must fit a `usize`.
    while left > 0 {
        let step = u32::try_from(left).unwrap_or(u32::MAX);
        checksum = crc32c::crc32c_combine(checksum, 0, step as usize);
        left -= u64::from(step);
    }
    ContentDigest {
        size: first.size + second.size,
        checksum: checksum ^ second.checksum,
    }
}

/// A directory that is removed when this is dropped, unless it is kept.
#[derive(Debug)]
pub(super) struct Temporary {
    pub(super) path: PathBuf,
    is_kept: bool,
}

impl Temporary {
    pub(super) fn create(path: PathBuf) -> io::Result<Self> {
        fs::create_dir(&path).map_err(at(&path))?;
        let is_kept = false;
        Ok(Self { path, is_kept })
    }

    pub(super) fn keep(&mut self) {
        self.is_kept = true;
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if !self.is_kept {
            remove_needless(&self.path);
        }
    }
}

/// Removes a directory that nothing refers to. A failure costs only disk space, until a later
/// attempt succeeds.
pub(super) fn remove_needless(path: &Path) {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            tracing::warn!(path = %path.display(), %error, "failed to remove an unused directory");
        }
        Ok(()) | Err(_) => {}
    }
}

/// Removes a file, if it exists.
pub(super) fn remove_file(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(at(path)),
    }
}

/// Makes a hard link, or copies the file if the file system has no hard links.
pub(super) fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        Ok(()) => Ok(()),
        Err(_) => copy(from, to),
    }
}

/// Copies a file durably. Never writes to an existing file, which may be a hard link.
pub(super) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut source = File::open(from).map_err(at(from))?;
    let mut target = File::create_new(to).map_err(at(to))?;
    io::copy(&mut source, &mut target).map_err(at(to))?;
    target.sync_all().map_err(at(to))
}

pub(super) fn sync_file(path: &Path) -> io::Result<()> {
    // Windows syncs only files that are open for writing. Elsewhere the file may be read-only.
    let file = File::options().read(true).write(cfg!(windows)).open(path);
    file.and_then(|file| file.sync_all()).map_err(at(path))
}

pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    crate::store::support::directory::sync_directory(path).map_err(io::Error::other)
}

/// The names in a directory.
pub(super) fn names(path: &Path) -> io::Result<Vec<String>> {
    let listed = fs::read_dir(path).map_err(at(path))?;
    let names = listed.map(|item| Ok(item?.file_name().to_string_lossy().into_owned()));
    names.collect::<io::Result<_>>().map_err(at(path))
}

/// For `map_err`: adds the path to an error.
pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// The error for stored data that is corrupt.
pub(super) fn corrupt(path: &Path, detail: &str) -> io::Error {
    let error = StoreError::damaged(path.display().to_string(), "a checkpoint", &detail);
    io::Error::new(ErrorKind::InvalidData, error)
}
