//! [`Databases`], which gives each group of a host its own database. It is for a bare `Host`; a
//! service uses `raft_sqlite::groups`.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, fs};

use parking_lot::Mutex;
use raft_core::host::{GroupInfo, StateMachines};
use raft_core::id::GroupId;
use raft_core::store::sync_directory;
use raft_core::typed::Durable;
use raft_core::{StateMachine, StateMachineError};

use crate::command::Command;
use crate::database::Database;
use crate::error::Error;
use crate::open::files::ignore_missing;
use crate::open::host::{Layout, directory_of};
use crate::options::Options;
use crate::reader::Reader;

/// The state machines of a host: a [`Database`] for each group. Give one clone to the host, and
/// read through the others.
///
/// # Idle databases
///
/// A host opens a database when a command, a read, a verification, a backup or a move needs it. The
/// least recently used one is closed to stay within [`Options::open_files_max`]. A database that
/// only a verification, a backup or a move has opened is closed right afterwards, and any other
/// after [`Options::idle_timeout`] or when the host stops.
///
/// A closed database has no descriptor and no page cache, but keeps a WAL of up to 256 KiB, so
/// `sqlite.db` alone is not the whole state. The host fsyncs that WAL once, and copies the applied
/// index and the sessions to the file `sqlite.cache`.
///
/// A start does not open such a database. It only compares the inode, size and modification time of
/// its files and its folder with those in the cache. It opens the database if they differ, as for a
/// tenant that was active at a crash, or if the sessions take more than 64 KiB. So you may delete
/// the cache while the host is stopped. The file `sqlite.lock` keeps a second host out.
///
/// A database that is opened again must be at the applied index at which it was closed. Otherwise
/// its files were removed or replaced, and it reports corruption. Only a verification finds a file
/// that was changed or swapped and has the same index.
pub struct Databases<C> {
    shared: Arc<HostDatabases>,
    commands: PhantomData<fn(C)>,
}

struct HostDatabases {
    directory: PathBuf,
    options: Arc<Options>,
    readers: Mutex<BTreeMap<GroupId, Reader>>,
}

impl<C: Command> Databases<C> {
    /// Keeps the database of group N in `directory/N/sqlite.db`. Only those in use are open: see
    /// [`Options::open_files_max`].
    pub fn new(directory: impl Into<PathBuf>, options: Options) -> Self {
        let shared = HostDatabases {
            directory: directory.into(),
            options: Arc::new(options),
            readers: Mutex::default(),
        };
        Self {
            shared: Arc::new(shared),
            commands: PhantomData,
        }
    }

    /// The reader of a group; `None` if this host has no replica of it. Call it for each read,
    /// after the read barrier, because a replica that restarts gets a new one.
    pub fn reader(&self, group: GroupId) -> Option<Reader> {
        self.shared.readers.lock().get(&group).cloned()
    }
}

impl<C: Command> StateMachines for Databases<C> {
    fn open(&self, group: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        let layout = Layout {
            home: &self.shared.directory,
            groups: &self.shared.directory,
        };
        let database = Database::<C>::hosted(layout, group.id, &self.shared.options)?;
        let reader = database.reader();
        let machine = Durable::open(database)?;

        self.shared.readers.lock().insert(group.id, reader);
        Ok(Box::new(machine))
    }

    fn delete(&self, group: &GroupInfo) -> Result<(), StateMachineError> {
        self.shared.readers.lock().remove(&group.id);
        let directory = directory_of(&self.shared.directory, group.id);
        let removed = ignore_missing(fs::remove_dir_all(&directory));
        removed.map_err(|error| Error::from(error).at(&directory))?;
        // Also if the directory was gone: a killed process may have left that undone on the disk.
        if self.shared.directory.try_exists()? {
            sync_directory(&self.shared.directory).map_err(StateMachineError::new)?;
        }
        Ok(())
    }
}

impl<C> Clone for Databases<C> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            commands: PhantomData,
        }
    }
}

impl<C> fmt::Debug for Databases<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Databases")
            .field(&self.shared.directory)
            .finish()
    }
}
