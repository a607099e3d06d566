//! `locks`: a replicated lock service. It runs like `counter`, and `examples/http-apis.md` has its routes.
//!
//! A lock is held for a lease, so a crashed owner loses it. A later lease has a greater fencing token, also after a
//! restore. The shared resource must reject a token below one it has seen: that stops an owner that was paused.
//!
//! This service has been released before, and [`compat`] keeps its older members and data working. A new service needs
//! nothing from there: start from a copy of `counter.rs`.

mod compat;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Json, Path, State};
use axum::http::StatusCode;
use axum::routing::{delete, get};
use raft_core::node::ReadPoint;
use raft_core::time::ClusterTime;
use raft_core::units::HumanDuration;
use raft_service::{EntryMeta, Group, Problem, ReadMode, Replicated, Service};
use serde::{Deserialize, Serialize};

/// The state. Snapshots store the names of its fields, so never rename one.
#[derive(Default, Serialize, Deserialize)]
struct Locks {
    last_token: compat::TokenCounter,
    /// The latest lease on each lock. A lease that has ended stays until the next sweep.
    leases: BTreeMap<String, Lease>,
    /// Only decides when memory is freed, so nodes may differ.
    #[serde(skip)]
    commands_since_sweep: usize,
}

#[derive(Clone, Serialize, Deserialize)]
struct Lease {
    owner: String,
    token: u64,
    /// Cluster time, not a clock's: all nodes agree on which leases have ended.
    until: ClusterTime,
}

/// The log stores variants and fields by their position: add new variants at the end, and never change old ones.
#[derive(Serialize, Deserialize)]
enum Command {
    /// The former `Acquire`, whose token comes from the [`compat::TokenCounter`].
    AcquireCounted(Claim),
    /// Ends the lease on a lock, if it has this token.
    Release { lock: String, token: u64 },
    /// Gives a free lock to an owner, or extends that owner's lease. A new lease's token is the index of the entry.
    Acquire(Claim),
}

#[derive(Serialize, Deserialize)]
struct Claim {
    lock: String,
    owner: String,
    duration: Duration,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Answer {
    Granted { token: u64 },
    HeldBy { owner: String },
    Released,
}

impl Locks {
    fn current_lease(&self, lock: &str, now: ClusterTime) -> Option<&Lease> {
        self.leases.get(lock).filter(|lease| lease.until > now)
    }

    fn acquire(&mut self, claim: Claim, new_token: u64, now: ClusterTime) -> Answer {
        let token = match self.current_lease(&claim.lock, now) {
            None => new_token,
            Some(lease) if lease.owner == claim.owner => lease.token,
            Some(lease) => {
                let owner = lease.owner.clone();
                return Answer::HeldBy { owner };
            }
        };
        let lease = Lease {
            owner: claim.owner,
            token,
            until: now.plus(claim.duration),
        };
        self.leases.insert(claim.lock, lease);
        self.last_token.record(token);
        Answer::Granted { token }
    }

    fn release(&mut self, lock: &str, token: u64) -> Answer {
        if let Some(lease) = self.leases.get(lock)
            && lease.token == token
        {
            self.leases.remove(lock);
        }
        Answer::Released
    }

    /// Forgets the leases that have ended. A sweep visits all leases, so it waits until enough commands share the cost.
    fn sweep_if_due(&mut self, now: ClusterTime) {
        self.commands_since_sweep += 1;
        if self.commands_since_sweep > self.leases.len() / LEASES_SWEPT_PER_COMMAND {
            self.leases.retain(|_, lease| lease.until > now);
            self.commands_since_sweep = 0;
        }
    }
}

impl Replicated for Locks {
    type Command = Command;
    type Response = Answer;

    const COMMAND_VERSION: u16 = compat::COMMAND_VERSION;
    const SESSIONS_SINCE: u16 = compat::SESSIONS_SINCE;
    const JSON_SNAPSHOTS: bool = compat::JSON_SNAPSHOTS;

    fn apply(&mut self, entry: EntryMeta, command: Command) -> Answer {
        let now = entry.time;
        self.sweep_if_due(now);
        match command {
            Command::Acquire(claim) => self.acquire(claim, entry.id.index.get(), now),
            Command::AcquireCounted(claim) => self.acquire(claim, self.last_token.next(), now),
            Command::Release { lock, token } => self.release(&lock, token),
        }
    }

    fn version_of(command: &Command) -> u16 {
        match command {
            Command::AcquireCounted(_) | Command::Release { .. } => 0,
            Command::Acquire(_) => 1,
        }
    }

    fn fallback(command: Command) -> Option<Command> {
        match command {
            Command::Acquire(claim) => Some(Command::AcquireCounted(claim)),
            Command::AcquireCounted(_) | Command::Release { .. } => None,
        }
    }
}

/// The body of `PUT /locks/{lock}`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AcquireRequest {
    owner: String,
    lease: HumanDuration,
}

type Node = State<Group<Locks>>;

/// Responds with the current lease, or with `null`.
async fn holder(node: Node, Path(lock): Path<String>) -> Result<Json<Option<Lease>>, Problem> {
    // Cluster time advances only with entries, so in any other mode an idle cluster would show a lease that has ended.
    let mode = ReadMode::Timed {
        within: READ_TIME_LAG_MAX,
    };
    let read = |locks: &Locks, point: ReadPoint| locks.current_lease(&lock, point.time).cloned();
    let lease = node.read_with(mode, read).await?;
    Ok(Json(lease))
}

/// Responds with the fencing token, or with status 409 and the current owner.
async fn acquire(
    node: Node,
    Path(lock): Path<String>,
    Json(request): Json<AcquireRequest>,
) -> Result<(StatusCode, Json<Answer>), Problem> {
    let claim = Claim {
        lock,
        owner: request.owner,
        duration: request.lease.0,
    };
    let answer = node.execute(Command::Acquire(claim)).await?;
    let status = match answer {
        Answer::HeldBy { .. } => StatusCode::CONFLICT,
        Answer::Granted { .. } | Answer::Released => StatusCode::OK,
    };
    Ok((status, Json(answer)))
}

/// Also succeeds if the lease has ended already, so a client may repeat the request.
async fn release(
    node: Node,
    Path((lock, token)): Path<(String, u64)>,
) -> Result<Json<Answer>, Problem> {
    let answer = node.execute(Command::Release { lock, token }).await?;
    Ok(Json(answer))
}

fn routes(group: Group<Locks>) -> Router {
    Router::new()
        .route("/locks/{lock}", get(holder).put(acquire))
        .route("/locks/{lock}/{token}", delete(release))
        // The default fits the largest command, and parsing JSON can take many times its size.
        .layer(DefaultBodyLimit::max(2 << 20))
        .with_state(group)
}

#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main]
async fn main() -> ExitCode {
    let group = Group::in_memory(Locks::default);
    let routes = routes(group.clone());
    Service::one_group("locks", group, routes).run().await
}

/// The average number of leases that sweeps visit for each command.
const LEASES_SWEPT_PER_COMMAND: usize = 2;
/// A read may show a lease for this long after its end.
const READ_TIME_LAG_MAX: Duration = Duration::from_millis(100);
