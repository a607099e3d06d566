//! Many groups whose states are in memory.

use std::fmt;
use std::marker::PhantomData;

use raft_admin::server::Problem;
use raft_core::host::Host;
use raft_core::id::GroupId;

use super::typed_replica::TypedReplica;
use crate::group::{Local, Machines};
use crate::replica::Replica;
use crate::replicas::Replicas;
use crate::replicated::Replicated;

/// [`Replicas`] with typed commands, and with the host's copies of the groups' [`Replicated`] states. New code uses
/// [`Groups`](crate::Groups).
#[cfg_attr(not(api_check), doc(hidden))]
#[deprecated(note = "use `Groups::in_memory`")]
pub struct TypedReplicas<S> {
    replicas: Replicas,
    machines: Machines,
    state: PhantomData<fn() -> S>,
}

impl<S: Replicated> TypedReplicas<S> {
    pub(super) fn new(replicas: Replicas, machines: Machines) -> Self {
        Self {
            replicas,
            machines,
            state: PhantomData,
        }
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
        let stopped = || {
            Problem::unavailable(&format!(
                "the replica of group {group} has stopped: try again"
            ))
        };
        let view = self.machines.view(group).ok_or_else(stopped)?;
        Ok(TypedReplica::of(Local { replica, view }))
    }
}

impl<S> Clone for TypedReplicas<S> {
    fn clone(&self) -> Self {
        Self {
            replicas: self.replicas.clone(),
            machines: self.machines.clone(),
            state: PhantomData,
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
