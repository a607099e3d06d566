//! The task that runs the backup [`Schedule`], retries after failures, and reports the results as
//! events and metrics.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::api::now;
use crate::backup::BackupConfig;
use crate::backup::manifest::{Layout, Manifest};
use crate::backup::manifest_writer::ManifestWriter;
use crate::backup::marks::{Mark, MarkName, MarkWriter};
use crate::backup::schedule::{Round, Schedule};
use crate::cluster::HostState;
use crate::replicas::Replicas;
use crate::server::event_texts::News;
use crate::server::state::Admin;

/// The longest sleep between rounds, because the wall clock may be stepped.
const LOOK_EVERY: Duration = Duration::from_secs(60);
/// The time within which a round begins after a restore.
const LOOK_FOR_RESTORES_EVERY: Duration = Duration::from_secs(5);
/// The pause after a failure. It doubles with each further one.
const RETRY_MIN: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(15 * 60);

pub(super) async fn run(weak: Weak<Admin>, config: BackupConfig) {
    let mut schedule = None;
    let mut manifests = None;
    let mut marks = None;
    let mut failures = 0_u32;
    while let Some(admin) = when_it_may_lead(&weak).await {
        let restores = restores_revision(&weak);
        let began = now();
        let round = Box::pin(round(&admin, &config, &mut schedule));
        let Some(round) = admin.while_running(round).await else {
            return;
        };
        let backups = report(&admin, round, began / 1000);
        let manifest = Box::pin(async {
            write_manifest(&admin, &config, &mut manifests).await?;
            write_mark(&admin, &config, &mut marks).await
        });
        let Some(manifest) = admin.while_running(manifest).await else {
            return;
        };
        failures = match backups.and(manifest.map_err(|error| error.to_string().into())) {
            Ok(()) => 0,
            Err(failure) => {
                tracing::warn!(node = %admin.id, error = %failure.text, "a scheduled backup failed, and will be retried");
                admin
                    .recent
                    .add_news(admin.id.get(), "backup_failed", failure);
                admin.backups.send_modify(|meter| meter.failures += 1);
                failures.saturating_add(1)
            }
        };
        drop(admin);

        let pause = pause(config.every.0, began, now(), failures);
        if failures > 0 {
            sleep(pause).await;
        } else {
            // Wake up early after a restore, because the existing backups have the state that the
            // operator has replaced.
            let _ = timeout(pause, until_restored(&weak, restores)).await;
        }
    }
}

/// A number that changes with each step of a restore. `None` if the API is dropped.
fn restores_revision(admin: &Weak<Admin>) -> Option<u64> {
    let admin = admin.upgrade()?;
    let revision = admin.directory.as_ref().map(|it| it.restores().revision());
    Some(revision.unwrap_or(admin.backups.borrow().restored_at))
}

async fn until_restored(admin: &Weak<Admin>, since: Option<u64>) {
    loop {
        sleep(LOOK_FOR_RESTORES_EVERY).await;
        if restores_revision(admin) != since {
            return;
        }
    }
}

/// Waits until a lone node leads. Returns at once for a host. `None` if the node has stopped, or
/// the API is dropped.
async fn when_it_may_lead(admin: &Weak<Admin>) -> Option<Arc<Admin>> {
    let id = admin.upgrade()?.id;
    let mut leadership = match &admin.upgrade()?.replicas {
        Replicas::Lone(node) => node.watch(),
        Replicas::Hosted(_) => return admin.upgrade(),
    };
    if leadership.borrow().leader == Some(id) {
        return admin.upgrade();
    }

    // Reset the meter, so that a new leader is not reported as overdue for its time as a follower,
    // or for failures of an earlier term.
    admin.upgrade()?.backups.send_modify(|meter| {
        meter.round_ended = None;
        meter.groups_failed = 0;
    });
    leadership
        .wait_for(|now| now.leader == Some(id))
        .await
        .ok()?;

    let admin = admin.upgrade()?;
    admin
        .backups
        .send_modify(|meter| meter.round_ended = Some(Instant::now()));
    Some(admin)
}

async fn round(
    admin: &Admin,
    config: &BackupConfig,
    schedule: &mut Option<Schedule>,
) -> io::Result<Round> {
    let schedule = match schedule {
        Some(schedule) => schedule,
        None => {
            let mut new = Schedule::new(config, admin.cluster_name.clone())?;
            let recoveries = Arc::clone(&admin.recoveries);
            new.is_given_up = Box::new(move |group| recoveries.seems_given_up(group));
            new.directory.clone_from(&admin.directory);
            schedule.insert(new)
        }
    };
    schedule.restored_at = admin.backups.borrow().restored_at;
    schedule.round(&admin.replicas, || now() / 1000).await
}

async fn write_manifest(
    admin: &Admin,
    config: &BackupConfig,
    writer: &mut Option<ManifestWriter>,
) -> io::Result<()> {
    let Some(directory) = &admin.directory else {
        return Ok(());
    };
    let writer = match writer {
        Some(writer) => writer,
        None => writer.insert(ManifestWriter::new(config)?),
    };
    let empty = Manifest::new(
        admin.cluster.to_string(),
        admin.cluster_name.clone(),
        Layout::Scheduled,
        now() / 1000,
    );
    writer.update(directory, admin.id.get(), empty).await
}

async fn write_mark(
    admin: &Admin,
    config: &BackupConfig,
    writer: &mut Option<MarkWriter>,
) -> io::Result<()> {
    let Some(directory) = &admin.directory else {
        return Ok(());
    };
    let report = directory.report().await;
    // Write no marker for a cluster without groups: it may be about to be restored from this
    // destination.
    let Some(id) = report.group.filter(|_| report.groups > 0) else {
        admin.backups.send_modify(|meter| meter.marks.clear());
        return Ok(());
    };

    let name = MarkName {
        cluster: admin.cluster.to_string(),
        directory: id,
        host: admin.id.get(),
        time: now(),
    };
    let hosts = report
        .hosts
        .iter()
        .filter(|it| matches!(it.state, HostState::Active | HostState::Leaving))
        .map(|it| it.id)
        .collect();

    let writer = match writer {
        Some(writer) => writer,
        None => writer.insert(MarkWriter::new(config)?),
    };
    let seen = writer.update(name, Mark { hosts }).await?;
    admin.backups.send_modify(|meter| meter.marks = seen);
    Ok(())
}

/// Records a round that `began` at this time, in seconds since 1970. The error describes its failures.
fn report(admin: &Admin, round: io::Result<Round>, began: u64) -> Result<(), News> {
    admin.backups.send_modify(|meter| {
        meter.round_ended = Some(Instant::now());
        // Without a destination, no group has a backup.
        meter.groups_failed = round.as_ref().map_or(usize::MAX, |round| round.failed);
    });
    let round = round.map_err(|error| error.to_string())?;

    if let Some(location) = round.location {
        tracing::info!(node = %admin.id, groups = round.written, %location, "wrote and verified a scheduled backup");
        let text = match round.written {
            1 => location,
            count => format!("groups backed up and verified: {count}"),
        };
        admin.recent.add(admin.id.get(), "backup_written", text);
    }

    let newest = match admin.replicas.is_lone() {
        true => round.newest,
        // The backup of an idle group is current, however old it is.
        false => (round.failed == 0).then_some(began),
    };
    admin
        .backups
        .send_modify(|meter| meter.newest = newest.or(meter.newest));

    let Some((group, first)) = round.failure.or(round.retention_failure) else {
        return Ok(());
    };
    let text = match round.failed {
        0 | 1 => first,
        count => format!("backups that failed, and will be retried: {count}, such as {first}"),
    };
    Err(News::about(group, text))
}

/// The time until the next round, after one from `began` to `now` in milliseconds since 1970.
fn pause(every: Duration, began: u64, now: u64, failures: u32) -> Duration {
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
