//! Backups in a directory, which may be on a network file system.

use std::fs::{self, File, FileType};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::{fmt, path};

use futures_util::TryStreamExt as _;
use raft_core::store::{create_directory, free_bytes, publish};

use super::interface::{Destination, INCOMPLETE, Pending};
use crate::backup::stream::{BackupStream, Pieces, pieces, write_piece};
use crate::erased::spawn_blocking;

pub(in crate::backup) struct Directory(pub(in crate::backup) PathBuf);

impl Directory {
    /// Runs `work` with the directory's absolute path, on a blocking thread.
    fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Pending<'static, T> {
        let directory = self.0.clone();
        Box::pin(async { spawn_blocking(move || work(&path::absolute(directory)?)).await? })
    }

    fn names(
        &self,
        prefix: &str,
        is_wanted: fn(&FileType) -> bool,
    ) -> Pending<'static, Vec<String>> {
        let prefix = prefix.to_owned();
        self.blocking(move |directory| {
            let entries = match fs::read_dir(directory) {
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
                entries => entries?,
            };
            let mut names = Vec::new();
            for entry in entries {
                let entry = entry?;
                if entry.file_type().is_ok_and(|kind| is_wanted(&kind)) {
                    names.extend(entry.file_name().into_string());
                }
            }
            names.retain(|name: &String| name.starts_with(&prefix));
            Ok(names)
        })
    }
}

impl Destination for Directory {
    fn list<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<String>> {
        self.names(prefix, FileType::is_file)
    }

    #[cfg(feature = "client")]
    fn folders<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<String>> {
        self.names(prefix, |kind| kind.is_dir() || kind.is_symlink())
    }

    fn write<'a>(&'a self, name: &'a str, file: BackupStream, reserve: u64) -> Pending<'a, ()> {
        let (name, aside) = (name.to_owned(), format!("{name}{INCOMPLETE}"));
        let needed = file.length.saturating_add(reserve);

        Box::pin(async move {
            let (created, published) = (aside.clone(), aside.clone());
            let out = self.blocking(move |directory| {
                prepare(directory, needed)?;
                create_private(&directory.join(created))
            });
            let out = out.await?;

            let written = async {
                let out = file.pieces.try_fold(out, write_piece).await?;
                let finished = self.blocking(move |directory| {
                    // Fsync the descriptor that wrote, because another one might not learn of a
                    // failed write-back.
                    out.sync_all()?;
                    drop(out);
                    // Another cluster of the same name may have written this file since the
                    // schedule listed the files.
                    if directory.join(&name).try_exists()? {
                        return Err(ErrorKind::AlreadyExists.into());
                    }
                    publish(&directory.join(published), &directory.join(name))
                        .map_err(io::Error::other)
                });
                finished.await
            };
            let written = written.await;

            if written.is_err() {
                // If this fails too, the next attempt deletes the file.
                let _ = self.delete(&aside).await;
            }
            written
        })
    }

    fn read<'a>(&'a self, name: &'a str) -> Pending<'a, Pieces> {
        let name = name.to_owned();
        self.blocking(|directory| File::open(directory.join(name)).map(pieces))
    }

    fn delete<'a>(&'a self, name: &'a str) -> Pending<'a, ()> {
        let name = name.to_owned();
        self.blocking(|directory| match fs::remove_file(directory.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        })
    }
}

/// Creates the directory, and fails unless `needed` bytes are free. It may share a disk with the
/// node, which a backup must not fill.
fn prepare(directory: &Path, needed: u64) -> io::Result<()> {
    create_directory(directory).map_err(io::Error::other)?;
    match free_bytes(directory).map_err(io::Error::other)? {
        Some(free) if free < needed => Err(io::Error::other(format!(
            "the disk has {} MiB free, and the backup with disk_reserve needs {} MiB: free some space",
            free >> 20,
            needed.div_ceil(1 << 20)
        ))),
        _ => Ok(()),
    }
}

/// Creates a file that only its owner may read.
fn create_private(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create_new(true).open(path)
}

impl fmt::Display for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.display().fmt(f)
    }
}
