//! The state in which a failed start leaves the transport.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::{Context, Waker};

use parking_lot::Mutex;
use raft_core::Identity;
use raft_core::membership::{Membership, Peer};
use raft_core::message::Message;
use raft_core::node::StartError;
use raft_core::transport::{HostIdentity, Inbox, OutboundSnapshot, Transport};
use raft_test_support::{Book, Cluster, Member, assert_matches, cluster_test};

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
        let _ = self.1.lock().recv();
    }
}

impl Port {
    fn open(&self) -> io::Result<()> {
        match self.closing.is_some() || self.is_open.swap(true, Ordering::SeqCst) {
            true => Err(io::Error::other("cannot start")),
            false => Ok(()),
        }
    }
}

impl Transport for Port {
    fn start(&self, _: Identity, _: Inbox) -> io::Result<()> {
        self.open()
    }

    fn start_host(&self, _: HostIdentity, _: Inbox) -> io::Result<()> {
        self.open()
    }

    fn send(&self, _: &Peer, _: Message) {}

    fn send_snapshot(&self, _: &Peer, _: OutboundSnapshot) {}

    fn stop(&self) {
        self.is_open.store(false, Ordering::SeqCst);
    }
}

#[cluster_test]
async fn a_failed_start_drops_its_transport_before_it_reports() {
    let cluster = Cluster::stopped(1).await;
    // Node 2 fails at the stores, and node 1 at the transport.
    for id in [2, 1] {
        let ((closes, is_closing), (finish, may_finish)) = (channel(), channel());
        let port = Port {
            closing: Some(Arc::new(SlowClose(closes, Mutex::new(may_finish)))),
            ..Port::default()
        };
        let builder = cluster
            .builder_that_joins(id, Book::new())
            .disk(&cluster.disks[&1]);
        let mut start = Box::pin(builder.transport(port).start());
        let mut context = Context::from_waker(Waker::noop());
        assert!(start.as_mut().poll(&mut context).is_pending());
        is_closing.recv().unwrap();
        assert!(start.as_mut().poll(&mut context).is_pending(), "node {id}");
        finish.send(()).unwrap();
        let error = start.await.unwrap_err();
        assert_eq!(matches!(error, StartError::Transport { .. }), id == 1);
    }
}

#[cluster_test]
async fn a_failed_start_on_a_clone_leaves_the_transport_of_the_first_node_running() {
    let port = Port::default();
    let mut cluster = Cluster::unstarted(1);
    let start = |id| {
        cluster
            .builder(id, Book::new())
            .initial_membership(Membership::of_voters([(id, "a")]).unwrap())
            .transport(port.clone())
            .start()
    };
    let first = start(1).await.unwrap();
    let error = start(2).await.unwrap_err();
    assert_matches!(error, StartError::Transport { .. });
    assert!(port.is_open.load(Ordering::SeqCst));
    cluster.members.insert(1, Member::new(first, Book::new()));
    cluster.stop_node(1).await;
    assert!(!port.is_open.load(Ordering::SeqCst));
}
