//! `locks`: a replicated lock service. `docs/getting-started.md` shows how to run it.
//!
//! A lock is held for a lease, so a crashed owner loses it. A later lease has a greater fencing token, also after a
//! restore. The shared resource must reject a token below one it has seen: that stops an owner that was paused.

use std::{collections::BTreeMap, process::ExitCode, time::Duration};

use axum::extract::{Json, Path, State};
use axum::{Router, http::StatusCode, routing::delete, routing::get};
use raft_core::{node::ReadPoint, time::ClusterTime, units::HumanDuration};
use raft_service::{EntryMeta, Problem, ReadMode, Replicated, Service, TypedReplica};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
enum Command {
    /// As `Acquire`, with tokens from a counter, which a restore sets back. For groups with a member of version 0.
    AcquireCounted((String, String, Duration)),
    /// Ends the lease on a lock, if it has this token.
    Release(String, u64),
    /// Gives a free lock to an owner for a time, or extends that owner's lease. The token is the index of the entry.
    Acquire((String, String, Duration)),
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Answer {
    Granted { token: u64 },
    HeldBy { owner: String },
    Released,
}

#[derive(Default, Serialize, Deserialize)]
struct Locks {
    last_token: u64,
    leases: BTreeMap<String, Lease>,
    #[serde(skip)] // Only decides when memory is freed, so nodes may differ.
    commands_since_sweep: usize,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Lease {
    owner: String,
    token: u64,
    until: ClusterTime, // The group's time, not a clock's: all nodes agree on which leases have ended.
}

impl Replicated for Locks {
    type Command = Command;
    type Response = Answer;
    const COMMAND_VERSION: u16 = 1;
    // Older members need these two lines. Leave them out of a new service: without a session, a delayed copy of an
    // `Acquire` can take a released lock again, until that lease ends. The lock never has two owners.
    const IDEMPOTENT: bool = true;
    const JSON_SNAPSHOTS: bool = true;

    fn apply(&mut self, at: EntryMeta, command: Command) -> Answer {
        // Sweeps so rarely that each command pays for two leases.
        self.commands_since_sweep += 1;
        if self.commands_since_sweep > self.leases.len() / 2 {
            self.leases.retain(|_, held| held.until > at.time);
            self.commands_since_sweep = 0;
        }
        let ((lock, owner, lease), token) = match command {
            Command::Acquire(claim) => (claim, at.id.index.get()),
            Command::AcquireCounted(claim) => (claim, self.last_token + 1),
            Command::Release(lock, token) => {
                if matches!(self.leases.get(&lock), Some(held) if held.token == token) {
                    self.leases.remove(&lock);
                }
                return Answer::Released;
            }
        };
        let held = self.leases.entry(lock).or_default();
        if held.until <= at.time {
            (held.owner, held.token) = (owner, token);
        } else if held.owner != owner {
            let owner = held.owner.clone();
            return Answer::HeldBy { owner };
        }
        held.until = at.time.plus(lease);
        self.last_token = self.last_token.max(held.token);
        Answer::Granted { token: held.token }
    }

    fn version_of(command: &Command) -> u16 {
        u16::from(matches!(command, Command::Acquire(_)))
    }

    fn fallback(command: Command) -> Option<Command> {
        match command {
            Command::Acquire(claim) => Some(Command::AcquireCounted(claim)),
            _ => None,
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Claim {
    owner: String,
    lease: HumanDuration,
}

type Node = State<TypedReplica<Locks>>;
type Reply<T> = Result<(StatusCode, Json<T>), Problem>;

async fn holder(node: Node, Path(lock): Path<String>) -> Reply<Option<Lease>> {
    let within = Duration::from_millis(100);
    let read = |locks: &Locks, now: ReadPoint| {
        let lease = locks.leases.get(&lock);
        let lease = lease.filter(|held| held.until > now.time);
        (StatusCode::OK, Json(lease.cloned()))
    };
    node.read_with(ReadMode::Timed { within }, read).await
}

async fn acquire(node: Node, Path(lock): Path<String>, Json(claim): Json<Claim>) -> Reply<Answer> {
    let command = Command::Acquire((lock, claim.owner, claim.lease.0));
    match node.execute(command).await? {
        held @ Answer::HeldBy { .. } => Ok((StatusCode::CONFLICT, Json(held))),
        granted => Ok((StatusCode::OK, Json(granted))),
    }
}

async fn release(node: Node, Path((lock, token)): Path<(String, u64)>) -> Reply<Answer> {
    let answer = node.execute(Command::Release(lock, token)).await?;
    Ok((StatusCode::OK, Json(answer)))
}

#[tokio::main]
async fn main() -> ExitCode {
    let routes = |replica| {
        Router::new()
            .route("/locks/{lock}", get(holder).put(acquire))
            .route("/locks/{lock}/{token}", delete(release))
            .with_state(replica)
    };
    Service::new("locks", Locks::default, routes).run().await
}
