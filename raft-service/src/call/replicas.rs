//! [`Replicas`]: finds and creates the replicas of a host, for the handlers of its routes.
//!
//! A host's replicas start, stop and move at any time, so a handler looks its replica up for each request. The handles
//! are cached, because each keeps a session.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_admin::cluster::{Directory, HostState};
use raft_admin::server::{HostAdmin, Problem};
use raft_core::host::{GroupError, Host, HostEvent};
use raft_core::id::{GroupId, NodeId};
use raft_core::membership::Membership;
use raft_core::sessions::{Proposer as _, SessionLimits};
use raft_http::Retry;
use tokio::runtime::Handle;

use super::local::LocalReplica;
use super::remote::Remote;
use super::replica::Replica;
use super::request::{Lookup, note_lookup, take_lookups};

/// The replicas of the local host, with commands as bytes. [`Groups`](crate::Groups) is the typed handle. A clone is a handle
/// to the same host and sessions.
#[derive(Clone)]
pub struct Replicas(Arc<HostReplicas>);

struct HostReplicas {
    host: Host,
    admin: HostAdmin,
    /// The hosts of the configuration file, or the reason why they cannot be a group's voters.
    listed: Result<Membership, String>,
    sessions: SessionLimits,
    runtime: Handle,
    /// The replicas that a route has used. Each keeps its session for the next request.
    used: Mutex<BTreeMap<GroupId, Replica>>,
}

tokio::task_local! {
    /// Whether the request that this task handles may write.
    pub(crate) static IS_WRITE: bool;
}

impl Replicas {
    pub(crate) fn new(
        host: Host,
        admin: HostAdmin,
        listed: Result<Membership, String>,
        sessions: SessionLimits,
    ) -> Self {
        Self(Arc::new(HostReplicas {
            host,
            admin,
            listed,
            sessions,
            runtime: Handle::current(),
            used: Mutex::default(),
        }))
    }

    /// The host, to list and destroy groups, or to create one with a membership of your choice.
    pub fn host(&self) -> &Host {
        &self.0.host
    }

    /// The directory of the cluster, which creates groups and places their replicas.
    pub fn directory(&self) -> &Directory {
        let directory = self.admin().directory();
        directory.expect("a service gives every host a directory")
    }

    /// The id of the group with this name. `None` if there is no such group. Retries while the directory cannot tell.
    pub(crate) async fn id_of(
        &self,
        name: &str,
        within: Duration,
    ) -> Result<Option<GroupId>, Problem> {
        if let Some(id) = self.cached_id(name) {
            return Ok(Some(id));
        }
        let retry = Retry::within(within);
        loop {
            match Box::pin(self.directory().find(name)).await {
                Ok(record) => return Ok(record.map(|record| GroupId::new(record.id))),
                // A restore may take hours, and waiting requests would use up the connections.
                Err(problem) if self.directory().restores().has_name(name) => return Err(problem),
                Err(_) if retry.pause().await => {}
                Err(problem) => return Err(problem),
            }
        }
    }

    /// The id of the group with this name in this host's copy of the directory, which may lag.
    fn cached_id(&self, name: &str) -> Option<GroupId> {
        let id = self.directory().cached_id(name)?;
        let lookup = Lookup {
            group: id,
            creates: false,
        };
        note_lookup(name, lookup);
        Some(id)
    }

    /// Checks a 404 response against the current directory. This host's copy may lag, so the request may have used a
    /// destroyed group for a name that has a new group, or that it was meant to create. Fails with a retryable error in
    /// that case.
    pub(crate) async fn check_lookups(&self) -> Result<(), Problem> {
        for (name, lookup) in take_lookups() {
            let used = lookup.group;
            let change = match self.directory().find(&name).await? {
                Some(current) if current.id != used.get() => {
                    format!("has just passed from group {used} to a new group")
                }
                None if lookup.creates => {
                    format!("was that of group {used}, which has just been destroyed")
                }
                Some(_) | None => continue,
            };
            return Err(Problem::unavailable(&format!(
                "the name {name:?} {change}: try again"
            )));
        }
        Ok(())
    }

    /// The local replica of a group. Get it for each request, because a replica may restart or move to a different host.
    ///
    /// # Errors
    /// A [`Problem`] with the status 404 if the group does not exist, and 503 if no replica of it runs on this host.
    /// [`Service::group_of`](crate::Service::group_of) forwards such requests before they reach a handler. A request that
    /// needs the write permission also gets 503 if the replica is [fenced](HostAdmin::fence). Every request gets 503
    /// while the group is being restored.
    pub async fn get(&self, group: GroupId) -> Result<Replica, Problem> {
        let restores = self.directory().restores();
        if restores.check(group).is_err() {
            // The restore may just have ended.
            Box::pin(self.directory().refresh()).await?;
            restores.check(group)?;
        }

        let fence = self.admin().fence(group);
        if IS_WRITE.try_with(|is| *is).unwrap_or(false) {
            fence.check()?;
        }
        Ok(self.find(group).await?.with_fence(fence))
    }

    /// The members of a group on the other hosts.
    pub(crate) fn remote(&self, group: GroupId) -> Remote {
        Remote {
            host: self.host().clone(),
            admin: self.admin().clone(),
            group,
            sessions: self.0.sessions,
            runtime: self.0.runtime.clone(),
        }
    }

    pub(crate) fn admin(&self) -> &HostAdmin {
        &self.0.admin
    }

    pub(crate) async fn find(&self, group: GroupId) -> Result<Replica, Problem> {
        if let Some(replica) = self.running(group) {
            return Ok(replica);
        }
        let Some(summary) = self.host().group(group).await? else {
            return Err(Box::pin(self.admin().absence(group)).await);
        };
        // It may have started meanwhile.
        self.running(group).ok_or_else(|| {
            let reason = summary.problem.map(|problem| format!(" ({problem})")).unwrap_or_default();
            Problem::unavailable(&format!(
                "the replica of group {group} does not run on this host{reason}: try again, or ask a different host"
            ))
        })
    }

    /// Creates a group whose voters are all hosts in the `[peers]` tables, and returns its local replica once it has a
    /// leader.
    ///
    /// Call it once for a new ID, on one host, while all of those hosts run. See [`Host::create`]. If one of them was
    /// removed from the cluster, the directory's active hosts are the voters instead. The cluster never moves such a
    /// group by itself.
    ///
    /// # Errors
    /// A [`Problem`] for each [`GroupError`].
    pub async fn create(&self, group: GroupId, label: &str) -> Result<Replica, Problem> {
        let membership = self.voters().map_err(GroupError::InvalidMembership)?;
        self.host().create(group, membership).label(label).await?;
        self.get(group).await
    }

    fn voters(&self) -> Result<Membership, String> {
        let listed = self.0.listed.clone()?;
        let hosts = self.directory().hosts();
        let is_outdated = hosts.iter().any(|host| {
            listed.contains(NodeId::new(host.id))
                && matches!(host.state, HostState::Leaving | HostState::Retired)
        });
        if !is_outdated {
            return Ok(listed);
        }
        let active = hosts
            .into_iter()
            .filter(|host| host.state == HostState::Active);
        Membership::of_voters(active.map(|host| (host.id, host.address)))
            .map_err(|error| error.to_string())
    }

    pub(crate) fn running(&self, group: GroupId) -> Option<Replica> {
        // The host may hide a replica that a route has used before.
        let node = self.host().node(group)?;

        let mut used = self.0.used.lock();
        if let Some(replica) = used.get(&group).filter(|replica| !replica.node().is_gone()) {
            return Some(replica.clone());
        }
        let directory = self.admin().directory().cloned();
        let runtime = Some(self.0.runtime.clone());
        let replica = Replica::of(LocalReplica::new(node, self.0.sessions, directory, runtime));
        used.insert(group, replica.clone());
        Some(replica)
    }

    /// Drops the handles of replicas as they stop, with their sessions. Ends with the host.
    pub(crate) async fn forget_stopped(&self) {
        let (mut events, mut missed) = (self.host().events(), 0);
        while let Some(event) = events.next().await {
            if std::mem::replace(&mut missed, events.missed()) != missed {
                self.0
                    .used
                    .lock()
                    .retain(|_, replica| !replica.node().is_gone());
            }
            if let HostEvent::Stopped { group, .. } | HostEvent::Deleted(group) = event {
                // If the replica has started again meanwhile, that costs one more session.
                self.0.used.lock().remove(&group);
            }
        }
    }

    pub(crate) fn forget_all(&self) {
        self.0.used.lock().clear();
    }
}

impl fmt::Debug for Replicas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Replicas").field(self.host()).finish()
    }
}
