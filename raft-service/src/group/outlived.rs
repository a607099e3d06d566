//! Keeps states on disk from outliving a log in memory. A new log would give their indexes to different commands.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::Path;

use raft_admin::failure::{Failure, OrFail};
use raft_core::internal::stores::private_directory;
use raft_core::store::sync_directory;

use super::machines::STATES;

/// A file among the states, which says that their log is in memory. It is locked while their node runs.
pub(crate) struct Marker(File);

const MARKER: &str = "log-is-in-memory";
/// The states of the last run with a log in memory.
const PREVIOUS: &str = "states.previous";
/// Every durable store has this file.
const STORE_LOCK: &str = "lock";

/// Moves the states aside if their log was in memory, or if the new one is. Fails for the states of a durable store.
pub(crate) fn set_aside_outlived(data_directory: &Path, is_durable: bool) -> Result<(), Failure> {
    let states = data_directory.join(STATES);
    let was_durable = !states.join(MARKER).exists();
    if !states.exists() || (is_durable && was_durable) {
        return Ok(());
    }

    if !was_durable {
        // Fails if their node still runs.
        drop(Marker::create(data_directory)?);
    } else if data_directory.join(STORE_LOCK).exists() {
        return Err(Failure::new(format!(
            "{} has the states of a durable store, which a log in memory cannot continue: set `store` back, or choose a different data directory",
            states.display()
        )));
    }

    let previous = data_directory.join(PREVIOUS);
    let cannot = || format!("cannot move {} to {}", states.display(), previous.display());
    match fs::remove_dir_all(&previous) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.or_fail(cannot),
    }?;
    fs::rename(&states, &previous).or_fail(cannot)?;
    sync_directory(data_directory).or_fail(cannot)?;

    tracing::warn!(
        "a log in memory ends with its process, so the states begin empty too; the former ones are in {}",
        previous.display()
    );
    Ok(())
}

impl Marker {
    pub(crate) fn create(data_directory: &Path) -> Result<Self, Failure> {
        let states = data_directory.join(STATES);
        let path = states.join(MARKER);
        let cannot = || format!("cannot lock {}", path.display());

        private_directory()
            .recursive(true)
            .create(&states)
            .or_fail(cannot)?;
        let file = File::create(&path).or_fail(cannot)?;
        sync_directory(&states).or_fail(cannot)?;

        match file.try_lock() {
            Ok(()) => Ok(Self(file)),
            Err(TryLockError::WouldBlock) => Err(Failure::new(format!(
                "{} is in use: stop the other node, or choose a different data directory",
                states.display()
            ))),
            Err(error) => Err(io::Error::from(error)).or_fail(cannot),
        }
    }
}

impl Drop for Marker {
    fn drop(&mut self) {
        // Closing is not enough while a child process that is starting has the descriptor.
        let _ = self.0.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_stay_only_from_one_durable_log_to_the_next() {
        for (was_durable, is_durable) in
            [(true, true), (true, false), (false, true), (false, false)]
        {
            let place = tempfile::tempdir().unwrap();
            let data = place.path();
            fs::create_dir_all(data.join("states/7")).unwrap();
            fs::create_dir_all(data.join("states.previous/6")).unwrap();
            if !was_durable {
                let _running = Marker::create(data).unwrap();
                let failure = set_aside_outlived(data, is_durable).unwrap_err();
                assert!(failure.to_string().contains("in use"), "{failure}");
            }

            set_aside_outlived(data, is_durable).unwrap();
            let stays = was_durable && is_durable;
            assert_eq!(data.join("states/7").exists(), stays);
            assert_eq!(data.join("states.previous/7").exists(), !stays);
        }
    }

    #[test]
    fn a_log_in_memory_is_rejected_beside_the_states_of_a_durable_one() {
        let place = tempfile::tempdir().unwrap();
        let data = place.path();
        fs::create_dir_all(data.join("states/7")).unwrap();

        drop(raft_core::store::DirectoryLock::acquire(data).unwrap());

        let failure = set_aside_outlived(data, false).unwrap_err();
        assert!(failure.to_string().contains("durable store"), "{failure}");
        assert!(data.join("states/7").exists());
    }
}
