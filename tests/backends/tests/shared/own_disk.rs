//! The folders of a data directory are on disks of their own.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use raft_conformance::{directory, entries_after, store_snapshot};
use raft_core::FormerIncarnations;
use raft_core::config::Config;
use raft_core::id::{ChainLink, GroupId};
use raft_core::internal::stores::{beside, move_folder, names_in};
use raft_core::membership::Membership;
use raft_core::memory::Network;
use raft_core::node::{Node, ProposeError};
use raft_core::store::{StableRecord, StoreError, Stores, free_bytes};
use tempfile::TempDir;

use super::files::{contents, remove};
use super::rebuild::remembered;
use super::rejoin::{Book, soon};
use super::used::{append, assert_corrupt, assert_in_use, identity};
use crate::store::{MAIN, open, open_host_or_rebuild, open_or_rebuild, open_read_only};

/// A new data directory, as an operator has prepared it.
struct Prepared {
    data: TempDir,
    /// On a different file system, if the machine has one.
    disks: TempDir,
    kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Link,
    /// Only root can mount, so this is an ordinary folder with `lost+found`.
    MountPoint,
}

const KINDS: [Kind; 2] = [Kind::Link, Kind::MountPoint];
const GROUP: GroupId = GroupId::new(7);

/// The log of redb is a file.
fn folders() -> impl Iterator<Item = &'static str> {
    [MAIN, "snapshots"]
        .into_iter()
        .filter(|name| *name != "raft.redb")
}

impl Prepared {
    fn new(kind: Kind) -> Self {
        let disks = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("create");
        let data = directory();

        let prepared = Self { data, disks, kind };
        for name in folders() {
            fs::create_dir_all(prepared.disk(name).join("lost+found")).expect("create");
            if kind == Kind::Link {
                symlink(prepared.disk(name), prepared.path().join(name)).expect("link");
            }
        }
        prepared
    }

    fn path(&self) -> &Path {
        self.data.path()
    }

    fn disk(&self, folder: &str) -> PathBuf {
        match self.kind {
            Kind::Link => self.disks.path().join(folder),
            Kind::MountPoint => self.path().join(folder),
        }
    }

    fn write_lone(&self) {
        let mut stores = open(self.path()).expect("an empty folder is unused");
        let mut owner = identity();
        owner.group = GROUP;
        owner.save(stores.stable.as_mut()).expect("save");

        let entries = entries_after(ChainLink::ORIGIN, 1, 3);
        append(&mut stores, &entries);
        store_snapshot(&stores, entries[0].link());
    }

    /// Adopts the stores of [`Self::write_lone`].
    fn adopt(&self) {
        let mut host = open_host_or_rebuild(self.path()).expect("adopt");
        host.put(GROUP, b"replica").expect("put");
        host.commit().expect("commit");
        assert_whole(&host.open(GROUP).expect("open"));
    }

    fn replace_disk_of_log(&self) {
        remove(&self.disk(MAIN));
        fs::create_dir_all(self.disk(MAIN).join("lost+found")).expect("create");
    }

    /// Asserts that the folders are in their places, and that no file of theirs is anywhere else.
    #[track_caller]
    fn assert_in_place(&self) {
        for name in folders() {
            let folder = self.path().join(name);
            assert_eq!(folder.is_symlink(), self.kind == Kind::Link, "{name}");
            assert!(folder.join("lost+found").is_dir(), "{name}");
        }

        let mut waiting = vec![self.path().to_owned()];
        while let Some(folder) = waiting.pop() {
            for item in fs::read_dir(folder).expect("list") {
                let path = item.expect("an item").path();
                if path.is_symlink() || folders().any(|name| path == self.disk(name)) {
                    continue;
                }
                let kind = path.extension().unwrap_or_default().to_string_lossy();
                assert!(
                    !["snap", "segment", "log", "sst"].contains(&&*kind),
                    "{path:?}"
                );
                waiting.extend(path.is_dir().then_some(path));
            }
        }
    }
}

#[track_caller]
fn assert_whole(stores: &Stores) {
    let last = stores.log.bounds().expect("the bounds").last;
    let snapshots = stores.snapshots.list().expect("list");
    assert_eq!((last.id.index.get(), snapshots.len()), (3, 1));
}

#[test]
fn a_new_node_uses_empty_folders() {
    for kind in KINDS {
        let prepared = Prepared::new(kind);
        prepared.write_lone();

        assert_whole(&open(prepared.path()).expect("open"));
        open_read_only(prepared.path()).expect("open for reading");
        prepared.assert_in_place();
    }
}

#[test]
fn an_empty_folder_of_a_different_store_is_unused() {
    let place = directory();
    for name in ["raft.wal", "raft.rocksdb"] {
        fs::create_dir(place.path().join(name)).expect("create");
    }

    for _ in 0..2 {
        open(place.path()).expect("open");
    }
}

#[test]
fn an_empty_folder_does_not_hide_a_different_store() {
    let prepared = Prepared::new(Kind::Link);
    fs::create_dir(prepared.path().join("raft-engine-other")).expect("create");
    for name in ["floor", "raft-engine-other/data"] {
        fs::write(prepared.path().join(name), "data").expect("write");
    }

    let error = open_or_rebuild(prepared.path()).expect_err("rejected");

    assert!(error.to_string().contains("migrate"), "{error}");
}

#[test]
fn a_rebuild_sets_files_aside_on_their_own_disks() {
    for kind in KINDS {
        let prepared = Prepared::new(kind);
        prepared.write_lone();

        for aside in ["damaged-1", "damaged-2"] {
            remove(&prepared.path().join("floor"));
            let mut stores = crate::store::rebuild(prepared.path(), "rot").expect("rebuild");
            assert_eq!(
                remembered(&stores).identity.map(|owner| owner.group),
                Some(GROUP)
            );
            append(&mut stores, &entries_after(ChainLink::ORIGIN, 1, 1));

            assert!(!contents(&prepared.path().join(aside).join(MAIN)).is_empty());
            prepared.assert_in_place();
        }
    }
}

#[test]
fn a_new_file_system_for_the_log_of_a_used_data_directory_is_a_loss() {
    for kind in KINDS
        .into_iter()
        .filter(|_| folders().any(|name| name == MAIN))
    {
        let lone = Prepared::new(kind);
        lone.write_lone();
        lone.replace_disk_of_log();

        assert_corrupt(lone.path(), "its folder is empty");
        assert!(remembered(&open_or_rebuild(lone.path()).expect("rebuild")).unknown);
        lone.assert_in_place();

        let hosted = Prepared::new(kind);
        hosted.write_lone();
        hosted.adopt();
        hosted.replace_disk_of_log();

        drop(open_host_or_rebuild(hosted.path()).expect("rebuild"));
        assert!(hosted.path().join("damaged-1/lost-groups").exists());
        hosted.assert_in_place();
    }
}

#[test]
fn an_unmounted_log_stops_the_start_and_changes_nothing() {
    let kinds = KINDS.into_iter().filter(|_| MAIN != "raft.redb");
    for (kind, is_host) in kinds.flat_map(|kind| [(kind, false), (kind, true)]) {
        let prepared = Prepared::new(kind);
        prepared.write_lone();
        if is_host {
            prepared.adopt();
        }
        let start = || match is_host {
            true => open_host_or_rebuild(prepared.path()).map(drop),
            false => open_or_rebuild(prepared.path()).map(drop),
        };
        let (log, disk) = (prepared.disk(MAIN), prepared.disk("unmounted"));
        let unmount = || fs::rename(&log, &disk).and_then(|()| fs::create_dir(&log));

        unmount().expect("unmount");
        let names = names_in(prepared.path()).expect("list");
        for started in [
            start(),
            crate::store::rebuild(prepared.path(), "rot").map(drop),
        ] {
            let error = started.expect_err("rejected");
            assert!(matches!(error, StoreError::Misuse { .. }), "{error}");
            assert!(error.to_string().contains("mount its disk"), "{error}");
        }
        assert_eq!(names_in(prepared.path()).expect("list"), names);

        // This rename needs the folder to be empty.
        fs::rename(&disk, &log).expect("mount");
        start().expect("start");
        assert!(!prepared.path().join("damaged-1").exists());

        // The error's advice for a lost disk.
        unmount().expect("unmount");
        fs::create_dir(log.join("raft-disk")).expect("create");
        start().expect("rebuild");
        assert!(prepared.path().join("damaged-1").exists());
    }
}

#[test]
fn a_copy_with_the_links_of_the_original_does_not_write_to_its_log() {
    if MAIN == "raft.redb" {
        return;
    }
    let prepared = Prepared::new(Kind::Link);
    prepared.write_lone();
    let place = directory();
    let copy_with = |options: &str| {
        let copy = place.path().join(options);
        let mut command = std::process::Command::new("cp");
        let status = command.arg(options).args([prepared.path(), &copy]).status();
        assert!(status.expect("run cp").success());
        copy
    };
    let (shallow, whole) = (copy_with("-R"), copy_with("-RL"));

    let error = open_or_rebuild(&shallow).expect_err("rejected");
    assert!(error.to_string().contains("cp -RL"), "{error}");

    let _running = open(prepared.path()).expect("open");
    assert_in_use(open_or_rebuild(&shallow));
    assert_whole(&open(&whole).expect("open the copy"));
}

#[test]
fn a_host_completes_its_rebuild_after_a_kill_between_any_two_moves() {
    for kind in KINDS {
        for moves in 0.. {
            let prepared = Prepared::new(kind);
            prepared.write_lone();
            prepared.adopt();
            fs::write(prepared.path().join("floor"), "my notes").expect("write");

            let all = match MAIN {
                "raft.wal" => undo_moves_of_wal(&prepared),
                _ => undo_moves_of_database(&prepared),
            };
            let Some(done) = all.get(..moves) else {
                break;
            };
            for (from, to) in done {
                move_folder(from, to).expect("move");
            }

            let mut host = open_host_or_rebuild(prepared.path()).expect("complete the rebuild");
            host.open(GROUP).expect("open");
            assert!(!contents(&prepared.path().join("damaged-1").join(MAIN)).is_empty());
            assert!(!prepared.path().join("damaged-2").exists(), "{moves}");
            prepared.assert_in_place();
        }
    }
}

/// Leaves a rebuild whose new log is complete, and whose old one is set aside. The watermark is
/// still corrupt.
fn undo_moves_of_wal(prepared: &Prepared) -> Vec<(PathBuf, PathBuf)> {
    drop(open_host_or_rebuild(prepared.path()).expect("rebuild"));

    let log = prepared.path().join(MAIN);
    move_folder(&log, &beside(&log, "raft.wal.new")).expect("move");
    fs::write(prepared.path().join("floor"), "my notes").expect("write");
    Vec::new()
}

/// Leaves a rebuild whose new store is complete, and returns the moves that remain.
fn undo_moves_of_database(prepared: &Prepared) -> Vec<(PathBuf, PathBuf)> {
    let path = |name: &str| prepared.path().join(name);
    let (old, new) = (path("rebuilding/old"), path("rebuilding/new"));

    // A folder cannot be renamed over a link.
    symlink("nowhere", path("damaged-1")).expect("link");
    assert!(open_host_or_rebuild(prepared.path()).is_err());
    fs::remove_file(path("damaged-1")).expect("remove");

    let names = [MAIN, "snapshots", "floor"];
    for name in names.into_iter().filter(|name| old.join(name).exists()) {
        move_folder(&old.join(name), &path(name)).expect("move back");
    }

    let mut moves = names.map(|name| (path(name), old.join(name))).to_vec();
    moves.push((old, path("damaged-1")));
    moves.extend(names.map(|name| (new.join(name), path(name))));
    moves
}

#[test]
fn the_snapshots_of_a_former_host_do_not_pass_for_an_unused_folder() {
    let former = Prepared::new(Kind::Link);
    let mut host = open_host_or_rebuild(former.path()).expect("create");
    host.put(GROUP, b"replica").expect("put");
    host.commit().expect("commit");
    drop(host);

    // The WAL keeps small snapshots in the log, so the group's folder is made here.
    let of_wal = former.path().join("host-snapshots");
    let root = if of_wal.exists() {
        of_wal
    } else {
        former.disk("snapshots")
    };
    fs::create_dir_all(root.join("7/7")).expect("create");
    let place = directory();
    symlink(former.disk("snapshots"), place.path().join("snapshots")).expect("link");

    assert_corrupt(place.path(), "the snapshots of a host");
}

#[test]
fn a_dangling_link_stops_the_start_and_begins_no_repair() {
    for name in folders() {
        let prepared = Prepared::new(Kind::Link);
        prepared.write_lone();
        let unmounted = prepared.disks.path().join("unmounted");
        fs::rename(prepared.disk(name), &unmounted).expect("rename");

        let lone = open_or_rebuild(prepared.path()).map(drop);
        let hosted = open_host_or_rebuild(prepared.path()).map(drop);
        for opened in [lone, hosted, open_read_only(prepared.path()).map(drop)] {
            let error = opened.expect_err("rejected");
            assert!(matches!(error, StoreError::Misuse { .. }), "{error}");
            assert!(error.to_string().contains("mount that disk"), "{error}");
        }

        fs::rename(unmounted, prepared.disk(name)).expect("rename");
        assert_whole(&open(prepared.path()).expect("open"));
    }
}

#[test]
fn a_host_adopts_and_rebuilds_folders_on_their_own_disks() {
    for kind in KINDS {
        let prepared = Prepared::new(kind);
        prepared.write_lone();
        prepared.adopt();
        prepared.assert_in_place();

        fs::write(prepared.path().join("floor"), "my notes").expect("write");
        for _ in 0..2 {
            let mut host = open_host_or_rebuild(prepared.path()).expect("rebuild");
            let stores = host.open(GROUP).expect("open");
            let former = FormerIncarnations::load(stores.stable.as_ref()).expect("load");
            assert!(former.is_some_and(|former| former.is_rebuilding()));
        }

        assert!(!contents(&prepared.path().join("damaged-1").join(MAIN)).is_empty());
        assert!(!prepared.path().join("damaged-2").exists());
        prepared.assert_in_place();
    }
}

#[tokio::test]
async fn a_node_rejects_writes_while_any_of_its_disks_is_full() {
    let free = |place: &TempDir| free_bytes(place.path()).expect("measure").unwrap_or(0);
    let places = ["/dev/shm", env!("CARGO_TARGET_TMPDIR")];
    let mut places = places.map(|place| tempfile::tempdir_in(place).expect("create"));
    places.sort_by_key(free);

    let [small, large] = places;
    let mut config = Config::default();
    config.disk_reserve = free(&small).midpoint(free(&large));
    // Other programs change the free space, so only a clear difference shows which disk is
    // measured.
    if free(&small) == 0 || free(&small) > free(&large) / 2 {
        return;
    }

    // The snapshots stay on the large disk.
    let folder = folders().find(|name| *name == MAIN).unwrap_or("states");
    symlink(small.path(), large.path().join(folder)).expect("link");
    let stores = open(large.path()).expect("open");
    let node = Node::builder(1, stores, Network::new().transport(1), Book::default())
        .config(config.clone())
        .initial_membership(Membership::of_voters([(1, "memory:1")]).expect("voters"));
    let node = node.start().await.expect("start");

    let mut events = node.events();
    soon(node.found()).await.expect("bootstrap");
    while !node.status().await.expect("status").raft.disk_is_full {
        soon(events.next()).await.expect("it runs");
    }

    let shown = node.status().await.expect("status").disk_free;
    assert!(shown.is_some_and(|shown| shown < config.disk_reserve));
    let rejected = soon(node.propose("too much")).await;
    assert!(
        matches!(rejected, Err(ProposeError::DiskFull { .. })),
        "{rejected:?}"
    );
    node.shutdown().await.expect("stop");
}
