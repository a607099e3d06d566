//! Undoes a first start that has failed.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// A data directory that is missing or empty. All that appears in it belongs to the start of this node.
pub(super) struct UnusedDirectory {
    path: PathBuf,
    /// The directory and its ancestors, as far as they do not exist yet.
    missing: Vec<PathBuf>,
}

impl UnusedDirectory {
    /// `None` if the directory has any content, or cannot be read.
    pub(super) fn at(path: &Path) -> Option<Self> {
        let is_unused = match content(path) {
            Ok(content) => content.is_empty(),
            Err(error) => error.kind() == ErrorKind::NotFound,
        };
        let missing = path
            .ancestors()
            .take_while(|it| it.symlink_metadata().is_err());
        is_unused.then(|| Self {
            path: path.to_owned(),
            missing: missing.map(Path::to_owned).collect(),
        })
    }

    /// Puts the directory back as it was. Only for a node that has held its lock and never ran, and so has promised
    /// nothing to its peers.
    pub(super) fn restore(self) {
        let remove = |entry: fs::DirEntry| match entry.file_type()?.is_dir() {
            true => fs::remove_dir_all(entry.path()),
            false => fs::remove_file(entry.path()),
        };
        let emptied = content(&self.path).and_then(|all| all.into_iter().try_for_each(remove));
        // Stores in memory create no directory.
        if let Some(error) = emptied.err().filter(|it| it.kind() != ErrorKind::NotFound) {
            let path = self.path.display();
            tracing::warn!(%error, "cannot remove the empty store in {path}: delete it before you change the cluster or the ID");
        }
        for directory in self.missing {
            // Fails for a parent that a different node has begun to use.
            let _ = fs::remove_dir(directory);
        }
    }
}

/// The entries of a directory, except for the one that a new file system has.
fn content(directory: &Path) -> io::Result<Vec<fs::DirEntry>> {
    let mut all = fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()?;
    all.retain(|entry| entry.file_name() != "lost+found");
    Ok(all)
}
