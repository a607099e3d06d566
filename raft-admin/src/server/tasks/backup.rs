//! Takes scheduled backups while this node leads. [`Archive`] has the rules.

use std::io;
use std::sync::Weak;
use std::time::Duration;

use raft_core::consensus::Leadership;
use raft_core::node::ReadMode;
use tokio::time::sleep;

use crate::api::{Problem, now};
use crate::backup::archive::{Archive, Author, Source};
use crate::backup::{BackupConfig, destination};
use crate::server::replica::Shared;

/// The longest pause between two looks at the wall clock, which may be stepped.
const LOOK_EVERY: Duration = Duration::from_secs(60);
/// The pause after a failure. It doubles with each further one.
const RETRY_MIN: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(15 * 60);

/// Runs the schedule until the API is dropped or its node stops.
pub(crate) async fn run(api: Weak<Shared>, config: BackupConfig) {
    let Some((id, mut leadership)) = api.upgrade().map(|api| (api.node.id(), api.node.watch()))
    else {
        return;
    };
    let leads = |now: &Leadership| now.leader == Some(id);
    let (mut archive, mut failures) = (None, 0);
    while leadership.wait_for(leads).await.is_ok() {
        let Some(api) = api.upgrade() else { return };
        let began = now();
        let round = Box::pin(round(&api, &config, &mut archive, began / 1000));
        let Some(outcome) = api.while_running(round).await else {
            return;
        };
        let newest = archive.as_ref().and_then(Archive::newest);
        api.backups.send_modify(|meter| meter.newest = newest);
        match outcome {
            Ok(()) => failures = 0,
            Err(error) => {
                failures += 1;
                tracing::warn!(node = %id, %error, "a scheduled backup failed, and will be retried");
                api.recent.add(id.get(), "backup_failed", error.to_string());
                api.backups.send_modify(|meter| meter.failures += 1);
            }
        }
        drop(api);
        sleep(pause(config.every.0, began, now(), failures)).await;
    }
}

async fn round(
    api: &Shared,
    config: &BackupConfig,
    archive: &mut Option<Archive>,
    now: u64,
) -> io::Result<()> {
    let identity = api.node.identity();
    let status = api.node.status().await.map_err(io::Error::other)?;
    let own = api.report_of(&status);
    if api.epochs.newest(&own) > own.recovery_epoch {
        return Err(io::Error::other(
            "a recovery has given this node up, so its state is not the group's: stop the node",
        ));
    }
    let author = Author::of(identity, &status.raft.membership, api.cluster_name.clone());
    archive.take_if(|archive| !archive.is_of(&author));
    let archive = match archive {
        Some(archive) => archive,
        None => archive.insert(Archive::new(destination::open(config)?, config, author)),
    };
    let source = async { (take(api).await).map_err(|problem| io::Error::other(problem.message)) };
    if let Some(location) = archive.back_up(now, source).await? {
        tracing::info!(node = %identity.node, %location, "wrote and verified a scheduled backup");
        api.recent.add(own.id, "backup_written", location);
    }
    archive.prune().await
}

/// Opens the state with every write that was answered before the call.
pub(crate) async fn take(api: &Shared) -> Result<Source, Problem> {
    api.node.read_barrier(ReadMode::Linearizable).await?;
    Ok(Source::of(&api.node, api.host.as_ref(), api.cluster_name.clone()).await?)
}

/// The time until the next round, after one from `began` to `now` in milliseconds since 1970.
pub(crate) fn pause(every: Duration, began: u64, now: u64, failures: u32) -> Duration {
    let every = every.as_secs().max(1).saturating_mul(1000);
    let next = (began - began % every).saturating_add(every);
    match failures.checked_sub(1) {
        None => Duration::from_millis(next.saturating_sub(now)).min(LOOK_EVERY),
        Some(earlier) => (RETRY_MIN.saturating_mul(2_u32.saturating_pow(earlier)))
            .min(RETRY_MAX)
            .min(Duration::from_millis(every)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_begins_with_each_interval_and_failures_back_off() {
        let seconds = |every, began: u64, now: u64, failures| {
            pause(
                Duration::from_secs(every),
                began * 1000,
                now * 1000,
                failures,
            )
            .as_secs()
        };
        assert_eq!(seconds(30, 60, 64, 0), 26);
        assert_eq!(seconds(30, 89, 95, 0), 0, "the next interval has begun");
        assert_eq!(seconds(86_400, 0, 4, 0), 60);
        let retries = [1, 2, 3, 9, u32::MAX].map(|failures| seconds(86_400, 0, 4, failures));
        assert_eq!(retries, [5, 10, 20, 900, 900]);
        assert_eq!(seconds(30, 0, 4, 9), 30);
        assert_eq!(seconds(u64::MAX, 7, 8, 0), 60);
    }
}
