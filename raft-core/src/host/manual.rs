//! Lets the simulator use the real [`Node`] API, such as subscriptions, leader tasks and waits,
//! without an event loop. The simulator passes each request to the replica itself.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::groups::Parts;
use crate::config::ConfigError;
use crate::node::handle::{HostShared, ReplicaShared};
use crate::node::{Node, StopReason};
use crate::replica::Replica;
use crate::replica::api::events::Signals;
use crate::replica::clock::Clock;
use crate::replica::handlers::dispatch::ForDriver;
use crate::replica::program::HookSlot;
use crate::replica::requests::loss_hook::LossHookSlot;
use crate::replica::requests::reply_queue::ReplyQueues;
use crate::replica::requests::request::{ProposalLimit, ReplicaKey, Request};
use crate::replica::workers::loan::Loan;

/// A [`Node`] of one run of a replica. Its requests queue up until the owner calls
/// [`Self::pass_on`].
///
/// The handle has the real clock. So deadlines of proposals, lease reads and bounded reads do not
/// work in simulated time.
#[derive(Debug)]
pub struct ManualNode {
    node: Node,
    requests: mpsc::UnboundedReceiver<(ReplicaKey, Request)>,
}

impl ManualNode {
    /// A handle of the replica that was [attached](super::groups::Driver::attach) with these
    /// arguments.
    pub fn new(key: ReplicaKey, replica: &Replica, parts: &Parts) -> Self {
        let host = Arc::new(HostShared {
            address: None,
            transport: None,
            is_new_to_network: false,
            replies: ReplyQueues::without_runtime(),
            batch: None,
            hooks: HookSlot::default(),
            loss_hook: LossHookSlot::default(),
            links_heard: Mutex::default(),
        });
        let shared = Arc::new(shared_of(key, replica, parts, host, Clock::start()));
        let (sender, requests) = mpsc::unbounded_channel();
        let node = Node {
            shared,
            requests: sender,
        };
        Self { node, requests }
    }

    /// The handle.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// The number of requests that wait for [`Self::pass_on`].
    pub fn requests(&self) -> usize {
        self.requests.len()
    }

    /// Gives the replica the oldest request, if there is one. May read its snapshots.
    pub fn pass_on(&mut self, replica: &mut Replica) {
        let Ok((_, request)) = self.requests.try_recv() else {
            return;
        };
        let shared = &self.node.shared;
        shared.gate.leave_with([&request].into_iter());
        match replica.take_request(request) {
            None => {}
            Some(ForDriver::StartReplay(start)) => {
                // If the replica has stopped, the caller gets the reason from its handle.
                let _ = shared.loan.with_snapshots(|snapshots| {
                    start.perform(snapshots, &shared.is_closed);
                    Ok(())
                });
            }
            Some(ForDriver::Bootstrap(members, reply)) => replica.bootstrap(*members, reply),
            Some(ForDriver::Change(change, reply)) => replica.change_membership(change, reply),
            Some(ForDriver::SetConfig(_, reply)) => {
                let text = "a simulated node has no settings of its own: configure its replica";
                // Fails if the caller has gone.
                let _ = reply.send(Err(ConfigError(text.to_owned()).into()));
            }
        }
    }

    /// Tells the callers that the replica has stopped.
    pub fn stop(mut self, reason: StopReason) {
        let shared = &self.node.shared;
        shared.is_closed.store(true, Ordering::Relaxed);
        while let Ok((_, request)) = self.requests.try_recv() {
            request.fail(&reason);
        }
        shared.loan.end();
        shared.signals.stop_node(reason);
    }
}

/// Builds the state that the handles of a replica share, with `session_meter` unset.
pub(super) fn shared_of(
    key: ReplicaKey,
    replica: &Replica,
    parts: &Parts,
    host: Arc<HostShared>,
    clock: Clock,
) -> ReplicaShared {
    let config = replica.raft().config();
    ReplicaShared {
        key,
        identity: parts.identity,
        is_internal: false,
        bootstrap: Mutex::new(replica.raft().founding()),
        host,
        leadership: Arc::clone(&replica.leadership),
        config: Mutex::new(Arc::clone(config)),
        is_closed: AtomicBool::new(false),
        clock,
        published: Arc::clone(&replica.published),
        command_versions: parts.command_versions.clone(),
        session_meter: None,
        spools_backups: parts.applier.spools(),
        loan: Loan::new(Arc::clone(&parts.snapshots), parts.restore_check.clone()),
        replays: OnceLock::new(),
        proposals_failed: AtomicU64::new(0),
        gate: ProposalLimit::new(config),
        signals: Signals::new(),
    }
}
