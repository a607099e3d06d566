//! The handle by which a program uses a running node.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use crate::config::{Config, SettingChange};
use crate::consensus::{Leadership, TransferTarget};
use crate::hard_state::Identity;
use crate::id::{FoundingId, LogIndex, NodeId, RecoveryEpoch};
use crate::replica::api::backup::BackupDescription;
use crate::replica::api::error::{ReadError, SnapshotError, StopReason, TransferLeadershipError};
use crate::replica::api::events::{EVENTS_MAX, EventStream, NodeEvent, Signals};
use crate::replica::api::results::{ReadMode, ReadPoint};
use crate::replica::api::status::Status;
use crate::replica::api::watched::Watched;
use crate::replica::clock::Clock;
use crate::replica::program::HookSlot;
use crate::replica::published::{DELEGATED, Published};
use crate::replica::requests::call_batch::{CallBatch, Caller, Handover};
use crate::replica::requests::check_config::SetConfigError;
use crate::replica::requests::loss_hook::LossHookSlot;
use crate::replica::requests::pending_snapshots::SNAPSHOT_TIMEOUT;
use crate::replica::requests::reply_queue::ReplyQueues;
use crate::replica::requests::request::{ProposalLimit, ReplicaKey, Request, Requests};
use crate::replica::workers::loan::Loan;
use crate::replica::workers::shared_replay::Replays;
use crate::snapshot::SnapshotMeta;
use crate::state_machine::CommandVersions;
use crate::state_machine::meter::SessionMeter;
use crate::store::{SnapshotRead, SnapshotStore, StoreError};
use crate::time::Timestamp;
use crate::transport::Transport;

/// A handle to a running node. Clone it freely: the node runs until [`Node::shutdown`] is called, or the
/// last handle is dropped. A replica in a [`Host`](crate::host::Host) also runs without handles of its own.
///
/// Every method may be called on any thread and any executor. Every future resolves: with a result, with an
/// error that says whether anything may have changed, or with the reason why the node stopped (rule 6).
#[derive(Clone)]
#[doc(alias("NodeHost", "server", "replica"))]
pub struct Node {
    pub(crate) shared: Arc<Shared>,
    /// The event loop ends when the last of these is dropped.
    pub(crate) requests: Requests,
}

/// The state that all replicas of a host share with their handles.
pub(crate) struct Surroundings {
    /// The address at which the transport listens; `None` if it has none.
    pub(crate) address: Option<String>,
    /// A handle must not keep the transport of a stopped node. `None` in the simulator.
    pub(crate) transport: Option<Weak<dyn Transport>>,
    /// Whether the transport knows that no other node can have this one as a member.
    pub(crate) is_new_to_network: bool,
    pub(crate) replies: ReplyQueues,
    /// `None` in the simulator.
    pub(crate) batch: Option<Arc<CallBatch>>,
    pub(crate) hooks: HookSlot,
    pub(crate) loss_hook: LossHookSlot,
    /// The time at which the link with each host has last worked.
    pub(crate) links_heard: Mutex<BTreeMap<NodeId, Timestamp>>,
}

/// The state that the handles of one replica share with each other and with the event loop.
pub(crate) struct Shared {
    pub(crate) key: ReplicaKey,
    pub(crate) identity: Identity,
    /// Whether this is a replica of a cluster's directory, which its host hides from users.
    pub(crate) is_internal: bool,
    /// The bootstrap id of a host's replica, once the host knows it.
    pub(crate) bootstrap: Mutex<Option<FoundingId>>,
    pub(crate) host: Arc<Surroundings>,
    pub(crate) leadership: Arc<Watched<Leadership>>,
    /// The present settings. Only the event loop changes them.
    pub(crate) config: Mutex<Arc<Config>>,
    /// Whether the replica takes no more requests.
    pub(crate) is_closed: AtomicBool,
    pub(crate) clock: Clock,
    pub(crate) published: Arc<Published>,
    /// The commands that the state machine knows.
    pub(crate) command_versions: CommandVersions,
    /// Reads the size of the state machine's session tables.
    pub(crate) session_meter: Option<SessionMeter>,
    /// Whether a backup of a checkpoint leaves the log while it is restored.
    pub(crate) spools_backups: bool,
    pub(crate) loan: Loan,
    /// Set by the first subscription that needs a session table.
    pub(crate) replays: OnceLock<Arc<Replays>>,
    /// The number of proposals whose callers were told that the outcome is unknown.
    pub(crate) proposals_failed: AtomicU64,
    /// Limits the proposals that wait for the event loop.
    pub(crate) gate: ProposalLimit,
    pub(crate) signals: Arc<Signals<NodeEvent>>,
}

/// The way in which a request was handed over. Keep this until the answer has come.
pub(crate) enum Sent<'a> {
    AtOnce,
    InBatch(Caller<'a>),
    /// The node has stopped, or is about to. The responders were dropped, so that no caller waits for them.
    Refused,
}

impl Surroundings {
    /// `None` when the node has stopped.
    pub(crate) fn transport(&self) -> Option<Arc<dyn Transport>> {
        self.transport.as_ref()?.upgrade()
    }
}

impl Shared {
    pub(crate) fn config(&self) -> Arc<Config> {
        Arc::clone(&self.config.lock())
    }
}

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

    /// Waits until this node's state machine may be read with the freshness of `mode`. Returns the index
    /// through which the machine has applied the log. Works on every member.
    ///
    /// # Errors
    /// [`ReadError`]. Nothing was changed, so the read may be tried again.
    #[doc(alias("ensure_linearizable", "read_index", "ReadIndex", "SyncRead"))]
    pub async fn read_barrier(&self, mode: ReadMode) -> Result<LogIndex, ReadError> {
        Ok(self.read_point(mode).await?.index)
    }

    /// As [`Node::read_barrier`], and also returns the group's time. With [`ReadMode::Timed`] the time is
    /// as recent as requested; with any other mode it is that of the last applied entry.
    ///
    /// # Errors
    /// As [`Node::read_barrier`].
    pub async fn read_point(&self, mode: ReadMode) -> Result<ReadPoint, ReadError> {
        self.read_point_by(mode, Handover::AtOnce).await
    }

    pub(crate) async fn read_point_by(
        &self,
        mode: ReadMode,
        handover: Handover,
    ) -> Result<ReadPoint, ReadError> {
        if matches!(mode, ReadMode::Bounded { lag } if lag.is_zero()) {
            return Err(ReadError::ZeroLag);
        }
        let now = || self.shared.clock.now_for_reads();
        if let Some(point) = self.shared.published.answer(mode, now) {
            // Otherwise a loop of such reads would never yield to the other tasks of its thread.
            tokio::task::coop::consume_budget().await;
            return Ok(point);
        }

        let (reply, answer) = self.shared.host.replies.channel();
        let mut sent = self.send_by(Request::Read(mode, reply), handover);
        if let Sent::InBatch(caller) = &mut sent {
            caller.gather().await;
        }

        match answer.await {
            Ok(answer) => answer,
            Err(_) => Err(ReadError::Stopped(self.stopped().await)),
        }
    }

    /// An estimate of the group's current time, as `now` for a [named request](crate::sessions::execute_named). It costs no message,
    /// and advances while the group is idle.
    ///
    /// It is an upper bound, so never use it to decide that something has expired. It is ahead by 0.1 % of the time since this
    /// node's last own command, and after an election or a restart by up to all of that time.
    ///
    /// `None` until this node has seen an entry before its commit, after its start and after it has installed a snapshot or a
    /// backup. Use [`ReadMode::Timed`] then.
    pub fn estimated_time(&self) -> Option<crate::time::ClusterTime> {
        self.shared
            .published
            .estimated_time(self.shared.clock.now())
    }

    /// One consistent view of the node.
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

    /// As [`Node::status_within`] an election timeout.
    pub(crate) async fn status_after(&self, steps: u64) -> Result<Box<Status>, StopReason> {
        let within = self.shared.config().election_timeout;
        self.status_within(steps, within).await
    }

    /// The status, as soon as the core has made more than this number of steps, or `within` has passed. The core makes its
    /// first step when it starts.
    pub(super) async fn status_within(
        &self,
        steps: u64,
        within: Duration,
    ) -> Result<Box<Status>, StopReason> {
        let (reply, answer) = oneshot::channel();
        self.ask(Request::StatusAfter(steps, within, reply), answer)
            .await
    }

    /// The time since this node last got a heartbeat or entries from a leader. `None` on a leader, and until a leader is
    /// heard after the start or after this node has led. Does not involve the event loop. In a host, the heartbeats of the
    /// leader's host count too.
    ///
    /// A node that hears its leader may still lack entries. To limit staleness, read with [`ReadMode::Bounded`].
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

    /// The current role, term and known leader. Reading them is cheap, and does not involve the event loop.
    pub fn leadership(&self) -> Leadership {
        self.shared.leadership.get()
    }

    /// The [leadership](Node::leadership), as a value whose changes you can await.
    ///
    /// **Copy the value out at once,** as in `let now = *watch.wait_for(..).await?;`. The `Ref` that `borrow` and `wait_for` return
    /// holds Tokio's lock of the channel. While you keep one, the next change blocks the event loop, with all groups of its host,
    /// and [`Node::shutdown`] does not return. [`Node::leadership`] and [`Node::wait_for`] hold no lock.
    ///
    /// A node that stops, for whatever reason, publishes a last value before [`Node::stopped`] resolves: it
    /// is a follower and knows no leader. Then the channel closes.
    #[doc(alias("LeaderCh", "current_leader", "is_leader"))]
    pub fn watch(&self) -> watch::Receiver<Leadership> {
        self.shared.leadership.subscribe()
    }

    /// The events of the node from now on.
    #[doc(alias("Observer", "RegisterObserver"))]
    pub fn events(&self) -> EventStream {
        self.shared.signals.listen(EVENTS_MAX)
    }

    /// Takes a snapshot of everything that is applied now, and returns when it is durable. If a snapshot
    /// contains all of it already, that one is verified and returned; a corrupt one is replaced. Waits for at most an hour.
    ///
    /// # Errors
    /// [`SnapshotError`]. The node continues, unless the error says that it has stopped.
    #[doc(alias("compact", "RequestSnapshot"))]
    pub async fn snapshot(&self) -> Result<SnapshotMeta, SnapshotError> {
        self.snapshot_within(SNAPSHOT_TIMEOUT).await
    }

    /// As [`Node::snapshot`], but waits at most this long.
    ///
    /// # Errors
    /// As [`Node::snapshot`]. After [`SnapshotError::TimedOut`], a snapshot that has begun goes on.
    pub async fn snapshot_within(&self, deadline: Duration) -> Result<SnapshotMeta, SnapshotError> {
        let (reply, answer) = oneshot::channel();
        self.ask(Request::Snapshot(deadline, reply), answer)
            .await
            .unwrap_or_else(|reason| Err(SnapshotError::Stopped(reason)))
    }

    /// Takes a snapshot as [`Node::snapshot`], and opens it, which may block for a moment. The bytes are those
    /// that the state machine wrote, and are verified while they are read. Keep them together with their
    /// description, which has the date and the [kind](crate::state_machine::StateMachine::backup_kind) of the
    /// state machine. They can bootstrap a new group
    /// ([`NodeBuilder::initial_state`](super::NodeBuilder::initial_state)), or replace the state of a running one
    /// ([`Node::restore_backup`]). Call [`Node::read_barrier`] before, if the backup must contain every write that
    /// was acknowledged so far.
    ///
    /// ```
    /// use std::io::{Cursor, Read};
    ///
    /// async fn undo_a_mistake(leader: &raft_core::Node) -> Result<(), Box<dyn std::error::Error>> {
    ///     let (description, mut reader) = leader.create_backup().await?;
    ///     let mut backup = Vec::new();
    ///     reader.read_to_end(&mut backup)?; // In production: a file or an object store.
    ///
    ///     leader.propose("a mistake").await?;
    ///     leader.restore_backup(description, Cursor::new(backup)).await?;
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// As [`Node::snapshot`], with a deadline of a day. [`SnapshotError::Failed`] also if it cannot be opened.
    pub async fn create_backup(
        &self,
    ) -> Result<(BackupDescription, Box<dyn SnapshotRead>), SnapshotError> {
        self.create_backup_by(false).await
    }

    /// The snapshot of a backup that `is_last` may use most of the `disk_reserve`.
    pub(crate) async fn create_backup_by(
        &self,
        is_last: bool,
    ) -> Result<(BackupDescription, Box<dyn SnapshotRead>), SnapshotError> {
        // A backup is lost with its caller, so its deadline must allow for the largest state.
        const DAY: Duration = Duration::from_secs(24 * 3_600);

        let (reply, answer) = oneshot::channel();
        let request = match is_last {
            true => Request::LastSnapshot(DAY, reply),
            false => Request::Snapshot(DAY, reply),
        };
        let answer = self.ask(request, answer).await;
        let taken = answer.map_err(SnapshotError::Stopped)??;

        let opened = self.shared.loan.with_snapshots(|snapshots| {
            // A newer snapshot may have replaced it meanwhile, and contains as much.
            snapshots.open(taken.id()).or_else(|_| {
                let newer = snapshots.newest_whole(taken.id().index)?;
                snapshots.open(newer.unwrap_or(taken.id()))
            })
        });
        let (snapshot, data) = opened.map_err(|error| SnapshotError::Failed(error.to_string()))?;
        let description = BackupDescription {
            cluster: Some(self.identity().cluster),
            snapshot,
            kind: Some(self.shared.command_versions.kind().to_owned()),
            cluster_name: None,
            created_at: date(),
        };
        Ok((description, data))
    }

    /// Transfers the leadership, and returns the new leader when it leads (thesis §3.10). The target has one
    /// election timeout to catch up and find a quorum, and another to be elected. Proposals are rejected during
    /// that second phase, and accepted again if the transfer fails.
    ///
    /// # Errors
    /// [`TransferLeadershipError`], with the reason why the target does not lead.
    #[doc(alias("LeadershipTransfer", "transfer_leader", "MoveLeader", "step_down"))]
    pub async fn transfer_leadership(
        &self,
        to: TransferTarget,
    ) -> Result<NodeId, TransferLeadershipError> {
        let (reply, answer) = oneshot::channel();
        self.ask(Request::Transfer(to, reply), answer)
            .await
            .unwrap_or_else(|reason| Err(TransferLeadershipError::Stopped(reason)))
    }

    /// Starts an election now, as if no leader had been heard. For operators and tests. Ignored by a
    /// leader, by a node without a vote, and by a node that waits for [`Node::found`].
    #[doc(alias = "elect")]
    pub fn campaign(&self) {
        // A node that has stopped does not campaign.
        self.send(Request::Campaign);
    }

    /// Stops the node, and returns when its threads have ended and its stores are closed. They can be opened
    /// again then, even while handles of this node exist.
    ///
    /// A leader transfers its leadership first, so that the others need no election; this takes at most one
    /// election timeout. Other handles get [`StopReason::Shutdown`]. It is safe to call this twice.
    ///
    /// In a host this stops only this replica, until [`Host::restart`](crate::host::Host::restart).
    ///
    /// # Errors
    /// The reason, if the node has stopped for another one.
    pub async fn shutdown(&self) -> Result<(), StopReason> {
        // Fails only if the node has stopped, or is about to.
        self.send(Request::Shutdown);
        match self.stopped().await {
            StopReason::Shutdown => Ok(()),
            reason => Err(reason),
        }
    }

    /// Resolves when the node has stopped, with the reason.
    pub async fn stopped(&self) -> StopReason {
        self.shared.signals.stopped().await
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

    /// Sends a request to the event loop. Returns whether it did; otherwise the node has stopped, or is about to.
    pub(crate) fn send(&self, request: Request) -> bool {
        !self.shared.is_closed.load(Ordering::Relaxed)
            && self.requests.send((self.shared.key, request)).is_ok()
    }

    /// As [`Self::send`], by the given way.
    #[inline]
    pub(crate) fn send_by(&self, request: Request, handover: Handover) -> Sent<'_> {
        let shared = &self.shared;
        match &shared.host.batch {
            Some(batch) if handover == Handover::InBatch => {
                let is_open = !shared.is_closed.load(Ordering::Relaxed);
                let caller = is_open.then(|| batch.add(shared.key, request));
                caller.flatten().map_or(Sent::Refused, Sent::InBatch)
            }
            Some(_) | None => match self.send(request) {
                true => Sent::AtOnce,
                false => Sent::Refused,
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

    /// The settings with which the node runs now.
    pub fn config(&self) -> Config {
        Config::clone(&self.shared.config())
    }

    /// Changes the settings of the running node, and returns those that have changed. Most take effect at once;
    /// [`Config`] lists the exceptions. The node does not store its settings, so the next start needs them
    /// again. In a host, the timeouts, the heartbeat interval and the disk reserve cannot be changed for one group.
    ///
    /// Begin with the current ones:
    ///
    /// ```
    /// # async fn example(node: raft_core::node::Node) -> Result<(), raft_core::node::SetConfigError> {
    /// let mut config = node.config();
    /// config.snapshot_entries = 1_000_000;
    /// node.set_config(config).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`SetConfigError`]. Then no setting has changed.
    #[doc(alias("ReloadConfig", "reload"))]
    pub async fn set_config(&self, config: Config) -> Result<Vec<SettingChange>, SetConfigError> {
        let (reply, answer) = oneshot::channel();
        self.ask(Request::SetConfig(Box::new(config), reply), answer)
            .await
            .unwrap_or_else(|reason| Err(SetConfigError::Stopped(reason)))
    }

    /// Limits the snapshot data that this node sends per second, to all receivers together. `None` removes the
    /// limit. Depends on the transport
    /// ([`Transport::set_snapshot_rate`](crate::transport::Transport::set_snapshot_rate)).
    pub fn set_snapshot_rate(&self, bytes_per_second: Option<u64>) {
        // A node that has stopped sends nothing.
        if let Some(transport) = self.shared.host.transport() {
            transport.set_snapshot_rate(bytes_per_second);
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

/// The current date; `None` if the clock is outside the years 1970 to 9999.
#[expect(
    clippy::disallowed_methods,
    reason = "the date of a backup is for people, and nothing depends on it"
)]
fn date() -> Option<String> {
    const YEAR_10000: Duration = Duration::from_secs(253_402_300_800);
    let now = SystemTime::now();
    let is_printable = now.duration_since(UNIX_EPOCH).ok()? < YEAR_10000;
    is_printable.then(|| humantime::format_rfc3339_seconds(now).to_string())
}
