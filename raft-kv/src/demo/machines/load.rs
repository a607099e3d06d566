//! The background load of `kv demo machines`: clients that write and read continuously, and record
//! each operation in the history. An operation that times out is recorded as such, and the client
//! continues.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raft_admin::failure::{Failure, OrFail};
use raft_core::id::{LogId, LogIndex, Term};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::history::{History, OperationResult};
use crate::client::{Client, ClientError};

/// The running clients.
#[derive(Debug)]
pub(super) struct Load {
    pub(super) history: Arc<History>,
    /// The addresses of the servers.
    servers: Vec<String>,
    is_over: AtomicBool,
    counts: watch::Sender<Vec<Counts>>,
}

/// The numbers of results that one client got.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    acknowledged: u64,
    /// Writes that were not answered in time.
    given_up: u64,
    /// Answers that were rejected because the server has an earlier recovery epoch.
    outdated: u64,
}

/// One client. It has a session, some keys that it shares with the others, and some of its own.
struct Worker {
    load: Arc<Load>,
    client: Client,
    number: usize,
}

impl Load {
    /// Starts `clients` clients of these servers.
    pub(super) fn start(
        clients: u16,
        servers: Vec<String>,
    ) -> (Arc<Self>, JoinSet<Result<(), Failure>>) {
        let load = Arc::new(Self {
            history: Arc::new(History::new()),
            servers,
            is_over: AtomicBool::new(false),
            counts: watch::Sender::new(vec![Counts::default(); clients.into()]),
        });
        let mut running = JoinSet::new();
        for number in 0..clients.into() {
            let worker = Worker {
                load: Arc::clone(&load),
                client: Client::new(load.servers.iter().cloned()),
                number,
            };
            running.spawn(worker.run());
        }
        (load, running)
    }

    /// The keys that every client writes.
    pub(super) fn shared_keys() -> impl Iterator<Item = String> {
        (0..SHARED).map(shared_key)
    }

    /// Lets every client complete its operation and stop.
    pub(super) fn end(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    /// The number of acknowledged writes.
    pub(super) fn acknowledged(&self) -> u64 {
        self.counts
            .borrow()
            .iter()
            .map(|counts| counts.acknowledged)
            .sum()
    }

    /// Waits until `more` further writes are acknowledged, at least one of each client.
    pub(super) async fn acknowledge(&self, more: u64) -> Result<(), Failure> {
        let wanted = self.acknowledged() + more;
        let sum = |now: &[Counts]| now.iter().map(|counts| counts.acknowledged).sum::<u64>();
        let each = self.each("acknowledged write", |counts| counts.acknowledged);
        each.await?;
        self.until("enough acknowledged writes", |now| sum(now) >= wanted)
            .await
    }

    /// Waits until a further write of each client has timed out.
    pub(super) async fn give_up(&self) -> Result<(), Failure> {
        self.each("write that takes too long", |counts| counts.given_up)
            .await
    }

    /// Waits until each client has rejected an answer of a server with an earlier recovery epoch.
    pub(super) async fn turn_down(&self) -> Result<(), Failure> {
        self.each("answer that does not count", |counts| counts.outdated)
            .await
    }

    /// Waits until this counter of each client has increased.
    async fn each(&self, what: &str, counter: impl Fn(&Counts) -> u64) -> Result<(), Failure> {
        let before: Vec<u64> = self.counts.borrow().iter().map(&counter).collect();
        let have_grown = |now: &[Counts]| {
            now.iter()
                .zip(&before)
                .all(|(now, before)| counter(now) > *before)
        };
        self.until(&format!("one {what} for each client"), have_grown)
            .await
    }

    async fn until(&self, what: &str, reached: impl Fn(&[Counts]) -> bool) -> Result<(), Failure> {
        let mut counts = self.counts.subscribe();
        let waited = timeout(EVENT_WITHIN, counts.wait_for(|now| reached(now))).await;
        match waited {
            Ok(_) => Ok(()),
            Err(_) => Err(Failure::new(format!(
                "there was not {what} within {EVENT_WITHIN:?}: {:?}",
                self.counts.borrow()
            ))),
        }
    }

    /// Reads every key through this server, as part of the history. Returns the number of keys.
    pub(super) async fn read_all(
        self: &Arc<Self>,
        client: &Arc<Client>,
        server: &str,
    ) -> Result<u64, Failure> {
        let operations = self.history.operations().into_iter();
        let keys: BTreeSet<Arc<str>> = operations.map(|operation| operation.key).collect();
        let (count, keys) = (keys.len() as u64, Arc::new(Mutex::new(keys)));
        let mut readers = JoinSet::new();
        for _ in 0..READERS {
            let (load, client, keys) = (Arc::clone(self), Arc::clone(client), Arc::clone(&keys));
            let server = server.to_owned();
            readers.spawn(async move {
                let next = || keys.lock().pop_first();
                while let Some(key) = next() {
                    let began = load.history.now();
                    let read = client.get_from(&server, &key, EVENT_WITHIN).await;
                    let read =
                        read.or_fail(|| format!("{key:?} could not be read from {server}"))?;
                    load.history.add_read(&key, began, read)?;
                }
                Ok::<_, Failure>(())
            });
        }
        while let Some(reader) = readers.join_next().await {
            reader.or_fail(|| "a reader failed".into())??;
        }
        Ok(count)
    }

    fn count(&self, worker: usize, change: impl FnOnce(&mut Counts)) {
        self.counts.send_modify(|counts| {
            if let Some(counts) = counts.get_mut(worker) {
                change(counts);
            }
        });
    }
}

impl Worker {
    async fn run(self) -> Result<(), Failure> {
        let mut step = 0;
        while !self.load.is_over.load(Ordering::Relaxed) {
            let key = self.key(step);
            // Like a person who tries again, the client repeats the same key until a write is done.
            while !self.write(&key).await? {
                if self.load.is_over.load(Ordering::Relaxed) {
                    break;
                }
            }
            self.read(&self.key(step + 1), step).await?;
            step += 1;
        }
        self.client.close(CLOSE_WITHIN).await;
        Ok(())
    }

    /// The key for a client's operation number `step`. Most keys are shared. A client's own key is
    /// written only once, so a lost write stays visible.
    fn key(&self, step: usize) -> Arc<str> {
        if step.is_multiple_of(OWN_EVERY) {
            return format!("client {}/{step}", self.number).into();
        }
        shared_key((step * 7 + self.number) % SHARED).into()
    }

    /// Writes the key once. Returns whether the write is done.
    async fn write(&self, key: &Arc<str>) -> Result<bool, Failure> {
        let (history, value) = (&self.load.history, self.load.history.new_value());
        let began = history.now();
        let text = value.to_string();
        let told = match self.client.put(key, text.as_bytes(), WRITE_WITHIN).await {
            Ok(changed) => OperationResult::Written {
                value,
                by: LogId::new(Term::new(changed.term), LogIndex::new(changed.index)),
            },
            Err(ClientError::NotDone { .. }) => OperationResult::NotWritten { value },
            Err(ClientError::Unknown { .. }) => OperationResult::Unknown { value },
            Err(error @ (ClientError::Rejected(_) | ClientError::ConditionFailed { .. })) => {
                return Err(error).or_fail(|| format!("{key:?} could not be written"));
            }
        };
        history.add(key, began, told);
        let is_done = matches!(told, OperationResult::Written { .. });
        self.load.count(self.number, |counts| match is_done {
            true => counts.acknowledged += 1,
            false => counts.given_up += 1,
        });
        Ok(is_done)
    }

    /// Reads the key from one server, a different one for each `step`. A server that is down, or
    /// has an earlier recovery epoch, gives no result.
    async fn read(&self, key: &Arc<str>, step: usize) -> Result<(), Failure> {
        let servers = &self.load.servers;
        let Some(server) = servers.get((step + self.number) % servers.len()) else {
            return Ok(());
        };
        let began = self.load.history.now();
        match self.client.get_from(server, key, READ_WITHIN).await {
            Ok(read) => self.load.history.add_read(key, began, read)?,
            Err(ClientError::Rejected(_) | ClientError::ConditionFailed { .. }) => {
                self.load.count(self.number, |counts| counts.outdated += 1);
            }
            Err(ClientError::NotDone { .. } | ClientError::Unknown { .. }) => {}
        }
        Ok(())
    }
}

fn shared_key(number: usize) -> String {
    format!("shared {number}")
}

/// The timeout of a write: longer than an election, and shorter than a person would wait.
const WRITE_WITHIN: Duration = Duration::from_secs(1);
const READ_WITHIN: Duration = Duration::from_millis(200);
const CLOSE_WITHIN: Duration = Duration::from_secs(1);
/// Much longer than any event takes, even on a busy machine.
const EVENT_WITHIN: Duration = Duration::from_secs(60);
const READERS: usize = 16;
/// The number of keys that all clients write.
const SHARED: usize = 16;
/// One in this many writes goes to a key of the client's own.
const OWN_EVERY: usize = 8;
