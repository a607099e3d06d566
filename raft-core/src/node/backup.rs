//! Snapshots on request, and the backups that are made from them.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::sync::oneshot;

use super::handle::Node;
use crate::replica::api::backup::BackupDescription;
use crate::replica::api::error::SnapshotError;
use crate::replica::requests::pending_snapshots::SNAPSHOT_TIMEOUT;
use crate::replica::requests::request::Request;
use crate::snapshot::SnapshotMeta;
use crate::store::{SnapshotRead, SnapshotStore};

/// # Snapshots and backups
impl Node {
    /// Takes a snapshot of everything that is applied now, and returns when it is durable. If a snapshot
    /// contains all of it already, that one is verified and returned; a corrupt one is replaced. Waits for at most an hour.
    ///
    /// # Errors
    /// [`SnapshotError`]. The node continues, unless the error says that it has stopped.
    #[doc(alias("compact", "RequestSnapshot"))]
    pub async fn snapshot(&self) -> Result<SnapshotMeta, SnapshotError> {
        self.snapshot_within(SNAPSHOT_TIMEOUT).await
    }

    /// As [`Node::snapshot`], but waits at most this long.
    ///
    /// # Errors
    /// As [`Node::snapshot`]. After [`SnapshotError::TimedOut`], a snapshot that has begun goes on.
    pub async fn snapshot_within(&self, deadline: Duration) -> Result<SnapshotMeta, SnapshotError> {
        let (reply, answer) = oneshot::channel();
        self.ask(Request::Snapshot(deadline, reply), answer)
            .await
            .unwrap_or_else(|reason| Err(SnapshotError::Stopped(reason)))
    }

    /// Takes a snapshot as [`Node::snapshot`], and opens it, which may block for a moment. The bytes are those
    /// that the state machine wrote, and are verified while they are read. Keep them together with their
    /// description, which has the date and the [kind](crate::state_machine::StateMachine::backup_kind) of the
    /// state machine. They can bootstrap a new group
    /// ([`NodeBuilder::initial_state`](super::NodeBuilder::initial_state)), or replace the state of a running one
    /// ([`Node::restore_backup`]). Call [`Node::read_barrier`] before, if the backup must contain every write that
    /// was acknowledged so far.
    ///
    /// ```
    /// use std::io::{Cursor, Read};
    ///
    /// async fn undo_a_mistake(leader: &raft_core::Node) -> Result<(), Box<dyn std::error::Error>> {
    ///     let (description, mut reader) = leader.create_backup().await?;
    ///     let mut backup = Vec::new();
    ///     reader.read_to_end(&mut backup)?; // In production: a file or an object store.
    ///
    ///     leader.propose("a mistake").await?;
    ///     leader.restore_backup(description, Cursor::new(backup)).await?;
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// As [`Node::snapshot`], with a deadline of a day. [`SnapshotError::Failed`] also if it cannot be opened.
    pub async fn create_backup(
        &self,
    ) -> Result<(BackupDescription, Box<dyn SnapshotRead>), SnapshotError> {
        self.create_backup_by(false).await
    }

    /// As `create_backup`. If `is_last`, the group is about to be destroyed, and the snapshot may
    /// use most of the `disk_reserve`.
    pub(crate) async fn create_backup_by(
        &self,
        is_last: bool,
    ) -> Result<(BackupDescription, Box<dyn SnapshotRead>), SnapshotError> {
        // The backup fails if its caller stops waiting, so the deadline must allow for the largest
        // state.
        const DAY: Duration = Duration::from_secs(24 * 3_600);

        let (reply, answer) = oneshot::channel();
        let request = match is_last {
            true => Request::LastSnapshot(DAY, reply),
            false => Request::Snapshot(DAY, reply),
        };
        let answer = self.ask(request, answer).await;
        let taken = answer.map_err(SnapshotError::Stopped)??;

        let opened = self.shared.loan.with_snapshots(|snapshots| {
            // A newer snapshot may have replaced it meanwhile, and contains as much.
            snapshots.open(taken.id()).or_else(|_| {
                let newer = snapshots.newest_whole(taken.id().index)?;
                snapshots.open(newer.unwrap_or(taken.id()))
            })
        });
        let (snapshot, data) = opened.map_err(|error| SnapshotError::Failed(error.to_string()))?;
        let description = BackupDescription {
            cluster: Some(self.identity().cluster),
            snapshot,
            kind: Some(self.shared.command_versions.kind().to_owned()),
            cluster_name: None,
            created_at: date(),
        };
        Ok((description, data))
    }
}

/// The current date; `None` if the clock is outside the years 1970 to 9999.
#[expect(
    clippy::disallowed_methods,
    reason = "the date of a backup is for people, and nothing depends on it"
)]
fn date() -> Option<String> {
    const YEAR_10000: Duration = Duration::from_secs(253_402_300_800);
    let now = SystemTime::now();
    let is_printable = now.duration_since(UNIX_EPOCH).ok()? < YEAR_10000;
    is_printable.then(|| humantime::format_rfc3339_seconds(now).to_string())
}
