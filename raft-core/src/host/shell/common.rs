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
    /// The parts of the host that the `Node` handles of all its replicas use.
    pub(in crate::host) surroundings: Arc<HostShared>,
    /// The directory of the store.
    pub(in crate::host) directory: Option<PathBuf>,
    /// Publishes the host's events and its stop reason.
    pub(in crate::host) signals: Arc<Signals<HostEvent>>,
    /// The replicas whose handles have not been told yet that the replica has stopped.
    pub(super) replicas: RwLock<BTreeMap<GroupId, Arc<ReplicaShared>>>,
    /// Selects the replicas that `Host::node` must not return. Set by `raft-cluster`.
    pub(in crate::host) is_hidden: OnceLock<ReplicaFilter>,
}

/// Selects replicas by their group and their bootstrap ID.
type ReplicaFilter = Box<dyn Fn(GroupId, FoundingId) -> bool + Send + Sync>;

impl HandleState {
    /// Whether this replica is hidden from the application.
    pub(in crate::host) fn hides(&self, replica: &ReplicaShared) -> bool {
        // An application may take the group ID from a client's request, and a client's commands
        // must not reach the internal group that stores the cluster directory.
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

    /// Tells the handles of every remaining replica, and then those of the host, that it has
    /// stopped.
    pub(super) fn announce_end(&self, reason: &StopReason) {
        let replicas = std::mem::take(&mut *self.replicas());
        (replicas.into_values()).for_each(|shared| announce_end(shared, reason.clone()));
        self.signals.stop(reason.clone());
    }
}

/// Tells a replica's handles that it has stopped. Its workers have ended by then, so a caller can
/// open its stores again.
pub(super) fn announce_end(shared: Arc<ReplicaShared>, reason: StopReason) {
    shared.is_closed.store(true, Ordering::Relaxed);
    let signals = Arc::clone(&shared.signals);
    drop(shared);
    signals.stop_node(reason);
}
