//! The baseline, `floor` in JSON: what it costs on this machine to make a write durable on a majority, without Raft.
//!
//! A fixed leader takes all waiting writes, sends them to the followers over TCP, and stores them itself. Each node has one
//! thread, which writes to a preallocated file and syncs it. There are no terms, checksums, heartbeats, snapshots or state
//! machines, and nothing is ever read back.
//!
//! It is the plain way, and no proven limit: one batch is in flight, and writes go through the cache of the system.

use std::fs::File;
use std::io::{self, Seek as _, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::select_all;
use raft_admin::failure::{Failure, OrFail};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};

use super::load::{CallError, Measured, Operation, measure};
use super::report::Subject;
use super::thread::RuntimeThread;

/// One write at the leader.
struct Write {
    leader: mpsc::UnboundedSender<Request>,
    payload: Bytes,
}

/// A payload, and the caller that waits until a majority has stored it.
type Request = (Bytes, oneshot::Sender<()>);

/// A file that is written from its beginning to its end, again and again.
struct Ring {
    file: File,
    position: u64,
}

/// A follower, as the leader sees it.
struct Follower {
    stream: TcpStream,
    /// The part of an acknowledgement that has arrived.
    received: Vec<u8>,
    /// The number of bytes that the follower has stored.
    stored: u64,
}

/// Measures one run of writes.
pub(super) async fn measure_floor(subject: &Subject, time: Duration) -> Result<Measured, Failure> {
    let (leader, requests) = mpsc::unbounded_channel();
    let threads = start(subject.nodes, requests).or_fail(|| "the baseline".into())?;
    let payload = Bytes::from(vec![0x5a; subject.payload]);
    let measured = measure(Write { leader, payload }, subject.load, time).await;
    threads.into_iter().for_each(RuntimeThread::stop);
    measured.map_err(Failure::new)
}

/// Starts the nodes. Called on the runtime of the callers.
fn start(nodes: u16, requests: mpsc::UnboundedReceiver<Request>) -> io::Result<Vec<RuntimeThread>> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let leader = RuntimeThread::start("floor-leader")?;

    let (mut threads, mut followers) = (Vec::new(), Vec::new());
    for _ in 1..nodes {
        let thread = RuntimeThread::start("floor-follower")?;
        let to_follower = std::net::TcpStream::connect(listener.local_addr()?)?;
        followers.push(Follower {
            stream: move_to(&leader, to_follower)?,
            received: Vec::new(),
            stored: 0,
        });
        let to_leader = move_to(&thread, listener.accept()?.0)?;
        thread.handle().spawn(follow(to_leader, Ring::create()?));
        threads.push(thread);
    }

    // A whole batch of answers costs one wake-up of the callers' thread, as it does with a node.
    let (answers, mut answered) = mpsc::unbounded_channel::<Vec<Request>>();
    tokio::spawn(async move {
        while let Some(batch) = answered.recv().await {
            for (_, caller) in batch {
                // Fails if the caller has gone.
                let _ = caller.send(());
            }
        }
    });

    let ring = Ring::create()?;
    leader
        .handle()
        .spawn(lead(requests, followers, ring, answers));
    threads.push(leader);
    Ok(threads)
}

fn move_to(thread: &RuntimeThread, stream: std::net::TcpStream) -> io::Result<TcpStream> {
    stream.set_nodelay(true)?;
    stream.set_nonblocking(true)?;
    let runtime = thread.handle();
    let _entered = runtime.enter();
    TcpStream::from_std(stream)
}

async fn lead(
    mut requests: mpsc::UnboundedReceiver<Request>,
    mut followers: Vec<Follower>,
    mut ring: Ring,
    answers: mpsc::UnboundedSender<Vec<Request>>,
) -> io::Result<()> {
    let needed = followers.len().div_ceil(2);
    let (mut batch, mut bytes, mut sent) = (Vec::new(), Vec::new(), 0);
    while requests.recv_many(&mut batch, usize::MAX).await > 0 {
        bytes.clear();
        for (payload, _) in &batch {
            bytes.extend_from_slice(payload);
        }
        sent += bytes.len() as u64;
        for follower in &mut followers {
            follower.stream.write_all(&bytes).await?;
        }
        ring.store(&bytes)?;
        while followers.iter().filter(|it| it.stored == sent).count() < needed {
            // The follower that was not heard for the longest time comes first, so that no socket fills up.
            followers.sort_unstable_by_key(|follower| follower.stored);
            let heard = followers.iter_mut().map(|it| Box::pin(it.hear()));
            select_all(heard).await.0?;
        }
        // Fails if the callers have gone.
        let _ = answers.send(std::mem::take(&mut batch));
    }
    Ok(())
}

/// Stores all that has arrived with one sync, and acknowledges the number of bytes so far.
async fn follow(mut leader: TcpStream, mut ring: Ring) -> io::Result<()> {
    let (mut bytes, mut stored) = (Vec::with_capacity(READ_BYTES), 0);
    while leader.read_buf(&mut bytes).await? > 0 {
        ring.store(&bytes)?;
        stored += bytes.len() as u64;
        bytes.clear();
        leader.write_u64_le(stored).await?;
    }
    Ok(())
}

impl Follower {
    /// Reads acknowledgements. The future may be dropped while it waits.
    async fn hear(&mut self) -> io::Result<()> {
        if self.stream.read_buf(&mut self.received).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        while let Some(number) = self.received.first_chunk() {
            self.stored = u64::from_le_bytes(*number);
            self.received.drain(..size_of::<u64>());
        }
        Ok(())
    }
}

impl Ring {
    /// Fills a file with zeros, so that no later sync changes its metadata.
    fn create() -> io::Result<Self> {
        let mut file = tempfile::tempfile()?;
        // Page by page: after larger writes Linux caches the file in larger pieces, which makes each small sync slower.
        for _ in 0..RING_BYTES / PAGE_BYTES as u64 {
            file.write_all(&[0; PAGE_BYTES])?;
        }
        file.sync_all()?;
        file.rewind()?;
        Ok(Self { file, position: 0 })
    }

    fn store(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.position + bytes.len() as u64 > RING_BYTES {
            self.file.rewind()?;
            self.position = 0;
        }
        self.file.write_all(bytes)?;
        self.position += bytes.len() as u64;
        self.file.sync_data()
    }
}

impl Operation for Write {
    async fn call(&self) -> Result<(), CallError> {
        let (caller, answer) = oneshot::channel();
        // If the leader has ended, the caller's end is dropped, which is reported below.
        let _ = self.leader.send((self.payload.clone(), caller));
        let failed = |_| CallError::Final("a file or a socket of the baseline has failed".into());
        answer.await.map_err(failed)
    }
}

const RING_BYTES: u64 = 16 << 20;
const PAGE_BYTES: usize = 4096;
const READ_BYTES: usize = 4 << 20;
