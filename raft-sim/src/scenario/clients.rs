//! The scenario commands for clients with sessions: `client`, `ask`, `keep`, `close`, `turn` and
//! `miss`. They run the library's real session client on a paused runtime, and pass its requests to
//! the scenario's nodes, so that a test can lose an answer and watch the retry.

use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::entry::Proposal;
use raft_core::id::NodeId;
use raft_core::internal::sim::ProposeResult;
use raft_core::node::{Applied, ProposeError};
use raft_core::sessions::{Proposer, SessionClient, SessionError, SessionLimits};
use raft_core::time::Timestamp;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::command::Command;
use super::machine::request_of;
use super::script::Script;

/// All clients of a scenario, and their clock.
#[derive(Default)]
pub(crate) struct Clients {
    clients: BTreeMap<String, Client>,
    asked: Arc<Mutex<VecDeque<Asked>>>,
    waiting: Vec<Waiting>,
    runtime: Option<Runtime>,
    now: Timestamp,
    /// Every answered command, with its response.
    answered: Vec<(String, String)>,
}

struct Client {
    /// The node to which it sends requests.
    at: NodeId,
    session: Option<Arc<SessionClient<RequestSender>>>,
    tasks: Vec<Task>,
}

type Task = Pin<Box<dyn Future<Output = Ended>>>;

/// The end of a client's request.
enum Ended {
    Opened(Result<SessionClient<RequestSender>, SessionError>),
    /// A command was applied, with this response.
    Answered(String, String),
    Told(String),
}

/// Sends a client's commands to a node.
#[derive(Debug)]
struct RequestSender {
    client: String,
    asked: Arc<Mutex<VecDeque<Asked>>>,
}

/// A command on its way to a node.
#[derive(Debug)]
struct Asked {
    client: String,
    command: Bytes,
    reply: Reply,
}

/// A command that a node has yet to answer.
struct Waiting {
    client: String,
    answer: oneshot::Receiver<ProposeResult>,
    reply: Reply,
}

type Reply = oneshot::Sender<ProposeResult>;

/// How long clients wait for an answer, unless a scenario sets a different time.
const TIMEOUT_MS: u64 = 60_000;

impl Proposer for RequestSender {
    async fn propose(&self, command: Bytes, within: Duration) -> Result<Applied, ProposeError> {
        let (reply, answer) = oneshot::channel();
        self.asked.lock().push_back(Asked {
            client: self.client.clone(),
            command,
            reply,
        });
        match tokio::time::timeout(within, answer).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) | Err(_) => Err(ProposeError::ForwardLost),
        }
    }
}

impl Clients {
    /// `client a 1`: client `a` opens a session at node 1.
    pub(crate) fn open(&mut self, command: &Command<'_>) {
        let number = |key, default| command.number(key).unwrap_or(default);
        let small = |key, default| u32::try_from(number(key, default)).unwrap();
        let limits = SessionLimits {
            lifetime: Duration::from_millis(number("lifetime", 60_000)),
            sessions_max: small("sessions", 10),
            window_max: small("window", 4),
            response_bytes_max: small("response", 64),
        };
        let name = command.word(0).to_owned();
        let sender = RequestSender {
            client: name.clone(),
            asked: Arc::clone(&self.asked),
        };
        let opening = SessionClient::open(sender, limits, time_limit(command));
        let task: Task = Box::pin(async { Ended::Opened(opening.await) });
        let client = Client {
            at: command.nodes(1).into_iter().next().expect("a node to ask"),
            session: None,
            tasks: vec![task],
        };
        self.clients.insert(name, client);
    }

    /// `ask a x y`: client `a` sends the commands `x` and `y` at the same time.
    pub(crate) fn ask(&mut self, command: &Command<'_>) {
        let within = time_limit(command);
        let client = self.client(command);
        for word in command.words.iter().skip(1) {
            let session = Arc::clone(client.session.as_ref().expect("it has a session"));
            let word = (*word).to_owned();
            client.tasks.push(Box::pin(async move {
                match session.execute(word.clone(), within).await {
                    Ok(response) => {
                        let response = String::from_utf8_lossy(&response).into_owned();
                        Ended::Answered(word, response)
                    }
                    Err(error) => Ended::Told(format!("{word} fails: {error}")),
                }
            }));
        }
    }

    /// `keep a`: client `a` keeps its session alive.
    pub(crate) fn keep(&mut self, command: &Command<'_>) {
        let within = time_limit(command);
        let client = self.client(command);
        let session = Arc::clone(client.session.as_ref().expect("it has a session"));
        client.tasks.push(Box::pin(async move {
            Ended::Told(match session.keep_alive(within).await {
                Ok(()) => "the session stays open".to_owned(),
                Err(error) => format!("the session does not live on: {error}"),
            })
        }));
    }

    /// `close a`: client `a` ends its session.
    pub(crate) fn close(&mut self, command: &Command<'_>) {
        let within = time_limit(command);
        let client = self.client(command);
        let session = client.session.take().expect("it has a session");
        let session = Arc::try_unwrap(session).expect("nothing is under way");
        client.tasks.push(Box::pin(async move {
            Ended::Told(match session.close(within).await {
                Ok(()) => "the session is closed".to_owned(),
                Err(error) => format!("the session is not closed: {error}"),
            })
        }));
    }

    /// `turn a 2`: client `a` asks node 2 from now on.
    pub(crate) fn turn(&mut self, command: &Command<'_>) {
        let node = command.nodes(1).into_iter().next();
        self.client(command).at = node.expect("a node to ask");
    }

    /// `miss a`: the answers to client `a` are lost.
    pub(crate) fn miss(&mut self, command: &Command<'_>) {
        self.waiting
            .retain(|waiting| waiting.client != command.word(0));
    }

    /// Whether a client of this name has an open session.
    pub(crate) fn has_session(&self, name: &str) -> bool {
        let client = self.clients.get(name);
        client.is_some_and(|client| client.session.is_some())
    }

    /// Whether this client waits for no answer.
    pub(crate) fn is_idle(&self, name: &str) -> bool {
        self.clients
            .get(name)
            .is_some_and(|client| client.tasks.is_empty())
    }

    /// The answered commands, each with its position among all applied commands.
    pub(crate) fn answered(&self) -> impl Iterator<Item = (&str, usize)> {
        let place = |response: &str| response.parse().expect("the machine answers with a number");
        let answered = self.answered.iter();
        answered.map(move |(word, response)| (word.as_str(), place(response)))
    }

    /// Whether there is a client of this name.
    pub(crate) fn contains(&self, name: &str) -> bool {
        self.clients.contains_key(name)
    }

    /// Passes on all answers and requests until no client can make progress.
    pub(crate) fn go_on(&mut self, script: &mut Script) {
        if !self.clients.is_empty() {
            self.let_time_pass(script.cluster.now);
            while self.answer() | self.think(script) | self.send(script) {}
        }
    }

    fn let_time_pass(&mut self, now: Timestamp) {
        let passed = now.since(self.now);
        self.now = now;
        self.runtime()
            .block_on(async { tokio::time::advance(passed).await });
    }

    /// Passes the answers of the nodes to the clients. Returns whether there were any.
    fn answer(&mut self) -> bool {
        let before = self.waiting.len();
        for mut one in std::mem::take(&mut self.waiting) {
            match one.answer.try_recv() {
                // Sending fails if the client has timed out, which does not matter.
                Ok(answer) => drop(one.reply.send(answer)),
                Err(TryRecvError::Empty) => self.waiting.push(one),
                Err(TryRecvError::Closed) => {} // A node on another disk has taken its place.
            }
        }
        self.waiting.len() < before
    }

    /// Lets every client continue as far as possible. Returns whether a request has ended.
    fn think(&mut self, script: &mut Script) -> bool {
        self.runtime();
        let runtime = self.runtime.as_ref().expect("it is there");
        let _inside = runtime.enter();
        let mut context = Context::from_waker(Waker::noop());

        let mut is_any_over = false;
        for (name, client) in &mut self.clients {
            for mut task in std::mem::take(&mut client.tasks) {
                let told = match task.as_mut().poll(&mut context) {
                    Poll::Pending => {
                        client.tasks.push(task);
                        continue;
                    }
                    Poll::Ready(Ended::Told(told)) => told,
                    Poll::Ready(Ended::Answered(word, response)) => {
                        let told = format!("{word} is answered {response}");
                        self.answered.push((word, response));
                        told
                    }
                    Poll::Ready(Ended::Opened(Err(error))) => format!("no session: {error}"),
                    Poll::Ready(Ended::Opened(Ok(session))) => {
                        let told = format!("session {} is open", session.id());
                        client.session = Some(Arc::new(session));
                        told
                    }
                };
                script.see(format!("{name}: {told}"));
                is_any_over = true;
            }
        }
        is_any_over
    }

    /// Sends the requests of the clients to their nodes. Returns whether there were any.
    fn send(&mut self, script: &mut Script) -> bool {
        let asked = std::mem::take(&mut *self.asked.lock());
        let is_any = !asked.is_empty();
        for one in asked {
            let Asked {
                client,
                command,
                reply,
            } = one;
            let node = self.clients[&client].at;
            script.see(format!("{client}: asks {node}: {}", request_of(&command)));
            if script.cluster.raft(node).is_none() {
                drop(reply.send(Err(ProposeError::NotLeader { leader: None })));
                continue;
            }
            let Some(answer) = script.propose_for(node, Proposal::command(command)) else {
                drop(reply.send(Err(ProposeError::Overloaded)));
                continue;
            };
            self.waiting.push(Waiting {
                client,
                answer,
                reply,
            });
        }
        is_any
    }

    fn client(&mut self, command: &Command<'_>) -> &mut Client {
        let name = command.word(0);
        let found = self.clients.get_mut(name);
        found.unwrap_or_else(|| panic!("there is no client {name}"))
    }

    fn runtime(&mut self) -> &Runtime {
        self.runtime.get_or_insert_with(|| {
            let mut builder = Builder::new_current_thread();
            builder.enable_time().start_paused(true);
            builder.build().expect("it needs nothing of the system")
        })
    }
}

fn time_limit(command: &Command<'_>) -> Duration {
    Duration::from_millis(command.number("within").unwrap_or(TIMEOUT_MS))
}
