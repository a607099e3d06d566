//! Reads and alters the files of a store.

use std::fs;
use std::path::Path;

use raft_conformance::files::{read_files, write_files};
use raft_conformance::medium::Files;

/// The file at `path`, or all files below it, by their names relative to its parent.
pub(crate) fn contents(path: &Path) -> Files {
    let name = path.file_name().expect("a name").to_string_lossy();
    if !path.is_dir() {
        return fs::read(path)
            .map(|bytes| (name.into_owned(), bytes))
            .into_iter()
            .collect();
    }
    let files = read_files(path).expect("read").into_iter();
    files
        .map(|(file, bytes)| (format!("{name}/{file}"), bytes))
        .collect()
}

/// Replaces `path` by its earlier [`contents`].
pub(crate) fn restore(path: &Path, files: &Files) {
    remove(path);
    write_files(path.parent().expect("a parent"), files).expect("write");
}

/// Removes a file or a directory.
pub(crate) fn remove(path: &Path) {
    match path.is_dir() {
        true => fs::remove_dir_all(path).expect("remove"),
        false => fs::remove_file(path).expect("remove"),
    }
}

/// Changes a file in place.
pub(crate) fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).expect("read");
    change(&mut bytes);
    fs::write(path, bytes).expect("write");
}

/// Flips one bit or all bits of a byte, depending on its position.
pub(crate) fn flip(bytes: &mut [u8], at: usize) {
    bytes[at] ^= if at.is_multiple_of(3) {
        0xff
    } else {
        1 << (at % 8)
    };
}
