//! Rebalances the leaders once after this host has restarted, because the other hosts have taken
//! over all groups that it led.
//!
//! The restarted host starts this itself, because only it knows when its replicas can lead again.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_base::erased::join_all;
use raft_core::host::{Finding, HostStatus};
use tokio::time::{Instant, sleep};

use super::task::SECOND;
use crate::api::directory::{DirectoryState, HostState};
use crate::api::{HostVerdict, Problem};
use crate::cluster::local::{ANSWER_WITHIN, LocalContext};
use crate::cluster::messages::{Answer, Question};
use crate::cluster::report::condition;

/// All replicas must be ready for this long, so that a host which fails again at once gets no leadership.
const STEADY_FOR: Duration = Duration::from_secs(5);
/// Stop waiting for replicas that have made no progress for this long.
const STUCK_AFTER: Duration = Duration::from_secs(60);
/// The maximum number of requests to each host, which may be down.
const ATTEMPTS_MAX: usize = 3;

pub(super) async fn run(local: Arc<LocalContext>) {
    if await_replicas(&local).await.is_err() {
        return; // The host has stopped.
    }
    // A host that has reported all its groups since its start is new to the directory. It gets its
    // leaderships as replicas move to it.
    if local.has_told_groups.load(Ordering::Relaxed) {
        return;
    }

    let others = local
        .roster()
        .into_iter()
        .filter(|host| host.id != local.id && host.state != HostState::Retired);
    let requests = Vec::from_iter(others.map(|host| ask_to_rebalance(&local, host.id)));
    join_all(requests).await;
    drop(local.host.rebalance().await);
}

/// Waits until the host is active in a working directory, and its replicas are ready or stuck.
async fn await_replicas(local: &LocalContext) -> Result<(), Problem> {
    let mut last_count = None;
    let mut since = Instant::now();

    loop {
        sleep(SECOND).await;
        let count = unready_replicas(&local.host.status().await?);
        let is_active = condition(local).0 == DirectoryState::Ready
            && local.copy().is_some_and(|it| it.read().is_active(local.id));

        if last_count.replace(count) != Some(count) || !is_active {
            since = Instant::now();
        }
        let wait = if count == 0 { STEADY_FOR } else { STUCK_AFTER };
        if since.elapsed() >= wait {
            return Ok(());
        }
    }
}

fn unready_replicas(status: &HostStatus) -> usize {
    let verdict = HostVerdict::of(status);
    status.groups.starting + verdict.missing + verdict.count(Finding::Unready)
}

async fn ask_to_rebalance(local: &LocalContext, host: u64) {
    for _ in 0..ATTEMPTS_MAX {
        let answer = local.ask(host, Question::Rebalance, ANSWER_WITHIN).await;
        if matches!(answer, Answer::Done) {
            return;
        }
        sleep(SECOND).await;
    }
}
