//! Identifies the build of this program, and stores the build ledger in the file `build`.
//!
//! A new build may apply old commands differently, and its replica would then diverge when it replays the log. The
//! ledger records for each group whether a different build has applied its stored commands, so that the states are
//! compared after an upgrade.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raft_base::erased::spawn_blocking;
use raft_core::internal::cluster::{BuildId, BuildLedger, fingerprint};
use raft_core::store::publish;

use crate::service::ServiceParts;

/// The ledger and its file. A failure of the file never stops a node: without it, all stored commands count as those of
/// a different build.
pub(super) struct BuildFile {
    pub(super) ledger: Arc<BuildLedger>,
    directory: PathBuf,
    /// Whether the last write has failed. It is locked during a write.
    is_stale: Mutex<bool>,
    /// The size of the last write.
    written_bytes: AtomicUsize,
}

const NAME: &str = "build";
const ASIDE: &str = "build.new";
/// The changes within this time share one write.
const SAVE_PAUSE: Duration = Duration::from_secs(1);
/// Each write has the records of all groups. So the pause grows by [`SAVE_PAUSE`] for each this many bytes, which keeps
/// the write rate independent of the number of groups.
const BYTES_PER_PAUSE: usize = 256 << 10;

impl BuildFile {
    /// Reads the ledger, and records `build` before that applies any command. `is_new` says that the node has no data yet. The
    /// caller holds the lock of the directory. Blocks.
    pub(super) fn open(directory: &Path, build: BuildId, is_new: bool) -> Arc<Self> {
        let path = directory.join(NAME);
        let stored = fs::read(&path)
            .and_then(|bytes| BuildLedger::decode(build, &bytes).map_err(io::Error::other));
        let ledger = match stored {
            Ok(ledger) => ledger,
            Err(_) if is_new => BuildLedger::for_new_directory(build),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                BuildLedger::after_unknown_build(build)
            }
            Err(error) => {
                tracing::warn!(%error, "cannot read {}: replacing it, and treating this start as an upgrade", path.display());
                BuildLedger::after_unknown_build(build)
            }
        };

        let file = Self {
            ledger: Arc::new(ledger),
            directory: directory.to_owned(),
            is_stale: Mutex::new(false),
            written_bytes: AtomicUsize::new(0),
        };
        if !file.save_now() {
            // After a rollback, the old file would hide that this build has run. A removal works on a full disk too.
            let _ = fs::remove_file(&path);
        }
        Arc::new(file)
    }

    /// Saves the ledger after each change. Never ends.
    pub(super) async fn keep_saved(self: &Arc<Self>) {
        loop {
            let is_saved = self.save().await;
            tokio::time::sleep(self.pause()).await;
            if is_saved {
                self.ledger.changed().await;
            }
        }
    }

    fn pause(&self) -> Duration {
        let bytes = self.written_bytes.load(Ordering::Relaxed);
        let pauses = bytes.div_ceil(BYTES_PER_PAUSE).max(1);
        SAVE_PAUSE.saturating_mul(u32::try_from(pauses).unwrap_or(u32::MAX))
    }

    /// Writes the ledger durably, if it has changed. Returns whether the file is current.
    pub(super) async fn save(self: &Arc<Self>) -> bool {
        let file = Arc::clone(self);
        spawn_blocking(move || file.save_now())
            .await
            .unwrap_or(false)
    }

    fn save_now(&self) -> bool {
        let mut is_stale = self.is_stale.lock();
        if self.ledger.is_saved() && !*is_stale {
            return true;
        }

        let written = self.write();
        if let Err(error) = &written
            && !*is_stale
        {
            tracing::warn!(
                %error,
                "cannot write {}: retrying; if the node stops before that succeeds, run `raftctl verify` after the upgrade",
                self.directory.join(NAME).display()
            );
        }
        *is_stale = written.is_err();
        written.is_ok()
    }

    fn write(&self) -> io::Result<()> {
        let encoded = self.ledger.encode();
        self.written_bytes.store(encoded.len(), Ordering::Relaxed);

        let aside = self.directory.join(ASIDE);
        match fs::write(&aside, encoded) {
            Ok(()) => publish(&aside, &self.directory.join(NAME)).map_err(io::Error::other),
            // Stores in memory create no directory.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// The build that the service has named, or else that of the executable and its type of state. Blocks.
pub(super) fn identify(parts: &ServiceParts) -> BuildId {
    if let Some(named) = parts.build {
        return named;
    }

    let code = match fingerprint() {
        Ok(executable) => executable.as_str(),
        Err(error) => {
            tracing::warn!(%error, "cannot read the executable, so only its version identifies the build: set Service::build_id");
            parts.version.unwrap_or_default()
        }
    };
    BuildId::of(format!("{code} {}", parts.state_type).as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(directory: &Path, build: BuildId) -> bool {
        let bytes = fs::read(directory.join(NAME)).unwrap();
        BuildLedger::decode(build, &bytes).unwrap().is_saved()
    }

    #[test]
    fn the_pause_after_a_write_grows_with_its_size() {
        let place = tempfile::tempdir().unwrap();
        let file = BuildFile::open(place.path(), BuildId::of(b"any"), true);
        let stored = fs::read(place.path().join(NAME)).unwrap();
        assert_eq!(file.written_bytes.load(Ordering::Relaxed), stored.len());
        assert_eq!(file.pause(), Duration::from_secs(1));

        file.written_bytes.store(2 << 20, Ordering::Relaxed);
        assert_eq!(file.pause(), Duration::from_secs(8));
    }

    #[test]
    fn a_corrupt_file_is_replaced() {
        let place = tempfile::tempdir().unwrap();
        let build = BuildId::of(b"any");
        fs::write(place.path().join(NAME), "garbage").unwrap();

        BuildFile::open(place.path(), build, false);
        assert!(names(place.path(), build));
    }

    #[test]
    fn a_file_that_cannot_be_written_does_not_keep_naming_the_earlier_build() {
        let place = tempfile::tempdir().unwrap();
        let directory = place.path();
        let [old, new] = [b"old", b"new"].map(|name| BuildId::of(name));
        BuildFile::open(directory, old, true);
        fs::create_dir(directory.join(ASIDE)).unwrap();

        BuildFile::open(directory, old, false);
        assert!(names(directory, old), "the same build needs no write");

        let file = BuildFile::open(directory, new, false);
        assert!(!directory.join(NAME).exists());

        fs::remove_dir(directory.join(ASIDE)).unwrap();
        assert!(file.save_now());
        assert!(names(directory, new));
    }
}
