//! A router between one dialer and a node. It translates addresses, can lose its translations, and
//! can hold packets back.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::TIMEOUT;

/// Its outer port changes with each [`Router::forget`].
pub(crate) struct Router {
    pub(crate) address: SocketAddr,
    forget: mpsc::Sender<()>,
    seen: Arc<Seen>,
    _task: JoinSet<()>,
}

/// The packets that were seen, and whether they may pass.
#[derive(Default)]
struct Seen {
    /// Requests of the node to prove an address (Retry).
    retries: AtomicUsize,
    /// Packets of the dialer that begin a connection.
    beginnings: AtomicUsize,
    holds_back_answers: AtomicBool,
}

/// The first four bits of a Retry packet.
const RETRY: u8 = 0b1111;
/// The first four bits of a packet that begins a connection.
const INITIAL: u8 = 0b1100;
const DATAGRAM_BYTES_MAX: usize = 1 << 16;

impl Router {
    pub(crate) async fn to(node: SocketAddr) -> Self {
        let inner = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let (forget, forgets) = mpsc::channel(1);
        let seen = Arc::<Seen>::default();
        Self {
            address: inner.local_addr().unwrap(),
            forget,
            _task: JoinSet::from_iter([route(inner, node, forgets, Arc::clone(&seen))]),
            seen,
        }
    }

    /// Lets the node see the dialer at another port from now on.
    pub(crate) async fn forget(&self) {
        self.forget.send(()).await.unwrap();
        // Waits until the channel has room again, which shows that the first message was received.
        let taken = self.forget.reserve().await;
        drop(taken.unwrap());
    }

    /// Holds back all packets to the dialer from now on.
    pub(crate) fn hold_back_answers(&self) {
        self.seen.holds_back_answers.store(true, Ordering::Relaxed);
    }

    /// Lets packets to the dialer pass again.
    pub(crate) fn let_answers_pass(&self) {
        self.seen.holds_back_answers.store(false, Ordering::Relaxed);
    }

    /// Waits until the dialer has begun another connection.
    pub(crate) async fn another_was_begun(&self) {
        let before = self.seen.beginnings.load(Ordering::Relaxed);
        exceeds(
            &self.seen.beginnings,
            before,
            "no other connection was begun",
        )
        .await;
    }

    /// Waits until the node has asked the dialer to prove its address.
    pub(crate) async fn address_was_asked_for(&self) {
        exceeds(&self.seen.retries, 0, "it was not asked").await;
    }
}

async fn exceeds(count: &AtomicUsize, before: usize, otherwise: &str) {
    let raised = async {
        while count.load(Ordering::Relaxed) == before {
            tokio::task::yield_now().await;
        }
    };
    timeout(TIMEOUT, raised).await.expect(otherwise);
}

async fn route(
    inner: UdpSocket,
    node: SocketAddr,
    mut forgets: mpsc::Receiver<()>,
    seen: Arc<Seen>,
) {
    let outside = || UdpSocket::bind("127.0.0.1:0");
    let mut outer = outside().await.unwrap();
    let mut caller = None;
    let (mut out, mut back) = (vec![0; DATAGRAM_BYTES_MAX], vec![0; DATAGRAM_BYTES_MAX]);

    loop {
        tokio::select! {
            received = inner.recv_from(&mut out) => {
                let (length, from) = received.unwrap();
                caller = Some(from);
                if out[0] >> 4 == INITIAL {
                    seen.beginnings.fetch_add(1, Ordering::Relaxed);
                }
                outer.send_to(&out[..length], node).await.unwrap();
            }
            received = outer.recv_from(&mut back) => {
                let (length, _) = received.unwrap();
                if back[0] >> 4 == RETRY {
                    seen.retries.fetch_add(1, Ordering::Relaxed);
                }
                if let Some(caller) = caller
                    && !seen.holds_back_answers.load(Ordering::Relaxed)
                {
                    inner.send_to(&back[..length], caller).await.unwrap();
                }
            }
            Some(()) = forgets.recv() => outer = outside().await.unwrap(),
        }
    }
}
