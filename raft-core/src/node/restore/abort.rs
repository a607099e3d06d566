//! Aborts a restore that has failed.
//!
//! While a restore is open in the log, no member takes a snapshot, and so none purges the chunks. The abort
//! is therefore repeated until it is applied, or until the term ends, which has the same effect.

use std::thread;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use crate::entry::{Payload, Proposal};
use crate::id::LogId;
use crate::node::error::ProposeError;
use crate::node::handle::Node;
use crate::node::requests::pending_proposals::Responder;
use crate::node::requests::request::{ReplicaKey, Request, RestorationPart};
use crate::node::results::ProposeResult;
use crate::restoration::Restoration;

/// An abort that was proposed. It is not a handle, so it keeps neither the node nor its stores open.
pub(super) struct Abort {
    requests: WeakRequests,
    begun: LogId,
    backoff: Duration,
    answer: oneshot::Receiver<ProposeResult>,
}

type WeakRequests = (ReplicaKey, mpsc::WeakUnboundedSender<(ReplicaKey, Request)>);

impl Abort {
    /// Proposes to abort the restore that began with the entry `begun`. A thread waits for the result, because the group may be
    /// unable to commit.
    pub(super) fn start(node: &Node, begun: LogId) {
        let requests = (node.shared.key, node.requests.downgrade());
        let abort = Self {
            answer: send(&requests, begun),
            requests,
            begun,
            backoff: node.config().heartbeat_interval,
        };
        let thread = thread::Builder::new().name(format!("raft-{}-restore", node.id()));
        if let Err(error) = thread.spawn(|| abort.repeat_until_done()) {
            let group = node.identity().group;
            tracing::warn!(%group, %error, "failed to start a thread to abort a restore; if snapshots stay rejected, transfer the leadership");
        }
    }

    /// Blocks until the restore is over, or the node has stopped.
    fn repeat_until_done(self) {
        let mut answer = self.answer;
        while let Ok(Err(error)) = answer.blocking_recv()
            && is_still_open(&error)
        {
            thread::park_timeout(self.backoff);
            answer = send(&self.requests, self.begun);
        }
    }
}

fn send((key, requests): &WeakRequests, begun: LogId) -> oneshot::Receiver<ProposeResult> {
    let (reply, answer) = oneshot::channel();
    let abort = Restoration::Abort { begin: begun.index };
    let part = RestorationPart {
        proposal: Proposal::new(Payload::restoration(&abort)),
        responder: Responder {
            reply: reply.into(),
            deadline: None,
        },
        expected_term: Some(begun.term),
        cancellation: None,
    };
    // If the node has stopped, the responder is dropped, which ends the wait for the answer.
    if let Some(requests) = requests.upgrade() {
        let _ = requests.send((*key, Request::Restoration(part)));
    }
    answer
}

/// Whether a leader has rejected the abort and continues its term.
fn is_still_open(error: &ProposeError) -> bool {
    matches!(
        error,
        ProposeError::Overloaded
            | ProposeError::DiskFull { .. }
            | ProposeError::Transferring { .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{LogIndex, NodeId, Term};

    #[test]
    fn a_rejected_abort_is_repeated_until_its_term_ends() {
        let (sender, mut requested) = mpsc::unbounded_channel();
        let (requests, node) = (
            (ReplicaKey::first_at(0), sender.downgrade()),
            NodeId::new(1),
        );
        let begun = LogId::new(Term::new(2), LogIndex::new(7));
        let abort = Abort {
            answer: send(&requests, begun),
            requests,
            begun,
            backoff: Duration::ZERO,
        };
        let repeating = thread::Builder::new().spawn(move || {
            abort.repeat_until_done();
            drop(sender);
        });
        for error in [
            ProposeError::Overloaded,
            ProposeError::DiskFull { node },
            ProposeError::Transferring { to: node },
            ProposeError::NotLeader { leader: None },
        ] {
            let Some((_, Request::Restoration(part))) = requested.blocking_recv() else {
                panic!("no abort was proposed to get `{error}`");
            };
            assert_eq!(part.expected_term, Some(begun.term));
            part.responder.answer(Err(error));
        }
        assert!(requested.blocking_recv().is_none());
        repeating.unwrap().join().unwrap();
    }
}
