//! Picks a fast temporary directory for the conformance suites, the simulator and the tests.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use super::directory::free_bytes;

const MEMORY: &str = "/dev/shm";
/// The least free space for which `/dev/shm` is used. With less, concurrent tests would report full
/// disks. Docker's default size is 64 MiB.
const MEMORY_FREE_BYTES_MIN: u64 = 2 << 30;

/// Makes a temporary directory with `make`, which gets its parent: `TMPDIR` if that is set.
/// Otherwise it is in memory, where an fsync takes no time, or in the system's temporary directory
/// if the memory has too little room or may not be written.
///
/// # Errors
/// The error of `make` in the last place.
pub fn make_scratch<T, E>(make: impl Fn(PathBuf) -> Result<T, E>) -> Result<T, E> {
    make(scratch_parent()).or_else(|_| make(env::temp_dir()))
}

/// The parent that [`make_scratch`] tries first.
pub fn scratch_parent() -> PathBuf {
    let free = free_bytes(Path::new(MEMORY)).unwrap_or_default();
    if uses_memory(env::var_os("TMPDIR"), free) {
        MEMORY.into()
    } else {
        env::temp_dir()
    }
}

fn uses_memory(tmpdir: Option<OsString>, free_bytes: Option<u64>) -> bool {
    tmpdir.is_none_or(|path| path.is_empty()) && free_bytes >= Some(MEMORY_FREE_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_is_used_only_with_room_and_without_tmpdir() {
        assert!(uses_memory(None, Some(8 << 30)));
        assert!(!uses_memory(Some("/scratch".into()), Some(8 << 30)));
        assert!(!uses_memory(None, Some(64 << 20)));
        assert!(!uses_memory(None, None));
    }
}
