//! The argument of the function with which an application opens a replica's state machine.

use std::any::Any;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use raft_core::host::GroupInfo;
use raft_core::id::GroupId;
use raft_core::internal::states::{lacks_records, place_blank_database, place_database};
use raft_core::store::sync_directory;
use raft_core::typed::block_on;
use raft_core::{StateMachine, StateMachineError};
use tokio::runtime::Handle;

use super::directory::{STATES, bytes_within, create_directory, directory_of, fsync_states};
use super::new_database::NewDatabaseMarker;

/// The argument of the function that opens a state machine. It tells the group, and where the machine may keep its
/// files. See [`Group::on_disk`](crate::Group::on_disk) and [`Group::of_machine`](crate::Group::of_machine).
#[derive(Clone, Copy, Debug)]
pub struct Opening<'a> {
    pub(super) group: &'a GroupInfo,
    pub(super) data_directory: &'a Path,
    /// Whether this start has made the names of the existing directories durable.
    pub(super) has_fsynced: &'a AtomicBool,
    /// Whether this opening has created the directory.
    pub(super) has_created: &'a AtomicBool,
    /// Whether the machine continues from its own files after a restart.
    pub(super) is_on_disk: bool,
    pub(super) runtime: Option<&'a Handle>,
}

/// The part of a state that reads use. [`TypedState`](crate::TypedState) knows its type.
pub(crate) type View = Arc<dyn Any + Send + Sync>;

pub(super) type Opened = (Box<dyn StateMachine>, View);

impl Opening<'_> {
    /// The group. A service with one group has the id 0, and no label.
    pub fn group(&self) -> &GroupInfo {
        self.group
    }

    /// Creates the directory for the files of this replica, durably, unless it exists. It is `states/ID` in the
    /// [data directory](Opening::data_directory). A host removes it when it deletes the replica.
    ///
    /// The initial voters of a new group must agree on one database. A database in a directory that this call has
    /// created counts as new, and is replaced by the existing database of any other initial voter. It counts as new
    /// until its contents change, also across restarts. So to import an existing database, move it there while the node
    /// is stopped, and not while you open it.
    ///
    /// # Errors
    /// [`StateMachineError`] with the path, if the disk fails.
    pub fn directory(&self) -> Result<PathBuf, StateMachineError> {
        let directory = directory_of(self.data_directory, self.group.id);
        if matches!(directory.try_exists(), Ok(false)) {
            self.has_created.store(true, Ordering::Relaxed);
            if self.is_on_disk {
                create_directory(&self.states_directory())?;
                NewDatabaseMarker::of(&directory).create()?;
            }
        } else if self.has_fsynced.load(Ordering::Relaxed) {
            return Ok(directory);
        }

        create_directory(&directory)?;
        // Fsync once in each process even if the directory existed: a killed process may have created it without an
        // fsync.
        fsync_states(self.data_directory)?;
        sync_directory(self.data_directory).map_err(StateMachineError::new)?;
        self.has_fsynced.store(true, Ordering::Relaxed);
        Ok(directory)
    }

    /// The `raft.directory` of the configuration. No other node uses it. The library deletes none of your files there, so
    /// on a host use only [`Opening::directory`].
    pub fn data_directory(&self) -> &Path {
        self.data_directory
    }

    /// The parent of [`Opening::directory`]. Touches no file.
    #[doc(hidden)]
    pub fn states_directory(&self) -> PathBuf {
        self.data_directory.join(STATES)
    }

    /// Tells the machine that was just opened whether its database is new, and in which directory to keep a copy of it.
    /// `had_data` says whether a lone node's directory had files before the opening. Blocks.
    pub(super) fn place(
        &self,
        machine: &mut dyn StateMachine,
        had_data: bool,
    ) -> Result<(), StateMachineError> {
        let directory = directory_of(self.data_directory, self.group.id);
        let mark = NewDatabaseMarker::of(&directory);

        let is_new = if !lacks_records(machine) {
            mark.remove()?;
            false
        } else if directory.is_dir() && bytes_within(&directory) == 0 {
            place_blank_database(machine, self.data_directory);
            return Ok(());
        } else {
            mark.is_new(machine, !had_data)?
        };
        // Only a lone node pays for the fsync. It may wait long for its peers, and get a different database meanwhile.
        // A host's group begins at once, and must be cheap to create.
        if is_new && self.group.id == GroupId::default() {
            mark.fsync()?;
        }

        place_database(machine, self.data_directory, is_new);
        Ok(())
    }

    pub(super) fn block_on(
        self,
        open: impl Future<Output = Result<Opened, StateMachineError>>,
    ) -> Result<Opened, StateMachineError> {
        let runtime = self.runtime.ok_or_else(|| {
            StateMachineError::new(
                "an async state machine needs a runtime: make its App or HostApp within one",
            )
        })?;
        block_on(runtime, open)?
    }
}
