//! Batches the commands of all tasks into few HTTP requests to the leader. Only a few requests are
//! in flight, and the commands that wait meanwhile go together in the next one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::http::Method;
use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::codec;
use raft_core::node::{Applied, ProposeError};
use raft_core::sessions::Proposer;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout_at};

use super::error::CallError;
use super::server::Server;
use super::servers::Servers;
use crate::api::{CommandAnswer, join_commands};

/// The proposer of the client's session. It makes one attempt for each command; the session
/// retries.
#[derive(Clone, Debug)]
pub(super) struct Sender(Arc<SendQueue>);

#[derive(Debug)]
struct SendQueue {
    servers: Arc<Servers>,
    waiting: Mutex<Waiting>,
    next_number: AtomicU64,
    /// Limits the HTTP requests in flight.
    requests: Semaphore,
    /// The newest term in which an entry was acknowledged.
    term: AtomicU64,
}

/// The commands that have not been sent yet, in the order of their arrival.
type Waiting = BTreeMap<u64, Command>;

#[derive(Debug)]
struct Command {
    bytes: Bytes,
    answer: oneshot::Sender<Result<Applied, ProposeError>>,
}

const REQUESTS_MAX: usize = 4;
const COMMANDS_TOGETHER_MAX: usize = 256;
const BYTES_TOGETHER: usize = 256 << 10;
/// The error for a command that was certainly not applied, and may be retried.
const NOBODY: ProposeError = ProposeError::NotLeader { leader: None };

impl Sender {
    pub(super) fn new(servers: Arc<Servers>) -> Self {
        Self(Arc::new(SendQueue {
            servers,
            waiting: Mutex::default(),
            next_number: AtomicU64::new(0),
            requests: Semaphore::new(REQUESTS_MAX),
            term: AtomicU64::new(0),
        }))
    }

    /// The newest term in which a leader has acknowledged an entry; zero before that.
    pub(super) fn term(&self) -> u64 {
        self.0.term.load(Ordering::Relaxed)
    }

    pub(super) fn servers(&self) -> &Servers {
        &self.0.servers
    }

    /// Takes the next batch of waiting commands. `None` if a different task has already taken the
    /// command `own`.
    fn take(&self, own: u64) -> Option<Vec<Command>> {
        let mut waiting = self.0.waiting.lock();
        waiting.get(&own)?;
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while taken.len() < COMMANDS_TOGETHER_MAX
            && bytes < BYTES_TOGETHER
            && let Some((_, command)) = waiting.pop_first()
        {
            // Skip a command whose caller has stopped waiting.
            if !command.answer.is_closed() {
                bytes += command.bytes.len();
                taken.push(command);
            }
        }
        Some(taken)
    }

    async fn send(&self, server: &Arc<Server>, commands: Vec<Command>) {
        let body = join_commands(commands.iter().map(|command| &command.bytes));
        let deadline = Instant::now() + ATTEMPT_WITHIN;
        let asked = server.ask((Method::POST, "/commands", body), deadline);
        let answers = asked.await.and_then(|answer| {
            let answers = codec::decode::<Vec<CommandAnswer>>("answers", &answer.body);
            let answers = answers.map_err(|error| CallError::NoAnswer(error.to_string()))?;
            Ok((answer.is_leader, answers))
        });
        let (is_leader, answers) = match answers {
            Ok((is_leader, answers)) => (is_leader, answers.into_iter().map(Ok).collect()),
            Err(error) => (false, vec![Err(error); commands.len()]),
        };
        if !is_leader {
            self.0.servers.forget(server).await;
        }
        for (command, answer) in commands.into_iter().zip(answers) {
            let answer = answer.and_then(|answer| answer.map_err(CallError::from));
            let told = answer.map_err(|error| self.failed(&error, command.bytes.len()));
            let told = told.map(|(id, response)| {
                self.0.term.fetch_max(id.term.get(), Ordering::Relaxed);
                Applied { id, response }
            });
            // Fails only if the caller has stopped waiting.
            let _ = command.answer.send(told);
        }
    }

    /// Records the error's text for the user, and converts the error for the session, which decides
    /// whether to retry.
    fn failed(&self, error: &CallError, bytes: usize) -> ProposeError {
        self.0.servers.note(error.to_string());
        match error {
            _ if error.is_unknown() => ProposeError::ForwardLost,
            // Any error that the session does not retry will do. The user gets the server's reason,
            // which was recorded above.
            _ if error.is_rejected() => ProposeError::TooLarge {
                bytes,
                bytes_max: bytes,
            },
            _ => NOBODY,
        }
    }
}

impl Proposer for Sender {
    async fn propose(&self, command: Bytes, within: Duration) -> Result<Applied, ProposeError> {
        let deadline = Instant::now() + within;
        let (answer, mut answered) = oneshot::channel();
        let own = self.0.next_number.fetch_add(1, Ordering::Relaxed);
        let bytes = command;
        self.0.waiting.lock().insert(own, Command { bytes, answer });
        let exchange = async {
            loop {
                let request = tokio::select! {
                    biased;
                    answer = &mut answered => return answer,
                    request = self.0.requests.acquire() => request,
                };
                let server = self.0.servers.best().await;
                let Some(commands) = self.take(own) else {
                    drop(request);
                    return answered.await;
                };
                self.send(&server, commands).await;
            }
        };
        match timeout_at(deadline, exchange).await {
            Ok(Ok(answer)) => answer,
            Err(_) if self.0.waiting.lock().remove(&own).is_some() => Err(NOBODY),
            // The command has left the queue, so it may have been applied.
            Ok(Err(_)) | Err(_) => Err(ProposeError::ForwardLost),
        }
    }
}

/// The timeout of one HTTP request. It is shorter than most callers' timeouts, which leaves time
/// for a retry.
const ATTEMPT_WITHIN: Duration = Duration::from_secs(5);
