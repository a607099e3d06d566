//! The transport through real proxies. Needs `nginx` and `haproxy`, and one module needs `traefik`
//! and `caddy`.

use std::future::pending;
use std::io::Cursor;
use std::time::Duration;

use bytes::Bytes;
use raft_conformance::cluster::Parts;
use raft_core::id::Term;
use raft_core::transport::{OutboundSnapshot, Transport};
use raft_core::units::HumanDuration;
use raft_test_support::soon;
use tokio::net::TcpSocket;
use tokio::time::interval;

use crate::cuts::carry;
use crate::kind::{TransportStats, bind, mount};
use crate::proxy::Program::{Caddy, Haproxy, Nginx, Traefik};
use crate::proxy::{Front, Program, Proxy};
use crate::relay::relay;
use crate::rough::Rough;
use crate::snapshots::{meta, on_files, outcome, state};
use crate::warnings::Warnings;
use crate::{End, Setup, TIMEOUT};

/// Node 1, which learns nothing from timeouts.
fn patient() -> End {
    End::start_with(1, |config| {
        config.answer_timeout = HumanDuration(10 * TIMEOUT);
        config.keepalive = HumanDuration(10 * TIMEOUT);
        config.idle_timeout = HumanDuration(20 * TIMEOUT);
    })
}

/// Keeps the proxy until the test's runtime ends, and returns its address.
fn keep(proxy: Proxy) -> String {
    let address = proxy.address.clone();
    tokio::spawn(async move {
        let _proxy = proxy;
        pending::<()>().await;
    });
    address
}

fn shared_port(address: &str) -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseport(true).unwrap();
    socket.bind(address.parse().unwrap()).unwrap();
    socket
}

async fn check_large_entries(program: Program, front: Front) {
    let warnings = Warnings::collect();
    let mut two = End::over(2, Setup::default(), mount);
    let proxy = Proxy::start(program, front, &two.peer().address);
    let peer = two.peer_at(&proxy.address);

    let one = patient();
    one.beat(&peer, 1);
    one.append(&peer, 3 << 20);
    assert_eq!(two.round().await, 1);
    assert!(two.bulk().await.bytes() > 3 << 20);
    assert_eq!(one.transport.stats().dialed, 2, "{program:?}, {front:?}");
    warnings.none();
}

async fn check_killed_node(program: Program) {
    let warnings = Warnings::collect();
    let mut two = End::start(2);

    // The port stays bound, so that no other test gets it.
    let port = shared_port("127.0.0.1:0");
    let address = port.local_addr().unwrap().to_string();
    let listener = shared_port(&address).listen(8).unwrap();

    let proxy = Proxy::start(program, Front::Plain, &address);
    let mut one = patient();
    let peer = two.peer_at(&proxy.address);
    one.beat(&peer, 1);
    let process = carry(&listener, &two).await;
    assert_eq!(two.round().await, 1);

    // This closes the port and the connection without a word, as the end of a process does.
    drop(listener);
    process.abort();

    // These end a call only when more of its request arrives.
    if matches!(program, Traefik | Caddy) {
        let mut beats = interval(Duration::from_millis(10));
        soon(async {
            while one.transport.stats().dials_failed == 0 {
                one.beat(&peer, 2);
                beats.tick().await;
            }
        })
        .await;
    }
    one.told_unreachable(2).await;
    warnings.only("its server or proxy answers with HTTP status 50");
}

#[tokio::test]
async fn the_lines_of_the_manual_carry_large_entries_with_any_front() {
    for program in [Nginx, Haproxy] {
        for front in [Front::Plain, Front::Tls, Front::MutualTls] {
            check_large_entries(program, front).await;
        }
    }
}

#[tokio::test]
async fn a_killed_node_is_reported_without_a_timeout_although_its_proxy_answers() {
    for program in [Nginx, Haproxy] {
        check_killed_node(program).await;
    }
}

#[tokio::test]
async fn calls_move_to_the_new_workers_of_a_reloaded_proxy() {
    let warnings = Warnings::collect();
    for program in [Nginx, Haproxy] {
        let mut two = End::start(2);
        let mut proxy = Proxy::start(program, Front::Tls, &two.peer().address);
        let peer = two.peer_at(&proxy.address);
        let one = patient();
        one.beat(&peer, 1);
        assert_eq!(two.round().await, 1);

        proxy.reload();
        // A call that is cut is made again at once, and a renewed one for the next message.
        let has_ended = |stats: &TransportStats| stats.outbound_open == 0 || stats.dialed == 2;
        let stats = one.counts(has_ended).await;
        assert!(program == Haproxy || stats.renewed == 1, "{stats:?}");

        one.beat(&peer, 2);
        assert_eq!(two.round().await, 2);
    }
    warnings.none();
}

#[tokio::test]
async fn a_limit_that_keeps_cutting_calls_causes_one_warning() {
    let warnings = Warnings::collect();
    let two = End::start(2);
    let proxy = Proxy::cutting(&two.peer().address, "1m");

    let one = patient();
    for cuts in 1..=6 {
        one.append(&two.peer_at(&proxy.address), 4 << 20);
        one.counts(|stats| stats.dialed > cuts).await;
    }
    warnings.only("keep being cut");
}

#[tokio::test]
async fn a_snapshot_resumes_after_each_cut() {
    let directory = tempfile::tempdir().unwrap();
    let two = on_files(directory.path());
    let proxy = Proxy::cutting(&two.peer().address, "4m");
    let bytes = Bytes::from(state(12 << 20));

    let mut one = patient();
    soon(async {
        loop {
            let snapshot = OutboundSnapshot {
                term: Term::new(3),
                meta: meta(&bytes),
                data: Box::new(Cursor::new(bytes.clone())),
            };
            one.transport
                .send_snapshot(&two.peer_at(&proxy.address), snapshot);
            if outcome(&mut one).await.is_ok() {
                break;
            }
        }
    })
    .await;

    assert_eq!(two.snapshots.list().unwrap().len(), 1);
    assert!(one.transport.stats().snapshots_resumed + two.transport.stats().snapshots_resumed > 0);
}

mod traefik_and_caddy {
    use super::*;

    #[tokio::test]
    async fn the_lines_of_the_manual_carry_large_entries() {
        for program in [Traefik, Caddy] {
            check_large_entries(program, Front::Tls).await;
        }
    }

    #[tokio::test]
    async fn a_killed_node_is_reported_after_the_next_message() {
        for program in [Traefik, Caddy] {
            check_killed_node(program).await;
        }
    }
}

mod nginx {
    use super::*;

    raft_conformance::cluster_tests!(Parts::in_memory().network(Rough::new(mount, |weather| {
        keep(Proxy::start(Nginx, Front::Tls, &relay(weather)))
    })));
}

mod long {
    use super::*;

    mod nginx_that_cuts_calls {
        use super::*;

        raft_conformance::cluster_tests!(Parts::in_memory().network(Rough::new(bind, |weather| {
            keep(Proxy::cutting(&relay(weather), "1m"))
        })));
    }

    mod haproxy {
        use super::*;

        raft_conformance::cluster_tests!(Parts::in_memory().network(Rough::new(bind, |weather| {
            keep(Proxy::start(Haproxy, Front::Plain, &relay(weather)))
        })));
    }
}
