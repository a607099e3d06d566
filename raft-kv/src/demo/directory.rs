//! The demo's data directory: a temporary one that is removed after success, or one that the user
//! has named.

use std::path::{Path, PathBuf};

use raft_admin::failure::{Failure, OrFail};
use tempfile::TempDir;

/// A directory. If this program has created it, it is removed at the end.
#[derive(Debug)]
pub(super) enum DemoDirectory {
    /// Created for this run.
    Temporary(TempDir),
    /// Named by the user, and kept.
    Given(PathBuf),
}

impl DemoDirectory {
    /// The given directory, which must be empty, or a temporary one.
    pub(super) fn choose(given: Option<&Path>) -> Result<Self, Failure> {
        let Some(path) = given else {
            let made = tempfile::Builder::new().prefix("raft-kv-demo-").tempdir();
            return Ok(Self::Temporary(
                made.or_fail(|| "cannot make a temporary directory".into())?,
            ));
        };
        let cannot = || format!("cannot use --directory {}", path.display());
        std::fs::create_dir_all(path).or_fail(cannot)?;
        if std::fs::read_dir(path).or_fail(cannot)?.next().is_some() {
            return Err(Failure::new(format!(
                "{}: it is not empty; name a new directory, or remove it first",
                cannot()
            )));
        }
        let path = std::path::absolute(path).or_fail(cannot)?;
        Ok(Self::Given(path))
    }

    pub(super) fn path(&self) -> &Path {
        match self {
            Self::Temporary(directory) => directory.path(),
            Self::Given(path) => path,
        }
    }

    /// Keeps the directory.
    pub(super) fn keep(self) -> PathBuf {
        match self {
            Self::Temporary(directory) => directory.keep(),
            Self::Given(path) => path,
        }
    }

    /// Removes a temporary directory. Otherwise returns a text that names the directory.
    pub(super) fn remove(self) -> Option<String> {
        match self {
            Self::Temporary(directory) => directory
                .close()
                .err()
                .map(|error| format!("the data could not be removed: {error}")),
            Self::Given(path) => Some(format!("the data is in {}", path.display())),
        }
    }

    /// The failure if the user has interrupted the demonstration.
    pub(super) fn interrupted(self) -> Failure {
        let data = self.remove().unwrap_or("the data is removed".into());
        Failure::new(format!("interrupted: the servers are stopped, {data}"))
    }
}
