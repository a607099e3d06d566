//! Empties the data directory again after a first start has failed.
//!
//! Opening the stores records the cluster and the node's ID permanently. If the start then fails, the operator must
//! still be able to correct those.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use raft_core::internal::stores::{content_of, holds_data, is_store_folder, remove_content};

use crate::state::machines::STATES;

/// A data directory before its first start: it is missing, or has only empty folders for the node. So everything that
/// appears in it belongs to this start.
pub(super) struct UnusedDirectory {
    path: PathBuf,
    /// The names of those folders. They may be links or mount points.
    prepared: Vec<String>,
    /// The directory and its ancestors, as far as they do not exist yet.
    missing: Vec<PathBuf>,
}

impl UnusedDirectory {
    /// `None` if the directory has any other content, or cannot be read.
    pub(super) fn at(path: &Path) -> Option<Self> {
        let prepared = content_of(path).ok()?;
        // Others may write to a folder of any other name.
        let is_prepared = |name: &String| {
            (name == STATES || is_store_folder(name))
                && matches!(holds_data(&path.join(name)), Ok(false))
        };
        let is_unused = prepared.iter().all(is_prepared);

        let missing = path
            .ancestors()
            .take_while(|ancestor| ancestor.symlink_metadata().is_err());
        is_unused.then(|| Self {
            path: path.to_owned(),
            prepared,
            missing: missing.map(Path::to_owned).collect(),
        })
    }

    /// Puts the directory back as it was. Only for a node that has held its lock and never ran, and so has promised
    /// nothing to its peers.
    pub(super) fn restore(self) {
        if let Err(error) = self.empty() {
            let path = self.path.display();
            tracing::warn!(%error, "cannot remove the empty store in {path}: delete it before you change the cluster or the ID");
        }
        for directory in self.missing {
            // Fails for a parent that a different node has begun to use.
            let _ = fs::remove_dir(directory);
        }
    }

    fn empty(&self) -> io::Result<()> {
        for name in content_of(&self.path).map_err(io::Error::other)? {
            let path = self.path.join(&name);
            if self.prepared.contains(&name) {
                remove_content(&path).map_err(io::Error::other)?;
            } else if path.symlink_metadata()?.is_dir() {
                fs::remove_dir_all(path)?;
            } else {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_first_start_empties_a_prepared_folder_and_leaves_its_link() {
        let [data, disk] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let log = data.path().join("raft.wal");
        std::os::unix::fs::symlink(disk.path(), &log).unwrap();
        fs::create_dir(log.join("lost+found")).unwrap();

        let unused = UnusedDirectory::at(data.path()).unwrap();
        fs::write(log.join("segment"), "").unwrap();
        assert!(UnusedDirectory::at(data.path()).is_none());
        fs::write(data.path().join("floor"), "").unwrap();
        unused.restore();

        assert_eq!(content_of(data.path()).unwrap(), ["raft.wal"]);
        assert!(log.join("lost+found").exists() && !log.join("segment").exists());
    }
}
