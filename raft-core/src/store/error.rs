//! The errors of stores, distinguished by what must be done about them.

use std::io;

use crate::id::LogIndex;
use crate::remedy::{KEEP_DIRECTORY, ON_A_HOST};

/// The error of a store. It is final: the node stops, and never retries, because the effect of a
/// failed write or fsync is unknown.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// An I/O operation failed. Whether it took effect is unknown.
    #[error("{place}: {operation} failed: {source}")]
    Io {
        /// The file or directory.
        place: String,
        /// The operation that failed.
        operation: &'static str,
        /// The operating system's error.
        source: io::Error,
    },
    /// Stored data is corrupt, or the disk cannot read it. Never used for data that was not stored.
    #[error(
        "{place}: corrupt at {what}: {detail}{KEEP_DIRECTORY}, and do not start the node on it: bring the node back \
         with an intact copy, by the store's `rebuild`, or as a new member with an empty directory. {ON_A_HOST}, or \
         `self_repair` if the host does not start. If no member has an intact copy, `raftctl recover --from` joins the \
         intact parts"
    )]
    #[doc(alias("Corrupt", "corruption"))]
    Damaged {
        /// The file or directory.
        place: String,
        /// The corrupt record: an entry's index, a key, a snapshot.
        what: String,
        /// The check that failed.
        detail: String,
    },
    /// The entries were purged, because a snapshot has replaced them.
    #[error("entry {requested} was purged, the log begins after {purged}")]
    #[doc(alias("Compacted", "ErrCompacted"))]
    Purged {
        /// The first requested entry.
        requested: LogIndex,
        /// The last purged entry.
        purged: LogIndex,
    },
    /// The call broke the contract: a gap, a wrong predecessor, an entry that is not there.
    #[error("{place}: {detail}")]
    Misuse {
        /// The store.
        place: String,
        /// The rule that was broken, with the values.
        detail: String,
    },
    /// Another process, or another store of this process, has it open.
    #[error("{place} is in use by another process: stop it, or choose a different directory")]
    InUse {
        /// The file or directory.
        place: String,
    },
    /// The data was migrated to other stores. If this copy were started too, the
    /// node would run twice.
    #[error(
        "the data of this node was moved to {to}: start the node there; this copy can be removed once that runs"
    )]
    Moved {
        /// The stores that the data was moved to.
        to: String,
    },
    /// The node has stopped to protect this data, and must not start until an operator has decided
    /// what to do.
    #[error(
        "the node had stopped to protect its data, and does not start by itself: {reason}. Compare it with the \
         other members. If this node's data is the data to keep, recover the group from it (raft_core::recover, or \
         the program's `recover` command). If the other members are right, move this directory aside and start the \
         node on an empty one. {ON_A_HOST}. If nothing is wrong any more, let it start again as it is (ProtectiveStop::settle, \
         or `recover --resume`)"
    )]
    Protected {
        /// The reason why the node stopped.
        reason: String,
    },
    /// The stores hold an unfinished migration from other stores.
    #[error(
        "the stores hold an unfinished copy of {from}: repeat the migration, which resumes where it stopped; or \
         remove this copy and start the node there"
    )]
    Unfinished {
        /// The stores that were being copied.
        from: String,
    },
    /// The stores in this directory were found corrupt repeatedly.
    #[error(
        "{place}: corruption was found {times} times already, so the disk keeps failing: replace it, and bring \
         the node back with an empty directory; the directories damaged-1 to damaged-{times} hold the former data, \
         so keep the old disk until the node has caught up"
    )]
    KeepsFailing {
        /// The directory.
        place: String,
        /// The number of times.
        times: usize,
    },
    /// This build cannot read the format.
    #[error(
        "{place} has format {found}, this build reads {known}: start the build that wrote it, or a later one; the data is unchanged"
    )]
    Format {
        /// The file or directory.
        place: String,
        /// The format that was found.
        found: String,
        /// The formats that this build can read.
        known: String,
    },
}

impl StoreError {
    /// For `map_err`: an operation on a file or directory has failed.
    pub fn io(place: impl Into<String>, operation: &'static str) -> impl FnOnce(io::Error) -> Self {
        let place = place.into();
        move |source| Self::Io {
            place,
            operation,
            source,
        }
    }

    /// For `map_err`: a read of a file has failed. A bad sector, or a checksum that the file system
    /// rejects, is [corruption](Self::Damaged). Any other error is [`Self::Io`].
    pub fn reading(place: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let place = place.into();
        move |source| match is_unreadable(&source) {
            true => Self::damaged(place, "a part that the disk cannot read", &source),
            false => Self::io(place, "read")(source),
        }
    }

    /// Makes a [`Self::Damaged`] for corrupt data.
    pub fn damaged(
        place: impl Into<String>,
        what: impl Into<String>,
        detail: &impl ToString,
    ) -> Self {
        Self::Damaged {
            place: place.into(),
            what: what.into(),
            detail: detail.to_string(),
        }
    }

    /// Makes a [`Self::Misuse`].
    pub(crate) fn misuse(place: impl Into<String>, detail: &(impl ToString + ?Sized)) -> Self {
        let (place, detail) = (place.into(), detail.to_string());
        Self::Misuse { place, detail }
    }

    /// Whether the error says that stored data is corrupt.
    #[doc(alias = "is_corrupt")]
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged { .. })
    }

    /// Whether the disk is full or a quota is used up (`ENOSPC`, `EDQUOT`). The stored data is
    /// intact.
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_lack_of_space(source))
    }
}

pub(super) fn is_lack_of_space(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    matches!(error.kind(), QuotaExceeded | StorageFull)
}

/// Whether this error of a read says that the stored bytes are lost.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    #[cfg(target_os = "linux")]
    let lost = {
        use rustix::io::Errno;
        // ext4 and XFS report failed checksums and corrupt structures as `EBADMSG` and `EUCLEAN`.
        [Errno::IO, Errno::BADMSG, Errno::UCLEAN].map(Errno::raw_os_error)
    };
    #[cfg(all(unix, not(target_os = "linux")))]
    let lost = [5]; // EIO
    #[cfg(not(unix))]
    let lost = [23]; // ERROR_CRC
    error
        .raw_os_error()
        .is_some_and(|code| lost.contains(&code))
}

/// Gives the error of a read the kind `InvalidData` if it says that the stored bytes are lost.
pub fn unreadable_as_invalid(error: io::Error) -> io::Error {
    match is_unreadable(&error) {
        true => io::Error::new(io::ErrorKind::InvalidData, error),
        false => error,
    }
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eio_is_corruption_only_when_a_read_returns_it() {
        let eio = || io::Error::from_raw_os_error(5);
        assert!(StoreError::reading("file")(eio()).is_damage());
        assert!(!StoreError::io("file", "write")(eio()).is_damage());
        let denied = io::ErrorKind::PermissionDenied.into();
        assert!(!StoreError::reading("file")(denied).is_damage());
    }
}
