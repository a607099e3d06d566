//! Describes a snapshot of a different Raft library as a backup.

use std::io::{self, Read};
use std::sync::Arc;

use crate::id::{ChainLink, LogId, LogIndex, Term};
use crate::membership::Membership;
use crate::replica::api::backup::BackupDescription;
use crate::restoration::IMPORT_INDEX_MAX;
use crate::snapshot::{Digesting, SnapshotHeader, SnapshotMeta};
use crate::time::ClusterTime;

impl BackupDescription {
    /// Describes raw bytes that the state machine can [restore](crate::state_machine::StateMachine::restore), such as
    /// the data of a snapshot of hashicorp/raft or openraft. The log of a group that imports them continues above
    /// `last_index`, so indexes in the state stay unique.
    ///
    /// Reads `data` to its end for its size and checksum, which may block. Then pass the same bytes
    /// to [`NodeBuilder::initial_state`](crate::node::NodeBuilder::initial_state), which starts a
    /// new group at `last_index`, or to
    /// [`Node::restore_backup`](crate::node::Node::restore_backup), which moves the log beyond that
    /// index.
    ///
    /// The bytes must be the whole state. For a SQLite database, pass the file that `VACUUM INTO` writes.
    ///
    /// The description is for any cluster and any kind of state machine. So only the machine's
    /// [check](crate::state_machine::StateMachine::restore_check) protects against bytes that it cannot restore.
    ///
    /// # Errors
    /// The error of `data`, or [`io::ErrorKind::InvalidInput`] if `last_index` is above 2^44.
    #[doc(alias("import", "migrate", "ImportSnapshot"))]
    pub fn of_raw(data: impl Read, last_index: LogIndex) -> io::Result<Self> {
        if last_index > IMPORT_INDEX_MAX {
            let text = format!("no log reaches index {last_index}: give the snapshot's last index");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }

        let mut data = Digesting::new(data);
        io::copy(&mut data, &mut io::sink())?;

        // A restore keeps the group's own members and term, so these are dummy values.
        let membership = Membership::of_voters([(1, "imported")]).map_err(io::Error::other)?;
        let id = LogId::new(Term::ZERO, last_index);
        let header = SnapshotHeader {
            last: ChainLink { id, checksum: 0 },
            time: ClusterTime::ZERO,
            membership: Arc::new(membership),
            membership_at: id,
            command_version: 0,
        };

        Ok(Self {
            cluster: None,
            snapshot: SnapshotMeta {
                header,
                size: data.digest.size,
                checksum: data.digest.checksum,
            },
            kind: None,
            cluster_name: None,
            created_at: None,
        })
    }
}
