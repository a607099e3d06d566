//! The background tasks of the directory on one host. Each compares what is with what should be, so it may fail or restart at
//! any point. In a calm cluster they all wait for a signal.
//!
//! | task | job |
//! |---|---|
//! | `watch` | tells the other tasks what has changed on the host and in its copy |
//! | `formation` | finds the directory and joins it, or begins it |
//! | `records` | tells the directory about this host's replicas |
//! | `moves` | moves the groups that this host leads |
//! | `orphans` | lets replicas without a leader ask whether they were removed |
//! | `votes` | gets the votes back that a different disk of this host holds |
//! | `leaders` | evens out the leaders after this host's restart |
//! | `roster` | on the directory's leader: keeps its members, retires hosts, and ends stuck creations and destructions |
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
mod votes;
mod watch;

use std::sync::Arc;

use futures_util::future::{BoxFuture, select};
use tokio::task::JoinSet;

pub(super) use self::formation::rebuild;
use self::task::run;
use super::local::Local;
use crate::autopilot::Autopilot;

pub(super) fn start(local: &Arc<Local>, autopilot: Autopilot) -> JoinSet<()> {
    let tasks: [BoxFuture<'static, ()>; 9] = [
        Box::pin(watch::run(Arc::clone(local))),
        Box::pin(run(Arc::clone(local), formation::Formation::new())),
        Box::pin(run(Arc::clone(local), records::Records::default())),
        Box::pin(run(Arc::clone(local), moves::Moves::new())),
        Box::pin(run(Arc::clone(local), orphans::Orphans::default())),
        Box::pin(run(Arc::clone(local), votes::Votes::default())),
        Box::pin(leaders::run(Arc::clone(local))),
        Box::pin(run(Arc::clone(local), roster::Roster::new(autopilot))),
        Box::pin(run(Arc::clone(local), snapshots::Snapshots::default())),
    ];
    let mut running = JoinSet::new();
    for task in tasks {
        let host = local.host.clone();
        running.spawn(async move { drop(select(task, Box::pin(host.stopped())).await) });
    }
    running
}
