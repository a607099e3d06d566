//! How a host dials a peer that may be a host or a lone node.
//!
//! A host accepts one connection for all groups, but a lone node accepts only a hello that names
//! its own group. The dialer cannot know which it will find. So it guesses a group, learns the
//! right one from a refusal, and drops the messages that a lone node cannot take.

use raft_core::id::{GroupId, NodeId, RecoveryEpoch};
use raft_core::wire::Lane;
use tokio::time::sleep;

use crate::connection::{Connection, LinkError, Origin};
use crate::context::Context;
use crate::sender::queue::{Batch, Found, Queue};

/// A hello names this group if the host knows none that the other end may have.
const NO_GROUP: GroupId = GroupId::new(u64::MAX);
/// The pause before dialing a lone node again whose group this host lacks, as a multiple of
/// `backoff_max`. It is long because that node logs each refusal.
const REST_BACKOFFS: u32 = 10;

/// Connects a lane of a host. If a lone node rejects the group in the hello, dials once more with
/// that node's group.
pub(super) async fn dial<'a>(
    context: &'a Context,
    queue: &Queue,
    to @ (peer, _): (NodeId, &str),
    lane: Lane,
) -> Result<Connection<'a>, LinkError> {
    let mut dialed = context.dial(origin(context, queue), to, lane).await;
    if let Err(LinkError::OtherGroup(group)) = dialed {
        queue.set_found(Found::LoneNode(group));
        if context.replica(group).is_some() {
            dialed = context.dial(origin(context, queue), to, lane).await;
        }
    }

    let is_lone = match &dialed {
        Ok(link) => {
            queue.set_found(link.lone_group().map_or(Found::Host, Found::LoneNode));
            !link.joins_hosts
        }
        Err(error) => {
            if queue.found() == Found::Host {
                queue.set_found(Found::Nothing);
            }
            matches!(error, LinkError::OtherGroup(_)) || error.other_epoch().is_some()
        }
    };

    if is_lone {
        context.inbox.lone_node(peer);
    }
    dialed
}

/// Chooses the group that a lone node at the other end most likely has.
fn origin(context: &Context, queue: &Queue) -> Origin {
    let replica = |group| context.replica(group).map(|(identity, _)| identity);
    let first = queue.first();
    let found = match queue.found() {
        Found::LoneNode(group) => replica(group),
        Found::Nothing | Found::Host => None,
    };
    let local = found.unwrap_or_else(|| match first {
        Some((group, epoch)) => replica(group).unwrap_or(context.identity_in(group, epoch)),
        // Most lone nodes have the default group.
        None => replica(GroupId::default())
            .unwrap_or(context.identity_in(NO_GROUP, RecoveryEpoch::default())),
    });
    // Host messages alone do not follow a lone node that has moved, or they would displace the lane
    // to its new address.
    let seeks = first
        .map(|(group, _)| group)
        .filter(|wanted| *wanted == local.group);
    Origin { local, seeks }
}

/// If a host is connected with a lone node, drops the messages that are not for that node. Returns
/// whether a new connection may take such messages.
pub(super) fn keep_deliverable(
    context: &Context,
    link: &Connection<'_>,
    peer: NodeId,
    batch: &mut Batch,
) -> bool {
    let Some(group) = link.lone_group() else {
        return false;
    };
    if !batch.of_host.is_empty() {
        batch.of_host.clear();
        context.inbox.lone_node(peer);
    }
    let (count, own) = (batch.of_groups.len(), link.local.epoch);
    (batch.of_groups).retain(|(epoch, message)| (message.group, *epoch) == (group, own));
    let dropped = count - batch.of_groups.len();
    context.counters.dropped_unreachable.add(dropped);
    let has_new_epoch = || {
        context
            .replica(group)
            .is_some_and(|(now, _)| now.epoch != own)
    };
    dropped > 0 && (link.is_detour || has_new_epoch())
}

/// Drops the messages for a lone node of a group that this host lacks, until it is time to dial
/// again.
pub(super) async fn rest(context: &Context, queue: &Queue, (peer, group): (NodeId, GroupId)) {
    tracing::debug!(node = %context.local.node, %peer, %group, "the peer is a lone node of a foreign group");
    for _ in 0..REST_BACKOFFS {
        let dropped = queue.clear();
        if dropped > 0 {
            context.counters.dropped_unreachable.add(dropped);
            context.inbox.lone_node(peer);
        }
        sleep(context.config.backoff_max.0).await;
        if context.replica(group).is_some() {
            return;
        }
    }
}
