//! Intact directories that the system does not let the store open. That is not corruption, which
//! would start a repair.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, iter};

use raft_conformance::{directory, entries_after, store_snapshot};
use raft_core::id::{ChainLink, GroupId};
use raft_core::store::{StoreError, Stores};
use rustix::process::{Resource, Rlimit, geteuid, getrlimit, setrlimit};
use tempfile::TempDir;

use super::used::append;
use crate::store::{open, open_host_or_rebuild};

/// Set in the process that runs a test itself.
const IS_CHILD: &str = "RAFT_DENIED_CHILD";
const GROUP: GroupId = GroupId::new(7);
/// Each is one opening, which makes RocksDB write a table file.
const ROUNDS: usize = 3;

#[derive(Clone, Copy, Debug)]
enum Owner {
    Lone,
    Host,
}

/// A closed store with an entry of each round, and a snapshot.
struct Used {
    owner: Owner,
    directory: TempDir,
}

impl Used {
    fn new(owner: Owner) -> Self {
        let used = Self {
            owner,
            directory: directory(),
        };

        if let Owner::Host = owner {
            let mut host = open_host_or_rebuild(used.path()).expect("create");
            host.put(GROUP, b"replica").expect("put");
            host.commit().expect("commit");
        }

        for (round, entry) in entries_after(ChainLink::ORIGIN, 1, ROUNDS)
            .chunks(1)
            .enumerate()
        {
            let written = used.with_stores(|stores| {
                append(stores, entry);
                if round == 0 {
                    store_snapshot(stores, entry[0].link());
                }
                Ok(())
            });
            written.expect("open");
        }
        used
    }

    fn path(&self) -> &Path {
        self.directory.path()
    }

    fn with_stores(
        &self,
        work: impl FnOnce(&mut Stores) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        match self.owner {
            Owner::Lone => work(&mut open(self.path())?),
            Owner::Host => {
                let mut host = open_host_or_rebuild(self.path())?;
                let mut stores = host.open(GROUP)?;
                work(&mut stores)
            }
        }
    }

    /// Opens the store and reads it. Panics if it has lost anything, or reports corruption.
    fn read(&self, obstacle: &str) -> Result<(), StoreError> {
        let owner = self.owner;
        let read = self.with_stores(|stores| {
            let range = stores.log.bounds()?.range();
            let entries = stores.log.reader()?.read(range, usize::MAX)?;
            assert_eq!(entries.len(), ROUNDS, "{owner:?}, {obstacle}");

            let corrupt = stores.snapshots.damaged()?;
            assert!(corrupt.is_empty(), "{owner:?}, {obstacle}: {corrupt:?}");
            assert_eq!(stores.snapshots.list()?.len(), 1, "{owner:?}, {obstacle}");
            Ok(())
        });

        if let Err(error) = &read {
            assert!(!error.is_damage(), "{owner:?}, {obstacle}: {error}");
        }
        read
    }

    fn assert_is_intact(&self, obstacle: &str) {
        self.read(obstacle).expect(obstacle);
        assert!(!self.path().join("damaged-1").exists(), "{obstacle}");
    }
}

/// `path`, and all files and folders below it, in the order of their names.
fn tree(path: &Path) -> Vec<PathBuf> {
    let items = fs::read_dir(path).into_iter().flatten();
    let below = items.flat_map(|item| tree(&item.expect("an item").path()));

    let mut paths: Vec<_> = iter::once(path.to_owned()).chain(below).collect();
    paths.sort();
    paths
}

/// Runs `body` in a process of its own, which permissions bind even if the tests run as root.
fn in_child(test: &str, body: fn()) {
    if env::var_os(IS_CHILD).is_some() {
        return body();
    }

    let program = env::current_exe().expect("this program");
    let mut command = Command::new(&program);
    if geteuid().is_root() {
        command = Command::new("setpriv");
        command
            .arg("--bounding-set=-dac_override,-dac_read_search")
            .arg(&program);
    }

    let name = format!("shared::denied::{test}");
    command.args([&name, "--exact"]).env(IS_CHILD, "1");
    let child = command.output().expect("run the child");

    let printed = String::from_utf8_lossy(&child.stdout);
    let complaints = String::from_utf8_lossy(&child.stderr);
    assert!(printed.contains(" 1 passed;"), "{printed}{complaints}");
}

#[test]
fn too_many_open_files_are_not_corruption() {
    in_child("too_many_open_files_are_not_corruption", || {
        let usual = getrlimit(Resource::Nofile);

        for owner in [Owner::Lone, Owner::Host] {
            let mut failures = 0;
            for files in 0..40 {
                let used = Used::new(owner);
                let obstacle = format!("at most {files} files");
                let low = Rlimit {
                    current: Some(files),
                    ..usual
                };

                setrlimit(Resource::Nofile, low).expect("lower the limit");
                failures += u32::from(used.read(&obstacle).is_err());
                setrlimit(Resource::Nofile, usual).expect("raise the limit");

                used.assert_is_intact(&obstacle);
            }
            assert!((5..40).contains(&failures), "{owner:?}: {failures}");
        }
    });
}

#[test]
fn a_denied_permission_is_not_corruption() {
    in_child("a_denied_permission_is_not_corruption", || {
        for owner in [Owner::Lone, Owner::Host] {
            let count = tree(Used::new(owner).path()).len();

            let mut failures = 0;
            // Without any permission, and read-only. The latter lets a folder be listed, but none
            // of its files be opened.
            for (number, mode) in (0..count).flat_map(|number| [(number, 0o000), (number, 0o400)]) {
                let used = Used::new(owner);
                let Some(path) = tree(used.path()).into_iter().nth(number) else {
                    continue;
                };
                let obstacle = format!("{} with the mode {mode:o}", path.display());
                let usual = fs::metadata(&path).expect("it exists").permissions();

                fs::set_permissions(&path, Permissions::from_mode(mode)).expect("deny");
                failures += u32::from(used.read(&obstacle).is_err());
                // An opening may have removed the file.
                drop(fs::set_permissions(&path, usual));

                used.assert_is_intact(&obstacle);
            }
            assert!(failures >= 5, "{owner:?}: {failures}");
        }
    });
}
