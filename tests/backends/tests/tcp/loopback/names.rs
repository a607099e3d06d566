//! Peers that are dialed by name. The tests answer the lookups, so no name server is asked.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_core::membership::Peer;
use raft_core::wire::RefusalReason;
use raft_transport_stream::AuthFailure;
use raft_transport_stream::dns::Resolver;

use super::End;

/// A host name, with the address that its lookups find. They fail if it is `None`.
pub(crate) struct Record {
    host: String,
    answer: Arc<Mutex<Option<SocketAddr>>>,
}

impl Record {
    /// A new name for the IP address of `end`.
    pub(crate) fn of(end: &End) -> Self {
        let address = end.transport.listen_address();
        let record = Self {
            host: format!("pod-{}.test", address.port()),
            answer: Arc::new(Mutex::new(Some(address))),
        };

        let answer = Arc::clone(&record.answer);
        Resolver::shared().set_source(&record.host, move |lookup| {
            let found = answer.lock().map(|address| vec![address]);
            lookup.finish(found.ok_or_else(|| io::Error::other("SERVFAIL")));
        });
        record
    }

    /// `node`, under this name and at the port of `listener`.
    pub(crate) fn peer(&self, node: &End, listener: &End) -> Peer {
        let port = listener.transport.listen_address().port();
        node.peer_at(format!("{}:{port}", self.host))
    }

    pub(crate) fn point_to(&self, end: Option<&End>) {
        *self.answer.lock() = end.map(|end| end.transport.listen_address());
    }
}

#[tokio::test]
async fn a_new_lane_reaches_its_peer_while_dns_is_down() {
    let (one, mut two, mut three) = (End::start(1), End::start(2), End::start(3));
    let record = Record::of(&two);
    one.beat(&record.peer(&two, &two), 1);
    assert_eq!(two.round().await, 1);

    record.point_to(None);
    one.append(&record.peer(&two, &two), 10);
    two.bulk().await;

    // With QUIC, only a different peer needs a new connection.
    one.beat(&record.peer(&three, &three), 2);
    assert_eq!(three.round().await, 2);
}

#[tokio::test]
async fn the_handshake_rejects_a_different_node_at_the_last_known_address() {
    let (one, two, mut three) = (End::start(1), End::start(2), End::start(3));
    let record = Record::of(&three);
    one.beat(&record.peer(&three, &three), 1);
    assert_eq!(three.round().await, 1);

    record.point_to(None);
    one.append(&record.peer(&two, &three), 10);

    // With TLS the certificate shows it, and otherwise the hello.
    one.counts(|stats| {
        stats.distrusted.contains_key(&AuthFailure::Misnamed)
            || stats
                .refused_by_peers
                .contains_key(&RefusalReason::WrongNode)
    })
    .await;
    assert_eq!(three.transport.stats().accepted, 1);
    assert!(three.receiver.bulk.is_empty());
}
