//! The notices that a lone node or a host gets when a call ends. A follower campaigns at once if
//! its leader is unreachable.

use raft_core::transport::{Inbound, Transport};
use raft_core::units::HumanDuration;
use raft_test_support::succeeds;
use raft_transport_grpc::TransportConfig;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use crate::kind::listener;
use crate::{End, TIMEOUT};

/// Nodes 1 and 2, as lone nodes and as hosts.
fn pairs(change: fn(&mut TransportConfig)) -> [(End, End); 2] {
    [
        (End::start_with(1, change), End::start(2)),
        (End::host(1, &[0], change), End::host(2, &[0], |_| {})),
    ]
}

fn patient(config: &mut TransportConfig) {
    config.answer_timeout = HumanDuration(10 * TIMEOUT);
}

/// Passes the next connection on to `node`, until the task is aborted.
pub(crate) async fn carry(proxy: &TcpListener, node: &End) -> JoinHandle<()> {
    let (mut front, _) = succeeds(proxy.accept()).await;
    let mut back = succeeds(TcpStream::connect(node.transport.listen_address())).await;
    tokio::spawn(async move { drop(copy_bidirectional(&mut front, &mut back).await) })
}

/// Lets `one` call `two` through a proxy.
async fn call(one: &End, two: &End) -> (TcpListener, JoinHandle<()>) {
    let (proxy, address) = listener();
    one.transport.connect(&two.peer_at(address));

    let connection = carry(&proxy, two).await;
    one.counts(|stats| stats.dialed == 1).await;
    (proxy, connection)
}

#[tokio::test]
async fn a_cut_call_is_made_again_and_the_peer_does_not_count_as_unreachable() {
    for (mut one, two) in pairs(patient) {
        let (proxy, connection) = call(&one, &two).await;

        connection.abort();
        carry(&proxy, &two).await;
        one.counts(|stats| stats.dialed == 2).await;

        while let Ok(notice) = one.receiver.control.try_recv() {
            assert!(!matches!(notice, Inbound::Unreachable(_)));
        }
    }
}

#[tokio::test]
async fn a_killed_peer_is_reported_without_a_further_message_or_a_timeout() {
    for (mut one, two) in pairs(patient) {
        let (port, connection) = call(&one, &two).await;

        // The port stays bound, so that no other test gets it.
        tokio::spawn(async move { while port.accept().await.is_ok() {} });
        connection.abort();
        one.told_unreachable(2).await;
    }
}

#[tokio::test]
async fn a_peer_is_reported_if_the_call_after_a_cut_hangs() {
    let dials_without_end = |config: &mut TransportConfig| {
        config.connect_timeout = HumanDuration(10 * TIMEOUT);
        config.handshake_timeout = HumanDuration(10 * TIMEOUT);
    };
    for (mut one, two) in pairs(dials_without_end) {
        let (_proxy, connection) = call(&one, &two).await;

        connection.abort();
        one.told_unreachable(2).await;
    }
}
