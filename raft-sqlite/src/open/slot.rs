//! One database, open or closed. Every use goes through its [`Slot`], which takes a lease from the
//! host and reopens the files if necessary. So the rest of the crate need not know that a host
//! closes idle databases.

use std::fs::{self, File};
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{io, mem};

use parking_lot::{Mutex, MutexGuard};
use raft_core::checkpoint::{ScratchDirectory, ScratchFile};
use raft_core::id::GroupId;
use raft_core::internal::stores::private_directory;
use raft_core::store::sync_directory;

use super::closed::Closed;
use super::files::{FILE_NAME, Files, Lock, ignore_missing};
use super::frozen::Frozen;
use super::host::{Claim, HostLink, Layout, directory_of};
use super::pool::{Pool, STOPPED};
use super::set::{Lease, Member, Purpose};
use super::writer::Writer;
use crate::error::Error;
use crate::options::Options;

/// The state machine's handle. Dropping it closes the database, even if readers still refer to it.
pub(crate) struct Owner {
    slot: Arc<Slot>,
    _lock: Option<Lock>,
    _claim: Option<Claim>,
}

pub(crate) struct Slot {
    pub(crate) files: Arc<Files>,
    pub(crate) options: Arc<Options>,
    pub(crate) pool: Arc<Pool>,
    /// `None` for a lone database.
    link: Option<HostLink>,
    state: Mutex<Lifecycle>,
    /// Lets a read begin without the state, which a batch of commands keeps locked.
    is_readable: AtomicBool,
    /// Whether this process has fsynced the directories that lead to the files.
    has_durable_names: AtomicBool,
    scratch: Mutex<Option<ScratchDirectory>>,
}

enum Lifecycle {
    Open(Box<Writer>),
    Closed(Closed),
    /// Every use fails for this reason.
    Unusable(String),
}

impl Owner {
    pub(crate) fn lone(file: &Path, options: Options) -> Result<Self, Error> {
        let files = Files::of(file).map_err(|error| error.at(file))?;
        let lock = files.lock().map_err(|error| files.blame(error))?;

        let slot = Slot::new(files, Arc::new(options), None);
        slot.scratch()
            .and_then(|_| slot.recover())
            .map_err(|error| slot.files.blame(error))?;

        Ok(Self {
            slot,
            _lock: Some(lock),
            _claim: None,
        })
    }

    /// Opens no file of a database that the host's cache describes.
    pub(crate) fn hosted(
        layout: Layout<'_>,
        group: GroupId,
        options: Arc<Options>,
    ) -> Result<Self, Error> {
        let claim =
            Claim::take(layout, group, &options).map_err(|error| error.at(layout.groups))?;
        let link = claim.link();
        let files = Files::within(directory_of(&claim.host.groups_directory, group));

        let slot = match link.cached(&files) {
            Some(entry) => {
                let slot = Slot::new(files, options, Some(link));
                *slot.lock() = Lifecycle::Closed(Closed::of_entry(entry));
                slot
            }
            None => Slot::open_or_create(&files.directory, options, link)?,
        };

        Ok(Self {
            slot,
            _lock: None,
            _claim: Some(claim),
        })
    }
}

impl Deref for Owner {
    type Target = Arc<Slot>;

    fn deref(&self) -> &Arc<Slot> {
        &self.slot
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.pool.close();

        if self.link.is_some() {
            self.close();
            self.cache();
        }

        *self.lock() = Lifecycle::Unusable(STOPPED.into());
    }
}

impl Slot {
    fn new(files: Files, options: Arc<Options>, link: Option<HostLink>) -> Arc<Self> {
        let files = Arc::new(files);
        Arc::new(Self {
            pool: Arc::new(Pool::new(Arc::clone(&files), Arc::clone(&options))),
            files,
            options,
            link,
            state: Mutex::new(Lifecycle::Unusable(STOPPED.into())),
            is_readable: AtomicBool::new(false),
            has_durable_names: AtomicBool::new(false),
            scratch: Mutex::default(),
        })
    }

    fn open_or_create(
        directory: &Path,
        options: Arc<Options>,
        link: HostLink,
    ) -> Result<Arc<Self>, Error> {
        // `Files::of` reports a failure.
        let is_new = private_directory().create(directory).is_ok();
        let files = Files::of(&directory.join(FILE_NAME)).map_err(|error| error.at(directory))?;

        let slot = Slot::new(files, options, Some(link));
        if let Err(error) = slot.recover() {
            if is_new {
                // A host declines such a replica, and so never deletes it. The first error says
                // more than a second one.
                let _ = fs::remove_dir_all(directory);
            }
            return Err(slot.files.blame(error));
        }
        Ok(slot)
    }

    /// Opens the database in whatever state the last process has left it.
    fn recover(self: &Arc<Self>) -> Result<(), Error> {
        let _lease = self.lease(Purpose::Write);
        if self.link.is_some() {
            self.remove_scratch()?;
        }

        self.files.recover()?;
        self.files
            .create_if_missing(|file| Writer::create(file, &self.options))?;
        *self.lock() = Lifecycle::Open(Box::new(Writer::open(&self.files, &self.options)?));
        Ok(())
    }

    pub(crate) fn records(self: &Arc<Self>) -> Result<Vec<(u64, Vec<u8>)>, Error> {
        let is_closed = matches!(*self.lock(), Lifecycle::Closed(_));
        if is_closed
            && let Some(link) = &self.link
            && let Some(entry) = link.cached(&self.files)
        {
            return Ok(entry.records);
        }
        self.write(|writer| writer.records())
    }

    pub(crate) fn write<T>(
        self: &Arc<Self>,
        write: impl FnOnce(&mut Writer) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.write_for(Purpose::Write, write)
    }

    pub(crate) fn write_for<T>(
        self: &Arc<Self>,
        purpose: Purpose,
        write: impl FnOnce(&mut Writer) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let _lease = self.lease(purpose);
        write(self.opened(&mut self.lock())?)
    }

    /// The pool may be used until the result is dropped.
    pub(crate) fn prepare_read(self: &Arc<Self>) -> Result<Option<Lease>, Error> {
        let lease = self.lease(Purpose::Read);
        if !self.is_readable.load(Ordering::Acquire) {
            self.opened(&mut self.lock())?;
        }
        Ok(lease)
    }

    pub(crate) fn freeze(self: &Arc<Self>) -> Result<Frozen, Error> {
        let lease = self.lease(Purpose::Copy);
        let frozen = self
            .opened(&mut self.lock())?
            .freeze(&self.files, &self.options)?;

        // The end of this lease may close the database, so it must not end while the state is
        // locked.
        Ok(Frozen {
            _lease: lease,
            ..frozen
        })
    }

    /// Makes every commit durable.
    pub(crate) fn fsync(self: &Arc<Self>) -> Result<(), Error> {
        self.write(|writer| {
            writer.fsync()?;
            self.fsync_names()
        })
    }

    /// Lends the directory in which snapshots are loaded.
    pub(crate) fn stage<T>(
        self: &Arc<Self>,
        load: impl FnOnce(&ScratchDirectory) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let _lease = self.lease(Purpose::Copy);
        load(&self.scratch()?)
    }

    /// To be called within [`Slot::stage`]. Running reads and frozen states finish on the former
    /// files.
    pub(crate) fn switch_to(&self, staged: &ScratchFile) -> Result<(), Error> {
        let mut state = self.lock();
        self.pool.pause();
        self.pool.forget_file();
        // The connection must close while the WAL of that name is still its own.
        *state = Lifecycle::Unusable(STOPPED.into());

        let writer = self
            .fsync_names()
            .and_then(|()| self.files.replace_by(staged.path()))
            .and_then(|()| Writer::open(&self.files, &self.options))
            .inspect_err(|_| self.pool.close())?;

        *state = Lifecycle::Open(Box::new(writer));
        self.pool.resume();
        Ok(())
    }

    fn lease(self: &Arc<Self>, purpose: Purpose) -> Option<Lease> {
        let host = self.link.as_ref()?.host.upgrade()?;
        Some(host.set.lease(Arc::clone(self) as _, purpose))
    }

    fn opened<'a>(&self, state: &'a mut Lifecycle) -> Result<&'a mut Writer, Error> {
        match state {
            Lifecycle::Open(writer) => {
                self.is_readable.store(true, Ordering::Release);
                Ok(writer)
            }
            Lifecycle::Closed(closed) => {
                *state = Lifecycle::Open(Box::new(closed.reopen(&self.files, &self.options)?));
                self.opened(state)
            }
            Lifecycle::Unusable(reason) => Err(Error::Failed(reason.as_str().into())),
        }
    }

    /// Gives a database that has stayed closed its entry in the cache.
    fn try_cache(&self, link: &HostLink) -> io::Result<()> {
        let mut state = self.lock();
        let Lifecycle::Closed(closed) = &mut *state else {
            return Ok(());
        };
        let Some(entry) = closed.uncached.take() else {
            return Ok(());
        };

        self.remove_scratch()?;
        let was_only_read = link.cached(&self.files).as_ref() == Some(&entry);
        if was_only_read || !entry.matches_database(&self.files) {
            return Ok(());
        }

        // SQLite has fsynced everything but the commits in the WAL.
        let entry = entry.seal(&self.files)?;
        if entry.wal.is_some()
            && let Err(error) = File::options()
                .write(true)
                .open(self.files.wal())?
                .sync_all()
        {
            // The system may have dropped those commits. A later fsync would succeed, and let the
            // node purge them.
            *state = Lifecycle::Unusable(format!("cannot fsync the WAL: {error}"));
            return Err(error);
        }
        link.cache(&entry)
    }

    /// Fsyncs the directories, once. Until the node relies on the files, it can recreate them from
    /// its log, so a start needs no fsync.
    fn fsync_names(&self) -> Result<(), Error> {
        if self.has_durable_names.load(Ordering::Relaxed) {
            return Ok(());
        }

        sync_directory(&self.files.directory)?;
        if let Some(host) = self.link.as_ref().and_then(|link| link.host.upgrade()) {
            sync_directory(&host.groups_directory)?;
        }
        self.has_durable_names.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// The directory is opened only once, because that removes the files in it.
    fn scratch(&self) -> Result<ScratchDirectory, Error> {
        let mut scratch = self.scratch.lock();
        let directory = match scratch.take() {
            Some(directory) => directory,
            None => ScratchDirectory::open(self.files.scratch())?,
        };
        Ok(scratch.insert(directory).clone())
    }

    fn remove_scratch(&self) -> io::Result<()> {
        *self.scratch.lock() = None;
        ignore_missing(fs::remove_dir_all(self.files.scratch()))
    }

    fn lock(&self) -> MutexGuard<'_, Lifecycle> {
        self.state.lock()
    }
}

impl Member for Slot {
    fn close(&self) {
        let mut state = self.lock();
        self.is_readable.store(false, Ordering::Release);
        // Only the last connection can remove the WAL, and that must be the writer's.
        self.pool.disconnect();

        *state = match mem::replace(&mut *state, Lifecycle::Unusable(STOPPED.into())) {
            Lifecycle::Open(writer) => match Closed::close(*writer, &self.files) {
                Ok(closed) => Lifecycle::Closed(closed),
                Err(error) => Lifecycle::Unusable(format!("cannot close the database: {error}")),
            },
            not_open => not_open,
        };
    }

    fn cache(&self) {
        if let Some(link) = &self.link
            && let Err(error) = self.try_cache(link)
        {
            tracing::debug!(group = %link.group, %error, "the next start will open this idle database");
        }
    }
}
