//! Connections: one to each peer for all lanes, also after a change of address.

use std::io::{Cursor, ErrorKind};

use quinn::{ConnectionError, VarInt};
use raft_core::id::{GroupId, NodeId};
use raft_core::snapshot::ContentDigest;
use raft_core::transport::Transport;
use raft_core::wire::Lane;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::authority::{Authority, name};
use super::end::two_at;
use super::identity::{node, proper};
use super::kind::{Listener, connect, connect_with};
use super::restart::patient;
use super::router::Router;
use super::snapshots::{Failing, meta, outbound, state};
use super::strangers::{Raw, hello};
use super::{End, Setup, TIMEOUT, identity};

#[tokio::test]
async fn all_lanes_to_a_peer_share_one_connection() {
    let mut listener = Listener::bind(identity(2, "test", 0)).await;
    let one = End::start(1);
    let peer = two_at(listener.address());
    one.beat(&peer, 1);
    one.append(&peer, 10);
    let _streams = [listener.accept().await, listener.accept().await];
    assert_eq!(listener.connections, 1);
}

#[tokio::test]
async fn a_connection_outlives_a_change_of_its_callers_address() {
    let one = End::start(1);
    let mut two = End::start(2);
    let router = Router::to(two.transport.listen_address()).await;
    let peer = two_at(router.address);
    let mut round = 0;
    for _ in 0..5 {
        for _ in 0..20 {
            round += 1;
            one.beat(&peer, round);
            one.append(&peer, 10_000);
            assert_eq!(two.round().await, round);
            two.bulk().await;
        }
        router.forget().await;
    }
    let (caller, called) = (one.transport.stats(), two.transport.stats());
    assert_eq!((caller.dialed, called.accepted), (2, 2), "a stream a lane");
    assert_eq!(caller.dropped_unreachable, 0);
}

/// Silence alone would be noticed only after an hour.
#[tokio::test]
async fn a_connection_that_is_not_answered_gets_a_successor() {
    let one = End::start_with(1, patient);
    let mut two = End::start_with(2, patient);
    let router = Router::to(two.transport.listen_address()).await;
    let peer = two_at(router.address);
    one.beat(&peer, 1);
    assert_eq!(two.round().await, 1);
    router.hold_back_answers();
    one.beat(&peer, 2);
    router.another_was_begun().await;
    router.let_answers_pass();
    one.beat(&peer, 3);
    while two.round().await < 3 {}
}

/// A process may end a stream, and exit before it has closed the connection.
#[tokio::test]
async fn the_control_lane_does_not_dial_again_over_the_connection_on_which_it_has_failed() {
    let mut listener = Listener::bind(identity(2, "test", 0)).await;
    let mut one = End::start(1);
    let peer = two_at(listener.address());
    one.beat(&peer, 1);
    let control = listener.accept().await;
    one.append(&peer, 10);
    let _bulk = listener.accept().await;

    drop(control);
    one.told_unreachable(2).await;
    one.beat(&peer, 2);

    let another = timeout(TIMEOUT / 4, listener.incoming()).await;
    another.expect("no other connection was begun");
}

#[tokio::test]
async fn a_node_that_stops_says_so() {
    let two = End::start(2);
    let address = two.transport.listen_address();
    let connection = connect(address, identity(1, "test", 0), NodeId::new(2)).await;
    let (send, recv) = connection.open_bi().await.unwrap();
    let mut raw = Raw::over(Box::new(tokio::io::join(recv, send)));
    raw.say(|out| out.put_hello(&hello(Lane::Control))).await;
    raw.frame().await.hello().unwrap();
    two.transport.stop();
    let ConnectionError::ApplicationClosed(close) = connection.closed().await else {
        panic!("closed without a word");
    };
    assert_eq!(close.error_code, VarInt::from_u32(2));
    assert_eq!(close.reason, "the node has stopped");
}

#[tokio::test]
async fn a_connection_without_streams_is_given_back() {
    let mut listener = Listener::bind(identity(2, "test", 0)).await;
    let one = End::start(1);
    let peer = two_at(listener.address());
    one.beat(&peer, 1);
    // The only stream breaks, and with it the connection.
    drop(listener.accept().await);
    one.counts(|stats| stats.dials_failed == 1).await;
    one.beat(&peer, 2);
    let _stream = listener.accept().await;
    assert_eq!(listener.connections, 2);
}

#[tokio::test]
async fn a_snapshot_that_is_given_up_is_reset() {
    let mut listener = Listener::bind(identity(2, "test", 0)).await;
    let one = End::start(1);
    let peer = two_at(listener.address());
    // Another stream keeps the connection open.
    one.beat(&peer, 1);
    let _control = listener.accept().await;

    let bytes = state(1 << 20);
    let data = Failing(Cursor::new(bytes[..600_000].to_vec()));
    one.transport
        .send_snapshot(&peer, outbound(meta(&bytes), data));

    let mut raw = Raw::over(listener.accept().await);
    let asked = raw.frame().await.hello().unwrap();
    let answer = asked.answer(identity(2, "test", 0)).unwrap();
    raw.say(|out| out.put_hello(&answer)).await;
    raw.frame().await.snapshot_offer().unwrap();
    raw.say(|out| {
        out.put_snapshot_kept(GroupId::new(0), ContentDigest::NOTHING)
            .unwrap();
    })
    .await;

    let mut buffer = vec![0; 1 << 16];
    let ended = loop {
        match raw.stream.read(&mut buffer).await {
            Ok(1..) => {}
            ended => break ended,
        }
    };
    // An orderly end would look like the end of the data.
    assert_eq!(ended.unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[tokio::test]
async fn a_connection_that_rests_on_former_certificates_is_closed_whatever_its_caller_does() {
    let authority = Authority::new("ours");
    let (files, second) = (proper(&authority, 1), proper(&authority, 2));
    let two = node(2, &second);
    let client = files.client();
    let address = two.transport.listen_address();
    let connection = connect_with(address, client, &name(2)).await.unwrap();
    two.transport.reload().unwrap();
    let ended = timeout(TIMEOUT, connection.closed()).await.unwrap();
    let ConnectionError::ApplicationClosed(close) = ended else {
        panic!("closed without a word");
    };
    assert_eq!(close.error_code, VarInt::from_u32(3));
    assert_eq!(close.reason, "certificates were reloaded");
}

#[tokio::test]
async fn a_port_that_was_never_used_is_free_when_it_was_stopped() {
    let setup = || Setup::default().config;
    let first = super::kind::bind("127.0.0.1:0", setup(), identity(1, "test", 0)).unwrap();
    let listen = first.listen_address().to_string();
    first.stop();
    super::kind::bind(&listen, setup(), identity(1, "test", 0)).unwrap();
}
