//! Keeps a database on disk from outliving a log in memory.
//!
//! The database records the last index that it has applied. After a restart the log is empty, and would give those
//! indexes to different commands. So a marker file says that the log was in memory, and the next start moves such
//! databases aside.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::Path;

use raft_admin::failure::{Failure, OrFail};
use raft_core::internal::stores::{
    beside, finish_moves, holds_data, move_folder, private_directory,
};
use raft_core::store::sync_directory;

use super::directory::STATES;

/// The marker file in the folder `states`. It is locked while its node runs.
pub(crate) struct MemoryLogMarker(File);

const MARKER: &str = "log-is-in-memory";
/// The folder to which the states of the previous run are moved.
const PREVIOUS: &str = "states.previous";
/// Every durable store has this file.
const STORE_LOCK: &str = "lock";

/// Moves the states aside if their log was in memory, or if the new one is. Fails for the states of a durable store.
pub(crate) fn set_aside_outlived(data_directory: &Path, is_durable: bool) -> Result<(), Failure> {
    let states = data_directory.join(STATES);
    let cannot_use = || format!("cannot use {}", states.display());
    // Complete any interrupted move. A durable store does that when it takes its lock, and a log in memory takes none.
    finish_moves(data_directory).or_fail(cannot_use)?;

    let was_durable = !states.join(MARKER).exists();
    if !holds_data(&states).or_fail(cannot_use)? || (is_durable && was_durable) {
        return Ok(());
    }

    if !was_durable {
        // Fails if their node still runs.
        drop(MemoryLogMarker::create(data_directory)?);
    } else if data_directory.join(STORE_LOCK).exists() {
        return Err(Failure::new(format!(
            "{} has the states of a durable store, which a log in memory cannot continue: set `store` back, or choose a different data directory",
            states.display()
        )));
    }

    let previous = beside(&states, PREVIOUS);
    let cannot = || format!("cannot move {} to {}", states.display(), previous.display());
    match fs::remove_dir_all(&previous) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.or_fail(cannot),
    }?;
    move_folder(&states, &previous).or_fail(cannot)?;

    tracing::warn!(
        "a log in memory ends with its process, so the states begin empty too; the former ones are in {}",
        previous.display()
    );
    Ok(())
}

impl MemoryLogMarker {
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

impl Drop for MemoryLogMarker {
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
                let _running = MemoryLogMarker::create(data).unwrap();
                let failure = set_aside_outlived(data, is_durable).unwrap_err();
                assert!(failure.to_string().contains("in use"), "{failure}");
            }

            set_aside_outlived(data, is_durable).unwrap();
            let stays = was_durable && is_durable;
            assert_eq!(data.join("states/7").exists(), stays);
            assert_eq!(data.join("states.previous/7").exists(), !stays);
        }
    }

    #[cfg(unix)]
    #[test]
    fn states_behind_a_link_are_set_aside_on_their_disk() {
        let [place, disk] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let data = place.path();
        std::os::unix::fs::symlink(disk.path(), data.join(STATES)).unwrap();
        fs::create_dir(data.join("states/7")).unwrap();

        set_aside_outlived(data, false).unwrap();

        assert!(data.join(STATES).is_symlink() && !data.join("states/7").exists());
        assert!(disk.path().join("raft-disk/states.previous/7").exists());

        drop(disk);
        let failure = set_aside_outlived(data, true).unwrap_err();
        assert!(failure.to_string().contains("mount that disk"), "{failure}");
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
