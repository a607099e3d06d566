//! The open requests to one process of a node. A real caller awaits a channel. The simulator has no
//! async tasks, so it keeps the receivers here and polls them after each turn.

use raft_core::entry::Proposal;
use raft_core::id::LogIndex;
use raft_core::internal::sim::{
    ChangeResult, ProposeResult, ReadResult, SnapshotResult, TransferResult,
};
use tokio::sync::oneshot;

/// The callers of one process of a node.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    pub(crate) proposals: Waiters<Proposer, ProposeResult>,
    pub(crate) reads: Waiters<Reader, ReadResult>,
    pub(crate) changes: Waiters<u64, ChangeResult>,
    pub(crate) transfers: Waiters<u64, TransferResult>,
    pub(crate) snapshots: Waiters<Caller, SnapshotResult>,
}

/// The callers that wait for one kind of answer, in the order of their calls.
#[derive(Debug)]
pub(crate) struct Waiters<Caller, Answer>(Vec<(Caller, oneshot::Receiver<Answer>)>);

/// The caller of a proposal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Proposer {
    pub(crate) call: u64,
    /// The client that waits. `None` if no client waits for this proposal, or no longer.
    pub(crate) client: Option<u64>,
    /// The proposed value, if the simulator knows it.
    pub(crate) value: Option<u64>,
}

/// The caller of a read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reader {
    pub(crate) call: u64,
    pub(crate) client: u64,
}

/// A proposal that is to be sent.
#[derive(Clone, Debug)]
pub(crate) struct SentProposal {
    pub(crate) client: Option<u64>,
    pub(crate) value: Option<u64>,
    pub(crate) sealed: Proposal,
}

/// All answers that were given, by kind.
#[derive(Debug)]
pub(crate) struct Answers {
    pub(crate) proposals: Vec<(Proposer, Option<ProposeResult>)>,
    pub(crate) reads: Vec<(Reader, Option<ReadResult>)>,
    pub(crate) changes: Vec<(u64, Option<ChangeResult>)>,
    pub(crate) transfers: Vec<(u64, Option<TransferResult>)>,
    pub(crate) snapshots: Vec<(Caller, Option<SnapshotResult>)>,
}

/// A caller that waits for a snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller {
    pub(crate) call: u64,
    /// The last applied entry when the snapshot was requested.
    pub(crate) applied: LogIndex,
}

impl<Caller: Copy, Answer> Waiters<Caller, Answer> {
    /// Opens a channel for the caller's answer.
    pub(crate) fn open(&mut self, caller: Caller) -> oneshot::Sender<Answer> {
        let (reply, answer) = oneshot::channel();
        self.0.push((caller, answer));
        reply
    }

    /// The number of callers that wait.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the callers that were answered, with their answers. The answer is `None` if there will be
    /// none.
    pub(crate) fn heard(&mut self) -> Vec<(Caller, Option<Answer>)> {
        let mut heard = Vec::new();
        self.0.retain_mut(|(caller, line)| {
            let answer = match line.try_recv() {
                Ok(answer) => Some(answer),
                Err(oneshot::error::TryRecvError::Closed) => None,
                Err(oneshot::error::TryRecvError::Empty) => return true,
            };
            heard.push((*caller, answer));
            false
        });
        heard
    }
}

impl<Caller, Answer> Default for Waiters<Caller, Answer> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl Calls {
    /// A client stops waiting. The node must still answer its proposal.
    pub(crate) fn forget(&mut self, client: u64) {
        for (proposer, _) in &mut self.proposals.0 {
            if proposer.client == Some(client) {
                proposer.client = None;
            }
        }
    }

    /// Drops the callers of all proposals through this number, so that the node need not answer
    /// them. Returns their numbers.
    pub(crate) fn leave_through(&mut self, last: u64) -> Vec<u64> {
        let has_left = |(proposer, _): &mut (Proposer, _)| proposer.call <= last;
        let left = self.proposals.0.extract_if(.., has_left);
        left.map(|(proposer, _)| proposer.call).collect()
    }

    pub(crate) fn are_any_open(&self) -> bool {
        !(self.proposals.0.is_empty()
            && self.reads.0.is_empty()
            && self.changes.0.is_empty()
            && self.transfers.0.is_empty()
            && self.snapshots.0.is_empty())
    }

    pub(crate) fn answers(&mut self) -> Answers {
        Answers {
            proposals: self.proposals.heard(),
            reads: self.reads.heard(),
            changes: self.changes.heard(),
            transfers: self.transfers.heard(),
            snapshots: self.snapshots.heard(),
        }
    }
}
