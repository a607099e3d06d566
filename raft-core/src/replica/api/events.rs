//! Reports what happens in a node to any number of listeners, without letting a slow one delay the
//! node.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{broadcast, watch};

use super::error::StopReason;
use super::verification::Verification;
use super::watched::Watched;
use crate::config::SettingChange;
use crate::entry::Healed;
use crate::id::{Incarnation, LogId, LogIndex, NodeId};
use crate::membership::Membership;
use crate::report::{InvalidMessage, Leadership, LeadershipReason, Obstacle};
use crate::snapshot::SnapshotMeta;

/// An event in a node, for monitoring and for applications that react to leadership changes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum NodeEvent {
    /// Role, term or known leader changed.
    LeadershipChanged(Leadership),
    /// This member has known no leader for some election timeouts. Reported once for each lost leader.
    Leaderless {
        /// The time since the last leader was lost, or since the node started.
        lasts: Duration,
        /// The reason why the last leader no longer leads.
        reason: LeadershipReason,
    },
    /// A different membership is in force.
    MembershipChanged {
        /// The entry of the membership.
        at: LogId,
        /// The membership.
        membership: Arc<Membership>,
    },
    /// The group gives this node's vote to a different [incarnation](Incarnation), that is, to a
    /// different disk. So this node abstains from elections, and counts for no quorum. If an old
    /// disk was put back, move its directory aside and start the node on an empty one. If
    /// [`Config::rejoin_with_empty_stores`](crate::config::Config::rejoin_with_empty_stores) is
    /// off, remove the node from the group and add it again.
    IncarnationSuperseded {
        /// The incarnation that has the vote.
        by: Incarnation,
    },
    /// This node does not belong to the group: it was removed while it was away, or its log says so. From
    /// now on it campaigns only rarely. Stop it, or add it to the group again. This is
    /// not an error while a new node is being added: the leader will reach it.
    Removed {
        /// The committed entry whose membership does not contain the node.
        at: LogId,
    },
    /// This node has lost its data, and gets it back from the leader. Its stores were corrupt and
    /// have been rebuilt, or they were empty although the group knows the node. It abstains from
    /// elections, and becomes a voter again without an operator. The event comes once a leader is
    /// heard; [`RaftStatus::rebuilding`](crate::node::RaftStatus::rebuilding) is set from the
    /// start.
    Rebuilding {
        /// The corruption that was found.
        reason: String,
    },
    /// The repair is over: the lost data is back, and the node counts in the group as before.
    Rebuilt,
    /// The disk of this node has lost entries that it had acknowledged: it is an old copy, or has ignored an fsync.
    /// The leader sends the entries again.
    LossFound {
        /// The last entry that it had acknowledged.
        acknowledged: LogIndex,
        /// The last entry that it has.
        last: LogIndex,
    },
    /// On a leader: another member's disk has lost entries that it had acknowledged.
    PeerLostEntries {
        /// The member.
        node: NodeId,
        /// The last entry that it had acknowledged.
        acknowledged: LogIndex,
        /// The last entry that it has.
        last: LogIndex,
    },
    /// This node's campaign has shown why the group cannot elect a leader.
    /// [`RaftStatus::obstacle`](crate::node::RaftStatus::obstacle) has the same reason.
    Obstructed(Obstacle),
    /// A snapshot of this node's state machine is durable.
    SnapshotTaken(SnapshotMeta),
    /// A [restored](crate::node::Node::restore_backup) backup has become the state. A member does not report a restore
    /// that was committed before it started, although it may replay it.
    BackupRestored {
        /// The entry that ended the restore.
        at: LogId,
    },
    /// A snapshot could not be taken. No data is lost, and the node will try again.
    SnapshotFailed {
        /// The reason.
        detail: String,
    },
    /// A leader's snapshot arrived and is durable.
    SnapshotReceived {
        /// The leader.
        from: NodeId,
        /// The description of the snapshot.
        meta: SnapshotMeta,
    },
    /// A snapshot was sent, and is durable at its receiver.
    SnapshotSent {
        /// The receiver.
        to: NodeId,
        /// The snapshot's last entry.
        last: LogId,
    },
    /// A snapshot could not be sent. The node will try again.
    SnapshotNotSent {
        /// The receiver.
        to: NodeId,
        /// The reason.
        detail: String,
    },
    /// The newest snapshot is corrupt or missing, and this node takes a new one. If a follower needs the
    /// snapshot, this node also transfers the leadership to a voter that may have an intact one.
    SnapshotUnreadable {
        /// The follower, or this node if the snapshot was requested here, for instance for a backup.
        to: NodeId,
        /// The file, and what is wrong with it.
        detail: String,
    },
    /// This node's disk is nearly full. The node purges its log, and transfers its leadership. Free
    /// some space, or give it a larger disk.
    DiskFull {
        /// The free space, in bytes.
        free: u64,
    },
    /// The disk of this node has more free space than [`disk_reserve`](crate::config::Config::disk_reserve) again.
    DiskHasRoom {
        /// The free space, in bytes.
        free: u64,
    },
    /// Settings were changed while the node runs.
    SettingsChanged(Vec<SettingChange>),
    /// The connection to a peer broke, or cannot be made.
    PeerUnreachable(NodeId),
    /// Two processes claim to be the same member: one is a copy, for example of a machine's image. The group
    /// keeps the one at the known address, and rejects the other. Repeated while both run.
    DuplicateNode {
        /// The member.
        node: NodeId,
        /// The address at which the member answers.
        address: String,
        /// The address of the process that is rejected.
        duplicate: String,
    },
    /// A peer sent an invalid message, which was ignored. A peer of a separately bootstrapped group is reported once.
    InvalidMessageDropped(InvalidMessage),
    /// The node has stopped. This is the last event.
    Stopped(StopReason),
    /// On a leader: a member has answered no heartbeat for half an election timeout. Reported once, until the member
    /// resumes or the leadership ends. The next leader reports it again.
    #[doc(alias = "FailedHeartbeatObservation")]
    PeerSilent(NodeId),
    /// On a leader: a member that it has reported as [silent](NodeEvent::PeerSilent) answers again.
    #[doc(alias = "ResumedHeartbeatObservation")]
    PeerResumed(NodeId),
    /// This leader has compared the members' states, on request or on its schedule.
    Verified(Verification),
    /// On a leader: a member whose state has diverged has saved a copy of it, and now gets the
    /// leader's state.
    Healed(Healed),
    /// This leader has found that the state machine's digest is [faulty](crate::node::Status::has_faulty_digest).
    FaultyDigest,
}

/// The events of one node since [`crate::node::Node::events`] was called, or those of a [host](crate::host::Host::events).
///
/// The stream is bounded and never delays the node: a slow reader misses the oldest events, and
/// [`EventStream::missed`] counts them.
#[derive(Debug)]
pub struct EventStream<E = NodeEvent> {
    events: broadcast::Receiver<E>,
    stopped: watch::Receiver<Option<StopReason>>,
    missed: u64,
}

/// Broadcasts the events of a node or a host to its handles, and the reason why it has stopped.
#[derive(Debug)]
pub(crate) struct Signals<E> {
    /// Made for the first listener, because it takes far more memory than an idle replica.
    events: OnceLock<broadcast::Sender<E>>,
    /// `None` until the node or host has stopped.
    stopped: Watched<Option<StopReason>>,
}

/// The number of events of a node that a reader may lag behind.
pub(crate) const EVENTS_MAX: usize = 1_024;

impl<E: Clone> Signals<E> {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            events: OnceLock::new(),
            stopped: Watched::new(None),
        })
    }

    /// A stream whose reader may lag behind by `events_max` events.
    pub(crate) fn listen(&self, events_max: usize) -> EventStream<E> {
        let events = self
            .events
            .get_or_init(|| broadcast::Sender::new(events_max));
        EventStream {
            events: events.subscribe(),
            stopped: self.stopped.subscribe(),
            missed: 0,
        }
    }

    pub(crate) fn publish(&self, event: E) {
        if let Some(events) = self.events.get() {
            // Fails if there is no listener.
            let _ = events.send(event);
        }
    }

    pub(crate) fn stop(&self, reason: StopReason) {
        self.stopped.replace(Some(reason));
    }

    pub(crate) fn stop_reason(&self) -> Option<StopReason> {
        self.stopped.get()
    }

    pub(crate) async fn stopped(&self) -> StopReason {
        let mut stopped = self.stopped.subscribe();
        let reason = stopped.wait_for(Option::is_some).await.ok();
        (reason.and_then(|reason| reason.clone())).unwrap_or(StopReason::RuntimeGone)
    }
}

impl Signals<NodeEvent> {
    /// Tells the listeners, and then those that wait for the end.
    pub(crate) fn stop_node(&self, reason: StopReason) {
        self.publish(NodeEvent::Stopped(reason.clone()));
        self.stop(reason);
    }
}

impl<E: Clone> EventStream<E> {
    /// Waits for the next event. `None` if the node has stopped and all events were read.
    pub async fn next(&mut self) -> Option<E> {
        loop {
            let received = tokio::select! {
                biased;
                received = self.events.recv() => Some(received),
                _ = self.stopped.wait_for(Option::is_some) => None,
            };
            match received {
                Some(Ok(event)) => return Some(event),
                Some(Err(broadcast::error::RecvError::Lagged(count))) => self.missed += count,
                Some(Err(broadcast::error::RecvError::Closed)) => return None,
                None => return self.left_over(),
            }
        }
    }

    /// The number of events that this reader has missed because it was too slow.
    pub fn missed(&self) -> u64 {
        self.missed
    }

    fn left_over(&mut self) -> Option<E> {
        loop {
            match self.events.try_recv() {
                Ok(event) => return Some(event),
                Err(broadcast::error::TryRecvError::Lagged(count)) => self.missed += count,
                Err(_) => return None,
            }
        }
    }
}
