//! Checks a transport's listener and connections: silent or foreign clients delay no node, a single
//! message is flushed, connections are counted and closed, and no call blocks on the network.

use std::io::{self, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use raft_core::transport::{Envelope, HostIdentity, Inbox};
use tokio::runtime::Handle;
use tokio::task::{spawn_blocking, yield_now};
use tokio::time::{interval, timeout};

use super::backend::{TransportBackend, Verdict};
use super::make::{append, heartbeat, identity, payload};
use super::running::{TestNetwork, run, run_if_applicable};
use super::test_node::{Setup, TestNode};

/// Health checks connect and stay silent, close at once, or speak a different protocol. This needs a transport that
/// listens at a TCP port or a Unix socket.
pub fn a_silent_or_foreign_client_holds_up_no_node(backend: &mut dyn TransportBackend) -> Verdict {
    run_if_applicable(backend, async |net| {
        let Some((mut two, socket)) = listening_node(net).await else {
            return Verdict::Skipped("TCP port or Unix socket to connect to");
        };

        // With this many clients, a listener that handles one handshake at a time fails even if
        // each handshake times out.
        let mut clients = Vec::new();
        for _ in 0..24 {
            clients.push(socket.client(&[]).await);
        }
        for bytes in [
            &b""[..],
            b"x",
            b"GET / HTTP/1.1\r\n\r\n",
            &[0xff; 64],
            &payload(999),
        ] {
            drop(socket.client(bytes).await);
            clients.push(socket.client(bytes).await);
        }

        let one = net.node(1);
        one.outbox.deliver(&mut two, heartbeat()).await;
        one.outbox.deliver(&mut two, append(10)).await;
        Verdict::Held
    })
}

/// The other properties repeat a message until it arrives, which would push it out of a buffer that is never flushed.
pub fn a_message_does_not_wait_for_the_next_one(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let one = net.node(1);
        let mut two = net.node(2);

        // A transport may replace a connection when the machine stalls, so one of three attempts is enough.
        let mut have_arrived = false;
        for _ in 0..3 {
            one.outbox.deliver(&mut two, heartbeat()).await;
            one.outbox.deliver(&mut two, append(1)).await;
            let one_by_one = async {
                for body in [heartbeat(), heartbeat(), append(1), append(100_000)] {
                    let message = one.outbox.message(&two.peer(), body);
                    one.outbox.send(&two.peer(), message.clone());
                    two.hear(&message).await;
                }
            };
            have_arrived = timeout(net.time_limit().0 / 3, one_by_one).await.is_ok();
            if have_arrived {
                break;
            }
        }

        assert!(have_arrived, "a message that is sent once does not arrive");
        Verdict::Held
    })
}

/// The other end sees a connection close when its sender dials a new address, and when its sender stops.
pub fn connections_are_counted_and_closed(backend: &mut dyn TransportBackend) -> Verdict {
    run_if_applicable(backend, async |net| {
        let one = net.node(1);
        let mut old = net.node(2);
        if old.transport().connections().is_none() {
            return Verdict::Skipped("count of connections");
        }

        let counted = async {
            while [&one, &old].into_iter().any(has_no_connection) {
                one.outbox.deliver(&mut old, heartbeat()).await;
                yield_now().await;
            }
        };
        net.time_limit()
            .wait(counted, "both ends count their connection")
            .await;

        let mut new = net.start(Setup::as_before(&old));
        one.outbox.deliver(&mut new, heartbeat()).await;
        net.time_limit()
            .wait(
                disconnected(&old),
                "the connection to the old address is closed",
            )
            .await;

        one.stop().await;
        net.time_limit()
            .wait(
                disconnected(&new),
                "the connection of a stopped node is closed",
            )
            .await;
        Verdict::Held
    })
}

/// The runtime is blocked during the calls, so no peer answers and no queue drains.
pub fn no_call_waits_for_the_network(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let one = net.node(1);
        let two = net.node(2);
        let lone = Arc::clone(one.outbox.endpoint.transport());
        let peer = two.peer();

        let local = identity(3);
        let host = Arc::clone(net.backend.open(local, None).transport());
        let (inbox, _receiver) = Inbox::for_host(1 << 20);
        let is_host = host
            .start_host(HostIdentity::new(local.cluster, local.node), inbox)
            .is_ok();

        let (done, returned) = mpsc::channel();
        let runtime = Handle::current();
        let calls = move || {
            let _runtime = runtime.enter();
            lone.set_members(std::slice::from_ref(&peer));
            lone.set_fallback_addresses(std::slice::from_ref(&peer));
            let data = payload(1_000);
            for _ in 0..10_000 {
                lone.connect(&peer);
                if is_host {
                    host.send_envelope(&peer, Envelope::Host(data.clone()));
                }
            }
            done.send(())
        };
        // The thread is abandoned if a call blocks.
        drop(
            thread::Builder::new()
                .name("calls".into())
                .spawn(calls)
                .expect("a thread"),
        );

        returned
            .recv_timeout(net.time_limit().0)
            .expect("every call returns");
        Verdict::Held
    })
}

/// A program gives one transport to two nodes by mistake.
pub fn a_failed_second_start_leaves_the_first_running(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run_if_applicable(backend, async |net| {
        let mut one = net.node(1);
        let mut two = net.node(2);

        let (inbox, _receiver) = Inbox::new(1 << 20, Arc::new(two.snapshot_store.clone()));
        if two.transport().start(two.outbox.local, inbox).is_ok() {
            return Verdict::Skipped("error for a second start");
        }

        one.outbox.deliver(&mut two, heartbeat()).await;
        two.outbox.deliver(&mut one, heartbeat()).await;
        Verdict::Held
    })
}

fn has_no_connection(node: &TestNode) -> bool {
    node.transport().connections() == Some(0)
}

/// Waits until the node has no connection. It polls, because no event reports a closed incoming
/// connection.
async fn disconnected(node: &TestNode) {
    let mut polls = interval(Duration::from_millis(5));
    while !has_no_connection(node) {
        polls.tick().await;
    }
}

/// Starts node 2, and finds the socket at which it listens.
async fn listening_node(net: &mut TestNetwork<'_>) -> Option<(TestNode, Socket)> {
    let node = net.node(2);
    let address = node.transport().local_address()?;

    #[cfg(unix)]
    {
        use std::os::unix::fs::FileTypeExt;

        if std::fs::metadata(&address).is_ok_and(|file| file.file_type().is_socket()) {
            return Some((node, Socket::Unix(address)));
        }
    }

    // If the transport uses UDP, the TCP port of that number may be a different program's. It is the transport's
    // only if the stop frees it, and the next start takes its port again.
    let port: SocketAddr = address.parse().ok()?;
    let is_free = |port: SocketAddr| TcpListener::bind(port).is_ok();
    if is_free(port) {
        return None;
    }
    node.stop().await;
    let freed = async {
        let mut polls = interval(Duration::from_millis(5));
        while !is_free(port) {
            polls.tick().await;
        }
    };
    timeout(net.time_limit().0, freed).await.ok()?;

    let node = net.node(2);
    let port = node.transport().local_address()?.parse().ok()?;
    (!is_free(port)).then_some((node, Socket::Tcp(port)))
}

#[derive(Clone)]
enum Socket {
    Tcp(SocketAddr),
    #[cfg(unix)]
    Unix(String),
}

type Client = Box<dyn Write + Send>;

impl Socket {
    /// Connects and sends `bytes`. The connection stays open until the result is dropped.
    async fn client(&self, bytes: &[u8]) -> Client {
        let socket = self.clone();
        let connected = spawn_blocking(move || socket.connect())
            .await
            .expect("a thread");
        let mut client = connected.expect("the transport still listens");

        // The transport may have closed the connection already.
        let _ = client.write_all(bytes);
        client
    }

    fn connect(self) -> io::Result<Client> {
        Ok(match self {
            Self::Tcp(port) => Box::new(TcpStream::connect(port)?),
            #[cfg(unix)]
            Self::Unix(path) => Box::new(std::os::unix::net::UnixStream::connect(path)?),
        })
    }
}
