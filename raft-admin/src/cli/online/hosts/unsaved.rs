//! Warns the operator if the last backup before a destruction or a restore has failed, and says
//! where the old state is instead.
//!
//! The node that takes that backup may not be the one that answers the command, so the failure is
//! read from the nodes' events.

use super::fleet::Fleet;
use crate::api::{EventReport, LAST_BACKUP_FAILED};
use crate::cli::failure::Failure;
use crate::cli::online::client::Session;
use crate::cli::terminal::complain;
use crate::printable;

const WARNINGS_MAX: usize = 3;

/// Runs `command`, and then prints the failures of last backups that the nodes have reported
/// meanwhile.
pub(in crate::cli::online) async fn warn_of_unsaved(
    session: &Session<'_>,
    is_confirmed: bool,
    command: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    if !is_confirmed {
        return command.await;
    }

    let earlier = failed_last_backups(session).await;
    command.await?;

    let mut failures = failed_last_backups(session).await;
    failures.retain(|it| !earlier.contains(it));

    for failure in failures.iter().take(WARNINGS_MAX) {
        complain(format_args!("warning: {}", printable::line(&failure.text)));
    }
    if failures.len() > WARNINGS_MAX {
        complain(format_args!(
            "warning: further groups are not backed up either: see `events`"
        ));
    }
    Ok(())
}

/// Empty if the events cannot be read, because the command does not depend on them.
async fn failed_last_backups(session: &Session<'_>) -> Vec<EventReport> {
    let mut events = Box::pin(all_events(session)).await.unwrap_or_default();
    events.retain(|it| it.kind == LAST_BACKUP_FAILED);
    events
}

async fn all_events(session: &Session<'_>) -> Result<Vec<EventReport>, Failure> {
    let hosts = session.with_whole_hosts()?;
    if let Ok(fleet) = Fleet::survey(&hosts).await {
        let events = fleet.answering().flat_map(|(host, _)| host.events.clone());
        return Ok(events.collect());
    }

    let (cluster, _) = session.cluster().await?;
    let events = cluster.nodes.into_iter().flat_map(|node| node.events);
    Ok(events.collect())
}
