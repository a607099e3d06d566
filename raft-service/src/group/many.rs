//! [`Groups`]: the handle through which a program finds, creates and destroys the groups of a cluster of hosts.

use std::any::type_name;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use raft_admin::cluster::Directory;
use raft_admin::server::Problem;
use raft_core::host::{GroupInfo, Host};
use raft_core::id::GroupId;
use raft_core::typed::{
    Async, AsyncDurableStateMachine, AsyncStateMachine, DurableError, DurableStateMachine,
    TypedStateMachine,
};
use raft_http::Retry;

use super::engine::Engine;
use super::link::ServiceLink;
use super::one::Group;
use super::untyped_group::UntypedGroup;
use super::untyped_groups::UntypedGroups;
use crate::call::replicas::Replicas;
use crate::state::machines::{Opener, Opening};
use crate::state::{Machine, OnDisk, Replicated, StateCodec, TypedState};

/// Finds and creates the [`Group`]s of a cluster of hosts by their names. The cluster places and moves their replicas.
///
/// Make one with [`Groups::in_memory`], [`Groups::of_machine`] or [`Groups::on_disk`], and give it to
/// [`Service::many_groups`](crate::Service::many_groups). Clone it freely. Every call works on any host, and waits for the
/// start of the service.
///
/// A name has 1 to 256 bytes, and no control characters. It is also the group's [label](GroupInfo::label). A host looks names up in its
/// own copy of the directory, so for a moment it may return a group that a different host has destroyed. If the name has a new
/// group by then, a request to the service's routes ends with the status 503 instead of 404.
///
/// A host without a replica sends its commands to a member through `POST /raft/commands`, which needs the operate permission.
/// Reads and subscriptions need a local replica. They wait for it on a voter of the group, and fail with the status 503 elsewhere.
pub struct Groups<S> {
    names: UntypedGroups,
    state: PhantomData<fn() -> S>,
}

impl<S: Replicated> Groups<S> {
    /// Groups whose states are in memory. `initial` makes a group's state before its first command. A group stores the result
    /// of its first leader: see [`Group::in_memory`].
    pub fn in_memory(initial: impl Fn(&GroupInfo) -> S + Send + Sync + 'static) -> Self {
        Self::opened_by(Opener::in_memory(initial))
    }
}

impl<M: TypedStateMachine, R: Send + Sync + 'static> Groups<Machine<M, R>> {
    /// Groups with a [`TypedStateMachine`] each. See [`Group::of_machine`].
    pub fn of_machine(
        open: impl Fn(Opening<'_>) -> Result<(M, R), DurableError> + Send + Sync + 'static,
    ) -> Self {
        Self::opened_by(Opener::of_machine(&[], open))
    }

    /// The same with a [`StateCodec`]. See [`Group::of_checked_machine`].
    pub fn of_checked_machine<T: 'static>(
        codec: StateCodec<T>,
        open: impl Fn(Opening<'_>, StateCodec<T>) -> Result<(M, R), DurableError>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        Self::opened_by(Opener::of_checked_machine(codec, open))
    }
}

impl<M: DurableStateMachine, R: Send + Sync + 'static> Groups<OnDisk<M, R>> {
    /// Groups with a database each. See [`Group::on_disk`].
    pub fn on_disk(
        open: impl Fn(Opening<'_>) -> Result<(M, R), DurableError> + Send + Sync + 'static,
    ) -> Self {
        Self::opened_by(Opener::on_disk(open))
    }
}

impl<M: AsyncStateMachine, R: Send + Sync + 'static> Groups<Machine<Async<M>, R>> {
    /// Groups with an [`AsyncStateMachine`] each. See [`Group::of_async_machine`].
    pub fn of_async_machine(
        open: impl AsyncFn(Opening<'_>) -> Result<(M, R), DurableError> + Send + Sync + 'static,
    ) -> Self {
        Self::opened_by(Opener::of_async_machine(&[], open))
    }

    /// The same with a [`StateCodec`]. See [`Group::of_checked_async_machine`].
    pub fn of_checked_async_machine<T: 'static>(
        codec: StateCodec<T>,
        open: impl AsyncFn(Opening<'_>, StateCodec<T>) -> Result<(M, R), DurableError>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        Self::opened_by(Opener::of_checked_async_machine(codec, open))
    }
}

impl<M: AsyncDurableStateMachine, R: Send + Sync + 'static> Groups<OnDisk<Async<M>, R>> {
    /// Groups with an [`AsyncDurableStateMachine`] each. See [`Group::on_disk_async`].
    pub fn on_disk_async(
        open: impl AsyncFn(Opening<'_>) -> Result<(M, R), DurableError> + Send + Sync + 'static,
    ) -> Self {
        Self::opened_by(Opener::on_disk_async(open))
    }
}

impl<S: TypedState> Groups<S> {
    /// As [`Group::while_leader`], with a task for each group that this host leads, now or later.
    pub fn while_leader<T, F>(&self, task: T) -> impl Future<Output = ()> + Send + use<S, T, F>
    where
        T: Fn(Group<S>) -> F + Send + Sync + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        self.by_id(GroupId::default()).lead(None, task)
    }
}

impl<S> Groups<S> {
    /// The group with this name. If this host's copy of the directory has it, no message is sent.
    ///
    /// # Errors
    /// A [`Problem`] with the status 404 if there is no such group, and 503 if the directory cannot tell.
    pub async fn get(&self, name: &str) -> Result<Group<S>, Problem> {
        Ok(self.by_id(self.names.get(name).await?))
    }

    /// The group with this name, which is created if there is none. Concurrent calls on any hosts get the same group. This
    /// host need not get a replica: commands work here in any case, and [reads](Group::read) only if it does.
    ///
    /// # Errors
    /// A [`Problem`] with the status 400 for an invalid name, and 503 if the directory has no quorum or too few hosts run. The
    /// group may still be created then, and the call is safe to repeat.
    pub async fn get_or_create(&self, name: &str) -> Result<Group<S>, Problem> {
        Ok(self.by_id(self.names.get_or_create(name).await?))
    }

    /// The group with this id, such as one without a name. If there is none, the calls of the handle fail with the status 404.
    pub fn by_id(&self, id: GroupId) -> Group<S> {
        let mut target = UntypedGroup::in_service(self.link(), id);
        target.timeout = self.names.timeout;
        Group::of(target)
    }

    /// **Deletes a group with all its data, on every host, permanently.** The name can then be used for a new group, which
    /// the handles of the former one do not reach.
    ///
    /// If the hosts have a backup schedule, one of them first backs the group up, or else keeps its state on its own
    /// disk. The handle's timeout does not apply to that step, only to those before and after it.
    ///
    /// # Errors
    /// As [`Groups::get`], and the status 409 if no host could save the state; the log then has the reason. After the status 503 the
    /// group may still be destroyed.
    pub async fn destroy(&self, name: &str) -> Result<(), Problem> {
        self.names.destroy(name).await
    }

    /// The directory of the cluster, to list its groups and hosts, or to choose the id or the number of replicas of a group.
    ///
    /// # Errors
    /// A [`Problem`] if the service has stopped, or has not started within the timeout.
    pub async fn directory(&self) -> Result<Directory, Problem> {
        Ok(self.replicas().await?.directory().clone())
    }

    /// The local host, for its status and events.
    ///
    /// # Errors
    /// As [`Groups::directory`].
    pub async fn host(&self) -> Result<Host, Problem> {
        Ok(self.replicas().await?.host().clone())
    }

    /// The same handle with a different [time limit](Group::with_timeout), which its groups inherit.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        let mut groups = self.clone();
        groups.names.timeout = timeout.min(Retry::TIMEOUT_MAX);
        groups
    }

    fn opened_by(opener: Opener) -> Self {
        Self::of_link(Arc::new(ServiceLink::for_host(opener, type_name::<Self>())))
    }

    pub(crate) fn of_link(link: Arc<ServiceLink>) -> Self {
        Self {
            names: UntypedGroups {
                link,
                timeout: Retry::TIMEOUT,
            },
            state: PhantomData,
        }
    }

    #[doc(hidden)]
    pub fn with_engine(self, engine: Engine) -> Self {
        self.names.link.engine.get_or_init(|| engine);
        self
    }

    pub(crate) fn link(&self) -> Arc<ServiceLink> {
        Arc::clone(&self.names.link)
    }

    pub(crate) async fn replicas(&self) -> Result<Replicas, Problem> {
        self.names.replicas().await
    }
}

impl<S> Clone for Groups<S> {
    fn clone(&self) -> Self {
        Self {
            names: self.names.clone(),
            state: PhantomData,
        }
    }
}

impl<S> fmt::Debug for Groups<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Groups").finish_non_exhaustive()
    }
}
