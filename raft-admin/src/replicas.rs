//! The replicas of this process: one lone node, or all those of a host.
//!
//! The admin API's background tasks work on this type, so each is written once for both, and a host
//! needs no task for each group.

use std::sync::Arc;

use raft_core::host::{GroupQuery, GroupState, Host};
use raft_core::id::GroupId;
use raft_core::membership::Membership;
use raft_core::node::{Node, StopReason};

#[derive(Clone)]
pub(crate) enum Replicas {
    Lone(Node),
    Hosted(Host),
}

/// A page of the replicas that lead their groups, in the order of the groups' ids.
#[derive(Default)]
pub(crate) struct Leaders {
    pub(crate) replicas: Vec<(Node, Arc<Membership>)>,
    /// The group after which the next page begins. `None` if this is the last one.
    pub(crate) next: Option<GroupId>,
}

impl Replicas {
    pub(crate) fn host(&self) -> Option<&Host> {
        match self {
            Self::Lone(_) => None,
            Self::Hosted(host) => Some(host),
        }
    }

    pub(crate) fn is_lone(&self) -> bool {
        self.host().is_none()
    }

    /// The replica of a group. A host has it only while it runs.
    pub(crate) fn node(&self, group: GroupId) -> Option<Node> {
        match self {
            Self::Lone(node) => (node.identity().group == group).then(|| node.clone()),
            Self::Hosted(host) => host.node(group),
        }
    }

    pub(crate) async fn leaders(
        &self,
        after: Option<GroupId>,
        limit: usize,
    ) -> Result<Leaders, StopReason> {
        let mut leaders = Leaders::default();
        match self {
            Self::Lone(node) => {
                let raft = node.status().await?.raft;
                if raft.leadership.leader == Some(node.id()) {
                    leaders.replicas.push((node.clone(), raft.membership));
                }
            }
            Self::Hosted(host) => {
                let mut query = GroupQuery::default();
                query.after = after;
                query.limit = limit;
                query.state = Some(GroupState::Leader);
                let page = host.groups(query).await?;
                for group in page.groups {
                    leaders
                        .replicas
                        .extend(host.node(group.info.id).zip(group.membership));
                }
                leaders.next = page.next;
            }
        }
        Ok(leaders)
    }

    /// Waits until the lone node or the whole host has stopped.
    pub(crate) async fn stopped(&self) -> StopReason {
        match self {
            Self::Lone(node) => node.stopped().await,
            Self::Hosted(host) => host.stopped().await,
        }
    }
}
