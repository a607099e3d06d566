//! Reports unfinished restores.
//!
//! The cluster cannot tell a running restore from one whose command has died, so the advice covers
//! both.

use raft_base::printable;

use super::host_advice::counted;
use crate::api::directory::DirectoryReport;

/// The number of groups that answer 503 until they are restored.
pub(super) fn reserved_groups(directory: &DirectoryReport) -> usize {
    directory
        .restores
        .iter()
        .map(|it| it.reserved)
        .fold(0, usize::saturating_add)
}

/// One line for each restore, with its remedy.
pub(super) fn troubles(directory: &DirectoryReport) -> impl Iterator<Item = String> {
    directory.restores.iter().filter(|it| it.left > 0).map(|restore| {
        format!(
            "a restore is unfinished, with {} done and {} left, of which {} cannot serve: unless it is still running, continue it \
             with `{}`, or give it up with `raftctl restore --cancel`",
            counted(restore.done, "group"),
            restore.left,
            restore.reserved,
            printable::line(&restore.command)
        )
    })
}
