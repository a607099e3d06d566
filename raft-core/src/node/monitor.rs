//! The identity, status and events of a node.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::oneshot;

use super::handle::Node;
use crate::hard_state::Identity;
use crate::id::{NodeId, RecoveryEpoch};
use crate::replica::api::error::StopReason;
use crate::replica::api::events::{EVENTS_MAX, EventStream};
use crate::replica::api::status::Status;
use crate::replica::published::DELEGATED;
use crate::replica::requests::request::Request;
use crate::store::StoreError;
use crate::time::Timestamp;

/// # Monitoring
impl Node {
    /// The id of the node.
    pub fn id(&self) -> NodeId {
        self.shared.identity.node
    }

    /// Cluster, group, node, incarnation and recovery epoch.
    pub fn identity(&self) -> Identity {
        let started = self.shared.identity;
        let joined = self.shared.published.later_epoch.get();
        let epoch = joined.unwrap_or(started.epoch);
        Identity { epoch, ..started }
    }

    /// The address at which the transport listens, with the port that the system chose. `None` if it has
    /// none.
    pub fn local_address(&self) -> Option<&str> {
        self.shared.host.address.as_deref()
    }

    /// The node's current status: role, log positions, membership, health and counters.
    ///
    /// # Errors
    /// The reason why the node stopped, if the node has stopped.
    #[doc(alias("metrics", "Stats"))]
    pub async fn status(&self) -> Result<Status, StopReason> {
        Ok(*self.status_after(0).await?)
    }

    /// Waits until the status meets `condition`, and returns that status. The condition is checked now, and again
    /// whenever the node has done something. It may miss a state that lasts only for a moment. For role, term and leader,
    /// [`Node::watch`] is cheaper. To wait until a node can serve, use [`Node::caught_up`].
    ///
    /// While the node is idle, the condition is checked at intervals that double from one heartbeat interval up to ten
    /// election timeouts. So it may also depend on the time.
    ///
    /// ```
    /// use raft_core::{Node, StopReason};
    ///
    /// async fn becomes_voter(node: &Node) -> Result<(), StopReason> {
    ///     node.wait_for(|status| status.raft.membership.is_voter(node.id())).await?;
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// The reason why the node stopped, if the node stops before.
    #[doc(alias = "wait")]
    pub async fn wait_for(
        &self,
        mut condition: impl FnMut(&Status) -> bool,
    ) -> Result<Status, StopReason> {
        const IDLE_TIMEOUTS_MAX: u32 = 10;
        let config = self.shared.config();
        let mut within = config.heartbeat_interval;
        let mut steps = 0;
        loop {
            let status = self.status_within(steps, within).await?;
            if condition(&status) {
                return Ok(*status);
            }
            within = match status.counters.steps > steps {
                true => config.heartbeat_interval,
                false => (2 * within).min(IDLE_TIMEOUTS_MAX * config.election_timeout),
            };
            steps = status.counters.steps;
        }
    }

    /// A stream of the node's events from now on.
    #[doc(alias("Observer", "RegisterObserver"))]
    pub fn events(&self) -> EventStream {
        self.shared.signals.listen(EVENTS_MAX)
    }

    /// The time since this node last got a heartbeat or entries from a leader. `None` on a leader, and until a leader is
    /// heard after the start or after this node has led. Does not involve the event loop. In a host, the heartbeats of the
    /// leader's host count too.
    ///
    /// A node that hears its leader may still lack entries. To limit staleness, read with [`ReadMode::Bounded`](super::ReadMode::Bounded).
    #[doc(alias = "LastContact")]
    pub fn last_contact(&self) -> Option<Duration> {
        let heard = self.shared.published.leader_heard.load(Ordering::Relaxed);
        let heard = match heard {
            DELEGATED => {
                let leader = self.shared.leadership.get().leader?;
                let links = self.shared.host.links_heard.lock();
                *links.get(&leader)?
            }
            _ => Timestamp::from_nanos(heard.checked_sub(1)?),
        };
        Some(self.shared.clock.now().since(heard))
    }

    /// The size of the files in which the node keeps its data, in bytes. `None` if they are not on a disk. Blocks
    /// while it looks at them. A lone node that has stopped returns the size at its stop.
    ///
    /// # Errors
    /// [`StoreError::Io`], and [`StoreError::Misuse`] if the replica of a host has stopped.
    pub fn stored_bytes(&self) -> Result<Option<u64>, StoreError> {
        self.shared.loan.stored_bytes()
    }

    /// Resolves when this lone node has joined a later recovery epoch, with that epoch. A node does so by itself if it has no data,
    /// and its group was recovered at some time (see `docs/operate/recover.md`). For any other node, this resolves only when the
    /// node stops.
    ///
    /// # Errors
    /// The reason why the node stopped, if the node stops before.
    pub async fn later_epoch(&self) -> Result<RecoveryEpoch, StopReason> {
        let mut later = self.shared.published.later_epoch.subscribe();
        loop {
            if let Some(epoch) = *later.borrow_and_update() {
                return Ok(epoch);
            }
            tokio::select! {
                _ = later.changed() => {}
                reason = self.stopped() => return Err(reason),
            }
        }
    }

    /// As [`Node::status_within`], with a limit of one election timeout.
    pub(crate) async fn status_after(&self, steps: u64) -> Result<Box<Status>, StopReason> {
        let within = self.shared.config().election_timeout;
        self.status_within(steps, within).await
    }

    /// The status, as soon as the core has handled more than `steps` events, or `within` has
    /// passed. The core handles its first event when it starts.
    pub(super) async fn status_within(
        &self,
        steps: u64,
        within: Duration,
    ) -> Result<Box<Status>, StopReason> {
        let (reply, answer) = oneshot::channel();
        self.ask(Request::StatusAfter(steps, within, reply), answer)
            .await
    }
}
