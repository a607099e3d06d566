//! Takes the *last backup* of a state, just before its group is destroyed or overwritten by a
//! restore, so that an operator's mistake can be undone.
//!
//! The last backup of a destroyed group is an ordinary scheduled one, so a restore finds it. A
//! state that a restore replaces goes into the folder [`REPLACED`]. No command looks there unless
//! it is told to, so a repeated restore cannot choose that state.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use raft_core::id::GroupId;
use raft_core::internal::cluster::StateLoss;
use raft_core::node::{Node, ReadMode};
use tokio::sync::OnceCell;
use tokio::time::timeout;

use super::archive::{Archive, Author, StateToSave};
use super::config::{BackupConfig, S3Config};
use super::destination::{Destination, Folders, open_folders};
use super::name::REPLACED;
use crate::api::now;
use crate::replicas::Replicas;

/// The timeout of a step whose work does not grow with the state.
pub(crate) const RESPONDS_WITHIN: Duration = Duration::from_secs(10);
const SNAPSHOT_WITHIN: Duration = Duration::from_secs(300);
/// A destination that is slower than this, for writing and reading back, counts as hung.
const BYTES_PER_SECOND_MIN: u64 = 1 << 20;

/// Writes last backups into the destination of a schedule.
pub(crate) struct LastBackup {
    config: BackupConfig,
    cluster_name: Option<String>,
    folders: OnceCell<Folders>,
}

/// Called as each step begins, with the step's name and its timeout. An error ends the backup.
pub(crate) type BeginStep<'a> = &'a (dyn Fn(&'static str, Duration) -> io::Result<()> + Sync);

impl LastBackup {
    pub(crate) fn new(config: BackupConfig, cluster_name: Option<String>) -> Self {
        Self {
            config,
            cluster_name,
            folders: OnceCell::new(),
        }
    }

    /// Returns a writer that uses a folder on this node instead of the destination.
    pub(crate) fn in_folder(&self, folder: PathBuf) -> Self {
        let config = BackupConfig {
            directory: Some(folder),
            s3: S3Config::default(),
            ..self.config.clone()
        };
        Self::new(config, self.cluster_name.clone())
    }

    /// Returns the location of a verified backup with every write that was acknowledged before the call.
    pub(crate) async fn take(
        &self,
        replicas: &Replicas,
        node: &Node,
        loss: StateLoss,
        begin: BeginStep<'_>,
    ) -> io::Result<String> {
        begin("finding a quorum", RESPONDS_WITHIN)?;
        let barrier = node.read_barrier(ReadMode::Linearizable).await;
        barrier.map_err(io::Error::other)?;

        self.write(replicas, node, loss, begin).await
    }

    /// As [`Self::take`], but without a quorum it saves what this replica has, and appends a note
    /// about that to the location.
    pub(crate) async fn take_in_any_case(
        &self,
        replicas: &Replicas,
        node: &Node,
        loss: StateLoss,
        begin: BeginStep<'_>,
    ) -> io::Result<String> {
        begin("finding a quorum", 2 * RESPONDS_WITHIN)?;
        let barrier = timeout(RESPONDS_WITHIN, node.read_barrier(ReadMode::Linearizable)).await;

        let location = self.write(replicas, node, loss, begin).await?;
        Ok(match barrier {
            Ok(Ok(_)) => location,
            _ => format!("{location} (no quorum has confirmed that it has the last writes)"),
        })
    }

    async fn write(
        &self,
        replicas: &Replicas,
        node: &Node,
        loss: StateLoss,
        begin: BeginStep<'_>,
    ) -> io::Result<String> {
        // Retry once under the next second's name, because the schedule may be writing the same
        // file.
        match self.attempt(replicas, node, loss, begin, 0).await {
            Err(error) if error.kind() != io::ErrorKind::TimedOut => {
                self.attempt(replicas, node, loss, begin, 1).await
            }
            outcome => outcome,
        }
    }

    /// Makes one attempt. The time in the file's name is `postponed` by that many seconds.
    async fn attempt(
        &self,
        replicas: &Replicas,
        node: &Node,
        loss: StateLoss,
        begin: BeginStep<'_>,
        postponed: u64,
    ) -> io::Result<String> {
        // Detect a hung destination before the snapshot, which may take long. Ignore errors here,
        // because the write reports them.
        begin("listing the destination", RESPONDS_WITHIN)?;
        let destination = self.folder(replicas, node.identity().group, loss).await?;
        let _ = destination.list("").await;

        begin("taking a snapshot", SNAPSHOT_WITHIN)?;
        let name = self.cluster_name.clone();
        let source =
            StateToSave::open(node, replicas.host(), name, loss == StateLoss::Destruction).await;
        let source = source.map_err(io::Error::other)?;

        let snapshot = &source.header.backup.snapshot;
        let transfer = Duration::from_secs(snapshot.size / BYTES_PER_SECOND_MIN);
        begin("writing the file", RESPONDS_WITHIN + transfer)?;

        let membership = &snapshot.header.membership;
        let author = Author::of(node.identity(), membership, self.cluster_name.clone());
        let mut archive = Archive::new(destination, &self.config, author);
        let time = now() / 1000 + postponed;
        if loss != StateLoss::Restore {
            return archive.back_up_now(time, source).await;
        }

        let mut archive = archive.of_replaced_states();
        let location = archive.back_up_now(time, source).await?;
        if let Err(error) = archive.prune().await {
            tracing::warn!(%error, "failed to delete old backups of replaced states");
        }
        Ok(location)
    }

    async fn folder(
        &self,
        replicas: &Replicas,
        group: GroupId,
        loss: StateLoss,
    ) -> io::Result<Box<dyn Destination>> {
        let open = || async { open_folders(&self.config) };
        let folders = self.folders.get_or_try_init(open).await?;

        // Only a host destroys groups.
        Ok(folders(&match (loss, replicas) {
            (StateLoss::Restore, Replicas::Lone(_)) => REPLACED.to_owned(),
            (StateLoss::Restore, Replicas::Hosted(_)) => format!("{REPLACED}/g{group}"),
            _ => format!("g{group}"),
        }))
    }
}
