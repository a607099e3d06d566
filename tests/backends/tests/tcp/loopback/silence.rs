//! Connections on which nothing arrives any more, as after a failure of the network.

use std::ops::Range;

use raft_core::units::HumanDuration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{End, TIMEOUT};

/// A way to a node on which only some connections carry data. The others stay open and keep the
/// data.
struct Way {
    address: String,
    /// The number of connections so far.
    made: watch::Receiver<usize>,
    /// The numbers of the connections that carry data.
    carrying: watch::Sender<Range<usize>>,
    _tasks: JoinSet<()>,
}

impl Way {
    async fn to(end: &End) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (count, made) = watch::channel(0);
        let carrying = watch::Sender::new(0..usize::MAX);
        let (node, carry) = (end.peer().address, carrying.clone());
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut tasks = JoinSet::new();
            while let Ok((caller, _)) = listener.accept().await {
                let number = *count.borrow();
                let called = TcpStream::connect(&node).await.unwrap();
                let ((from, back), (answers, to)) = (caller.into_split(), called.into_split());
                tasks.spawn(pass(from, to, number, carry.subscribe()));
                tasks.spawn(pass(answers, back, number, carry.subscribe()));
                count.send_replace(number + 1);
            }
        });
        Self {
            address,
            made,
            carrying,
            _tasks: tasks,
        }
    }
}

/// Copies bytes in one direction, as long as the connection with this number carries data.
async fn pass(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    number: usize,
    mut carrying: watch::Receiver<Range<usize>>,
) {
    let mut buffer = vec![0; 64 << 10];
    while let Ok(count @ 1..) = from.read(&mut buffer).await {
        let (bytes, _) = buffer.split_at(count);
        let may = carrying.wait_for(|carrying| carrying.contains(&number));
        if may.await.is_err() || to.write_all(bytes).await.is_err() {
            return;
        }
    }
}

/// An end that would notice silence alone only after an hour.
fn patient(id: u64) -> End {
    End::start_with(id, |config| {
        config.keepalive = HumanDuration::from_millis(30 * 60_000);
        config.idle_timeout = HumanDuration::from_millis(60 * 60_000);
        config.write_timeout = HumanDuration::from_millis(60 * 60_000);
    })
}

#[tokio::test]
async fn heartbeats_and_entries_go_over_new_connections_when_the_old_ones_are_silent() {
    let mut one = patient(1);
    let mut two = patient(2);
    let way = Way::to(&two).await;
    let peer = two.peer_at(&way.address);
    one.beat(&peer, 1);
    one.append(&peer, 10);
    assert_eq!(two.round().await, 1);
    two.bulk().await;
    way.carrying.send_replace(2..usize::MAX);
    // The first message is written before the failure can be known.
    one.beat(&peer, 2);
    one.append(&peer, 1 << 20);
    one.told_unreachable(2).await;
    one.beat(&peer, 3);
    while two.round().await < 3 {}
    // The first message was lost with its lane, so the node is told.
    one.told_unreachable(2).await;
    one.append(&peer, 10);
    two.bulk().await;
    assert_eq!(one.transport.stats().dials_failed, 0);
}

#[tokio::test]
async fn a_connection_whose_other_end_was_only_slow_stays() {
    let one = patient(1);
    let mut two = patient(2);
    let mut way = Way::to(&two).await;
    let peer = two.peer_at(&way.address);
    one.beat(&peer, 1);
    assert_eq!(two.round().await, 1);
    way.carrying.send_replace(0..0);
    one.beat(&peer, 2);
    let second = way.made.wait_for(|made| *made > 1);
    let second = tokio::time::timeout(TIMEOUT, second).await;
    drop(second.expect("no other connection was begun").unwrap());
    // The first connection is answered before the second has sent anything.
    way.carrying.send_replace(0..1);
    for round in 2..=100 {
        one.beat(&peer, round);
        while two.round().await < round {}
    }
    let stats = one.transport.stats();
    assert_eq!((stats.dialed, stats.dials_failed), (1, 0));
}

#[tokio::test]
async fn a_silent_connection_is_replaced_although_the_peer_is_heard() {
    let (mut one, mut two) = (patient(1), patient(2));
    let way = Way::to(&two).await;
    let (to_one, to_two) = (one.peer(), two.peer_at(&way.address));
    one.beat(&to_two, 1);
    assert_eq!(two.round().await, 1);
    // A later round, so that the first question of each node has its answer.
    two.beat(&to_one, 1);
    one.round().await;
    one.beat(&to_two, 2);
    assert_eq!(two.round().await, 2);
    way.carrying.send_replace(1..usize::MAX);
    one.beat(&to_two, 3);
    let heard = async {
        while one.transport.stats().dialed < 2 {
            two.beat(&to_one, 2);
            one.round().await;
        }
    };
    let replaced = tokio::time::timeout(TIMEOUT, heard).await;
    replaced.expect("no other connection was begun");
    one.beat(&to_two, 4);
    while two.round().await < 4 {}
}
