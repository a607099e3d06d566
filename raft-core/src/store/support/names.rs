//! The names by which the files and folders in a data directory are recognised.

/// The names of the built-in stores, each with the file or folder that holds its log.
pub const MAIN_FILES: [(&str, &str); 3] = [
    ("redb", "raft.redb"),
    ("wal", "raft.wal"),
    ("rocksdb", "raft.rocksdb"),
];

/// Followed by the name of a key-value engine, it names the folder of the store on that engine.
pub const ENGINE_PREFIX: &str = "raft-engine-";

/// The folders that stores of any kind have beside their log.
pub(super) const COMMON_FOLDERS: [&str; 4] = ["snapshots", "host-snapshots", "catalog", "groups"];

/// The file that marks a rebuild in progress.
pub(crate) const REBUILD_MARKER: &str = "beginning-anew";

/// The file in a state machine's `StateDirectory` that names its database.
pub(crate) const ACTIVE: &str = "active";
/// The database of a `StateDirectory` without that file.
pub(crate) const FIRST_STATE: &str = "state-0";

/// The store of this project that keeps its log under this name.
pub fn store_of(name: &str) -> Option<&str> {
    if let Some(engine) = name.strip_prefix(ENGINE_PREFIX) {
        // A temporary folder has no data yet.
        return (!engine.ends_with(".tmp")).then_some(engine);
    }

    let found = MAIN_FILES.iter().find(|(_, file)| *file == name);
    found.map(|(store, _)| *store)
}

/// Whether one of this project's stores has a folder of this name in the data directory.
pub fn is_store_folder(name: &str) -> bool {
    COMMON_FOLDERS.contains(&name) || store_of(name).is_some()
}
