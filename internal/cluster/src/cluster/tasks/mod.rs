//! The directory's background tasks on one host.
//!
//! Each task reconciles the actual state with the desired one, so it may fail or restart at any
//! point. In an idle cluster they all wait for a signal.
//!
//! | task | job |
//! |---|---|
//! | `watch` | tells the other tasks what has changed on the host and in its copy |
//! | `formation` | finds the directory and joins it, or bootstraps it |
//! | `records` | reports this host's replicas to the directory |
//! | `moves` | moves the groups that this host leads |
//! | `orphans` | lets replicas without a leader ask whether they were removed |
//! | `votes` | regains the votes that a different disk of this host holds |
//! | `leaders` | rebalances the leaders after this host's restart |
//! | `roster` | on the directory's leader: maintains its members, retires hosts, and ends stuck creations and destructions |
//! | `snapshots` | keeps the copy readable after a restart without a quorum |

mod dead;
mod formation;
mod leaders;
mod moves;
mod orphans;
mod records;
mod roster;
mod snapshots;
mod task;
#[cfg(test)]
mod tests;
mod votes;
mod watch;

use std::sync::Arc;

use futures_util::future::{BoxFuture, select};
use raft_base::erased::{boxed, keep_running};
use tokio::task::JoinSet;

pub(super) use self::formation::rebuild;
use self::task::{Task, run};
use super::local::LocalContext;
use super::state::Backlog;
use crate::autopilot::Autopilot;
use crate::health::tasks::TASK_PANICKED;

pub(super) fn start(local: &Arc<LocalContext>, autopilot: Autopilot) -> JoinSet<()> {
    let roster = move || roster::Roster::new(autopilot.clone());
    let tasks = [
        supervised(local, "watch", watch::run),
        in_rounds(local, "formation", formation::Formation::new),
        in_rounds(local, "records", records::Records::default),
        in_rounds(local, "moves", moves::Moves::new),
        in_rounds(local, "orphans", orphans::Orphans::default),
        in_rounds(local, "votes", votes::Votes::default),
        supervised(local, "leaders", leaders::run),
        in_rounds(local, "roster", roster),
        in_rounds(local, "snapshots", snapshots::Snapshots::default),
    ];

    let mut running = JoinSet::new();
    for task in tasks {
        let host = local.host.clone();
        running.spawn(boxed(async move {
            drop(select(task, Box::pin(host.stopped())).await);
        }));
    }
    running
}

/// A `supervised` task that runs the rounds of a `Task`. `new` creates its state at each start.
fn in_rounds<T: Task>(
    local: &Arc<LocalContext>,
    name: &'static str,
    new: impl Fn() -> T + Send + 'static,
) -> BoxFuture<'static, ()> {
    let mut has_run = false;
    supervised(local, name, move |local| {
        // This is a restart after a panic, which has lost the task's backlog. An idle cluster sends
        // no further signal, so examine every group.
        if has_run {
            T::inbox(&local.inboxes).add(&Backlog {
                has_all: true,
                ..Backlog::default()
            });
        }
        has_run = true;
        run(local, new())
    })
}

/// Runs the future from `start`. After a panic, records an event and starts it again.
fn supervised<F: Future<Output = ()> + Send + 'static>(
    local: &Arc<LocalContext>,
    name: &'static str,
    mut start: impl FnMut(Arc<LocalContext>) -> F + Send + 'static,
) -> BoxFuture<'static, ()> {
    let started = Arc::clone(local);
    let told = Arc::clone(local);
    keep_running(
        name,
        move || start(Arc::clone(&started)),
        move |text| told.environment.tell(TASK_PANICKED, text),
    )
}
