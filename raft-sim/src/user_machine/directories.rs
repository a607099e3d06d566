//! Simulates crashes for a user's state machine on disk, whose real files the simulator cannot
//! intercept.
//!
//! The machines use real files. A copy of a directory between two calls of its machine is what a kill leaves. A
//! power failure leaves an earlier copy of the machine's database, if the later transactions were not fsynced.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use raft_core::checkpoint::StateDirectory;
use raft_core::id::NodeId;
use raft_core::internal::sim::make_scratch;
use tempfile::TempDir;

use super::probe::{KillPoint, Probe, copy};
use crate::rng::{Chance, Stream};

/// Contains all directories of a run. They are removed with it.
pub(crate) struct ScratchRoot {
    root: TempDir,
    made: Cell<u64>,
}

/// The directories of all nodes.
pub(crate) struct Directories {
    root: Rc<ScratchRoot>,
    chance: Chance,
    homes: BTreeMap<NodeId, NodeDirectory>,
    /// The last artificial modification time that was given to a file.
    dated: Duration,
}

/// The directory of one node.
#[derive(Default)]
struct NodeDirectory {
    probe: Probe,
    /// The copy of the directory that was taken when the process ended.
    left: Option<CrashCopy>,
    /// The database's path within the directory, and the path of its last durable copy, which a
    /// power failure leaves.
    synced: Option<(PathBuf, PathBuf)>,
    /// The number of fsyncs that the machine has reported.
    fsyncs: Option<u64>,
}

struct CrashCopy {
    copy: PathBuf,
    /// The path of the database within it. `None` if the process was killed within a restore.
    database: Option<PathBuf>,
}

/// The operating system writes about one transaction in this many to the disk without being asked.
const SYNC_EVERY: u64 = 16;
/// A modification time later than this, counted from 1970, comes from the real clock.
const REAL_TIME: Duration = Duration::from_secs(1_000_000_000);
const WRITABLE: &str = "the temporary directory can be read and written";

impl ScratchRoot {
    pub(crate) fn new() -> Self {
        Self {
            root: make_scratch(TempDir::new_in).expect(WRITABLE),
            made: Cell::new(0),
        }
    }

    /// A new directory without files.
    pub(crate) fn empty(&self) -> PathBuf {
        let path = self.unused();
        fs::create_dir(&path).expect(WRITABLE);
        path
    }

    fn copy_of(&self, original: &Path) -> PathBuf {
        let path = self.unused();
        copy(original, &path).expect(WRITABLE);
        path
    }

    fn unused(&self) -> PathBuf {
        let number = self.made.replace(self.made.get() + 1);
        self.root.path().join(number.to_string())
    }
}

impl Directories {
    pub(crate) fn new(seed: u64, root: Rc<ScratchRoot>) -> Self {
        Self {
            root,
            chance: Chance::new(seed, Stream::MachineDirectories),
            homes: BTreeMap::new(),
            dated: Duration::ZERO,
        }
    }

    /// The process of a node ends. Later changes of its files do not count.
    pub(crate) fn crash(&mut self, node: NodeId) {
        let Some(home) = self.homes.get_mut(&node).filter(|home| home.left.is_none()) else {
            return;
        };
        let mut watch = home.probe.watch();
        let (copy, database) = match watch.killed.take() {
            Some(copy) => (copy, None),
            None => (self.root.copy_of(&watch.directory), Some(watch.database())),
        };
        home.left = Some(CrashCopy { copy, database });
    }

    /// Returns the directory of a node that starts. `close` drops its former machine.
    pub(super) fn reopen(&mut self, node: NodeId, close: impl FnOnce()) -> PathBuf {
        self.crash(node); // The last start may have failed.
        close();
        let is_power_failure = self.chance.coin();
        let home = self.homes.entry(node).or_default();
        let Some(CrashCopy {
            copy: left,
            database,
        }) = home.left.take()
        else {
            return self.root.empty();
        };
        let former = std::mem::take(&mut *home.probe.watch()).directory;
        discard(&former);
        if let Some((of, synced)) = &home.synced
            && is_power_failure
            && database.as_ref() == Some(of)
        {
            let database: PathBuf = left.join(of).components().collect();
            let replaced = fs::remove_dir_all(&database).and_then(|()| copy(synced, &database));
            replaced.expect(WRITABLE);
        }
        left
    }

    /// The node's machine is open in `directory`. Returns the probe for its calls.
    pub(super) fn opened(
        &mut self,
        node: NodeId,
        directory: PathBuf,
        state: Option<StateDirectory>,
        fsyncs: Option<u64>,
    ) -> Probe {
        let home = self.homes.entry(node).or_default();
        (home.probe, home.fsyncs) = (Probe::default(), fsyncs);
        let mut watch = home.probe.watch();
        (watch.directory, watch.state) = (directory, state);
        let empty = || (watch.database(), self.root.empty());
        home.synced.get_or_insert_with(empty);
        home.probe.clone()
    }

    /// After a machine's jobs, decides whether its database is now durable, and if so keeps a copy
    /// for a power failure. `fsyncs` is the machine's count of fsyncs. If that is unknown, each
    /// placeholder (a snapshot without data, which promises a durable database) counts as an fsync.
    pub(super) fn worked(&mut self, node: NodeId, fsyncs: Option<u64>) {
        let Some(home) = self.homes.get_mut(&node) else {
            return;
        };
        let mut watch = home.probe.watch();
        let is_believed = std::mem::take(&mut watch.has_promised) && fsyncs.is_none();
        let has_synced = std::mem::replace(&mut home.fsyncs, fsyncs) != fsyncs;
        let database = watch.database();
        // A `StateDirectory` switches to a new database only when that is durable.
        let has_switched = home.synced.as_ref().is_some_and(|(of, _)| *of != database);
        if self.chance.below(SYNC_EVERY) == 0 || is_believed || has_synced || has_switched {
            let copy = self.root.copy_of(&watch.directory.join(&database));
            if let Some((_, former)) = home.synced.replace((database, copy)) {
                discard(&former);
            }
        }
    }

    /// Decides whether the node's process is killed if its next jobs restore a snapshot.
    pub(crate) fn aim_at_restore(&mut self, node: NodeId, kills: bool) {
        let kill = kills.then(|| {
            let moment = match self.chance.below(3) {
                0 => KillPoint::Switching,
                _ => KillPoint::Reading((1 << self.chance.below(14)) - 1),
            };
            (moment, self.root.unused())
        });
        if let Some(home) = self.homes.get(&node) {
            home.probe.watch().kill = kill;
        }
    }

    /// Whether the node's process was killed within a restore.
    pub(crate) fn is_killed(&self, node: NodeId) -> bool {
        let home = self.homes.get(&node);
        home.is_some_and(|home| home.probe.watch().killed.is_some())
    }

    /// Replaces the modification times of the node's new files with a counter. A checkpoint lists
    /// its files by age, so the real clock would make the run nondeterministic.
    pub(crate) fn date_new_files(&mut self, node: NodeId) {
        let Some(watch) = self.homes.get(&node).map(|home| home.probe.watch()) else {
            return;
        };
        if watch.state.is_some() {
            self.dated += Duration::from_secs(1);
            date(&watch.directory, SystemTime::UNIX_EPOCH + self.dated).expect(WRITABLE);
        }
    }

    /// Forgets the node's directory, so that its next machine gets an empty one.
    pub(crate) fn lose(&mut self, node: NodeId) {
        self.homes.remove(&node); // Its machine is still open.
    }
}

fn date(directory: &Path, time: SystemTime) -> io::Result<()> {
    for item in fs::read_dir(directory)? {
        let path = item?.path();
        let found = fs::symlink_metadata(&path)?;
        if found.is_dir() {
            date(&path, time)?;
        } else if found.is_file() && found.modified()? > SystemTime::UNIX_EPOCH + REAL_TIME {
            // Windows dates only files that are open for writing. Elsewhere the file may be read-only.
            let file = fs::File::options()
                .read(true)
                .write(cfg!(windows))
                .open(&path);
            file?.set_modified(time)?;
        }
    }
    Ok(())
}

fn discard(directory: &Path) {
    // If this fails, the directory goes at the end of the run.
    let _ = fs::remove_dir_all(directory);
}
