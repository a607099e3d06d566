//! Collects events of several nodes, with their times.

use raft_core::node::{Node, NodeEvent, Verification};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::waits::soon;

/// The events of one kind, whichever of the watched nodes has published them.
pub struct Recorder<T> {
    select: fn(NodeEvent) -> Option<T>,
    sender: UnboundedSender<(Instant, T)>,
    receiver: UnboundedReceiver<(Instant, T)>,
}

impl Recorder<Verification> {
    pub fn of_comparisons() -> Self {
        Self::new(|event| match event {
            NodeEvent::Verified(verification) => Some(verification),
            _ => None,
        })
    }
}

impl<T: Send + 'static> Recorder<T> {
    /// Records the values that `select` returns.
    pub fn new(select: fn(NodeEvent) -> Option<T>) -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        Self {
            select,
            sender,
            receiver,
        }
    }

    /// Records the node's events until it stops.
    pub fn watch(&self, node: &Node) {
        let (mut events, select, sender) = (node.events(), self.select, self.sender.clone());
        tokio::spawn(async move {
            while let Some(event) = events.next().await {
                if let Some(value) = select(event) {
                    // Fails if the test has ended.
                    let _ = sender.send((Instant::now(), value));
                }
            }
        });
    }

    /// As [`Recorder::watch`], for every running node.
    pub async fn watch_all(&self, cluster: &Cluster) {
        for member in cluster.members.values() {
            self.watch(member.replica().await);
        }
    }

    /// Removes the oldest record, or waits for one.
    #[track_caller]
    pub fn next_record(&mut self) -> impl Future<Output = (Instant, T)> {
        soon(async { self.receiver.recv().await.unwrap() })
    }

    /// Removes all records.
    pub fn take(&mut self) -> Vec<(Instant, T)> {
        std::iter::from_fn(|| self.receiver.try_recv().ok()).collect()
    }
}
