//! The [`Node`] type, and the way in which its requests reach the event loop. Its public methods
//! are in the files beside this one.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::config::Config;
use crate::hard_state::Identity;
use crate::id::{FoundingId, NodeId};
use crate::replica::api::error::StopReason;
use crate::replica::api::events::{NodeEvent, Signals};
use crate::replica::api::watched::Watched;
use crate::replica::clock::Clock;
use crate::replica::program::HookSlot;
use crate::replica::published::Published;
use crate::replica::requests::call_batch::{CallBatch, Caller, Handover};
use crate::replica::requests::loss_hook::LossHookSlot;
use crate::replica::requests::reply_queue::ReplyQueues;
use crate::replica::requests::request::{ProposalLimit, ReplicaKey, Request, Requests};
use crate::replica::workers::loan::Loan;
use crate::replica::workers::shared_replay::Replays;
use crate::report::Leadership;
use crate::state_machine::CommandVersions;
use crate::state_machine::meter::SessionMeter;
use crate::time::Timestamp;
use crate::transport::Transport;

/// A handle to a running node. Clone it freely: the node runs until [`Node::shutdown`] is called, or the
/// last handle is dropped. A replica in a [`Host`](crate::host::Host) also runs without handles of its own.
///
/// [`Node::builder`] starts a node. Every method may be called on any thread and any executor.
/// Every future resolves: with a result, with an error that says whether anything may have changed,
/// or with the reason why the node stopped.
#[derive(Clone)]
#[doc(alias("NodeHost", "server", "replica"))]
pub struct Node {
    pub(crate) shared: Arc<ReplicaShared>,
    /// The queue to the event loop, which ends when the last sender is dropped.
    pub(crate) requests: Requests,
}

/// The state that all replicas of a host share with their handles.
pub(crate) struct HostShared {
    /// The address at which the transport listens; `None` if it has none.
    pub(crate) address: Option<String>,
    /// Weak, because a handle must not keep the transport of a stopped node alive. `None` in the
    /// simulator.
    pub(crate) transport: Option<Weak<dyn Transport>>,
    /// Whether the transport knows that no other node can have this one as a member.
    pub(crate) is_new_to_network: bool,
    pub(crate) replies: ReplyQueues,
    /// Collects a service's calls, so that they reach the event loop together. `None` in the
    /// simulator.
    pub(crate) batch: Option<Arc<CallBatch>>,
    /// The callbacks into the service, for rolling upgrades.
    pub(crate) hooks: HookSlot,
    /// Saves a group's state before it is destroyed or replaced by a backup.
    pub(crate) loss_hook: LossHookSlot,
    /// The time at which the link with each host has last worked.
    pub(crate) links_heard: Mutex<BTreeMap<NodeId, Timestamp>>,
}

/// The state that the handles of one replica share with each other and with the event loop.
pub(crate) struct ReplicaShared {
    pub(crate) key: ReplicaKey,
    pub(crate) identity: Identity,
    /// Whether this is a replica of a cluster's directory, which its host hides from users.
    pub(crate) is_internal: bool,
    /// The bootstrap id of a host's replica, once the host knows it.
    pub(crate) bootstrap: Mutex<Option<FoundingId>>,
    pub(crate) host: Arc<HostShared>,
    pub(crate) leadership: Arc<Watched<Leadership>>,
    /// The current settings. Only the event loop changes them.
    pub(crate) config: Mutex<Arc<Config>>,
    /// Whether the replica takes no more requests.
    pub(crate) is_closed: AtomicBool,
    pub(crate) clock: Clock,
    pub(crate) published: Arc<Published>,
    /// The commands that the state machine knows.
    pub(crate) command_versions: CommandVersions,
    /// Reads the size of the state machine's session tables.
    pub(crate) session_meter: Option<SessionMeter>,
    /// Whether a backup in checkpoint format is moved out of the log while it is restored, and so
    /// needs disk space only once.
    pub(crate) spools_backups: bool,
    /// Access to the snapshot store and the restore check, which ends when the replica stops.
    pub(crate) loan: Loan,
    /// The copies of the session table that subscriptions share. Set by the first subscription that
    /// needs one.
    pub(crate) replays: OnceLock<Arc<Replays>>,
    /// The number of proposals whose callers were told that the outcome is unknown.
    pub(crate) proposals_failed: AtomicU64,
    /// Limits the proposals that wait for the event loop.
    pub(crate) gate: ProposalLimit,
    pub(crate) signals: Arc<Signals<NodeEvent>>,
}

/// How a request was sent to the event loop. Keep this until the answer has come.
pub(crate) enum Sent<'a> {
    AtOnce,
    InBatch(Caller<'a>),
    /// The node has stopped, or is about to. The responders were dropped, so that no caller waits for them.
    Closed,
}

impl HostShared {
    /// `None` when the node has stopped.
    pub(crate) fn transport(&self) -> Option<Arc<dyn Transport>> {
        self.transport.as_ref()?.upgrade()
    }
}

impl ReplicaShared {
    pub(crate) fn config(&self) -> Arc<Config> {
        Arc::clone(&self.config.lock())
    }
}

impl Node {
    /// Sends a request to the event loop. Returns whether it did; otherwise the node has stopped, or is about to.
    pub(crate) fn send(&self, request: Request) -> bool {
        !self.shared.is_closed.load(Ordering::Relaxed)
            && self.requests.send((self.shared.key, request)).is_ok()
    }

    /// As [`Self::send`], but as part of a batch if `handover` asks for that.
    #[inline]
    pub(crate) fn send_by(&self, request: Request, handover: Handover) -> Sent<'_> {
        let shared = &self.shared;
        match &shared.host.batch {
            Some(batch) if handover == Handover::InBatch => {
                let is_open = !shared.is_closed.load(Ordering::Relaxed);
                let caller = is_open.then(|| batch.add(shared.key, request));
                caller.flatten().map_or(Sent::Closed, Sent::InBatch)
            }
            Some(_) | None => match self.send(request) {
                true => Sent::AtOnce,
                false => Sent::Closed,
            },
        }
    }

    /// Sends a request to the event loop, and waits for its answer or its end.
    pub(crate) async fn ask<T>(
        &self,
        request: Request,
        answer: oneshot::Receiver<T>,
    ) -> Result<T, StopReason> {
        // If the request cannot be sent, its responder is dropped, and the caller gets the reason of the
        // stop.
        self.send(request);
        match answer.await {
            Ok(answer) => Ok(answer),
            Err(_) => Err(self.stopped().await),
        }
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.id())
            .field("leadership", &self.shared.leadership.get())
            .finish_non_exhaustive()
    }
}
