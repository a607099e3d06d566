//! Simulates a server behind a slow or distant link, for tests.
//!
//! Each server gets a TCP proxy, which the other servers dial in its place. The proxies delay and
//! rate-limit the connections to and from one server, the *remote* one, and pass all others
//! through.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use raft_admin::failure::{Failure, OrFail};
use raft_core::wire::{Frame, HANDSHAKE_LIMITS};
use raft_service::config::{Address, NodeName, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// The proxies of a cluster in which one server is behind a slow link. Traffic between the other
/// servers is not affected. Works only with the transport `"tcp"`, because a proxy reads the
/// dialer's node ID from the first frame of each connection.
#[derive(Debug)]
pub struct RemoteServer {
    /// The address of each server's proxy.
    addresses: BTreeMap<u64, Address>,
    shared: Arc<SlowLink>,
    _tasks: JoinSet<()>,
}

#[derive(Debug)]
struct SlowLink {
    /// The ID of the server behind the link.
    remote: u64,
    /// The latency in each direction.
    delay: Duration,
    /// The direction towards the remote server.
    there: Direction,
    /// The direction away from the remote server.
    back: Direction,
    /// The address at which each server really listens.
    servers: Mutex<BTreeMap<u64, Address>>,
}

/// The rate limiter for one direction of the link. All connections share it.
#[derive(Debug)]
struct Direction {
    bytes_per_second: u64,
    /// The time at which all bytes admitted so far have been transmitted.
    next: Mutex<Instant>,
    /// The total number of bytes admitted.
    bytes: AtomicU64,
}

/// The size of a *part*: the most bytes that a proxy reads and forwards at once.
const PART_BYTES: usize = 16 << 10;
/// How much unused transmission time the link may make up for, after a late timer or an idle
/// period.
const LATE_MAX: Duration = Duration::from_millis(50);
/// The maximum number of parts in flight in one direction of a connection. It is meant to exceed
/// what the link transmits during its delay, so that it does not limit the throughput.
const PARTS_MAX: usize = 256;

impl RemoteServer {
    /// Starts the proxies for a cluster of `count` servers, and puts the server `remote` behind a
    /// link with this bandwidth and this delay in each direction. Call it within a Tokio runtime.
    ///
    /// # Errors
    /// [`Failure`] if there are no free ports.
    pub async fn new(
        remote: u64,
        count: u16,
        bytes_per_second: u64,
        delay: Duration,
    ) -> Result<Self, Failure> {
        let direction = || Direction {
            bytes_per_second,
            next: Mutex::new(Instant::now()),
            bytes: AtomicU64::new(0),
        };
        let shared = Arc::new(SlowLink {
            remote,
            delay,
            there: direction(),
            back: direction(),
            servers: Mutex::default(),
        });

        let (mut addresses, mut tasks) = (BTreeMap::new(), JoinSet::new());
        for id in 1..=u64::from(count) {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
            let listener = listener.or_fail(|| "no free port".into())?;
            let address = listener.local_addr().or_fail(|| "no address".into())?;
            let address = address.to_string().parse::<Address>();
            let address = address.or_fail(|| "no address".into())?;
            addresses.insert(id, address);
            tasks.spawn(accept(listener, id, Arc::clone(&shared)));
        }

        Ok(Self {
            addresses,
            shared,
            _tasks: tasks,
        })
    }

    /// Records where a server listens, and changes its `config` to dial its peers through their
    /// proxies. Call this for each server.
    pub fn lead_to(&self, config: &mut ServerConfig) {
        let listen = config.raft.listen.clone();
        self.shared.servers.lock().insert(config.id, listen);
        for (id, address) in &self.addresses {
            if let Some(peer) = config.peers.get_mut(&NodeName(*id)) {
                peer.raft = address.clone();
            }
        }
    }

    /// The number of bytes that were sent to the remote server.
    pub fn bytes_sent(&self) -> u64 {
        self.shared.there.bytes.load(Ordering::Relaxed)
    }
}

impl Direction {
    /// Waits until `bytes` have been transmitted at the link's rate, after all bytes admitted
    /// earlier.
    async fn enter(&self, bytes: usize) {
        let bytes = bytes as u64;
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let turn = {
            let mut next = self.next.lock();
            // Start up to `LATE_MAX` in the past, so that a late timer does not lower the rate.
            let earliest = Instant::now().checked_sub(LATE_MAX);
            let begins = earliest.map_or(*next, |earliest| earliest.max(*next));
            *next = begins + Duration::from_micros(bytes * 1_000_000 / self.bytes_per_second);
            *next
        };
        sleep_until(turn).await;
    }
}

/// Runs the proxy of the server `id`.
async fn accept(listener: TcpListener, id: u64, shared: Arc<SlowLink>) {
    let mut connections = JoinSet::new();
    while let Ok((caller, _)) = listener.accept().await {
        let shared = Arc::clone(&shared);
        connections.spawn(async move {
            // Ignore errors: either way, both servers see their connection close.
            let _ = connect(caller, id, &shared).await;
        });
        while connections.try_join_next().is_some() {}
    }
}

/// Forwards one connection to the server `id`, over the slow link if either end is the remote
/// server.
async fn connect(mut caller: TcpStream, id: u64, shared: &SlowLink) -> io::Result<()> {
    let address = shared.servers.lock().get(&id).cloned();
    let address = address.ok_or(io::ErrorKind::NotFound)?;
    let (first, from) = first_frame(&mut caller).await?;
    let mut called = TcpStream::connect(address.as_str()).await?;
    if id != shared.remote && from != shared.remote {
        called.write_all(&first).await?;
        copy_bidirectional(&mut caller, &mut called).await?;
        return Ok(());
    }
    let (asks, answers) = match id == shared.remote {
        true => (&shared.there, &shared.back),
        false => (&shared.back, &shared.there),
    };
    let ((from, back), (answer, to)) = (caller.into_split(), called.into_split());
    tokio::select! {
        ended = carry(first, from, to, asks, shared.delay) => ended,
        ended = carry(Bytes::new(), answer, back, answers, shared.delay) => ended,
    }
}

/// Reads at least the first frame of a connection. Returns all bytes read, and the dialer's node
/// ID.
async fn first_frame(caller: &mut TcpStream) -> io::Result<(Bytes, u64)> {
    let mut read = BytesMut::new();
    loop {
        if caller.read_buf(&mut read).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let frame = Frame::take(&mut read.clone(), HANDSHAKE_LIMITS).map_err(io::Error::other)?;
        if let Some(frame) = frame {
            let hello = frame.hello().map_err(io::Error::other)?;
            return Ok((read.freeze(), hello.from.node.get()));
        }
    }
}

/// Forwards `first`, and then everything read from `from`, at the rate of `link` and after `delay`.
/// Returns when `from` closes, and drops any parts still in flight.
async fn carry(
    first: Bytes,
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    link: &Direction,
    delay: Duration,
) -> io::Result<()> {
    let (on_its_way, mut arriving) = mpsc::channel::<(Instant, Bytes)>(PARTS_MAX);
    let enter = async {
        let mut part = first;
        loop {
            link.enter(part.len()).await;
            // Sending fails only if the receiving half, `leave`, has ended.
            let _ = on_its_way.send((Instant::now() + delay, part)).await;
            let mut next = BytesMut::with_capacity(PART_BYTES);
            if from.read_buf(&mut next).await? == 0 {
                return Ok(());
            }
            part = next.freeze();
        }
    };

    let leave = async {
        while let Some((arrives, part)) = arriving.recv().await {
            sleep_until(arrives).await;
            to.write_all(&part).await?;
        }
        Ok(())
    };

    tokio::select! {
        ended = enter => ended,
        ended = leave => ended,
    }
}
