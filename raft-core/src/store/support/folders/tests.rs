use std::os::unix::fs::symlink;

use tempfile::TempDir;

use super::moves::{finish_moves, move_files, move_folder, set_file_aside};
use super::space::{least_free_bytes, on_other_disks, stored_bytes};
use super::unmounted::root_of_mount;
use super::*;
use crate::store::DirectoryLock;
use crate::store::support::reserve::log_reserve_holder;

/// A data directory whose `raft.wal` is a link to a new file system.
struct Linked {
    data: TempDir,
    disk: TempDir,
}

impl Linked {
    fn new() -> Self {
        let data = tempfile::tempdir_in("/tmp").unwrap();
        let disk = tempfile::tempdir_in("/dev/shm").unwrap();
        fs::create_dir(disk.path().join(LOST_AND_FOUND)).unwrap();
        symlink(disk.path(), data.path().join("raft.wal")).unwrap();
        Self { data, disk }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.data.path().join(name)
    }

    fn write(&self, names: &[&str]) {
        for name in names {
            let path = self.path(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, [1; 4096]).unwrap();
        }
    }

    fn content(&self, name: &str) -> Vec<String> {
        content_of(&self.path(name)).unwrap()
    }

    fn is_on_disk(&self, name: &str) -> bool {
        let resolved = self.path(name).canonicalize().unwrap();
        resolved.starts_with(self.disk.path().canonicalize().unwrap())
    }
}

#[test]
fn content_is_set_aside_on_its_own_disk_and_replaced_from_any() {
    let linked = Linked::new();
    let log = linked.path("raft.wal");
    assert!(!holds_data(&log).unwrap());
    linked.write(&["raft.wal/old", "new/file", "new/folder/file"]);

    move_folder(&log, &linked.path("damaged-1/raft.wal")).unwrap();
    assert!(!holds_data(&log).unwrap());
    move_folder(&linked.path("new"), &log).unwrap();

    assert_eq!(linked.content("damaged-1/raft.wal"), ["old"]);
    assert_eq!(linked.content("raft.wal"), ["file", "folder"]);
    assert!(linked.is_on_disk("damaged-1/raft.wal/old") && linked.is_on_disk("raft.wal/file"));
    assert_eq!(
        names_in(linked.data.path()).unwrap(),
        ["damaged-1", "raft.wal"]
    );
    assert!(log.join(LOST_AND_FOUND).exists());
}

#[test]
fn half_of_a_move_out_counts_as_all_and_is_completed() {
    let linked = Linked::new();
    linked.write(&["raft.wal/2", "raft.wal/raft-disk/damaged-1.leaving/1"]);
    assert!(!holds_data(&linked.path("raft.wal")).unwrap());

    drop(DirectoryLock::acquire(linked.data.path()).unwrap());

    assert!(linked.content("raft.wal").is_empty());
    assert_eq!(linked.content("raft.wal/raft-disk/damaged-1"), ["1", "2"]);
}

#[test]
fn the_beginning_of_a_move_in_counts_as_all_and_is_completed() {
    let linked = Linked::new();
    linked.write(&["raft.wal/raft-disk/arriving/1"]);
    assert!(holds_data(&linked.path("raft.wal")).unwrap());

    finish_moves(linked.data.path()).unwrap();

    assert_eq!(linked.content("raft.wal"), ["1"]);
    assert!(linked.content("raft.wal/raft-disk").is_empty());
}

#[test]
fn a_move_in_is_repeated_while_its_source_exists() {
    let linked = Linked::new();
    linked.write(&["new/folder/1", "raft.wal/raft-disk/arriving/folder/1"]);

    move_folder(&linked.path("new"), &linked.path("raft.wal")).unwrap();

    assert_eq!(linked.content("raft.wal/folder"), ["1"]);
    assert!(!linked.path("new").exists());
}

#[test]
fn a_single_file_is_set_aside_on_its_own_disk() {
    let linked = Linked::new();
    linked.write(&["raft.wal/7/file"]);

    set_file_aside(
        &linked.path("raft.wal/7/file"),
        &linked.path("damaged-1/file"),
    )
    .unwrap();

    assert!(linked.content("raft.wal/7").is_empty() && linked.is_on_disk("damaged-1/file"));
}

#[test]
fn files_move_between_disks() {
    let linked = Linked::new();
    linked.write(&["raft.wal/1", "raft.wal/2"]);

    move_files(&linked.path("raft.wal"), &linked.path("here")).unwrap();

    assert!(linked.content("raft.wal").is_empty());
    assert_eq!(linked.content("here"), ["1", "2"]);
}

#[test]
fn a_dangling_link_is_neither_missing_nor_corrupt() {
    let linked = Linked::new();
    fs::remove_dir_all(linked.disk.path()).unwrap();

    let error = holds_data(&linked.path("raft.wal")).unwrap_err();

    assert!(
        !error.is_damage() && error.to_string().contains("mount that disk"),
        "{error}"
    );
}

#[test]
fn the_files_behind_links_are_counted_once() {
    let linked = Linked::new();
    symlink("raft.wal", linked.path("alias")).unwrap();
    let before = stored_bytes(linked.data.path()).unwrap();

    linked.write(&["raft.wal/1"]);

    assert_eq!(stored_bytes(linked.data.path()).unwrap(), before + 4096);
}

#[test]
fn every_disk_is_found_and_that_of_the_log_has_a_reserve() {
    let linked = Linked::new();
    let data = linked.data.path();
    linked.write(&["snapshots/1"]);

    // Some containers have a single file system.
    let is_separate = is_on_different_disk(linked.disk.path(), data);
    let log = is_separate.then(|| linked.path("raft.wal"));

    assert_eq!(on_other_disks(data), Vec::from_iter(log.clone()));
    assert_eq!(log_reserve_holder(data), log.map(|log| log.join(OWN)));
    assert!(least_free_bytes(data).is_some());
}

#[test]
fn only_the_disks_to_which_the_node_writes_are_watched() {
    let linked = Linked::new();
    let data = linked.data.path();
    linked.write(&[
        "raft.wal/token",
        "raft.wal/machine/active",
        "raft.wal/machine/lock",
    ]);
    fs::create_dir(linked.path("raft.wal/other")).unwrap();
    let links = [
        ("token", "token"),
        ("raft.redb", "token"),
        ("logs", "other"),
        ("states", "other"),
        ("db", "machine"),
    ];
    for (name, target) in links {
        symlink(linked.disk.path().join(target), linked.path(name)).unwrap();
    }

    let mut watched = ["db", "raft.wal", "states"]
        .map(|name| linked.path(name))
        .to_vec();
    watched.retain(|folder| is_on_different_disk(folder, data));
    assert_eq!(on_other_disks(data), watched);
}

#[test]
fn a_linked_folder_is_locked_with_its_data_directory() {
    let linked = Linked::new();
    let copy = tempfile::tempdir().unwrap();
    symlink(linked.disk.path(), copy.path().join("raft.wal")).unwrap();
    let _running = DirectoryLock::acquire(linked.data.path()).unwrap();

    for lock in [DirectoryLock::acquire, DirectoryLock::share] {
        let error = lock(copy.path()).unwrap_err();
        assert!(matches!(error, StoreError::InUse { .. }), "{error}");
    }
}

#[test]
fn a_linked_log_belongs_to_its_data_directory_while_that_links_to_it() {
    let linked = Linked::new();
    let copy = tempfile::tempdir().unwrap();
    symlink(linked.disk.path(), copy.path().join("raft.wal")).unwrap();
    drop(DirectoryLock::acquire(linked.data.path()).unwrap());

    let error = DirectoryLock::acquire(copy.path()).unwrap_err();
    assert!(error.to_string().contains("cp -RL"), "{error}");
    drop(DirectoryLock::acquire(linked.data.path()).unwrap());

    fs::remove_file(linked.path("raft.wal")).unwrap();
    DirectoryLock::acquire(copy.path()).unwrap();
}

#[test]
fn a_whole_file_system_is_told_from_a_bind_mount_of_a_folder() {
    let mounts = "30 1 8:1 / /new\\040disk rw - xfs /dev/sda1 rw\n\
                  31 1 8:2 / /log rw - xfs /dev/sda2 rw\n\
                  32 31 8:3 /mnt/fast /log rw - xfs /dev/sda3 rw\n";

    let roots =
        ["/new disk", "/log", "/log/within"].map(|point| root_of_mount(mounts, Path::new(point)));

    assert_eq!(roots, [Some("/"), Some("/mnt/fast"), None]);
}

/// For root the directory is readable, and empty.
#[test]
fn a_directory_of_a_different_user_does_not_hide_the_size_of_the_files() {
    use std::os::unix::fs::PermissionsExt as _;
    let data = tempfile::tempdir().unwrap();
    fs::write(data.path().join("file"), [1; 8192]).unwrap();
    let foreign = data.path().join("lost+found");
    fs::create_dir(&foreign).unwrap();
    fs::set_permissions(&foreign, fs::Permissions::from_mode(0o000)).unwrap();
    assert!(stored_bytes(data.path()).unwrap() >= 8192);
    fs::remove_dir(foreign).unwrap();
}
