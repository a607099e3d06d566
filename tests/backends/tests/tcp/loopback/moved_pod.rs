//! A pod that vanishes, and returns under its name at a different address.
//!
//! No connection times out within an hour here. So whatever follows the pod does so because the
//! control lane has.

#![cfg(target_os = "linux")] // Other systems have only one loopback address.

use std::io::Cursor;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use raft_core::membership::Peer;
use raft_core::transport::Transport;
use raft_core::units::HumanDuration;
use tokio::sync::oneshot;
use tokio::time::{interval, timeout};

use super::kind::TransportConfig;
use super::names::Record;
use super::snapshots::{meta, outbound, outcome, state};
use super::{End, TIMEOUT};

/// Node 1, and the first pod of node 2.
struct Pods {
    one: End,
    /// Node 2, as node 1 knows it.
    peer: Peer,
    record: Record,
    port: u16,
    /// The pod sends nothing more once its runtime has stopped, and it closes no socket before this
    /// is dropped.
    _frozen: mpsc::Sender<()>,
}

impl Pods {
    /// Connects the lanes for heartbeats and entries, runs `before`, and freezes the pod.
    async fn frozen_after(before: impl AsyncFnOnce(&End, &End, &Peer)) -> Self {
        let (started, two) = oneshot::channel();
        let (freeze, to_freeze) = oneshot::channel::<End>();
        let (has_frozen, is_frozen) = oneshot::channel();
        let (frozen, thaw) = mpsc::channel();
        let pod = move || {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let runtime = builder.enable_all().build().unwrap();
            let _two = runtime.block_on(async {
                assert!(started.send(End::start_with(2, patient)).is_ok());
                to_freeze.await
            });

            has_frozen.send(()).unwrap();
            thaw.recv().unwrap_err();
        };
        thread::Builder::new().spawn(pod).unwrap();

        let (one, mut two) = (End::start_with(1, patient), two.await.unwrap());
        let record = Record::of(&two);
        let peer = record.peer(&two, &two);
        let port = two.transport.listen_address().port();
        both_lanes_reach(&one, &peer, &mut two).await;
        before(&one, &two, &peer).await;

        assert!(freeze.send(two).is_ok());
        is_frozen.await.unwrap();
        Self {
            one,
            peer,
            record,
            port,
            _frozen: frozen,
        }
    }

    /// Starts node 2 at a new address, after a dial has failed.
    async fn return_elsewhere(&self) -> End {
        // A different node makes the dial fail at once, with every transport.
        let three = End::start_at(3, &format!("127.0.0.3:{}", self.port));
        self.record.point_to(Some(&three));
        self.one.beat(&self.peer, 2);
        self.one.counts(|stats| stats.dials_failed > 0).await;

        let two = End::start_at(2, &format!("127.0.0.2:{}", self.port));
        self.record.point_to(Some(&two));
        two
    }
}

fn patient(config: &mut TransportConfig) {
    config.keepalive = HumanDuration::from_millis(30 * 60_000);
    config.idle_timeout = HumanDuration::from_millis(60 * 60_000);
    config.write_timeout = HumanDuration::from_millis(60 * 60_000);
}

/// Sends heartbeats and entries as a leader does, until both arrive.
async fn both_lanes_reach(one: &End, peer: &Peer, two: &mut End) {
    let lead = async {
        let mut ticks = interval(Duration::from_millis(20));
        loop {
            ticks.tick().await;
            one.beat(peer, 1);
            one.append(peer, 10);
        }
    };
    let follow = async {
        two.round().await;
        two.bulk().await;
    };

    tokio::select! {
        () = lead => {}
        arrived = timeout(TIMEOUT, follow) => arrived.expect("a lane has not followed"),
    }
}

#[tokio::test]
async fn entries_follow_a_pod_that_returns_after_a_failed_dial() {
    let pods = Pods::frozen_after(async |_, _, _| {}).await;

    let mut two = pods.return_elsewhere().await;
    both_lanes_reach(&pods.one, &pods.peer, &mut two).await;
}

#[tokio::test]
async fn a_snapshot_on_its_way_to_the_former_pod_fails_so_that_it_is_sent_again() {
    let bytes = state(1 << 20);
    let mut pods = Pods::frozen_after(async |one, two, peer| {
        // At this rate it takes a quarter of an hour.
        one.transport.set_snapshot_rate(Some(1 << 10));
        let snapshot = outbound(meta(&bytes), Cursor::new(bytes.clone()));
        let before = two.transport.stats().bytes_received;
        one.transport.send_snapshot(peer, snapshot);
        two.counts(|stats| stats.bytes_received > before + 2_000)
            .await;
    })
    .await;

    let mut two = pods.return_elsewhere().await;
    both_lanes_reach(&pods.one, &pods.peer, &mut two).await;

    let reason = outcome(&mut pods.one).await.unwrap_err();
    assert!(reason.contains("stale"), "{reason}");
}
