//! The internal API of a host for `raft-cluster`, which keeps the cluster directory (the list of
//! groups and their placement) on top of it, and for `raft-admin`.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::error::GroupError;
use super::groups::{Awaited, FormerReplica, Holding, Survey};
use super::handle::Host;
use super::machines::{GroupInfo, INTERNAL_LABEL};
use crate::id::{FoundingId, GroupId};
use crate::membership::{Membership, Peer};
use crate::node::{Node, StopReason};
use crate::replica::requests::loss_hook::LossHook;

/// A host, with the internal calls for `raft-cluster` and `raft-admin`.
#[derive(Clone, Debug)]
pub struct HostLayer(Host);

#[expect(
    clippy::missing_errors_doc,
    reason = "each call fails as those of `Host` do"
)]
impl HostLayer {
    /// Wraps a host. Only one `HostLayer` of a host may call [`Self::survey`].
    pub fn new(host: Host) -> Self {
        Self(host)
    }

    /// As [`Host::node`], also for a hidden replica, and for an internal group, which stores the
    /// cluster directory.
    pub fn node(&self, group: GroupId) -> Option<Node> {
        self.0.any_node(group)
    }

    /// Makes [`Host::node`] hide the replicas that `is_hidden` selects by their group and their
    /// bootstrap ID. It runs in each such call, so it must be quick. Only the first call on a host
    /// has an effect.
    pub fn hide_replicas(
        &self,
        is_hidden: impl Fn(GroupId, FoundingId) -> bool + Send + Sync + 'static,
    ) {
        self.0.common.is_hidden.get_or_init(|| Box::new(is_hidden));
    }

    /// The replicas with these ids that this host has deleted or is deleting, although their groups
    /// were not destroyed.
    pub async fn former_replicas(
        &self,
        ids: Range<GroupId>,
    ) -> Result<Vec<FormerReplica>, StopReason> {
        self.0.ask(|groups| groups.former_replicas(ids)).await
    }

    /// Asks the group's leader once to commit its destruction, and does not wait for that. Unlike
    /// in [`Host::destroy`], the host never destroys the group without a quorum.
    pub async fn propose_destruction(&self, group: GroupId) -> Result<(), StopReason> {
        self.0
            .ask(move |groups| groups.propose_destruction(group))
            .await
    }

    /// As [`Host::destroy`], without the [`LossHook`].
    pub async fn destroy_unsaved(&self, group: GroupId) -> Result<(), GroupError> {
        self.0.destroy_unsaved(group).await
    }

    /// The hook that a caller of [`Self::propose_destruction`] must run first.
    pub fn loss_hook(&self) -> Option<Arc<dyn LossHook>> {
        self.0.loss_hook().get()
    }

    /// The directory of the host's store. `None` if the data is not on a disk.
    pub fn data_directory(&self) -> Option<PathBuf> {
        self.0.common.directory.clone()
    }

    /// Sets the hook of all replicas of the host.
    pub fn set_loss_hook(&self, hook: Arc<dyn LossHook>) {
        self.0.loss_hook().set(hook);
    }

    /// Returns the host's state. `signal` is notified when that state changes.
    pub async fn survey(&self, signal: Arc<Notify>) -> Result<Survey, StopReason> {
        self.0.ask(|groups| groups.survey(signal)).await
    }

    /// The first `limit` groups after `after` that have a replica or a tombstone here.
    pub async fn catalog(
        &self,
        after: Option<GroupId>,
        limit: usize,
    ) -> Result<Vec<GroupId>, StopReason> {
        self.0
            .ask(move |groups| groups.catalog_page(after, limit))
            .await
    }

    /// What the host knows about each of these groups. Wakes no idle replica.
    pub async fn holdings(&self, ids: Vec<GroupId>) -> Result<Vec<Holding>, StopReason> {
        self.0
            .ask(move |groups| ids.iter().map(|id| groups.holding(*id)).collect())
            .await
    }

    /// Gives the host further addresses to try for the hosts that it does not reach.
    pub async fn suggest_addresses(&self, peers: Vec<Peer>) -> Result<(), StopReason> {
        self.0
            .ask(move |groups| groups.suggest_addresses(&peers))
            .await
    }

    /// Lets a replica without a leader ask these hosts whether it is still a member. If there is no
    /// link to one of them, this opens a temporary link, and the next call asks that host.
    pub async fn inquire(&self, group: GroupId, peers: Vec<Peer>) -> Result<(), StopReason> {
        self.0
            .ask(move |groups| groups.ask_strangers(group, &peers))
            .await
    }

    /// As [`Host::create`], with the internal label.
    pub async fn create_internal(
        &self,
        group: GroupId,
        membership: Membership,
        within: Duration,
    ) -> Result<(), GroupError> {
        let info = GroupInfo::new(group, INTERNAL_LABEL);
        self.0
            .change(group, Awaited::Created(within), |groups| {
                groups.create(info, membership)
            })
            .await
    }
}
