//! The directories of a user's state machines on disk, and what a crash leaves of them.
//!
//! The machines use real files. A copy of a directory between two calls of its machine is what a kill leaves. An
//! earlier copy is what a power failure leaves if the later transactions were not fsynced.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::{fs, io};

use raft_core::id::NodeId;
use tempfile::TempDir;

use crate::rng::Chance;

/// Opens machines, each in a directory of its own. All directories are removed with it.
pub(crate) struct Opener<M> {
    open: Box<dyn Fn(&Path) -> M>,
    root: TempDir,
    made: Cell<u64>,
}

/// The directories of all nodes.
pub(crate) struct Directories<M> {
    opener: Rc<Opener<M>>,
    chance: Chance,
    in_use: BTreeMap<NodeId, PathBuf>,
    /// The copies that a power failure leaves. A node without one would lose everything.
    synced: BTreeMap<NodeId, PathBuf>,
}

/// About one transaction in this many is fsynced.
const SYNC_EVERY: u64 = 16;
const WRITABLE: &str = "the temporary directory can be read and written";

impl<M> Opener<M> {
    pub(crate) fn new(open: impl Fn(&Path) -> M + 'static) -> Self {
        // In memory if possible, so that fsyncs cost nothing.
        let root = TempDir::new_in("/dev/shm").or_else(|_| TempDir::new());
        Self {
            open: Box::new(open),
            root: root.expect(WRITABLE),
            made: Cell::new(0),
        }
    }

    /// A machine in an empty directory.
    pub(crate) fn fresh(&self) -> M {
        (self.open)(&self.copy_of(None))
    }

    fn copy_of(&self, original: Option<&PathBuf>) -> PathBuf {
        let number = self.made.replace(self.made.get() + 1);
        let path = self.root.path().join(number.to_string());
        let made = original.map_or_else(|| fs::create_dir(&path), |from| copy(from, &path));
        made.expect(WRITABLE);
        path
    }
}

impl<M> Directories<M> {
    pub(crate) fn new(seed: u64, opener: Rc<Opener<M>>) -> Self {
        Self {
            opener,
            chance: Chance::new(seed, 42),
            in_use: BTreeMap::new(),
            synced: BTreeMap::new(),
        }
    }

    /// Opens the machine of a node that starts. `close` drops its former machine, whose last writes do not count.
    pub(super) fn reopen(&mut self, node: NodeId, close: impl FnOnce()) -> M {
        let left = match self.chance.coin() {
            true => self.in_use.get(&node),
            false => self.synced.get(&node),
        };
        let directory = self.opener.copy_of(left);
        close();
        discard(self.in_use.insert(node, directory.clone()));
        (self.opener.open)(&directory)
    }

    /// The node's machine has ended a transaction.
    pub(super) fn committed(&mut self, node: NodeId) {
        if self.chance.below(SYNC_EVERY) == 0 {
            let copy = self.opener.copy_of(self.in_use.get(&node));
            discard(self.synced.insert(node, copy));
        }
    }

    /// The node's next machine has an empty directory.
    pub(super) fn lose(&mut self, node: NodeId) {
        self.in_use.remove(&node); // Its machine is still open.
        discard(self.synced.remove(&node));
    }
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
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

fn discard(directory: Option<PathBuf>) {
    // If this fails, the directory goes at the end of the run.
    let _ = directory.map(fs::remove_dir_all);
}
