//! Watches the host and its copy of the directory, and wakes the other background tasks, so that
//! they need not poll.
//!
//! Each pass takes a *survey*: the host's links, its replicas of directories, and the groups whose
//! replicas have changed. It publishes the first two as the shared `LocalView`. It then wakes
//! `roster`, `orphans`, `snapshots` and `votes` on every pass, and `formation`, `records` and
//! `moves` if the `ClusterOutline` has changed or every group must be examined. `records` and
//! `moves` also wake for any changed group.
//!
//! This task never waits for the network, so the view stays current while the other tasks do.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_base::erased::IntoTree as _;
use raft_core::host::{GroupState, LinkState};
use raft_core::id::{GroupId, LogId};
use tokio::time::sleep;

use crate::cluster::local::{LocalContext, LocalView};
use crate::cluster::state::{Backlog, HostEntry};

/// The minimum time between two passes. Changes that arrive meanwhile are handled in one pass.
const PAUSE: Duration = Duration::from_millis(10);

/// The cluster-wide state, as opposed to that of single groups. Each pass compares it with the
/// previous one to detect a change.
#[derive(PartialEq)]
struct ClusterOutline {
    links: BTreeMap<u64, LinkState>,
    /// The newest directory of which this host has a replica.
    directory: Option<GroupId>,
    /// The older directories of which this host still has a replica.
    superseded: Vec<GroupId>,
    /// The leader of `directory`.
    leader: Option<u64>,
    /// The log entry with the membership of `directory`.
    membership_at: Option<LogId>,
    /// The host records in this host's copy.
    hosts: BTreeMap<u64, HostEntry>,
}

/// Runs until the host has stopped.
pub(super) async fn run(local: Arc<LocalContext>) {
    let signal = &local.options.copies.changed;
    let inboxes = &local.inboxes;
    let mut last: Option<ClusterOutline> = None;

    while let Ok(mut survey) = local.layer.survey(Arc::clone(signal)).await {
        survey
            .internal
            .retain(|it| it.state != GroupState::Deleting);
        let view = Arc::new(LocalView {
            links: survey
                .links
                .iter()
                .map(|(peer, link)| (peer.id.get(), *link))
                .into_map(),
            directory: survey.internal.pop(),
            superseded: survey.internal.iter().map(|it| it.info.id).collect(),
        });
        *local.view.lock() = Arc::clone(&view);

        let copy = local.copy();
        // The groups whose records have changed since the last pass.
        let mut news: Backlog = copy
            .as_ref()
            .map(|it| std::mem::take(&mut *it.news.lock()))
            .unwrap_or_default();

        let outline = ClusterOutline {
            links: view.links.clone(),
            directory: view.directory_id(),
            superseded: view.superseded.clone(),
            leader: view.leader(),
            membership_at: view.directory.as_ref().map(|it| it.membership_at),
            hosts: copy.map(|it| it.read().hosts.clone()).unwrap_or_default(),
        };
        // On the first pass, and with a different directory, any record may be new.
        news.has_all |= last
            .as_ref()
            .is_none_or(|it| it.directory != outline.directory);
        if news.has_all || last.as_ref() != Some(&outline) {
            for inbox in [&inboxes.formation, &inboxes.records, &inboxes.moves] {
                inbox.wake();
            }
        }

        // `roster` examines only changed records. `records` and `moves` also examine the groups
        // whose replica on this host has changed.
        inboxes.roster.add(&news);
        news.groups.extend(survey.changed.iter().map(|it| it.get()));
        inboxes.records.add(&news);
        inboxes.moves.add(&news);
        for inbox in [
            &inboxes.roster,
            &inboxes.orphans,
            &inboxes.snapshots,
            &inboxes.votes,
        ] {
            inbox.wake();
        }

        last = Some(outline);
        sleep(PAUSE).await;
        signal.notified().await;
    }
}
