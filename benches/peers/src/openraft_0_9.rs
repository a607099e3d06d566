//! openraft 0.9.

use std::fmt::Debug;
use std::io::Cursor;
use std::ops::RangeBounds;

use bytes::Bytes;
use openraft::error::{InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::storage::{LogFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{
    EmptyNode, Entry, EntryPayload, LogId, LogState, OptionalSend, Raft, RaftLogReader,
    RaftNetwork, RaftNetworkFactory, RaftSnapshotBuilder, Snapshot, SnapshotMeta, StorageError,
    StoredMembership, Vote,
};
use openraft_0_9 as openraft;

use crate::group::{Link, Network, start_and_write};
use crate::log::MemoryStore;
use crate::shared::load::{CallError, Operation};

openraft::declare_raft_types!(
    pub(crate) Types:
        D = Bytes,
        R = (),
        Node = EmptyNode,
);

type Store = MemoryStore<Entry<Types>, LogId<u64>, Vote<u64>>;
type Node = Raft<Types>;
type Failed = StorageError<u64>;

start_and_write!(std::convert::identity);

impl Link<Node> {
    #[expect(clippy::result_large_err, reason = "openraft chooses the error")]
    fn target<E: std::error::Error>(&self) -> Result<&Node, RPCError<u64, EmptyNode, E>> {
        self.node()
            .map_err(|absent| RPCError::Network(NetworkError::new(&absent)))
    }

    fn refused<E: std::error::Error>(&self, error: E) -> RPCError<u64, EmptyNode, E> {
        RPCError::RemoteError(RemoteError::new(self.target, error))
    }
}

impl RaftNetworkFactory<Types> for Network<Node> {
    type Network = Link<Node>;

    async fn new_client(&mut self, target: u64, _: &EmptyNode) -> Link<Node> {
        self.link(target)
    }
}

impl RaftNetwork<Types> for Link<Node> {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RPCError<u64, EmptyNode, RaftError<u64>>> {
        let answer = self.target()?.append_entries(request).await;
        answer.map_err(|error| self.refused(error))
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Result<
        InstallSnapshotResponse<u64>,
        RPCError<u64, EmptyNode, RaftError<u64, InstallSnapshotError>>,
    > {
        let answer = self.target()?.install_snapshot(request).await;
        answer.map_err(|error| self.refused(error))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        _: RPCOption,
    ) -> Result<VoteResponse<u64>, RPCError<u64, EmptyNode, RaftError<u64>>> {
        let answer = self.target()?.vote(request).await;
        answer.map_err(|error| self.refused(error))
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R>(&mut self, range: R) -> Result<Vec<Entry<Types>>, Failed>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        Ok(self.lock().log.read(&range))
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, Failed> {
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

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Result<(), Failed> {
        self.lock().vote = Some(*vote);
        Ok(())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<u64>>, Failed> {
        Ok(self.lock().vote)
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<Types>) -> Result<(), Failed>
    where
        I: IntoIterator<Item = Entry<Types>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.lock().log.append(entries, |entry| entry.log_id.index);
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId<u64>) -> Result<(), Failed> {
        self.lock().log.truncate(from.index);
        Ok(())
    }

    async fn purge(&mut self, through: LogId<u64>) -> Result<(), Failed> {
        let mut stored = self.lock();
        stored.log.purge(through.index);
        stored.purged = Some(through);
        Ok(())
    }
}

/// A state machine that keeps nothing but its place in the log.
#[derive(Clone, Default)]
struct Machine {
    applied: Option<LogId<u64>>,
    membership: StoredMembership<u64, EmptyNode>,
}

impl RaftSnapshotBuilder<Types> for Machine {
    async fn build_snapshot(&mut self) -> Result<Snapshot<Types>, Failed> {
        let meta = SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.membership.clone(),
            snapshot_id: format!("{:?}", self.applied),
        };
        let snapshot = Box::default();
        Ok(Snapshot { meta, snapshot })
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<u64>>, StoredMembership<u64, EmptyNode>), Failed> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<()>, Failed>
    where
        I: IntoIterator<Item = Entry<Types>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let apply = |entry: Entry<Types>| {
            self.applied = Some(entry.log_id);
            if let EntryPayload::Membership(membership) = entry.payload {
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
            }
        };
        Ok(entries.into_iter().map(apply).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, Failed> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<u64, EmptyNode>,
        _: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), Failed> {
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<Types>>, Failed> {
        // The state is nothing but its place in the log, so that of now is always at hand.
        match self.applied {
            Some(_) => self.build_snapshot().await.map(Some),
            None => Ok(None),
        }
    }
}
