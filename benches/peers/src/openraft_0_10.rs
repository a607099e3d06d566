//! openraft 0.10, which can also write in batches.

use std::fmt::{self, Debug};
use std::io;
use std::iter::repeat_n;
use std::ops::RangeBounds;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{
    Fatal, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse, WriteOption,
};
use openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{
    LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf,
};
use openraft::{
    EmptyNode, EntryPayload, LogState, OptionalSend, Raft, RaftLogReader, RaftNetworkFactory,
    RaftNetworkV2, RaftSnapshotBuilder, RaftTypeConfig, Snapshot, SnapshotMeta, StoredMembership,
};
use openraft_0_10 as openraft;

use crate::group::{Link, Network, start_and_write};
use crate::log::MemoryStore;
use crate::shared::load::{CallError, Operation};

openraft::declare_raft_types!(
    pub(crate) Types:
        D = Command,
        R = (),
        Node = EmptyNode,
);

type Store = MemoryStore<Entry, LogIdOf<Types>, VoteOf<Types>>;
type Node = Raft<Types, Machine>;
type Entry = <Types as RaftTypeConfig>::Entry;

/// The payload of a write. openraft asks that it can be printed.
#[derive(Clone, Debug)]
pub(crate) struct Command(Bytes);

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

start_and_write!(Command);

/// The settings of openraft's own benchmark, `benchmarks/minimal`. Its shorter timeouts would only risk elections.
pub(crate) fn config_of_own_benchmark() -> openraft::Config {
    let defaults = openraft::Config::default();
    openraft::Config {
        max_payload_entries: 1024,
        purge_batch_size: 1024,
        snapshot_policy: defaults.snapshot_policy,
        max_in_snapshot_log_to_keep: defaults.max_in_snapshot_log_to_keep,
        ..config()
    }
}

/// Several writes in one call.
pub(crate) struct Batch {
    pub(crate) write: Write,
    pub(crate) commands: u16,
}

impl Operation for Batch {
    async fn call(&self) -> Result<(), CallError> {
        let fatal = |error: Fatal<Types>| CallError::Final(error.to_string());
        let Write { leader, payload } = &self.write;
        let commands = repeat_n(Command(payload.clone()), self.commands.into());

        let results = leader.client_write_many(commands, WriteOption::default());
        let mut results = results.await.map_err(fatal)?;
        while let Some(result) = results.next().await {
            let written = result.map_err(fatal)?;
            written.map_err(|error| CallError::Retryable(error.to_string()))?;
        }
        Ok(())
    }

    fn batch(&self) -> u16 {
        self.commands
    }
}

impl Link<Node> {
    fn target(&self) -> Result<&Node, Unreachable<Types>> {
        self.node().map_err(|absent| Unreachable::new(&absent))
    }
}

/// The error of a node that has stopped.
fn stopped(error: impl std::error::Error + 'static) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::new(&error))
}

impl RaftNetworkFactory<Types> for Network<Node> {
    type Network = Link<Node>;

    async fn new_client(&mut self, target: u64, _: &EmptyNode) -> Link<Node> {
        self.link(target)
    }
}

impl RaftNetworkV2<Types> for Link<Node> {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let answer = self.target()?.append_entries(request).await;
        answer.map_err(stopped)
    }

    /// Sends requests before the answers to earlier ones have come, which the default does not.
    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            let answers = self.target()?.stream_append(requests);
            let answers = answers.map(|answer| answer.map_err(stopped));
            let answers: BoxStream<'s, _> = Box::pin(answers);
            Ok(answers)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let answer = self.target()?.vote(request).await;
        answer.map_err(stopped)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, ()>,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let answer = self.target()?.install_full_snapshot(vote, snapshot).await;
        answer.map_err(|error| Unreachable::new(&error).into())
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R>(&mut self, range: R) -> Result<Vec<Entry>, io::Error>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        Ok(self.lock().log.read(&range))
    }

    async fn read_vote(&mut self) -> Result<Option<VoteOf<Types>>, io::Error> {
        Ok(self.lock().vote)
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let stored = self.lock();
        let last = stored.log.last().map(|entry| entry.log_id);
        Ok(LogState {
            last_purged_log_id: stored.purged,
            last_log_id: last.or(stored.purged),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> Result<(), io::Error> {
        self.lock().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.lock().log.append(entries, |entry| entry.log_id.index);
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> Result<(), io::Error> {
        let from = last.map_or(0, |last| last.index + 1);
        self.lock().log.truncate(from);
        Ok(())
    }

    async fn purge(&mut self, through: LogIdOf<Types>) -> Result<(), io::Error> {
        let mut stored = self.lock();
        stored.log.purge(through.index);
        stored.purged = Some(through);
        Ok(())
    }
}

/// A state machine that keeps nothing but its place in the log.
#[derive(Clone, Default)]
pub(crate) struct Machine {
    applied: Option<LogIdOf<Types>>,
    membership: StoredMembershipOf<Types>,
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<Types, ()>, io::Error> {
        let meta = SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.membership.clone(),
        };
        Ok(Snapshot { meta, snapshot: () })
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = ();
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(entry) = entries.next().await {
            let (entry, responder) = entry?;
            self.applied = Some(entry.log_id);
            if let EntryPayload::Membership(membership) = entry.payload {
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<Types>,
        (): (),
    ) -> Result<(), io::Error> {
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf<Types, ()>>, io::Error> {
        // The state is nothing but its place in the log, so that of now is always at hand.
        match self.applied {
            Some(_) => self.build_snapshot().await.map(Some),
            None => Ok(None),
        }
    }
}
