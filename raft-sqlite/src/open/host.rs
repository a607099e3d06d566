//! What the databases of one host share: a directory lock, the set of open databases, the start
//! cache, and a thread that closes idle databases.
//!
//! These exist as long as a database uses them. They are looked up by their directory, because a
//! host may have several [`Databases`](crate::Databases) there, with different types of commands.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::path::{self, Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, TryRecvError};
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::id::GroupId;
use raft_core::internal::tasks::catch_panic;
use raft_core::store::{create_directory, sync_directory};

use super::cache::{Cache, CacheEntry};
use super::files::{Files, Lock, in_use};
use super::set::OpenSet;
use crate::error::Error;
use crate::options::Options;

/// The places of a host's files.
#[derive(Clone, Copy)]
pub(crate) struct Layout<'a> {
    /// The directory of the lock and the cache.
    pub(crate) home: &'a Path,
    /// The directory with a directory for each group. It is `home`, or directly in it.
    pub(crate) groups: &'a Path,
}

pub(super) struct Host {
    pub(super) set: Arc<OpenSet>,
    pub(super) groups_directory: PathBuf,
    /// `None` if the file cannot be used, as on a full disk.
    cache: Option<Mutex<Cache>>,
    running: Mutex<BTreeSet<GroupId>>,
}

/// Exclusive access to the files of one group.
pub(super) struct Claim {
    pub(super) host: Arc<Host>,
    group: GroupId,
}

/// A database's reference to its host. It is weak, because readers outlive the host, and its set
/// refers to the databases.
pub(super) struct HostLink {
    pub(super) host: Weak<Host>,
    pub(super) group: GroupId,
}

struct Running {
    host: Arc<Host>,
    /// Dropping this ends the thread.
    stop: Sender<Infallible>,
    sweeper: JoinHandle<()>,
    _lock: Lock,
}

/// The hosts of this process, by the directory of their groups.
static HOSTS: Mutex<BTreeMap<PathBuf, Running>> = Mutex::new(BTreeMap::new());

const SWEEP_INTERVAL_MIN: Duration = Duration::from_millis(1);

impl Claim {
    /// The first claim of a directory sets the limits of the host.
    pub(super) fn take(
        layout: Layout<'_>,
        group: GroupId,
        options: &Options,
    ) -> Result<Self, Error> {
        let directory = path::absolute(layout.groups)?;
        let mut hosts = HOSTS.lock();
        let running = match hosts.remove(&directory) {
            Some(running) => running,
            None => Running::start(&path::absolute(layout.home)?, &directory, options)?,
        };
        let host = Arc::clone(&running.host);
        hosts.insert(directory, running);

        if !host.running.lock().insert(group) {
            return Err(in_use());
        }
        Ok(Self { host, group })
    }

    pub(super) fn link(&self) -> HostLink {
        HostLink {
            host: Arc::downgrade(&self.host),
            group: self.group,
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut hosts = HOSTS.lock();
        let mut groups = self.host.running.lock();
        groups.remove(&self.group);
        let was_last = groups.is_empty();
        drop(groups);

        if was_last && let Some(running) = hosts.remove(&self.host.groups_directory) {
            drop(running.stop);
            // A panic of the thread was printed when it happened.
            let _ = running.sweeper.join();
        }
    }
}

impl Running {
    fn start(home: &Path, groups_directory: &Path, options: &Options) -> Result<Self, Error> {
        create_directory(groups_directory)?;
        // Also if it existed: a killed process may have left that undone on the disk.
        sync_directory(home)?;
        let lock = Lock::take(&home.join("sqlite.lock"))?;

        let path = home.join("sqlite.cache");
        let cache = Cache::open(path.clone()).inspect_err(|error| {
            tracing::warn!(file = %path.display(), %error, "cannot use the cache, so a start opens every database");
        });
        let host = Arc::new(Host {
            set: OpenSet::new(options.open_files()),
            groups_directory: groups_directory.to_owned(),
            cache: cache.ok().map(Mutex::new),
            running: Mutex::default(),
        });

        let (stop, stopped) = mpsc::channel();
        let interval = options.idle_timeout.max(SWEEP_INTERVAL_MIN);
        let swept = Arc::clone(&host);
        let sweeper = thread::Builder::new()
            .name("raft-sqlite".into())
            .spawn(move || swept.sweep_until(&stopped, interval))?;

        Ok(Self {
            host,
            stop,
            sweeper,
            _lock: lock,
        })
    }
}

impl Host {
    fn sweep_until(&self, stopped: &Receiver<Infallible>, interval: Duration) {
        while stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
            // A panic is logged, and the next round tries again.
            let _ = catch_panic("idle databases", || self.sweep(stopped));
        }
    }

    fn sweep(&self, stopped: &Receiver<Infallible>) {
        self.set
            .sweep(|| stopped.try_recv() == Err(TryRecvError::Empty));

        if let Some(cache) = &self.cache
            && let Err(error) = cache.lock().compact(|group| self.has(group))
        {
            tracing::warn!(%error, "failed to compact sqlite.cache");
        }
    }

    fn has(&self, group: GroupId) -> bool {
        let is_running = self.running.lock().contains(&group);
        is_running || directory_of(&self.groups_directory, group).exists()
    }
}

impl HostLink {
    /// The group's last entry in the cache, unless its files have changed since.
    pub(super) fn cached(&self, files: &Files) -> Option<CacheEntry> {
        let host = self.host.upgrade()?;
        let entry = host.cache.as_ref()?.lock().get(self.group)?;
        entry.is_current(files).then_some(entry)
    }

    pub(super) fn cache(&self, entry: &CacheEntry) -> std::io::Result<()> {
        let host = self.host.upgrade();
        match host.as_ref().and_then(|host| host.cache.as_ref()) {
            Some(cache) => cache.lock().insert(self.group, entry),
            None => Ok(()),
        }
    }
}

pub(crate) fn directory_of(groups_directory: &Path, group: GroupId) -> PathBuf {
    groups_directory.join(group.get().to_string())
}
