//! [`Group`]: the typed handle of one group, through which a program writes and reads.

use std::any::type_name;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_admin::server::Problem;
use raft_core::id::{GroupId, LogIndex, Term};
use raft_core::node::{Node, ReadMode, ReadPoint};
use raft_core::sessions::NamedLimits;
use raft_core::typed::{
    Async, AsyncDurableStateMachine, AsyncStateMachine, DurableError, DurableStateMachine,
    TypedStateMachine,
};
use raft_http::Retry;

use super::contact::LeaderContact;
use super::engine::Engine;
use super::key::IdempotencyKey;
use super::leader::{LeaderTask, Work};
use super::link::{ReplicaWithView, ServiceLink};
use super::subscription::Subscription;
use super::untyped_group::UntypedGroup;
use crate::call::replica::{Replica, decode, encode};
use crate::call::request::{CommandName, note_effect, note_failure};
use crate::call::{CallFailure, FallbackSlot};
use crate::state::machines::{Opener, Opening};
use crate::state::{InMemory, Machine, OnDisk, Replicated, StateCodec, TypedState};

/// The longest chain of fallbacks for one command.
const FALLBACKS_MAX: usize = 256;

/// The handle through which a program uses a Raft group: commands, reads, leader tasks and subscriptions.
///
/// Make one with [`Group::in_memory`], [`Group::of_machine`] or [`Group::on_disk`], and give it to
/// [`Service::one_group`](crate::Service::one_group). With many groups, get it from [`Groups`](crate::Groups).
///
/// Clone it freely, and keep it as long as you like: each call finds the current replica. A call works on any member. It
/// waits for the start of the service, and is retried through elections and repairs until the
/// [timeout](Group::with_timeout). Every error is a [`Problem`], so a handler can return it with `?`. The client of a handler
/// can shorten the retries with the header `Prefer: wait=SECONDS`.
///
/// | status | meaning |
/// |---|---|
/// | 400 | The idempotency key is empty, or the command's `Serialize` has rejected a value. |
/// | 404 | The group does not exist. |
/// | 410 | An earlier call with this idempotency key was applied, and its response was too large to be kept. |
/// | 413 | The command is too large. |
/// | 422 | The idempotency key belongs to a different request, which was applied. |
/// | 503 | No quorum answered in time, the group is overloaded, the replica has moved away, or the group is being restored. The client may repeat the request with the same key at any node. |
pub struct Group<S> {
    target: UntypedGroup,
    state: PhantomData<fn() -> S>,
}

impl<S: Replicated> Group<S> {
    /// A group whose state is in memory. `initial` makes the state before the first command.
    ///
    /// Every node calls `initial` at each start, but the group begins with the state that its first leader made, and
    /// stores that in its log. So the state may contain a random key, and a later change of `initial` affects only new
    /// groups. A state whose snapshot [does not load](Replicated#a-snapshot-that-does-not-load) cannot be stored, and
    /// must then be the same on every node.
    pub fn in_memory(initial: impl Fn() -> S + Send + Sync + 'static) -> Self {
        Self::opened_by(Opener::in_memory(move |_| initial()))
    }

    /// A handle to a node that you have started yourself, without a service, as in a test.
    ///
    /// The node's state machine must be `Sessions::new(TypedAdapter(state.share()))`. With a different `state`, reads
    /// would never see a command. Such a node has no admin API, scheduled backups or self-repair.
    pub fn of_node(node: Node, state: &InMemory<S>) -> Self {
        Self::of_replica(Replica::new(node), state)
    }

    pub(crate) fn of_replica(replica: Replica, state: &InMemory<S>) -> Self {
        let view = state.view();
        Self::of(UntypedGroup::pinned(ReplicaWithView { replica, view }))
    }
}

impl<M: TypedStateMachine, R: Send + Sync + 'static> Group<Machine<M, R>> {
    /// A group whose state is in memory, in a machine that writes and reads its own snapshots.
    ///
    /// `open` is called at each start of the replica, and may block. It returns a new machine with the state before the first
    /// command, and the value through which [reads](Group::read) reach that state, such as an `Arc<RwLock<_>>` that the machine
    /// shares. The replica then restores its latest snapshot, or the [first state](Group::in_memory) of its group, and applies its log.
    /// A machine whose state survives a restart needs [`Group::on_disk`] instead.
    ///
    /// This machine uses cluster time, a fencing token and a streamed snapshot:
    ///
    /// ```
    /// use std::collections::BTreeMap;
    /// use std::io::{BufReader, Read};
    /// use std::sync::{Arc, RwLock};
    /// use std::time::Duration;
    ///
    /// use raft_core::{EntryMeta, SnapshotView, StateMachineError, TypedStateMachine};
    /// use raft_service::{ClusterTime, Group};
    ///
    /// /// The end of the lease on each lock.
    /// type Ends = BTreeMap<String, ClusterTime>;
    ///
    /// /// Reads share the outer `Arc`, and snapshots the inner one.
    /// #[derive(Clone, Default)]
    /// struct Leases(Arc<RwLock<Arc<Ends>>>);
    ///
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// enum Command {
    ///     Acquire { lock: String, lease: Duration },
    /// }
    ///
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// enum Response {
    ///     Acquired { fencing_token: u64 },
    ///     Held,
    /// }
    ///
    /// impl TypedStateMachine for Leases {
    ///     type Command = Command;
    ///     type Response = Response;
    ///
    ///     fn apply(&mut self, entry: EntryMeta, command: Command) -> Response {
    ///         let Command::Acquire { lock, lease } = command;
    ///
    ///         let mut ends = self.0.write().unwrap();
    ///         if ends.get(&lock).is_some_and(|end| *end > entry.time) {
    ///             return Response::Held;
    ///         }
    ///
    ///         // Copies the map only if a snapshot is being written.
    ///         Arc::make_mut(&mut ends).insert(lock, entry.time.plus(lease));
    ///         Response::Acquired { fencing_token: entry.id.index.get() }
    ///     }
    ///
    ///     fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
    ///         let frozen = Arc::clone(&self.0.read().unwrap());
    ///         Ok(SnapshotView::new(move |out| {
    ///             serde_json::to_writer(out, &*frozen).map_err(StateMachineError::new)
    ///         }))
    ///     }
    ///
    ///     fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
    ///         let ends = serde_json::from_reader(BufReader::new(from)).map_err(StateMachineError::new)?;
    ///         *self.0.write().unwrap() = Arc::new(ends);
    ///         Ok(())
    ///     }
    /// }
    ///
    /// let group = Group::of_machine(|_| {
    ///     let leases = Leases::default();
    ///     Ok((leases.clone(), leases))
    /// });
    /// ```
    pub fn of_machine(
        open: impl Fn(Opening<'_>) -> Result<(M, R), DurableError> + Send + Sync + 'static,
    ) -> Self {
        Self::opened_by(Opener::of_machine(&[], open))
    }

    /// As [`Group::of_machine`], for a machine that leaves its snapshots and its digest to a [`StateCodec`]. `open` gets the codec of
    /// the replica. The replica does not start unless the machine has a `restore_check`.
    pub fn of_checked_machine<T: 'static>(
        codec: StateCodec<T>,
        open: impl Fn(Opening<'_>, StateCodec<T>) -> Result<(M, R), DurableError>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        Self::opened_by(Opener::of_checked_machine(codec, open))
    }
}

impl<M: DurableStateMachine, R: Send + Sync + 'static> Group<OnDisk<M, R>> {
    /// A group whose state is in a database. `open` opens or creates the database in [`Opening::directory`], at each start of
    /// the replica, and may block. It returns the machine, and the value through which [reads](Group::read) reach the
    /// database.
    pub fn on_disk(
        open: impl Fn(Opening<'_>) -> Result<(M, R), DurableError> + Send + Sync + 'static,
    ) -> Self {
        Self::opened_by(Opener::on_disk(open))
    }
}

impl<M: AsyncStateMachine, R: Send + Sync + 'static> Group<Machine<Async<M>, R>> {
    /// As [`Group::of_machine`], for an [`AsyncStateMachine`]. Write `open` as `async |opening| { .. }`. Its future and those of the
    /// machine use the runtime of the service, as [`Async`] describes.
    ///
    /// To await in a [read](Group::read), take the reader out: `group.read(Arc::clone).await?.lock().await`.
    pub fn of_async_machine(
        open: impl AsyncFn(Opening<'_>) -> Result<(M, R), DurableError> + Send + Sync + 'static,
    ) -> Self {
        Self::opened_by(Opener::of_async_machine(&[], open))
    }

    /// As [`Group::of_checked_machine`], for an [`AsyncStateMachine`]. [`StateCodec`] has an example.
    pub fn of_checked_async_machine<T: 'static>(
        codec: StateCodec<T>,
        open: impl AsyncFn(Opening<'_>, StateCodec<T>) -> Result<(M, R), DurableError>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        Self::opened_by(Opener::of_checked_async_machine(codec, open))
    }
}

impl<M: AsyncDurableStateMachine, R: Send + Sync + 'static> Group<OnDisk<Async<M>, R>> {
    /// As [`Group::on_disk`], for an [`AsyncDurableStateMachine`]. See [`Group::of_async_machine`].
    pub fn on_disk_async(
        open: impl AsyncFn(Opening<'_>) -> Result<(M, R), DurableError> + Send + Sync + 'static,
    ) -> Self {
        Self::opened_by(Opener::on_disk_async(open))
    }
}

impl<S: TypedState> Group<S> {
    /// Applies a command exactly once, and returns its response. The command is then durable on a quorum. A host without a
    /// replica passes it to one that has one.
    ///
    /// **The calls of one task are applied in the order in which they began,** which is when their futures were first polled. So a
    /// task may keep many dependent commands in flight, as with `join_all` or `buffered`. A call that fails or is dropped leaves a
    /// gap, and the later ones go on. "Order" in the manual's guarantees has the details.
    ///
    /// "Exactly once" covers the retries of this call. If a client repeats its request, that is a new command: see
    /// [`Group::execute_keyed`]. [Idempotent](Replicated::IDEMPOTENT) commands are applied at least once instead. So
    /// are all commands while [a member may lack sessions](Replicated::SESSIONS_SINCE).
    ///
    /// The group answers a retried command from a replicated table of responses. An occasional command is recognised
    /// there by a random ID. After 16 commands within 10 seconds, the node opens a [session](raft_core::sessions), and
    /// numbers its commands instead.
    ///
    /// # Errors
    /// A [`Problem`], whose [outcome](Problem::outcome) says whether the command may have been applied.
    pub async fn execute(&self, command: S::Command) -> Result<S::Response, Problem> {
        self.execute_keyed(IdempotencyKey::default(), command).await
    }

    /// As [`Group::execute`], for a request that a client may repeat at any node. A [retry](IdempotencyKey) is not
    /// applied again, and gets the response of the first request. The key has no effect on commands that are applied at
    /// least once.
    ///
    /// By default a key is remembered for 10 minutes, with a response of up to 1 KiB: see [`Group::with_named_limits`]. After
    /// that time a retry may count as a new command.
    ///
    /// # Errors
    /// As [`Group::execute`]. The status is 400 if the key is empty, 422 if it was used for a different request, and 410 if the
    /// command was applied before and its response was too large to be kept.
    pub async fn execute_keyed(
        &self,
        key: IdempotencyKey,
        command: S::Command,
    ) -> Result<S::Response, Problem> {
        let name = key.name_in(self.id())?;
        self.execute_named(name, command, None)
            .await
            .inspect_err(note_failure)
    }

    /// Tries the command and then its fallbacks. `place` is set if the command itself replaces one that has failed.
    async fn execute_named(
        &self,
        name: Option<CommandName>,
        mut command: S::Command,
        mut place: Option<FallbackSlot>,
    ) -> Result<S::Response, Problem> {
        let mut replaced = Vec::new();
        loop {
            let encoded = encode(&command)?;

            // Fallbacks of one version may form a cycle. The last command then waits like one that has none.
            let is_last = replaced.contains(&encoded) || replaced.len() == FALLBACKS_MAX;
            let older = S::older_command(command).filter(|_| !is_last);
            if older.is_some() {
                replaced.push(encoded.clone());
            }

            let failed = match self.submit(name, encoded, older.is_some(), place).await {
                Ok(response) => return decode(&response),
                Err(failed) => failed,
            };
            match older.zip(failed.place) {
                Some((older, kept)) => (command, place) = (older, Some(kept)),
                None => return Err(self.target.explain(failed.error).await),
            }
        }
    }

    /// As [`Group::execute_keyed`], with a fallback for a rolling upgrade. Use it for a command with a new variant or
    /// of a new [version](DurableStateMachine::version_of).
    ///
    /// `fallback` returns the command that the previous program would make of the same request, if there is one. That
    /// is executed instead while a member may not know the new command, and for the retry of a request that was applied
    /// in the older form. A state in memory can define [`Replicated::fallback`] instead.
    ///
    /// # Errors
    /// As [`Group::execute_keyed`].
    pub async fn execute_or(
        &self,
        key: IdempotencyKey,
        command: S::Command,
        fallback: impl FnOnce() -> Option<S::Command>,
    ) -> Result<S::Response, Problem> {
        let name = key.name_in(self.id())?;
        let encoded = encode(&command).inspect_err(note_failure)?;

        let executed = match self.submit(name, encoded, true, None).await {
            Ok(response) => decode(&response),
            Err(CallFailure { error, place: None }) => Err(self.target.explain(error).await),
            Err(CallFailure { place, .. }) => {
                let older = fallback().unwrap_or(command);
                self.execute_named(name, older, place).await
            }
        };
        executed.inspect_err(note_failure)
    }

    /// Reads the local state. The read is linearizable: it sees every command that any node acknowledged before the call.
    ///
    /// `read` runs on the calling task, and commands to a state in memory wait for it. For an async or slow query, return
    /// a clone of the reader, and use that for this one request.
    ///
    /// # Errors
    /// A [`Problem`] with the status 503 if no leader has confirmed the read within the timeout, or if this host has no replica.
    /// [`Service::route_by_path`](crate::Service::route_by_path) brings requests to a host that has one.
    pub async fn read<T>(&self, read: impl FnOnce(&S::View) -> T) -> Result<T, Problem> {
        let read = |view: &S::View, _| read(view);
        self.read_with(ReadMode::Linearizable, read).await
    }

    /// As [`Group::read`], with a different consistency. With [`ReadMode::Timed`], the [`ReadPoint`] has the group's current
    /// time.
    ///
    /// # Errors
    /// As [`Group::read`].
    pub async fn read_with<T>(
        &self,
        mode: ReadMode,
        read: impl FnOnce(&S::View, ReadPoint) -> T,
    ) -> Result<T, Problem> {
        let (local, point) = self
            .target
            .read_point(mode)
            .await
            .inspect_err(note_failure)?;
        Ok(S::with_view(&*local.view, |view| read(view, point)))
    }

    /// Subscribes to the commands that the local replica applies, from the index `from` on. The replica keeps up to
    /// `held_bytes_max` bytes for a slow subscriber: see [`Node::subscribe`]. The subscription ends when the replica stops.
    ///
    /// The subscription has commands, not responses, so it includes a command that your `apply` has rejected. The node does not store a
    /// subscriber's position. For exactly-once delivery, store the index in the same transaction as the command's effect:
    ///
    /// ```
    /// use raft_service::raft_core::node::SubscriptionError;
    /// use raft_service::{Group, LogIndex, TypedState};
    ///
    /// /// `delivered` is the index that the receiver has stored with the last command, or zero.
    /// async fn export<S: TypedState>(
    ///     group: &Group<S>,
    ///     delivered: LogIndex,
    ///     deliver: impl AsyncFn(LogIndex, S::Command),
    /// ) -> Result<(), Box<dyn std::error::Error>> {
    ///     let held_bytes_max = 1 << 30;
    ///     let mut subscription = group.subscribe(delivered.next(), held_bytes_max).await?;
    ///     loop {
    ///         match subscription.next().await {
    ///             Ok((entry, command)) => deliver(entry.id.index, command).await,
    ///             // The subscription goes on when this node hears a leader again.
    ///             Err(SubscriptionError::OutOfTouch) => eprintln!("the export waits for a leader"),
    ///             Err(error) => return Err(error.into()),
    ///         }
    ///     }
    /// }
    /// ```
    ///
    /// A subscription never skips a command. It ends with a [`SubscriptionError`](raft_core::node::SubscriptionError),
    /// which says how to continue. A node that is removed or cut off [reports that](Subscription::next) too. A
    /// subscriber can resume only from an entry that the log still has after its compaction. So keep messages that must
    /// be delivered in the state, and send them in a [leader task](Group::while_leader).
    ///
    /// # Errors
    /// As [`Group::node`].
    pub async fn subscribe(
        &self,
        from: LogIndex,
        held_bytes_max: u64,
    ) -> Result<Subscription<S::Command>, Problem> {
        let node = self.node().await?;
        let link = self.target.link.as_deref();
        let lost_fields = link.map(ServiceLink::lost_fields).unwrap_or_default();
        let runtime = link.and_then(ServiceLink::runtime);
        let runtime = runtime.or_else(|| tokio::runtime::Handle::try_current().ok());

        Ok(Subscription::new(
            node.subscribe(from, held_bytes_max),
            LeaderContact::new(node, self.target.timeout, runtime),
            lost_fields,
        ))
    }

    /// Runs a task while this node leads the group. Spawn the result on every node; it ends when the service has stopped.
    ///
    /// The task starts when the new leader has applied all earlier entries, and is dropped when the leadership ends. It starts
    /// again with each leadership, also if it has ended or panicked, and when a backup has replaced the state.
    ///
    /// A leader that is paused or cut off learns late that it was replaced, so two tasks may overlap. The handle that a task
    /// gets is therefore fenced: its commands enter the log only in its own [term](Group::term).
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use raft_service::{Group, TypedState};
    ///
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct Expire;
    ///
    /// fn expire_regularly(group: &Group<impl TypedState<Command = Expire>>) {
    ///     tokio::spawn(group.while_leader(async |leader| {
    ///         loop {
    ///             tokio::time::sleep(Duration::from_secs(1)).await;
    ///             if let Err(error) = leader.execute(Expire).await {
    ///                 eprintln!("cannot expire the leases: {error}");
    ///             }
    ///         }
    ///     }));
    /// }
    /// ```
    pub fn while_leader<T, F>(&self, task: T) -> impl Future<Output = ()> + Send + use<S, T, F>
    where
        T: Fn(Self) -> F + Send + Sync + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        self.lead(Some(self.id()), task)
    }

    pub(super) fn lead<F: Future<Output = ()> + Send + 'static>(
        &self,
        only: Option<GroupId>,
        task: impl Fn(Self) -> F + Send + Sync + 'static,
    ) -> Work {
        let task = LeaderTask {
            origin: self.target.clone(),
            only,
            start: Arc::new(move |target| Box::pin(task(Self::of(target)))),
        };
        task.run()
    }

    async fn submit(
        &self,
        name: Option<CommandName>,
        command: Bytes,
        has_fallback: bool,
        place: Option<FallbackSlot>,
    ) -> Result<Bytes, CallFailure> {
        let response = {
            let mut call = self.target.call(command);
            (call.name, call.has_fallback) = (name, has_fallback);
            call.sessions_since = S::USES_SESSIONS_FROM;
            match place {
                Some(place) => place.submit(call)?,
                None => self.target.submit(call),
            }
        };

        let applied = response.await?;
        note_effect();
        Ok(applied.response)
    }
}

impl<S> Group<S> {
    /// The id of the group. It is 0 in a service with one group.
    pub fn id(&self) -> GroupId {
        self.target.group
    }

    /// The term of the [leader task](Group::while_leader) that has got this handle, as a fencing token for other systems.
    /// `None` for any other handle.
    pub fn term(&self) -> Option<Term> {
        self.target.pinned.as_ref()?.replica.local().term
    }

    /// The local replica, for its status, events and members. Do not keep it: it stops when the replica is repaired or moved.
    ///
    /// # Errors
    /// A [`Problem`] if this host has no replica, or if the replica has not started within the timeout.
    pub async fn node(&self) -> Result<Node, Problem> {
        self.target.node().await.inspect_err(note_failure)
    }

    /// The same handle with a different time limit for each call, including its retries. Default 10 s; at most a day.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        let mut group = self.clone();
        group.target.timeout = timeout.min(Retry::TIMEOUT_MAX);
        group
    }

    /// The same handle with different limits for [`Group::execute_keyed`].
    #[must_use]
    pub fn with_named_limits(&self, limits: NamedLimits) -> Self {
        let mut group = self.clone();
        group.target.limits = limits;
        group
    }

    fn opened_by(opener: Opener) -> Self {
        Self::of_link(Arc::new(ServiceLink::for_node(opener, type_name::<Self>())))
    }

    pub(crate) fn of_link(link: Arc<ServiceLink>) -> Self {
        Self::of(UntypedGroup::in_service(link, GroupId::default()))
    }

    pub(super) fn of(target: UntypedGroup) -> Self {
        Self {
            target,
            state: PhantomData,
        }
    }

    #[doc(hidden)]
    pub fn with_engine(self, engine: Engine) -> Self {
        if let Some(link) = self.link() {
            link.engine.get_or_init(|| engine);
        }
        self
    }

    /// `None` unless the handle was made for a service with one group.
    pub(crate) fn link(&self) -> Option<Arc<ServiceLink>> {
        self.target.link.clone().filter(|link| !link.is_for_host)
    }
}

impl<S> Clone for Group<S> {
    fn clone(&self) -> Self {
        Self::of(self.target.clone())
    }
}

impl<S> fmt::Debug for Group<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Group").field(&self.id()).finish()
    }
}
