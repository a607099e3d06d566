//! Watches the host and its copy of the directory, and wakes the tasks that a change concerns.
//!
//! The other tasks therefore need not poll. This one never waits for the network, so the shared
//! view stays current while they do.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_base::erased::IntoTree as _;
use raft_core::host::{GroupState, LinkState};
use raft_core::id::{GroupId, LogId};
use tokio::time::sleep;

use crate::cluster::local::{LocalContext, LocalView};
use crate::cluster::state::{Backlog, HostEntry};

const PAUSE: Duration = Duration::from_millis(10);

/// The cluster-wide state, as opposed to that of single groups. A change here concerns every task.
#[derive(PartialEq)]
struct ClusterOutline {
    links: BTreeMap<u64, LinkState>,
    directory: Option<GroupId>,
    superseded: Vec<GroupId>,
    leader: Option<u64>,
    membership_at: Option<LogId>,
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
        news.has_all |= last
            .as_ref()
            .is_none_or(|it| it.directory != outline.directory);
        if news.has_all || last.as_ref() != Some(&outline) {
            for inbox in [&inboxes.formation, &inboxes.records, &inboxes.moves] {
                inbox.wake();
            }
        }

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
