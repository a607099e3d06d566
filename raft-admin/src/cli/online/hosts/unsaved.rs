//! Tells the operator if a command has destroyed or replaced a state of which the schedule could take no last backup.

use super::fleet::Fleet;
use crate::api::{EventReport, LAST_BACKUP_FAILED, now};
use crate::cli::failure::Failure;
use crate::cli::online::client::Session;
use crate::cli::terminal::complain;
use crate::printable;

/// The clocks of the nodes may be behind this machine's by so many milliseconds.
const CLOCK_SKEW_MAX: u64 = 5_000;
const WARNINGS_MAX: usize = 3;

/// Runs `command`, and then prints the failures that the nodes have reported meanwhile. The node that takes such a backup may
/// not be the one that answers the command.
pub(in crate::cli::online) async fn warn_of_unsaved(
    session: &Session<'_>,
    is_confirmed: bool,
    command: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let since = now().saturating_sub(CLOCK_SKEW_MAX);
    command.await?;
    if !is_confirmed {
        return Ok(());
    }

    // The command has succeeded, whether or not the events can be read.
    let mut failures = Box::pin(all_events(session)).await.unwrap_or_default();
    failures.retain(|it| it.kind == LAST_BACKUP_FAILED && it.at >= since);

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
