//! Distinguishes a log whose disk is not mounted from a log that is lost.
//!
//! Both leave an empty folder. Rebuilding the stores would make an intact log useless, and after a
//! power cut the mounts of all nodes may be late at once.

use std::path::Path;

use super::{LOST_AND_FOUND, OWN, holds_data};
use crate::store::StoreError;
use crate::store::support::directory_format::{UNFINISHED_FILE, host_format_files};
use crate::store::support::names::REBUILD_MARKER;
use crate::store::support::paths::place;

/// Rejects a data directory whose folder `log` [may be unmounted](may_be_unmounted). Writes
/// nothing.
pub(crate) fn reject_unmounted(data: &Path, log: &str) -> Result<(), StoreError> {
    if !may_be_unmounted(data, log)? {
        return Ok(());
    }

    let detail = format!(
        "the folder is empty, although this data directory has had a log, and nothing was changed: mount its disk, and start again. \
         Only if the log is lost for good, create an empty folder `{OWN}` in it first: the log then counts as corrupt, and can be rebuilt"
    );
    Err(StoreError::misuse(place(&data.join(log)), &detail))
}

/// Whether the folder `log` of a used data directory is empty, and nothing shows that it is on the
/// disk that it should be on.
pub(super) fn may_be_unmounted(data: &Path, log: &str) -> Result<bool, StoreError> {
    let folder = data.join(log);
    if !folder.is_dir() || holds_data(&folder)? || !has_had_log(data) {
        return Ok(false);
    }

    let mut names = [OWN, LOST_AND_FOUND].into_iter();
    Ok(!names.any(|name| folder.join(name).is_dir()) && !is_whole_file_system(&folder))
}

fn has_had_log(data: &Path) -> bool {
    let [of_host, _] = host_format_files(data);
    let traces = [data.join("floor"), data.join(REBUILD_MARKER), of_host];

    // An interrupted migration may have created those files before the log.
    traces.iter().any(|trace| trace.exists()) && !data.join(UNFINISHED_FILE).exists()
}

/// Whether the root of a file system is mounted at `folder`. A bind mount of a subfolder proves
/// nothing: a container gets one even if the disk behind that subfolder is not mounted.
#[cfg(target_os = "linux")]
fn is_whole_file_system(folder: &Path) -> bool {
    let mounts = std::fs::read("/proc/self/mountinfo").unwrap_or_default();
    folder
        .canonicalize()
        .is_ok_and(|folder| root_of_mount(&String::from_utf8_lossy(&mounts), &folder) == Some("/"))
}

#[cfg(not(target_os = "linux"))]
fn is_whole_file_system(_: &Path) -> bool {
    false
}

/// The directory within its file system that is mounted at `point`, according to `mounts`
/// (`man 5 proc_pid_mountinfo`).
#[cfg(target_os = "linux")]
pub(super) fn root_of_mount<'a>(mounts: &'a str, point: &Path) -> Option<&'a str> {
    let point = place(point).replace(' ', "\\040");

    // A later mount hides an earlier one.
    mounts.lines().rev().find_map(|line| {
        let mut fields = line.split(' ').skip(3);
        let root = fields.next()?;
        (fields.next()? == point).then_some(root)
    })
}
