//! Many groups whose states are in memory.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, Weak};

use raft_admin::server::Problem;
use raft_core::host::{GroupInfo, Host, StateMachines};
use raft_core::id::GroupId;
use raft_core::sessions::Sessions;
use raft_core::{StateMachine, StateMachineError, TypedAdapter};

use super::replicas::Replicas;
use crate::replica::Replica;
use crate::replicated::{InMemory, Replicated, TypedReplica};

/// [`Replicas`] with typed commands, and with the host's copies of the groups' [`Replicated`] states.
pub struct TypedReplicas<S> {
    replicas: Replicas,
    states: Arc<States<S>>,
}

/// The state that each group's machine was last opened with. The machine owns it, so a stopped replica frees it.
pub(super) struct States<S>(Mutex<BTreeMap<GroupId, Weak<RwLock<S>>>>);

pub(super) struct InMemoryMachines<S> {
    initial: Box<dyn Fn(&GroupInfo) -> S + Send + Sync>,
    states: Arc<States<S>>,
}

impl<S: Replicated> TypedReplicas<S> {
    pub(super) fn new(replicas: Replicas, states: Arc<States<S>>) -> Self {
        Self { replicas, states }
    }

    /// As [`Replicas::host`].
    pub fn host(&self) -> &Host {
        self.replicas.host()
    }

    /// As [`Replicas::get`].
    ///
    /// # Errors
    /// As [`Replicas::get`].
    pub async fn get(&self, group: GroupId) -> Result<TypedReplica<S>, Problem> {
        self.typed(group, self.replicas.get(group).await?)
    }

    /// As [`Replicas::create`].
    ///
    /// # Errors
    /// As [`Replicas::create`].
    pub async fn create(&self, group: GroupId, label: &str) -> Result<TypedReplica<S>, Problem> {
        self.typed(group, self.replicas.create(group, label).await?)
    }

    /// The state is looked up after the replica. In the other order, a replica that has just restarted could confirm a read
    /// of its predecessor's state.
    fn typed(&self, group: GroupId, replica: Replica) -> Result<TypedReplica<S>, Problem> {
        let state = self.states.all().get(&group).and_then(InMemory::upgrade);
        let stopped = || {
            Problem::unavailable(&format!(
                "the replica of group {group} has stopped: try again"
            ))
        };
        Ok(TypedReplica::new(replica, state.ok_or_else(stopped)?))
    }
}

impl<S> States<S> {
    fn all(&self) -> MutexGuard<'_, BTreeMap<GroupId, Weak<RwLock<S>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<S> InMemoryMachines<S> {
    pub(super) fn new(initial: impl Fn(&GroupInfo) -> S + Send + Sync + 'static) -> Self {
        Self {
            initial: Box::new(initial),
            states: Arc::new(States(Mutex::default())),
        }
    }

    pub(super) fn states(&self) -> Arc<States<S>> {
        Arc::clone(&self.states)
    }
}

impl<S: Replicated> StateMachines for InMemoryMachines<S> {
    fn open(&self, group: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        let state = InMemory::new((self.initial)(group));
        self.states.all().insert(group.id, state.downgrade());
        Ok(Box::new(Sessions::new(TypedAdapter(state))))
    }

    fn delete(&self, group: &GroupInfo) -> Result<(), StateMachineError> {
        self.states.all().remove(&group.id);
        Ok(())
    }
}

impl<S> Clone for TypedReplicas<S> {
    fn clone(&self) -> Self {
        Self {
            replicas: self.replicas.clone(),
            states: Arc::clone(&self.states),
        }
    }
}

impl<S> fmt::Debug for TypedReplicas<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TypedReplicas")
            .field(self.replicas.host())
            .finish()
    }
}
