//! The options of `recover`.

use std::path::PathBuf;

use clap::Args;
use raft_backends::StoreName;

use super::many::ManyOptions;
use crate::cli::dry_run;
use crate::group_ref::GroupRef;

/// The node to recover, and the new members.
#[derive(Clone, Debug, Args)]
pub struct RecoverOptions {
    /// The directory of the node or host that survived. It must be stopped.
    pub(crate) directory: PathBuf,
    /// In the directory of a host: the id or the name of the group to recover. The other groups stay as they are, unless the
    /// host's store is corrupt: that is rebuilt first, as by `self_repair`.
    #[arg(long)]
    pub(super) group: Option<GroupRef>,
    /// With --group: the label that the group was created with. Needed only if it is intact in no directory.
    #[arg(long, requires = "group", conflicts_with_all = ["follow", "resume"])]
    pub(super) label: Option<String>,
    /// The new members: [{"id": 1, "address": "host:port", "voter": true}, ...]. Without it, this node
    /// continues alone. Name only nodes that you are going to start.
    #[arg(long)]
    pub(super) membership: Option<PathBuf>,
    /// Members whose disks are gone or were replaced, though they belong to the new members too: 2,3.
    #[arg(long, value_delimiter = ',', value_name = "NODES")]
    pub(super) new_disks: Vec<u64>,
    /// The directory of a different member, or a copy of it. Its intact entries and snapshots are joined with this
    /// node's, also if its log is corrupt or was set aside. It is only read. May be given several times.
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["follow", "resume"])]
    pub(super) from: Vec<PathBuf>,
    /// Recover although the joined log lacks entries. Everything from the first missing entry on is lost.
    #[arg(long, conflicts_with_all = ["follow", "resume"])]
    pub(super) accept_loss: bool,
    /// With --yes: the file for the plan, which other members need for --follow. Without it, the plan is written beside the
    /// directory.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["follow", "resume", "undo_restore"])]
    pub(super) write_plan: Option<PathBuf>,
    /// A further member, with its data or with an empty directory: take part in the recovery that wrote this
    /// plan.
    #[arg(long, value_name = "PLAN", conflicts_with_all = ["membership", "new_disks"])]
    pub(super) follow: Option<PathBuf>,
    /// With --follow and an empty directory: the id of the node that starts here.
    #[arg(long, requires = "follow")]
    pub(super) node: Option<u64>,
    /// With --follow and an empty directory: the store of the new node, as in its configuration.
    #[arg(long, requires = "follow")]
    pub(crate) store: Option<StoreName>,
    /// The node had stopped to protect its data, and the cause is fixed: let it start again on its current
    /// data.
    #[arg(long, conflicts_with_all = ["membership", "new_disks", "follow"])]
    pub(super) resume: bool,
    /// A restore has stopped every member, because the state machine cannot load the backup: go back to the state before
    /// the entry with this index, which the members' errors name. Run it on every member, and then --resume on each.
    #[arg(long, value_name = "INDEX")]
    #[arg(conflicts_with_all = ["membership", "new_disks", "follow", "resume", "from", "accept_loss", "label", "json"])]
    pub(super) undo_restore: Option<u64>,
    #[command(flatten)]
    pub(super) many: Box<ManyOptions>,
    /// Print the plan as JSON.
    #[arg(long)]
    pub(super) json: bool,
    /// Carry out the recovery. Without this, nothing is changed.
    #[arg(long)]
    pub(super) yes: bool,
    #[arg(id = "dry_run", long = "dry-run", help = dry_run::HELP)]
    #[arg(conflicts_with_all = ["yes", "write_survey"])]
    _dry_run: bool,
}
