//! Simulates a kill in the middle of a user's `restore`. A real call cannot be interrupted, so the
//! probe copies the machine's directory at the chosen moment, lets the call finish, and then fails
//! it. The node restarts on the copy.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use raft_core::checkpoint::StateDirectory;
use raft_core::state_machine::StateMachineError;

/// The link between the state machine of one process and the simulator.
#[derive(Clone, Default)]
pub(super) struct Probe(Arc<Mutex<ProbeState>>);

#[derive(Default)]
pub(super) struct ProbeState {
    /// The directory that the machine was opened in.
    pub(super) directory: PathBuf,
    pub(super) state: Option<StateDirectory>,
    /// Whether the machine has promised that its database is durable since this flag was reset, by
    /// returning a placeholder: a snapshot without data.
    pub(super) has_promised: bool,
    /// The moment at which the next restore is killed, and an unused path for the copy of the directory.
    pub(super) kill: Option<(KillPoint, PathBuf)>,
    /// The copy of the directory that a killed restore has left.
    pub(super) killed: Option<PathBuf>,
}

/// A moment within a restore.
#[derive(Clone, Copy)]
pub(super) enum KillPoint {
    /// When the machine reads past this many bytes of the snapshot, or else when its `restore`
    /// returns.
    Reading(u64),
    /// When the new database in a [`StateDirectory`] is complete, but has not replaced the current
    /// one yet.
    Switching,
}

impl Probe {
    pub(super) fn watch(&self) -> MutexGuard<'_, ProbeState> {
        self.0.lock()
    }

    /// Calls the machine's `restore`. Fails if the process is killed within it.
    pub(super) fn restore(
        &self,
        from: &mut dyn Read,
        restore: impl FnOnce(&mut dyn Read) -> Result<(), StateMachineError>,
    ) -> Result<(), StateMachineError> {
        let mut watch = self.watch();
        let Some((moment, image)) = watch.kill.take() else {
            return restore(from);
        };

        let directory = &watch.directory;
        match moment {
            KillPoint::Reading(left) => restore(&mut Copying {
                from,
                left,
                directory,
                image: &image,
            })?,
            KillPoint::Switching => {
                copy(directory, &image)?;
                restore(from)?;
                let new = watch.database();
                if !image.join(&new).exists() {
                    copy(&directory.join(&new), &image.join(&new))?;
                }
            }
        }

        if !image.exists() {
            copy(directory, &image)?;
        }
        watch.killed = Some(image);
        Err(StateMachineError::new("the process is killed"))
    }
}

impl ProbeState {
    /// The machine's own files, relative to its directory. The library makes all others durable itself.
    pub(super) fn database(&self) -> PathBuf {
        let current = self.state.as_ref().map(StateDirectory::current);
        let relative =
            current.and_then(|path| Some(path.strip_prefix(&self.directory).ok()?.into()));
        relative.unwrap_or_default()
    }
}

/// Reads a snapshot, and copies a directory after `left` bytes.
struct Copying<'a> {
    from: &'a mut dyn Read,
    left: u64,
    directory: &'a Path,
    image: &'a Path,
}

impl Read for Copying<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.left > 0 {
            let count = self.from.take(self.left).read(out)?;
            self.left -= count as u64;
            return Ok(count);
        }
        if !self.image.exists() {
            copy(self.directory, self.image)?;
        }
        self.from.read(out)
    }
}

/// Copies a directory with everything in it.
pub(super) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for item in fs::read_dir(from)? {
        let item = item?;
        let (from, to) = (item.path(), to.join(item.file_name()));
        match item.file_type()?.is_dir() {
            true => copy(&from, &to)?,
            false => drop(fs::copy(from, to)?),
        }
    }
    Ok(())
}
