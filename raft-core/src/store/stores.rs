//! The three stores of one node.

use std::fmt;
use std::sync::Arc;

use super::error::StoreError;
use super::log::LogStore;
use super::snapshot::SnapshotStore;
use super::stable::StableStore;
use super::stable_record::StableRecord;
use crate::hard_state::HardState;
use crate::hard_state::former_incarnations::FormerIncarnations;
use crate::id::ChainLink;
use crate::snapshot::SnapshotMeta;

/// Everything that a node stores. The parts are values, so a configuration file can choose each.
///
/// Replace one part with struct update syntax: `Stores { snapshots: mine, ..stores }`.
pub struct Stores {
    /// The log.
    pub log: Box<dyn LogStore>,
    /// Term and vote, the node's identity, and a few other small records.
    pub stable: Box<dyn StableStore>,
    /// Snapshots.
    pub snapshots: Arc<dyn SnapshotStore>,
}

impl fmt::Debug for Stores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stores").finish_non_exhaustive()
    }
}

impl Stores {
    /// Whether a node that starts on these stores continues with their state. If so, an initial
    /// membership or an initial state would be ignored. Stores that hold only an identity have no
    /// state: their node waits to be added to a group.
    ///
    /// # Errors
    /// [`StoreError`] if the medium fails or the data is corrupt. Corrupt data is never taken for
    /// empty stores.
    pub fn has_state(&self) -> Result<bool, StoreError> {
        let former = FormerIncarnations::load(self.stable.as_ref())?;
        let was_rebuilt = former.is_some_and(|former| !former.stores_were_empty);
        let hard_state = HardState::load(self.stable.as_ref())?;
        let (snapshots, corrupt) = (self.snapshots.list()?, self.snapshots.damaged()?);
        let last = self.log.bounds()?.last;
        let contents = contents(last, hard_state, &snapshots, corrupt.first());
        Ok(was_rebuilt || contents.is_some())
    }
}

/// A description of what the stores contain besides an identity, for messages. `None` if they
/// contain nothing else.
pub(crate) fn contents(
    last: ChainLink,
    hard_state: Option<HardState>,
    snapshots: &[SnapshotMeta],
    corrupt: Option<&StoreError>,
) -> Option<String> {
    if let Some(newest) = snapshots.first() {
        Some(newest.to_string())
    } else if last != ChainLink::ORIGIN {
        Some(format!("a log through entry {}", last.id))
    } else if let Some(hard_state) = hard_state {
        Some(hard_state.to_string())
    } else {
        // Corrupt snapshots must never be taken for empty stores.
        corrupt.map(ToString::to_string)
    }
}
