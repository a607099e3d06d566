//! Takes a snapshot of the directory soon after it has changed.
//!
//! A restarted replica applies its log only once a leader tells it what is committed. A recent
//! snapshot lets the host resolve names even while the directory has no quorum.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::task::{Round, SECOND, Task};
use crate::cluster::inbox::{Inbox, Inboxes};
use crate::cluster::local::LocalContext;

/// The pause before a snapshot grows by this much for each group record, so that a large directory
/// does not spend a larger share of its time on snapshots.
const PAUSE_PER_RECORD: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(super) struct Snapshots {
    /// The revision of the copy in the last snapshot.
    revision: u64,
}

impl Task for Snapshots {
    fn inbox(all: &Inboxes) -> &Inbox {
        &all.snapshots
    }

    async fn round(&mut self, local: &Arc<LocalContext>) -> Round {
        let current = local.current().ok();
        let Some(current) = current.filter(|it| it.copy.revision() != self.revision) else {
            return Ok(None);
        };
        let records = u32::try_from(current.copy.read().groups.len()).unwrap_or(u32::MAX);
        sleep(2 * SECOND + records * PAUSE_PER_RECORD).await;
        self.revision = current.copy.revision();
        current.node.snapshot().await?;
        Ok(None)
    }
}
