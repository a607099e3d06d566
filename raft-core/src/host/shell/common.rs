//! The state that the handles of a host share with its event loop.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use parking_lot::{RwLock, RwLockWriteGuard};

use crate::host::groups::Settings;
use crate::host::status::HostEvent;
use crate::id::{FoundingId, GroupId};
use crate::node::StopReason;
use crate::node::handle::{HostShared, ReplicaShared};
use crate::replica::api::events::Signals;

pub(in crate::host) struct HandleState {
    pub(in crate::host) settings: Settings,
    pub(in crate::host) surroundings: Arc<HostShared>,
    /// The directory of the store.
    pub(in crate::host) directory: Option<PathBuf>,
    pub(in crate::host) signals: Arc<Signals<HostEvent>>,
    /// The replicas whose end is not announced yet.
    pub(super) replicas: RwLock<BTreeMap<GroupId, Arc<ReplicaShared>>>,
    /// Set by the layer that keeps the cluster directory.
    pub(in crate::host) is_hidden: OnceLock<ReplicaFilter>,
}

/// Selects replicas by their group and their bootstrap ID.
type ReplicaFilter = Box<dyn Fn(GroupId, FoundingId) -> bool + Send + Sync>;

impl HandleState {
    /// Whether the program must not get this replica.
    pub(in crate::host) fn hides(&self, replica: &ReplicaShared) -> bool {
        // A program may take the id from a client, whose commands must not reach the cluster's
        // directory.
        if replica.is_internal {
            return true;
        }
        let Some(is_hidden) = self.is_hidden.get() else {
            return false;
        };

        let bootstrap = *replica.bootstrap.lock();
        bootstrap.is_some_and(|bootstrap| is_hidden(replica.identity.group, bootstrap))
    }

    /// The replica of a group, if it runs.
    pub(in crate::host) fn replica(&self, group: GroupId) -> Option<Arc<ReplicaShared>> {
        let replicas = self.replicas.read();
        let runs = |shared: &&Arc<ReplicaShared>| !shared.is_closed.load(Ordering::Relaxed);
        replicas.get(&group).filter(runs).cloned()
    }

    pub(super) fn replicas(&self) -> RwLockWriteGuard<'_, BTreeMap<GroupId, Arc<ReplicaShared>>> {
        self.replicas.write()
    }

    /// Makes every replica reject requests, and give up long jobs.
    pub(super) fn close(&self) {
        for shared in self.replicas().values() {
            shared.is_closed.store(true, Ordering::Relaxed);
        }
    }

    /// Announces the end of every replica that is left, and then of the host.
    pub(super) fn announce_end(&self, reason: &StopReason) {
        let replicas = std::mem::take(&mut *self.replicas());
        (replicas.into_values()).for_each(|shared| announce_end(shared, reason.clone()));
        self.signals.stop(reason.clone());
    }
}

/// The workers of the replica have ended by then, so a caller can open its stores again.
pub(super) fn announce_end(shared: Arc<ReplicaShared>, reason: StopReason) {
    shared.is_closed.store(true, Ordering::Relaxed);
    let signals = Arc::clone(&shared.signals);
    drop(shared);
    signals.stop_node(reason);
}
