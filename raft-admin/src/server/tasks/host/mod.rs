//! The autopilot, the rebalancing and the backups of a host: one task each, for all groups that the host leads.

mod enter_service;
mod sweep;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::http::Method;
use futures_util::future::join_all;
use raft_core::node::StopReason;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

pub(crate) use self::enter_service::enter_service;
use self::sweep::Sweep;
use super::backup::pause;
use crate::api::{HostReport, now};
use crate::autopilot::dead_hosts::HostObservation;
use crate::autopilot::{Autopilot, LOOK_EVERY, Mode};
use crate::backup::BackupConfig;
use crate::backup::schedule::{Round, Schedule};
use crate::server::host_state::{BackupRound, HostShared};
use crate::server::survey::ANSWER_WITHIN;
use crate::server::urls::Location;

/// Runs until the API is dropped or the host has stopped.
pub(crate) async fn autopilot(api: Weak<HostShared>, settings: Autopilot) {
    if settings.mode == Mode::Off {
        return;
    }
    let mut sweep = Sweep::new(settings);
    while let Some(api) = api.upgrade() {
        let Some(Ok(news)) = api.while_running(Box::pin(look(&api, &mut sweep))).await else {
            return;
        };
        for text in news {
            tracing::warn!(node = %api.id, "autopilot: {text}");
            api.recent.add(api.id.get(), "autopilot", text);
        }
        drop(api);
        sleep(LOOK_EVERY).await;
    }
}

async fn look(api: &HostShared, sweep: &mut Sweep) -> Result<Vec<String>, StopReason> {
    let report = HostReport::of(&api.host.status().await?);
    let own = HostObservation::of(&report);
    let ask = async |id: u64| {
        let host = Location::from(api.urls.url(id)?);
        let answer = api.ask::<HostReport>(&host, (Method::GET, "/host"), &(), ANSWER_WITHIN);
        let answer = answer.await.ok()?;
        // A different program may have taken over the URL.
        ((answer.id, &answer.cluster) == (id, &report.cluster))
            .then(|| HostObservation::of(&answer))
    };
    let others = join_all(own.witnesses().into_iter().map(ask)).await;
    let others: Vec<HostObservation> = others.into_iter().flatten().collect();
    sweep.look(&api.host, &own, &others).await
}

/// Runs until the API is dropped or the host has stopped.
pub(crate) async fn rebalance(api: Weak<HostShared>, every: Duration) {
    loop {
        sleep(every).await;
        let Some(api) = api.upgrade() else { return };
        match api.host.rebalance().await {
            Ok(0) => {}
            Ok(transfers) => {
                tracing::info!(node = %api.id, transfers, "rebalanced the leaderships");
            }
            Err(_) => return,
        }
    }
}

/// Runs until an operator has deleted the record of a loss, the API is dropped or the host has stopped.
pub(crate) async fn watch_loss(api: Weak<HostShared>) {
    while let Some(api) = api
        .upgrade()
        .filter(|it| it.unnamed_loss.borrow().is_some())
    {
        let host = api.host.clone();
        let look = spawn_blocking(move || host.unnamed_loss());
        let Some(Ok(file)) = api.while_running(look).await else {
            return;
        };
        api.unnamed_loss.send_replace(file);
        drop(api);
        sleep(LOOK_EVERY).await;
    }
}

/// Runs the schedule until the API is dropped or the host has stopped.
pub(crate) async fn backups(api: Weak<HostShared>, config: BackupConfig) {
    let (mut schedule, mut failures) = (None, 0_u32);
    while let Some(api) = api.upgrade() {
        let began = now();
        let round = Box::pin(round(&api, &config, &mut schedule));
        let Some(round) = api.while_running(round).await else {
            return;
        };
        api.last_backups.send_replace(BackupRound {
            ended: Instant::now(),
            // Without a destination, no group has a backup.
            failed: round.as_ref().map_or(usize::MAX, |round| round.failed),
        });
        let round = round.unwrap_or_else(|error| Round {
            failed: 1,
            failure: Some(error.to_string()),
            ..Round::default()
        });
        if round.written > 0 {
            let text = format!("groups backed up and verified: {}", round.written);
            tracing::info!(node = %api.id, "{text}");
            api.recent.add(api.id.get(), "backup_written", text);
        }
        if round.failed == 0 {
            api.backups
                .send_modify(|meter| meter.newest = Some(began / 1000));
        }
        let failure = round.failure.map(|first| {
            format!(
                "backups that failed, and will be retried: {}, such as {first}",
                round.failed
            )
        });
        if let Some(text) = failure.or(round.retention_failure) {
            failures = failures.saturating_add(1);
            tracing::warn!(node = %api.id, "{text}");
            api.recent.add(api.id.get(), "backup_failed", text);
            api.backups.send_modify(|meter| meter.failures += 1);
        } else {
            failures = 0;
        }
        drop(api);
        sleep(pause(config.every.0, began, now(), failures)).await;
    }
}

async fn round(
    api: &HostShared,
    config: &BackupConfig,
    schedule: &mut Option<Schedule>,
) -> io::Result<Round> {
    let schedule = match schedule {
        Some(schedule) => schedule,
        None => {
            let mut new = Schedule::new(config, api.cluster_name.clone())?;
            let recoveries = Arc::clone(&api.recoveries);
            new.is_given_up = Box::new(move |group| {
                recoveries
                    .of(group)
                    .is_some_and(|it| it.fence.check().is_err())
            });
            schedule.insert(new)
        }
    };
    schedule.round(&api.host, || now() / 1000).await
}
