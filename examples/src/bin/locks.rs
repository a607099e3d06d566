//! `locks`: a lock service on three machines, which stays available when one of them fails.
//!
//! Programs that share something, such as a printer or a file, agree here on who may use it. A lock is held
//! for the time of a lease, so that a crashed owner does not hold it permanently. Each lease has a fencing token, and
//! a later lease has a greater one, also after a restore. The shared resource must reject tokens that are smaller
//! than one it has seen: that stops an owner that was paused and does not know that its lease has ended.
//!
//! `docs/getting-started.md` shows how to run it.
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "this program talks to a person"
)]

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{BufReader, Read};
use std::process::ExitCode;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{delete, get};
use axum::{Json, Router};
use raft_admin::autopilot::Autopilot;
use raft_admin::failure::{Failure, OrFail as _};
use raft_admin::http::HttpServer;
use raft_admin::reload::reload_on_hangup;
use raft_admin::server::{Access, AccessConfig, AdminOptions, CurrentAccess, router};
use raft_admin::signals::stop_signal;
use raft_backends::{Address, BackendConfig, read_toml};
use raft_core::id::ClusterId;
use raft_core::node::ProposeOptions;
use raft_core::time::ClusterTime;
use raft_core::units::HumanDuration;
use raft_core::{
    EntryMeta, Membership, ProposeError, ReadMode, SnapshotView, StateMachineError, TypedAdapter,
    TypedError, TypedNode, TypedStateMachine,
};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

/// The configuration file of one node.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    /// The name of the group. Nodes of other groups are rejected.
    cluster: String,
    /// This node's ID.
    id: u64,
    /// Where this node listens for clients.
    http: Address,
    /// Whether they use HTTPS, with the certificate of this node. Set it if the nodes run on several machines.
    #[serde(default)]
    https: bool,
    /// The clients that may change the group over HTTPS.
    #[serde(default)]
    access: AccessConfig,
    /// Whether dead voters are replaced without an operator.
    #[serde(default)]
    autopilot: Autopilot,
    /// Where other nodes listen for clients. One that runs is enough, because the nodes tell each other the rest.
    #[serde(default)]
    others: Vec<Address>,
    /// The Raft addresses of the initial members, which bootstrap the cluster: node 1, node 2, and so on. A node
    /// without them asks the others to add it.
    #[serde(default)]
    founders: Vec<Address>,
    /// The store, the transport and their settings.
    raft: BackendConfig,
}

/// The commands, which are replicated. All are idempotent, so they may be retried.
#[derive(Serialize, Deserialize)]
enum Command {
    /// As `Acquire`, with tokens from a counter, which a restore sets back. For groups with a member of version 0.
    AcquireCounted(Claim),
    /// Ends the lease with this token, if it has not ended already.
    Release { lock: String, token: u64 },
    /// Takes a free lock, or extends the lease of the owner that has it. The token is the index of the entry.
    Acquire(Claim),
}

#[derive(Serialize, Deserialize)]
struct Claim {
    lock: String,
    owner: String,
    lease: Duration,
}

impl Command {
    /// The same command in version 0, which every member knows.
    fn older(self) -> Self {
        match self {
            Self::Acquire(claim) => Self::AcquireCounted(claim),
            other => other,
        }
    }
}

/// The outcome of a command.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Answer {
    Granted { token: u64 },
    HeldBy { owner: String },
    Released,
}

/// The state, the same on every node.
#[derive(Default, Serialize, Deserialize)]
struct Locks {
    last_token: u64,
    leases: BTreeMap<String, Lease>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Lease {
    owner: String,
    token: u64,
    until: ClusterTime,
}

/// The state of one node: the node changes it, and the HTTP API reads it.
#[derive(Clone, Default)]
struct Shared(Arc<Mutex<Locks>>);

impl Shared {
    fn locks(&self) -> MutexGuard<'_, Locks> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl TypedStateMachine for Shared {
    type Command = Command;
    type Response = Answer;
    const COMMAND_VERSION: u16 = 1;

    fn version_of(command: &Command) -> u16 {
        u16::from(matches!(command, Command::Acquire(_)))
    }

    /// `at.time` is the time of the group, not of a clock: all nodes agree on which leases have ended.
    fn apply(&mut self, at: EntryMeta, command: Command) -> Answer {
        let mut locks = self.locks();
        let Locks { last_token, leases } = &mut *locks;
        leases.retain(|_, held| held.until > at.time);
        let token = match command {
            Command::AcquireCounted(_) => *last_token + 1,
            _ => at.id.index.get(),
        };
        match command {
            Command::Acquire(claim) | Command::AcquireCounted(claim) => {
                let Claim { lock, owner, lease } = claim;
                let new = Lease {
                    owner: owner.clone(),
                    token,
                    until: at.time,
                };
                let held = leases.entry(lock).or_insert(new);
                if held.owner != owner {
                    let owner = held.owner.clone();
                    return Answer::HeldBy { owner };
                }
                held.until = at.time.plus(lease);
                *last_token = held.token.max(*last_token);
                Answer::Granted { token: held.token }
            }
            Command::Release { lock, token } => {
                let is_it = |held: &Lease| held.token == token;
                if leases.get(&lock).is_some_and(is_it) {
                    leases.remove(&lock);
                }
                Answer::Released
            }
        }
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        let state = serde_json::to_vec(&*self.locks()).map_err(StateMachineError::new)?;
        Ok(SnapshotView::of_bytes(state))
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let from = BufReader::new(from);
        let state = serde_json::from_reader(from).map_err(StateMachineError::new)?;
        *self.locks() = state;
        Ok(())
    }
}

type Node = TypedNode<TypedAdapter<Shared>>;

/// The state of the HTTP API.
type Service = (Node, Shared);

#[tokio::main]
async fn main() -> ExitCode {
    let log = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN);
    log.with_writer(std::io::stderr).init();
    match serve().await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("locks: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the node and its HTTP API until it is told to stop.
async fn serve() -> Result<(), Box<dyn Error>> {
    let path = std::env::args().nth(1).ok_or("usage: locks FILE")?;
    let settings: Settings = read_toml(&path)?;
    let stores = settings.raft.open_stores()?;
    let transport = settings.raft.bind_transport()?;
    let certificate = settings.raft.credentials()?;
    let state = Shared::default();
    let machine = TypedAdapter(state.clone());
    let cluster = ClusterId::from_name(&settings.cluster);
    let mut node = Node::builder_boxed(settings.id, stores, transport, machine)
        .cluster(cluster)
        .config(settings.raft.tuning);
    if !settings.founders.is_empty() {
        let founders = settings.founders.iter().map(Address::to_string);
        node = node.initial_membership(Membership::of_voters((1_u64..).zip(founders))?);
    }
    let node = node.start().await?;
    let rights = CurrentAccess::new(settings.access.rule(cluster, settings.https)?);
    let access = Access::Current(rights.clone());
    // At SIGHUP, the node takes the new settings and permissions from the file.
    let reread = move || {
        let file: Settings = read_toml(&path).or_fail(|| "cannot reload".into())?;
        let rule = file.access.rule(cluster, settings.https);
        rights.set(rule.or_fail(|| path.clone())?);
        eprintln!("node {}: reloaded the clients' permissions", settings.id);
        Ok::<_, Failure>(file.raft.tuning)
    };
    tokio::spawn(reload_on_hangup((*node).clone(), reread));
    // The admin API and its dashboard. `raftctl` uses it. Without HTTPS it is for programs on this machine alone.
    let scheme = if settings.https { "https" } else { "http" };
    let url = |http: &Address| format!("{scheme}://{http}/raft");
    let admin = AdminOptions::new(access)
        .cluster_name(&settings.cluster)
        .autopilot(settings.autopilot)
        .url(url(&settings.http))
        .others(settings.others.iter().map(url))
        .credentials(certificate.clone())
        .join(settings.raft.listen.to_string());
    let api = Router::new()
        .route("/locks/{lock}", get(holder).put(acquire))
        .route("/locks/{lock}/{token}", delete(release))
        .with_state((node.clone(), state))
        .nest("/raft", router((*node).clone(), admin));
    let mut server = HttpServer::new(TcpListener::bind(settings.http.as_str()).await?);
    if settings.https {
        server = server.tls(certificate.ok_or("https = true needs the section [raft.tls]")?);
    }
    println!("node {} is up: {}", settings.id, url(&settings.http));
    let told_to_stop = stop_signal()?;
    let stop = async {
        tokio::select! {
            () = told_to_stop => {}
            _ = node.stopped() => {}
        }
    };
    server.serve(api, stop).await;
    // Hands the leadership over. Fails if the node has stopped by itself.
    Ok(node.shutdown().await?)
}

/// A response of the HTTP API to a request that was not carried out.
type Refusal = (StatusCode, String);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request {
    owner: String,
    lease: HumanDuration,
}

/// The lease on a lock, or `null`. Every node can answer, and knows each lease that was granted before.
async fn holder(
    State((node, state)): State<Service>,
    Path(lock): Path<String>,
) -> Result<Json<Option<Lease>>, Refusal> {
    let within = Duration::from_millis(100);
    let now = node.read_point(ReadMode::Timed { within }).await;
    let now = now.map_err(unavailable)?.time;
    let lease = state.locks().leases.get(&lock).cloned();
    Ok(Json(lease.filter(|held| held.until > now)))
}

async fn acquire(
    State((node, _)): State<Service>,
    Path(lock): Path<String>,
    Json(Request { owner, lease }): Json<Request>,
) -> Result<(StatusCode, Json<Answer>), Refusal> {
    let lease = lease.0;
    let answer = execute(&node, Command::Acquire(Claim { lock, owner, lease })).await?;
    let status = match answer {
        Answer::HeldBy { .. } => StatusCode::CONFLICT,
        Answer::Granted { .. } | Answer::Released => StatusCode::OK,
    };
    Ok((status, Json(answer)))
}

async fn release(
    State((node, _)): State<Service>,
    Path((lock, token)): Path<(String, u64)>,
) -> Result<Json<Answer>, Refusal> {
    let answer = execute(&node, Command::Release { lock, token }).await?;
    Ok(Json(answer))
}

/// Repeats a command until it is applied, whichever node leads. This node sends it on if it does not lead.
async fn execute(node: &Node, mut command: Command) -> Result<Answer, Refusal> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let options = ProposeOptions::new().forward().deadline(left);
        match node.propose_with(&command, options).await {
            Ok((_, answer)) => return Ok(answer),
            Err(TypedError::Propose(ProposeError::TooNew { .. })) => command = command.older(),
            Err(TypedError::Propose(error)) if error.is_retryable() && !left.is_zero() => {
                sleep(PAUSE).await; // An election takes a few of these.
            }
            Err(error) => return Err(unavailable(error)),
        }
    }
}

fn unavailable(error: impl Error) -> Refusal {
    (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}

/// How long a request is retried while the group has no leader.
const PATIENCE: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(50);
