//! Lets the layer above a host, such as a backup schedule, save a group's state before a caller
//! destroys or replaces it.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;

use crate::id::GroupId;

/// The way in which a group is about to lose its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum StateLoss {
    /// The group is deleted on all members.
    Destruction,
    /// A backup becomes its state.
    Restore,
}

/// Saves the state of a group.
pub trait LossHook: Send + Sync {
    /// The future must end within the given time, on any executor. Its error says why the state has no copy, and prevents the loss.
    fn before(
        self: Arc<Self>,
        group: GroupId,
        loss: StateLoss,
        within: Duration,
    ) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;
}

/// The longest time for which a [`LossHook`] may delay its caller.
pub const LOSS_HOOK_WITHIN: Duration = Duration::from_secs(3_600);

/// The hook of a lone node or a host. A later one replaces it, because an admin API may be started again.
#[derive(Default)]
pub(crate) struct LossHookSlot(RwLock<Option<Arc<dyn LossHook>>>);

impl LossHookSlot {
    pub(crate) fn set(&self, hook: Arc<dyn LossHook>) {
        *self.0.write() = Some(hook);
    }

    pub(crate) fn get(&self) -> Option<Arc<dyn LossHook>> {
        let hook = self.0.read();
        hook.clone()
    }

    /// Runs the hook, if there is one.
    pub(crate) async fn before(
        &self,
        group: GroupId,
        loss: StateLoss,
        within: Duration,
    ) -> Result<(), String> {
        match self.get() {
            Some(hook) => hook.before(group, loss, within.min(LOSS_HOOK_WITHIN)).await,
            None => Ok(()),
        }
    }
}
