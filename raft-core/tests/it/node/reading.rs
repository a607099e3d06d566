//! A node that reads its own log while another leader replaces it. The test plays the other nodes.

use std::io;
use std::sync::{Arc, OnceLock};

use raft_core::Identity;
use raft_core::config::Config;
use raft_core::entry::{Entries, Entry, Proposal};
use raft_core::id::{GroupId, Incarnation, LogId, LogIndex, NodeId, Term};
use raft_core::membership::Peer;
use raft_core::message::{Body, Message, ReadId};
use raft_core::node::Outcome;
use raft_core::time::ClusterTime;
use raft_core::transport::{Inbox, OutboundSnapshot, Transport};
use raft_test_support::{Book, Cluster, cluster_test, soon, succeeds};
use tokio::sync::mpsc;

/// Passes sent messages to the test, and delivers messages of the test.
struct Wire {
    sent: mpsc::UnboundedSender<Message>,
    inbox: Arc<OnceLock<Inbox>>,
}

impl Transport for Wire {
    fn start(&self, _: Identity, inbox: Inbox) -> io::Result<()> {
        assert!(self.inbox.set(inbox).is_ok(), "started twice");
        Ok(())
    }

    fn send(&self, _: &Peer, message: Message) {
        // The test may have ended.
        let _ = self.sent.send(message);
    }

    fn send_snapshot(&self, _: &Peer, _: OutboundSnapshot) {}

    fn stop(&self) {}
}

/// The other nodes.
struct Others {
    sent: mpsc::UnboundedReceiver<Message>,
    inbox: Arc<OnceLock<Inbox>>,
}

impl Others {
    fn say(&self, from: u64, term: u64, body: Body) {
        let message = Message {
            group: GroupId::default(),
            from: NodeId::new(from),
            incarnation: Incarnation::new(from),
            founding: None,
            to: NodeId::new(1),
            term: Term::new(term),
            body,
        };
        assert!(
            self.inbox
                .get()
                .expect("it was started")
                .try_deliver(message)
        );
    }

    /// Waits until node `to` is sent a message for which `wanted` returns a value.
    async fn told<T>(&mut self, to: u64, wanted: impl Fn(Body) -> Option<T>) -> T {
        loop {
            let message = soon(self.sent.recv()).await.expect("the node has stopped");
            if message.to == NodeId::new(to)
                && let Some(found) = wanted(message.body)
            {
                return found;
            }
        }
    }
}

fn entries_of(body: Body) -> Option<Entries> {
    match body {
        Body::Append { entries, .. } => Some(entries),
        _ => None,
    }
}

fn greeting(body: &Body) -> Option<ReadId> {
    match body {
        Body::ReadIndex { read, .. } => Some(*read),
        _ => None,
    }
}

const GRANTED: Body = Body::PreVoteReply {
    granted: true,
    transfer: false,
    removed: None,
};

#[cluster_test(
    start_paused = true,
    lone = "the test plays peers that have no host link"
)]
async fn entries_that_are_replaced_before_they_are_read_do_not_stop_the_node() {
    let (sent, received) = mpsc::unbounded_channel();
    let inbox = Arc::new(OnceLock::new());
    let wire = Wire {
        sent,
        inbox: Arc::clone(&inbox),
    };
    let mut others = Others {
        sent: received,
        inbox,
    };
    let mut config = Config::default();
    config.cached_bytes_max = 1;
    let builder = Cluster::unstarted(3).builder(1, Book::new());
    let builder = builder.config(config).transport(wire);
    let node = builder.start().await.unwrap();

    node.campaign();
    let read = others.told(2, |body| greeting(&body)).await;
    for voter in [2, 3] {
        others.say(voter, 1, Body::ReadIndexReply { read, index: None });
        others.say(voter, 2, GRANTED);
    }
    let asks = |body| matches!(body, Body::Vote { .. }).then_some(());
    others.told(2, asks).await;
    for voter in [2, 3] {
        others.say(voter, 2, Body::VoteReply { granted: true });
    }
    let blank = others.told(3, entries_of).await;
    let matched = LogIndex::new(2);
    others.say(2, 2, Body::AppendAccepted { matched });
    others.say(3, 2, Body::AppendAccepted { matched });

    // Two entries that no other node gets. The leader has to read them from its disk for node 3.
    let proposed = tokio::spawn({
        let node = node.clone();
        async move { node.propose_many(vec!["a".into(), "b".into()]).await }
    });
    let filled = |body| entries_of(body).filter(|entries| entries.len() == 2);
    others.told(3, filled).await;
    others.inbox.get().unwrap().unreachable(NodeId::new(3));
    let probe = |body| entries_of(body).filter(|entries| entries.is_empty());
    others.told(3, probe).await;

    // At the same time node 3 answers, so that the entries must be read, and node 2, which leads
    // now, sends another entry in their place.
    others.say(3, 2, Body::AppendAccepted { matched });
    let previous = blank.last().unwrap().link();
    let proposal = Proposal::command("c");
    let replacing = Entry::new(previous, Term::new(3), ClusterTime::ZERO, proposal);
    let (last, commit) = (replacing.id(), LogIndex::new(2));
    let append = Body::Append {
        previous: previous.id,
        entries: [replacing].into(),
        commit,
    };
    others.say(2, 3, append);

    for result in soon(proposed).await.unwrap() {
        assert_eq!(result.unwrap_err().outcome(), Outcome::Unknown);
    }
    let status = succeeds(node.status()).await;
    assert_eq!(status.raft.last, last);
    assert_eq!(last, LogId::new(Term::new(3), LogIndex::new(3)));
    node.shutdown().await.unwrap();
}
