//! Connects a replica to the service's [hooks](crate::replica::program): passes on the members'
//! announcements, and gives the core their last known command versions.

use std::sync::Arc;

use crate::id::NodeId;
use crate::replica::Replica;
use crate::replica::program::{HookSlot, LastVersions};

impl Replica {
    /// Sets the hooks. The command versions that the service remembers are those of the user's
    /// state machine, so an internal group ignores them.
    pub(crate) fn set_hooks(&mut self, hooks: HookSlot, is_internal: bool) {
        self.hooks = Some(hooks);
        self.uses_last_versions = !is_internal;
    }

    /// Tells the core the command version that each member has last announced.
    pub fn set_last_versions(&mut self, versions: Arc<LastVersions>) {
        self.raft.set_last_versions(versions);
    }

    /// Refreshes the members' command versions just before the core gets commands, so that an
    /// announcement need not update every replica of a host.
    #[inline]
    pub(super) fn update_last_versions(&mut self) {
        if self.raft.knows_unused_version()
            && self.uses_last_versions
            && let Some(hooks) = self.hooks.as_ref().and_then(HookSlot::get)
        {
            self.set_last_versions(hooks.last_versions());
        }
    }

    pub(super) fn on_announcement(&self, from: NodeId, announcement: Vec<u8>) {
        if let Some(hooks) = self.hooks.as_ref().and_then(HookSlot::get) {
            hooks.hear(from, announcement);
        }
    }
}
