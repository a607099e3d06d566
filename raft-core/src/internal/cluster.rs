//! Health, repair and the hooks of a host, for the crates that run and administer a cluster.

use std::path::PathBuf;
use std::sync::Arc;

use crate::id::LogId;
use crate::node::{BackupDescription, Node, SnapshotError};
use crate::store::{SnapshotRead, SnapshotStore as _};

pub use crate::consensus::health::verdict::{
    BEHIND_MILLIS, Evidence, Fault, LAG_MAX, MemberLag, SILENT_MILLIS, SLOW_MACHINE_MILLIS,
    commits, serves, spare_voters,
};
pub use crate::entry::build_id::BuildId;
pub use crate::entry::kind::EntryKind;
pub use crate::host::builder::{host_with_ledger, with_internal_machines};
pub use crate::host::groups::{FormerReplica, Holding, ReplicaView, Survey};
pub use crate::host::layer::HostLayer;
pub use crate::host::lone::node_with_ledger;
pub use crate::host::machines::INTERNAL_LABEL;
pub use crate::machine_error::corrupt_paths;
pub use crate::replica::builds::executable::fingerprint;
pub use crate::replica::builds::ledger::{BuildLedger, UnreadableLedger};
pub use crate::replica::requests::loss_hook::{LOSS_HOOK_WITHIN, LossHook, StateLoss};
pub use crate::replica::startup::state_repair::{BadState, REPAIRS_MAX, StateRepair};

/// Whether a log that ends with `last` is at least as up-to-date as one that ends with `other`, as
/// a voter judges it.
pub fn is_as_recent(last: LogId, other: LogId) -> bool {
    last.covers(other)
}

/// Sets the hook of a lone node, or of the host that has this replica.
pub fn set_loss_hook(node: &Node, hook: Arc<dyn LossHook>) {
    node.shared.host.loss_hook.set(hook);
}

/// As [`Node::create_backup`], for a group that is about to be destroyed. The destruction frees
/// space, so the snapshot may use most of the `disk_reserve`.
///
/// # Errors
/// As [`Node::create_backup`].
pub async fn create_last_backup(
    node: &Node,
) -> Result<(BackupDescription, Box<dyn SnapshotRead>), SnapshotError> {
    node.create_backup_by(true).await
}

/// The data directory of a lone node. `None` if its data is not on a disk, or it has stopped.
pub fn data_directory(node: &Node) -> Option<PathBuf> {
    let loan = &node.shared.loan;
    loan.with_snapshots(|snapshots| Ok(snapshots.data_directory()))
        .ok()?
}

/// Schedules a comparison of the members' states soon, even if no command has changed them.
pub fn require_verification(node: &Node) {
    node.require_verification();
}
