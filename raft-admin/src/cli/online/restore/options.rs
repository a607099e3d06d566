//! The options of `restore`.

use std::path::PathBuf;

use clap::Args;
use raft_core::node::BackupDescription;

use crate::cli::bulk::Selection;
use crate::cli::dry_run;
use crate::cli::online::options::{BulkClient, GROUP};
use crate::cli::time::PointInTime;

const AT: &str = "raft-at";
const FROM: &str = "raft-from";
const CANCEL: &str = "raft-cancel";

/// The backup to restore, the checks to skip, and the nodes to ask.
#[derive(Clone, Debug, Args)]
pub(crate) struct RestoreOptions {
    /// The file, or - for standard input. For a cluster or a schedule: a folder, `s3://BUCKET/PREFIX`, or a configuration file.
    #[arg(required_unless_present = CANCEL, conflicts_with = CANCEL)]
    pub(super) file: Option<PathBuf>,
    /// Confirm the command. Everything that was written since the backup is lost.
    #[arg(long)]
    pub(super) yes: bool,
    #[arg(id = "dry_run", long = "dry-run", conflicts_with = "yes", help = dry_run::HELP)]
    _dry_run: bool,
    /// Restore each group's last backup at or before this time, such as 2026-03-01T14:30:00Z, or `latest`. `backups` lists the times.
    #[arg(id = AT, long = "at", value_name = "TIME", conflicts_with = "raw")]
    pub(super) at: Option<PointInTime>,
    /// Take the backups of this cluster, if several with the same name have written into the destination. The command then lists
    /// their ids.
    #[arg(id = FROM, long = "from", value_name = "ID", conflicts_with_all = [GROUP, "raw"])]
    pub(super) from: Option<String>,
    /// On hosts: give up the groups that unfinished restores have left, so that clients can use their names again.
    #[arg(id = CANCEL, long = "cancel", conflicts_with_all = [GROUP, AT, FROM, "raw"])]
    pub(super) cancel: bool,
    /// Accept a backup of a different cluster, for instance in a disaster recovery drill.
    #[arg(id = "any-cluster", long = "any-cluster")]
    pub(super) any_cluster: bool,
    /// Accept a backup of a different kind of state machine. Only for a machine that was renamed: a state that the machine cannot
    /// read can stop every node permanently.
    #[arg(id = "any-kind", long = "any-kind")]
    pub(super) any_kind: bool,
    /// The file has only the bytes that the state machine restores, such as a snapshot of hashicorp/raft or openraft. Only the
    /// machine's restore_check verifies them: without one, wrong bytes can stop every node permanently.
    #[arg(long)]
    pub(super) raw: bool,
    /// The last log index of the raw snapshot. The group's log continues above it. Not needed for a state.bin of hashicorp/raft
    /// with its meta.json beside it.
    #[arg(long, value_name = "INDEX", requires = "raw")]
    pub(super) above: Option<u64>,
    #[command(flatten)]
    pub(super) client: BulkClient,
}

impl RestoreOptions {
    pub(super) fn selection(&self) -> Selection {
        self.client.selection()
    }

    /// Applies `--any-cluster` and `--any-kind`, which turn off checks of the backup.
    pub(super) fn apply(&self, mut backup: BackupDescription) -> BackupDescription {
        if self.any_cluster {
            backup = backup.for_any_cluster();
        }
        if self.any_kind {
            backup = backup.for_any_kind();
        }
        backup
    }
}
