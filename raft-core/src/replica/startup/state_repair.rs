//! Repairs a state machine whose files are corrupt or lost, without giving up the node's log and
//! vote. Lone services and hosts take the same steps:
//!
//! 1. The replica starts with a stand-in for its state machine. It votes and stores entries, applies none, and asks its leader
//!    for a snapshot. The files of the state stay as they are.
//! 2. The stand-in fails as soon as the stores can rebuild the state: at its start, or when that snapshot has arrived.
//! 3. The files are moved aside, and the replica starts with its own machine.
//!
//! Nothing of this is stored. After a crash, the machine finds its fault again.

use std::error::Error as _;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use bytes::Bytes;

use crate::id::LogId;
use crate::remedy::without_remedy;
use crate::replica::api::error::{StartError, StopReason};
use crate::snapshot::SnapshotMeta;
use crate::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};
use crate::store::StoreError;
use crate::store::rebuild::names_for_damaged;
use crate::store::support::folders::is_pinned;
use crate::store::support::folders::moves::move_folder;

/// The preparation of a replica's next start.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StateRepair {
    /// The fault of the state.
    pub fault: BadState,
    /// Whether a replacement for the state is available. If so, [move the state
    /// aside](BadState::move_aside), and start as usual. Otherwise start with [a
    /// stand-in](BadState::stand_in).
    pub has_replacement: bool,
}

/// A state from which a replica cannot run, although its log may be intact.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{reason}")]
pub struct BadState {
    reason: String,
    /// The files that the machine has reported. `None` if it opens, and only lacks a snapshot.
    paths: Option<Vec<PathBuf>>,
}

/// A state machine without data. It fails with `Replaceable` as soon as it is given commands or a
/// snapshot.
struct StandIn(BadState);

/// The error of a stand-in that was given a state.
#[derive(Debug, thiserror::Error)]
#[error("its state is about to be replaced, after this fault: {0}")]
struct Replaceable(BadState);

/// The number of times that one process repairs a replica. A disk that has corrupted it this often will probably do it again.
pub const REPAIRS_MAX: usize = 3;

/// The `place` of the error from `machine_behind`, by which `after_start` recognizes it.
const MACHINE: &str = "state machine";

impl StateRepair {
    /// The first step for a machine that has reported these files as corrupt.
    pub fn of_files(reason: &str, paths: &[PathBuf]) -> Self {
        Self::first(reason, Some(paths))
    }

    /// `None` unless the start has failed because of the state.
    pub fn after_start(error: &StartError) -> Option<Self> {
        let lacks_snapshot = match error {
            StartError::Store(StoreError::Damaged { place, .. }) => place == MACHINE,
            StartError::Restore {
                reason: StopReason::Store(cause),
                ..
            } => cause.is_damage(),
            StartError::StateMachine(reason) => return Self::after_stop(reason),
            _ => false,
        };
        let paths = error.corrupt_paths();
        (lacks_snapshot || paths.is_some()).then(|| Self::first(&error.to_string(), paths))
    }

    /// `None` unless the replica has stopped because of its state.
    pub fn after_stop(reason: &StopReason) -> Option<Self> {
        let StopReason::StateMachine(error) = reason else {
            return None;
        };
        match error.source()?.downcast_ref() {
            Some(Replaceable(fault)) => Some(Self {
                fault: fault.clone(),
                has_replacement: true,
            }),
            None => Some(Self::of_files(&error.to_string(), error.corrupt_paths()?)),
        }
    }

    fn first(reason: &str, paths: Option<&[PathBuf]>) -> Self {
        let fault = BadState {
            reason: without_remedy(reason).to_owned(),
            paths: paths.map(<[_]>::to_vec),
        };
        Self {
            fault,
            has_replacement: false,
        }
    }
}

impl fmt::Display for StateRepair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.has_replacement {
            f.write_str(
                "the state is being repaired, and is rebuilt from the snapshot and the log now",
            )
        } else {
            write!(
                f,
                "the state is being repaired; the log and the vote stay: {}",
                self.fault
            )
        }
    }
}

impl BadState {
    /// The machine with which the replica runs until it has a replacement.
    pub fn stand_in(self) -> impl StateMachine {
        StandIn(self)
    }

    /// Renames each of the reported files that exists, durably, so that the machine opens empty. `stores` is the directory of
    /// the log, which must stay. Blocks.
    ///
    /// # Errors
    /// The corruption, with the reason why its files stay.
    pub fn move_aside(&self, stores: Option<&Path>) -> Result<(), StateMachineError> {
        let Some(paths) = &self.paths else {
            return Ok(());
        };
        move_aside(paths, stores)
            .map_err(|error| StateMachineError::corrupt(format!("{error} ({self})"), paths))
    }
}

impl StandIn {
    fn give_way<T>(&self) -> Result<T, StateMachineError> {
        Err(StateMachineError::new(Replaceable(self.0.clone())))
    }
}

impl StateMachine for StandIn {
    fn apply(&mut self, _: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        self.give_way()
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::declined("the state is being repaired"))
    }

    fn restore(&mut self, _: &SnapshotMeta, _: &mut dyn Read) -> Result<(), StateMachineError> {
        self.give_way()
    }

    fn is_stand_in(&self) -> bool {
        true
    }
}

/// The error for a state machine whose own files end before `placeholder`, a snapshot that records
/// only the position through which those files were durable.
pub(super) fn machine_behind(placeholder: &SnapshotMeta, kept: Option<LogId>) -> StoreError {
    let found = kept.map_or("is empty".into(), |kept| format!("ends with entry {kept}"));
    let detail = format!(
        "the machine had reported its state as durable through this entry, and now it {found}; its files were \
         removed, replaced or not fsynced"
    );
    StoreError::damaged(MACHINE, placeholder.id().to_string(), &detail)
}

fn move_aside(paths: &[PathBuf], stores: Option<&Path>) -> io::Result<()> {
    let stores = stores.and_then(|path| path.canonicalize().ok());
    let has_log = |path: &PathBuf| {
        let both = stores.as_ref().zip(path.canonicalize().ok());
        both.is_some_and(|(stores, path)| stores.starts_with(path))
    };

    // The target of a link to a folder must stay, or the machine could not open empty.
    let locate = |path: &PathBuf| match is_pinned(path) {
        true => Some(path.components().collect()),
        false => path.canonicalize().ok(),
    };
    let existing: Vec<PathBuf> = paths.iter().filter_map(locate).collect();
    if existing.is_empty() || existing.iter().any(has_log) {
        return Err(io::Error::other(
            "the state machine names no files of its own, so replace the whole replica",
        ));
    }

    let is_free = |suffix: &String| {
        existing
            .iter()
            .all(|path| !with_suffix(path, suffix).exists())
    };
    let suffix = names_for_damaged().find(is_free).ok_or_else(|| {
        io::Error::other(
            "it was corrupt too often: check the disk, and remove the copies named *.damaged-N",
        )
    })?;

    for path in &existing {
        let aside = with_suffix(path, &suffix);
        move_folder(path, &aside).map_err(|error| {
            io::Error::other(format!(
                "cannot rename {} to {}: {error}",
                path.display(),
                aside.display()
            ))
        })?;
    }
    Ok(())
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{suffix}"));
    name.into()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[cfg(unix)]
    #[test]
    fn a_state_behind_a_link_is_moved_aside_on_its_disk_and_the_link_stays() {
        let [data, disk] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let state = data.path().join("state");
        std::os::unix::fs::symlink(disk.path(), &state).unwrap();
        fs::write(state.join("table"), "corrupt").unwrap();

        move_aside(std::slice::from_ref(&state), Some(data.path())).unwrap();

        assert!(state.is_symlink() && state.is_dir() && !state.join("table").exists());
        assert!(data.path().join("state.damaged-1/table").exists());
        assert!(disk.path().join("raft-disk/damaged-1/table").exists());
    }

    #[test]
    fn a_state_is_moved_aside_three_times_and_never_with_the_log() {
        let place = tempfile::tempdir().unwrap();
        let stores = place.path();
        let paths = ["state.db", "state.db-wal"].map(|name| stores.join(name));
        assert!(move_aside(&paths, Some(stores)).is_err());
        assert!(move_aside(&[stores.to_owned()], Some(stores)).is_err());
        for number in 1..=4 {
            fs::write(&paths[0], [number]).unwrap();
            assert_eq!(move_aside(&paths, Some(stores)).is_ok(), number <= 3);
        }
        assert_eq!(fs::read(stores.join("state.db.damaged-1")).unwrap(), [1]);
        assert_eq!(fs::read(&paths[0]).unwrap(), [4]);
    }
}
