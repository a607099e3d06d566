//! Checks `Node::while_leader` in simulated runs: its task must run only on the leader of its term,
//! and must begin with the current state.

use std::cell::Cell;
use std::future::pending;
use std::rc::Rc;

use raft_core::id::{LogIndex, NodeId, Term};
use raft_core::node::Node;

use super::history::History;
use super::task::{Task, poll};
use crate::check::{CheckResult, broken};
use crate::world::Cluster;

pub(super) struct LeaderTask {
    /// `None` when the node has stopped.
    call: Option<Task<()>>,
    state: Rc<Cell<TaskPhase>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum TaskPhase {
    Waiting,
    /// `while_leader` has started the task for this term, and the checker has not seen that yet.
    Called(Term),
    /// The task runs in this term, and has loaded the state at this index.
    Running(Term, LogIndex),
}

/// Resets the phase when the task is dropped.
struct Guard(Rc<Cell<TaskPhase>>);

impl LeaderTask {
    pub(super) fn new(node: Node) -> Self {
        let state = Rc::new(Cell::new(TaskPhase::Waiting));
        let shared = Rc::clone(&state);
        let task = move |term| {
            shared.set(TaskPhase::Called(term));
            let guard = Guard(Rc::clone(&shared));
            async move {
                let _guard = guard;
                pending::<()>().await;
            }
        };
        let call = Box::pin(async move { drop(node.while_leader(task).await) });
        Self {
            call: Some(call),
            state,
        }
    }

    pub(super) fn runs(&self) -> bool {
        self.state.get() != TaskPhase::Waiting
    }

    pub(super) fn advance(
        &mut self,
        cluster: &mut Cluster,
        id: NodeId,
        history: &History,
    ) -> CheckResult {
        self.call.take_if(|call| poll(call).is_some());
        let Some(replica) = cluster.replica(id) else {
            return Ok(());
        };
        let applied = replica.applied();
        let current = replica.raft().leadership().term;

        if let TaskPhase::Called(term) = self.state.get() {
            cluster.count("leader tasks");
            self.state.set(TaskPhase::Running(term, applied));
        }
        let TaskPhase::Running(term, loaded) = self.state.get() else {
            return Ok(());
        };

        let next = cluster.group.checks.committed_entry(loaded.next());
        let mut restores = history.restores.range(loaded.next()..applied.next());
        let flaw = match () {
            () if !cluster.leads(id) || term != current => "which does not lead that term",
            () if next.is_some_and(|entry| entry.id.term < term) => {
                "and has missed entries of earlier terms"
            }
            () if restores.next().is_some() => "whose state a backup has replaced",
            () => return Ok(()),
        };

        let detail =
            format!("the task of term {term} runs since entry {loaded} on node {id}, {flaw}");
        broken(
            "a leader task has the leadership and the current state",
            detail,
        )
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.set(TaskPhase::Waiting);
    }
}
