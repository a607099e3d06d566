//! Regains the votes that this host's replicas lost while it ran on a different disk.
//!
//! This task finds those replicas and asks their leaders. `readmission` has the leader's side.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_base::erased::join_all;
use raft_core::host::{Finding, GroupQuery};
use raft_core::id::GroupId;
use raft_core::internal::cluster::Holding;

use super::task::{Round, SECOND, Task};
use crate::api::Problem;
use crate::cluster::current::SLICE;
use crate::cluster::inbox::{Inbox, Inboxes};
use crate::cluster::local::LocalContext;
use crate::cluster::messages::{LostVote, Question};
use crate::cluster::readmission::is_superseded;

#[derive(Default)]
pub(super) struct Votes {
    /// Where the next round continues in the list of affected groups. `None` to start from the
    /// first.
    after: Option<GroupId>,
}

impl Task for Votes {
    const PAUSE: Duration = SECOND;

    fn inbox(all: &Inboxes) -> &Inbox {
        &all.votes
    }

    async fn round(&mut self, local: &Arc<LocalContext>) -> Round {
        // Check the directory's replica separately, because the host's health findings omit it.
        let view = local.view();
        let directory = view.directory.iter().filter(|it| is_superseded(local, it));
        let mut groups = Vec::from_iter(directory.map(|it| it.info.id.get()));

        let findings = local.host.status().await?.health.findings;
        if findings.contains_key(&Finding::OldDisk) {
            groups.extend(self.next_page(local).await?);
        } else if groups.is_empty() {
            return Ok(None);
        }

        let mut by_leader = BTreeMap::<u64, Vec<LostVote>>::new();
        for holding in local.holdings(&groups).await? {
            if let Holding::Replica(view) = holding
                && let Some(leader) = view.leader
                && is_superseded(local, &view)
            {
                by_leader.entry(leader.get()).or_default().push(LostVote {
                    group: view.info.id.get(),
                    bootstrap: view.bootstrap,
                    epoch: view.epoch.get(),
                    membership_at: view.membership_at,
                });
            }
        }

        let within = 2 * local.quorum_within();
        let ask = |(leader, votes)| local.ask(leader, Question::Readmit(votes), within);
        join_all(by_leader.into_iter().map(ask)).await;
        Ok(Some(Duration::ZERO))
    }
}

impl Votes {
    /// The next groups whose replica lacks its vote, and may get it without an operator.
    async fn next_page(&mut self, local: &LocalContext) -> Result<Vec<u64>, Problem> {
        let mut query = GroupQuery::default();
        query.after = self.after;
        query.limit = SLICE;
        query.finding = Some(Finding::OldDisk);
        let page = local.host.groups(query).await?;
        self.after = page.next;

        let groups = page
            .groups
            .iter()
            .filter_map(|group| local.host.node(group.info.id))
            .filter(|node| node.config().rejoin_with_empty_stores)
            .map(|node| node.identity().group.get())
            .collect();
        Ok(groups)
    }
}
