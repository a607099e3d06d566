//! The state in which a failed start leaves the transport.

use std::io;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::{Context, Waker};

use raft_core::Identity;
use raft_core::membership::Peer;
use raft_core::memory::{MemoryStores, Network};
use raft_core::message::Message;
use raft_core::node::{Node, StartError};
use raft_core::transport::{Inbox, OutboundSnapshot, Transport};

use crate::assertions::assert_matches;
use crate::node::support::Book;

/// A transport that can be started once. Clones share one port.
#[derive(Clone, Default)]
struct Port {
    is_open: Arc<AtomicBool>,
    closing: Option<Arc<SlowClose>>,
}

/// Reports that the last clone is being dropped, and waits for the permission to finish.
struct SlowClose(Sender<()>, Mutex<Receiver<()>>);

impl Drop for SlowClose {
    fn drop(&mut self) {
        let _ = self.0.send(());
        let _ = self.1.lock().unwrap().recv();
    }
}

impl Transport for Port {
    fn start(&self, _: Identity, _: Inbox) -> io::Result<()> {
        match self.closing.is_some() || self.is_open.swap(true, Ordering::SeqCst) {
            true => Err(io::Error::other("cannot start")),
            false => Ok(()),
        }
    }

    fn send(&self, _: &Peer, _: Message) {}

    fn send_snapshot(&self, _: &Peer, _: OutboundSnapshot) {}

    fn stop(&self) {
        self.is_open.store(false, Ordering::SeqCst);
    }
}

#[tokio::test]
async fn a_failed_start_drops_its_transport_before_it_reports() {
    let disk = MemoryStores::new();
    let owner = Node::builder(1, disk.open(), Network::new().transport(1), Book::new());
    owner.start().await.unwrap().shutdown().await.unwrap();
    // Node 2 fails at the stores, and node 1 at the transport.
    for id in [2, 1] {
        let ((closes, is_closing), (finish, may_finish)) = (channel(), channel());
        let port = Port {
            closing: Some(Arc::new(SlowClose(closes, Mutex::new(may_finish)))),
            ..Port::default()
        };
        let mut start = Box::pin(Node::builder(id, disk.open(), port, Book::new()).start());
        let mut context = Context::from_waker(Waker::noop());
        assert!(start.as_mut().poll(&mut context).is_pending());
        is_closing.recv().unwrap();
        assert!(start.as_mut().poll(&mut context).is_pending(), "node {id}");
        finish.send(()).unwrap();
        let error = start.await.unwrap_err();
        assert_eq!(matches!(error, StartError::Transport { .. }), id == 1);
    }
}

#[tokio::test]
async fn a_failed_start_on_a_clone_leaves_the_transport_of_the_first_node_running() {
    let port = Port::default();
    let start =
        |id| Node::builder(id, MemoryStores::new().open(), port.clone(), Book::new()).start();
    let first = start(1).await.unwrap();
    let error = start(2).await.unwrap_err();
    assert_matches!(error, StartError::Transport { .. });
    assert!(port.is_open.load(Ordering::SeqCst));
    first.shutdown().await.unwrap();
    assert!(!port.is_open.load(Ordering::SeqCst));
}
