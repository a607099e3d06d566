//! The calls that `raft-cluster` makes on a host to keep a cluster's directory.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::error::GroupError;
use super::groups::{Awaited, Holding, Survey};
use super::handle::Host;
use super::machines::{GroupInfo, INTERNAL_LABEL};
use crate::id::GroupId;
use crate::membership::{Membership, Peer};
use crate::node::{Node, StopReason};

/// A host, with the calls that only the layer above it may make.
#[derive(Clone, Debug)]
pub struct HostLayer(Host);

#[expect(
    clippy::missing_errors_doc,
    reason = "each call fails as those of `Host` do"
)]
impl HostLayer {
    /// Only one layer of a host may take surveys.
    pub fn new(host: Host) -> Self {
        Self(host)
    }

    /// As [`Host::node`], also for a group with the internal label.
    pub fn node(&self, group: GroupId) -> Option<Node> {
        self.0.any_node(group)
    }

    /// The state of the host. `signal` is notified when a further survey would differ.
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

    /// The host's knowledge of each of these groups. It wakes no replica.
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

    /// Lets a replica without a leader ask these hosts whether it is still a member. A host without a link gets one for a
    /// while, and is asked at the next call.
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
