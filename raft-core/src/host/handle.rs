//! [`Host`], the handle of a running host. It sends its calls to the host's event loop, so any
//! thread can use it.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::error::{DestroyedGroup, GroupError};
use super::groups::{Awaited, Groups};
use super::limits::HostLimits;
use super::shell::common::HandleState;
use super::shell::event_loop::Calls;
use super::shell::start::Started;
use super::shell::workers::{Answer, Shell};
use super::status::{GroupPage, GroupQuery, GroupSummary, HostEvent, HostStatus};
use crate::config::Config;
use crate::id::{GroupId, NodeId};
use crate::node::{EventStream, Node, StopReason};
use crate::replica::program::HookSlot;
use crate::replica::requests::loss_hook::{LOSS_HOOK_WITHIN, LossHookSlot, StateLoss};
use crate::replica::requests::request::Requests;
use crate::store::StoreError;
use crate::store::salvage::unnamed_loss;
use crate::store::support::folders::space::stored_bytes;
use crate::transport::HostIdentity;

/// A handle to a running host, which has replicas of many groups. Clone it freely: the host runs
/// until [`Host::shutdown`] is called, or its last handle and that of its last replica are dropped.
///
/// Replicas appear and disappear with the memberships of their groups. Add this host to a group
/// with [`Node::change_membership`], and it creates its replica. Remove it, and it deletes the
/// replica.
///
/// Every method may be called on any thread and any executor. Those that start or delete a replica
/// end within [`call_timeout`](HostLimits::call_timeout).
#[derive(Clone)]
#[doc(alias("NodeHost", "MultiRaft", "multi-raft"))]
pub struct Host {
    pub(super) common: Arc<HandleState>,
    requests: Requests,
    calls: Calls,
}

/// The number of events that a reader may lag behind.
const EVENTS_MAX: usize = 16_384;
const PAGE_MAX: usize = 10_000;

impl Host {
    pub(super) fn new(started: Started) -> Self {
        Self {
            common: started.common,
            requests: started.requests,
            calls: started.calls,
        }
    }

    /// The node id of the host, and of each of its replicas.
    pub fn id(&self) -> NodeId {
        self.identity().node
    }

    /// Cluster and node id.
    pub fn identity(&self) -> HostIdentity {
        self.common.settings.identity
    }

    /// The address at which the transport listens, with the port that the system chose. `None` if
    /// it has none.
    pub fn local_address(&self) -> Option<&str> {
        self.common.surroundings.address.as_deref()
    }

    /// The settings with which every replica starts.
    pub fn config(&self) -> &Config {
        &self.common.settings.config
    }

    /// The limits of the host.
    pub fn limits(&self) -> &HostLimits {
        &self.common.settings.limits
    }

    /// The replica of a group, if it runs here. Does not involve the event loop. A handle does not
    /// survive a restart of its replica, so get a new one when it has [stopped](Node::stopped).
    ///
    /// Also `None` if the cluster directory, which lists a cluster's groups, has a different
    /// [bootstrap ID](crate::id::FoundingId) for the group. This replica then has a different
    /// history, and must not serve.
    pub fn node(&self, group: GroupId) -> Option<Node> {
        self.any_node(group)
            .filter(|node| !self.common.hides(&node.shared))
    }

    pub(crate) fn hooks(&self) -> &HookSlot {
        &self.common.settings.hooks
    }

    pub(crate) fn loss_hook(&self) -> &LossHookSlot {
        &self.common.surroundings.loss_hook
    }

    pub(super) fn any_node(&self, group: GroupId) -> Option<Node> {
        let shared = self.common.replica(group)?;
        let requests = self.requests.clone();
        Some(Node { shared, requests })
    }

    /// Describes the replica of one group, in any state. `None` if the host has none.
    ///
    /// # Errors
    /// The reason why the host stopped, if it has.
    pub async fn group(&self, group: GroupId) -> Result<Option<GroupSummary>, StopReason> {
        let summary = self.ask(move |groups| groups.summary(group)).await?;
        Ok(summary.filter(|summary| !summary.info.is_internal()))
    }

    /// Lists replicas in the order of their ids, one page at a time. The search yields to other
    /// work after every 2,048 groups, so it delays no group, but the page is not one consistent
    /// view.
    ///
    /// # Errors
    /// The reason why the host stopped, if it has.
    pub async fn groups(&self, mut query: GroupQuery) -> Result<GroupPage, StopReason> {
        let (mut page, limit) = (GroupPage::default(), query.limit.clamp(1, PAGE_MAX));
        loop {
            query.limit = limit - page.groups.len();
            let slice = query.clone();
            let found = self.ask(move |groups| groups.list(&slice)).await?;
            page.groups.extend(found.groups);
            (page.next, query.after) = (found.next, found.next);
            if page.next.is_none() || page.groups.len() >= limit {
                return Ok(page);
            }
        }
    }

    /// Returns a consistent view of the host's status.
    ///
    /// # Errors
    /// The reason why the host stopped, if it has.
    pub async fn status(&self) -> Result<HostStatus, StopReason> {
        self.ask(|groups| groups.driver.complete_status(groups.status()))
            .await
    }

    /// Subscribes to the host's events from now on. A reader may lag behind by up to 16,384 events.
    pub fn events(&self) -> EventStream<HostEvent> {
        self.common.signals.listen(EVENTS_MAX)
    }

    /// Stops a replica if it runs, starts it again on its stores with a newly opened state machine,
    /// and returns it.
    ///
    /// # Errors
    /// [`GroupError`]. A replica that does not start stays stopped.
    pub async fn restart(&self, group: GroupId) -> Result<Node, GroupError> {
        let started = self.answer_to(group, Awaited::Started, move |groups| groups.restart(group));
        let shared = started.await?.ok_or(GroupError::Unknown(group))?;
        let requests = self.requests.clone();
        Ok(Node { shared, requests })
    }

    /// **Deletes a group with all its data, on every member, permanently.** Returns when this
    /// host's replica is deleted. The other members delete theirs as soon as they hear of it, from
    /// this host or from each other. The id cannot be used again.
    ///
    /// The group commits its destruction like a membership change. If it cannot do so within 16
    /// election timeouts, or if this replica is stopped, the host destroys the group without a
    /// quorum. Other replicas then obey only if their own latest membership includes this host, and
    /// they keep a [copy](Host::copies) of their data. So a host that was removed without knowing
    /// it deletes only its own replica. The same holds for a host that is not a voter and whose
    /// replica has not started.
    ///
    /// If the host's admin API has a backup schedule, the group is backed up first. If that fails,
    /// its state is saved on this host's disk. If both fail, [nothing is
    /// deleted](GroupError::StateNotSaved). The `call_timeout` begins afterwards.
    ///
    /// To delete only one replica, remove its host from the group.
    ///
    /// # Errors
    /// [`GroupError`]. A deletion that has begun continues after a crash, and if the future is
    /// dropped.
    pub async fn destroy(&self, group: GroupId) -> Result<(), GroupError> {
        self.loss_hook()
            .before(group, StateLoss::Destruction, LOSS_HOOK_WITHIN)
            .await
            .map_err(|reason| GroupError::StateNotSaved { group, reason })?;
        self.destroy_unsaved(group).await
    }

    pub(super) async fn destroy_unsaved(&self, group: GroupId) -> Result<(), GroupError> {
        (self.change(group, Awaited::Deleted, move |groups| groups.destroy(group))).await
    }

    /// Returns the record of the group's destruction, if this host has deleted or is deleting its
    /// replica for that reason. Otherwise `None`. The record survives a restart.
    ///
    /// # Errors
    /// The reason why the host stopped, if it has.
    pub async fn destroyed(&self, group: GroupId) -> Result<Option<DestroyedGroup>, StopReason> {
        self.ask(move |groups| groups.destroyed(group)).await
    }

    /// Deletes this host's replica without telling its group, as if its disk were lost. If the host
    /// is still a member, the leader creates the replica again and repairs it. Use it for a replica
    /// that does not start, or whose group no other member knows.
    ///
    /// **The group loses one copy of its data**, so check first that the other members have a
    /// leader. The host keeps a [copy](Host::copies) for a limited time.
    ///
    /// # Errors
    /// As [`Host::destroy`].
    pub async fn discard(&self, group: GroupId) -> Result<(), GroupError> {
        (self.change(group, Awaited::Deleted, move |groups| groups.discard(group))).await
    }

    /// Spreads the leaders evenly, if you call it on every host. For each group that this host
    /// leads, it transfers the leadership to the group's preferred voter, if that voter is ready. A
    /// group prefers its voters by priority, and then by a hash of group and node. The transfers
    /// begin at the rate [`HostLimits::retries_per_second`]. Returns their number when they have
    /// finished.
    ///
    /// # Errors
    /// The reason why the host stopped, if it has.
    pub async fn rebalance(&self) -> Result<usize, StopReason> {
        self.ask(Groups::rebalance).await?;
        self.until(Groups::handed_over).await
    }

    /// Prepares the host for maintenance: transfers all its leaderships, and accepts none until
    /// [`Host::resume`]. The replicas continue as followers. Returns the number of groups that this
    /// host still leads afterwards, because no other voter was ready. A drained host still becomes
    /// the leader of a group in which no other voter can be elected.
    ///
    /// # Errors
    /// The reason why the host stopped, if it has.
    pub async fn drain(&self) -> Result<usize, StopReason> {
        self.ask(|groups| groups.set_draining(true)).await?;
        self.until(|groups| groups.handed_over().map(|_| groups.counts().leader))
            .await
    }

    /// Ends a [drain](Host::drain). Leaderships come back by elections, or by a
    /// [rebalance](Host::rebalance) on the other hosts.
    ///
    /// # Errors
    /// The reason why the host stopped, if it has.
    pub async fn resume(&self) -> Result<(), StopReason> {
        self.ask(|groups| groups.set_draining(false)).await
    }

    /// [Drains](Host::drain) the host for at most 100 election timeouts, stops every replica, and
    /// returns when the threads have ended and the store is closed. It is safe to call this twice.
    ///
    /// # Errors
    /// The reason, if the host had stopped for a reason other than a shutdown.
    pub async fn shutdown(&self) -> Result<(), StopReason> {
        // Fails only if the host has stopped, or is about to.
        let _ = self.calls.send(Box::new(Groups::shut_down));
        match self.stopped().await {
            StopReason::Shutdown => Ok(()),
            reason => Err(reason),
        }
    }

    /// Resolves when the host has stopped, with the reason. A replica that fails stops only itself;
    /// a failed commit of the host's store stops the host.
    pub async fn stopped(&self) -> StopReason {
        self.common.signals.stopped().await
    }

    /// The size of the files in which the host keeps its data, in bytes. `None` if they are not on
    /// a disk. Blocks while it looks at them.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    pub fn stored_bytes(&self) -> Result<Option<u64>, StoreError> {
        self.common
            .directory
            .as_deref()
            .map(stored_bytes)
            .transpose()
    }

    /// Tells whether whole groups may have been lost. If the store was rebuilt after corruption and
    /// could not tell which groups it had, it has left a marker file. Returns the path of that
    /// file, or `None` if there is none. Blocks.
    ///
    /// Leaders recreate the replicas of groups that have other members. Restore the rest from
    /// backups, and then delete the file.
    pub fn unnamed_loss(&self) -> Option<PathBuf> {
        unnamed_loss(self.common.directory.as_deref()?)
    }

    /// As [`Node::set_snapshot_rate`], for all groups together.
    pub fn set_snapshot_rate(&self, bytes_per_second: Option<u64>) {
        if let Some(transport) = self.common.surroundings.transport() {
            transport.set_snapshot_rate(bytes_per_second);
        }
    }

    /// Begins a change of one replica, and waits for its end.
    pub(super) async fn change(
        &self,
        group: GroupId,
        awaited: Awaited,
        begin: impl FnOnce(&mut Groups<Shell>) -> Result<(), GroupError> + Send + 'static,
    ) -> Result<(), GroupError> {
        self.answer_to(group, awaited, begin).await.map(drop)
    }

    async fn answer_to(
        &self,
        group: GroupId,
        awaited: Awaited,
        begin: impl FnOnce(&mut Groups<Shell>) -> Result<(), GroupError> + Send + 'static,
    ) -> Answer {
        self.call(move |groups, reply| match begin(groups) {
            Ok(()) => groups.driver.await_change(group, awaited, reply),
            // Fails if the caller has gone.
            Err(error) => drop(reply.send(Err(error))),
        })
        .await?
    }

    pub(super) async fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&mut Groups<Shell>) -> T + Send + 'static,
    ) -> Result<T, StopReason> {
        // Fails if the caller has gone.
        self.call(|groups, reply| drop(reply.send(question(groups))))
            .await
    }

    /// Waits for the first turn after which `condition` returns a value.
    pub(super) async fn until<T: Send + 'static>(
        &self,
        condition: impl Fn(&Groups<Shell>) -> Option<T> + Send + 'static,
    ) -> Result<T, StopReason> {
        self.call(|groups, reply| groups.driver.await_condition(condition, reply))
            .await
    }

    /// Runs `call` on the event loop, and waits for its answer or for the end of the host.
    pub(super) async fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Groups<Shell>, oneshot::Sender<T>) + Send + 'static,
    ) -> Result<T, StopReason> {
        let (reply, answer) = oneshot::channel();
        // If the call cannot be sent, its reply is dropped.
        let _ = self.calls.send(Box::new(|groups| call(groups, reply)));
        match answer.await {
            Ok(answer) => Ok(answer),
            Err(_) => Err(self.stopped().await),
        }
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host")
            .field("id", &self.id())
            .finish_non_exhaustive()
    }
}
