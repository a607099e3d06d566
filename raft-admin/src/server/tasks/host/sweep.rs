//! The autopilot on a host: sweeps the groups that the host leads and that have a member on a dead
//! host, and applies its decision to each.
//!
//! It handles one page of groups in each check. It keeps no state for each group, and examines none
//! while no host is dead.

use std::collections::BTreeMap;
use std::future::ready;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::iter;
use raft_core::host::{GroupQuery, Host};
use raft_core::id::GroupId;
use raft_core::node::StopReason;
use tokio::time::Instant;

use crate::api::NodeReport;
use crate::autopilot::{Autopilot, CHANGE_WITHIN, DeadHosts, HostObservation, hosted};
use crate::cluster::Directory;
use crate::server::event_texts::News;
use crate::server::tasks::membership::carry_out;

/// The number of groups that one check handles.
const PAGE: usize = 1_024;
/// The number of concurrent membership changes.
const CHANGES_MAX: usize = 64;
/// No change starts later than this after a check, because the dead host may have returned.
const FINDINGS_LAST: Duration = Duration::from_secs(10);

/// The autopilot of a host.
pub(crate) struct Sweep {
    settings: Autopilot,
    hosts: DeadHosts,
    /// The last group that the current sweep has passed.
    after: Option<GroupId>,
    tally: Tally,
    /// The doubts of the last check, which are not reported again.
    reported_doubts: Vec<String>,
    /// The counts of the last sweep, which are not reported again.
    reported_counts: Vec<(Outcome, usize)>,
}

/// For each outcome, the number of groups and a text about the first of them.
type Tally = BTreeMap<Outcome, (usize, News)>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Changed,
    Failed,
    Advised,
}

impl Sweep {
    pub(crate) fn new(settings: Autopilot) -> Self {
        Self {
            hosts: DeadHosts::new(&settings),
            settings,
            after: None,
            tally: Tally::new(),
            reported_doubts: Vec::new(),
            reported_counts: Vec::new(),
        }
    }

    /// Checks for dead hosts, and handles the next page of groups. Returns the events for
    /// operators.
    pub(crate) async fn look(
        &mut self,
        host: &Host,
        directory: Option<&Directory>,
        own: &HostObservation,
        others: &[HostObservation],
    ) -> Result<Vec<News>, StopReason> {
        let findings = self.hosts.look(own, others);
        let doubts = findings
            .doubts
            .iter()
            .filter(|doubt| !self.reported_doubts.contains(doubt));
        let mut news: Vec<News> = doubts.cloned().map(News::from).collect();
        self.reported_doubts = findings.doubts;
        self.after = match findings.dead.is_empty() {
            true => None,
            false => {
                self.page(host, directory, &findings.dead, own, others)
                    .await?
            }
        };
        if self.after.is_none() {
            news.extend(self.summary());
        }
        Ok(news)
    }

    /// Returns the group after which the sweep goes on. `None` at its end.
    async fn page(
        &mut self,
        host: &Host,
        directory: Option<&Directory>,
        dead: &BTreeMap<u64, Duration>,
        own: &HostObservation,
        others: &[HostObservation],
    ) -> Result<Option<GroupId>, StopReason> {
        let deadline = Instant::now() + FINDINGS_LAST;
        let mut query = GroupQuery::default();
        (query.after, query.limit, query.is_behind) = (self.after, PAGE, true);
        let page = host.groups(query).await?;

        let mut groups = hosted::affected(&page.groups, dead);
        // Placement would undo the change. The directory's leader removes the whole host instead.
        groups.retain(|group| !directory.is_some_and(|it| it.places(*group)));

        let settings = &self.settings;
        let outcomes = iter(groups.clone())
            .take_while(|_| ready(Instant::now() < deadline))
            .map(|group| steer(host, group, settings, dead, own, others))
            .buffered(CHANGES_MAX);
        let outcomes: Vec<_> = outcomes.collect().await;

        let next = match outcomes.len() {
            done if done == groups.len() => page.next,
            done => groups.into_iter().take(done).next_back().or(self.after),
        };
        for (outcome, news) in outcomes.into_iter().flatten() {
            self.tally.entry(outcome).or_insert((0, news)).0 += 1;
        }
        Ok(next)
    }

    /// Ends a sweep with at most one line for each outcome.
    fn summary(&mut self) -> Vec<News> {
        let tally = std::mem::take(&mut self.tally);
        let counts = tally.iter().map(|(outcome, (count, _))| (*outcome, *count));
        let reported = std::mem::replace(&mut self.reported_counts, counts.collect());
        let lines = tally.into_iter().filter_map(|(outcome, (count, example))| {
            let subject = match outcome {
                Outcome::Changed => "groups changed",
                _ if reported.contains(&(outcome, count)) => return None,
                Outcome::Failed => "groups whose change failed, and will be retried",
                Outcome::Advised => "groups that need an operator",
            };
            let text = format!("{subject}: {count}, such as {}", example.text);
            Some(News { text, ..example })
        });
        lines.collect()
    }
}

/// Decides for one group, and carries the decision out. `None` if there is nothing to do.
async fn steer(
    host: &Host,
    group: GroupId,
    settings: &Autopilot,
    dead: &BTreeMap<u64, Duration>,
    own: &HostObservation,
    others: &[HostObservation],
) -> Option<(Outcome, News)> {
    let node = host.node(group)?;
    let status = node.status().await.ok()?;
    let joining = status.raft.membership.joining();
    let action = hosted::decide(
        NodeReport::of(&status),
        joining,
        settings,
        dead,
        own,
        others,
    )?;

    let about_group = |text| News::about(group, format!("group {group}: {text}"));
    let news = about_group(action.news?);
    let Some(change) = action.change else {
        return Some((Outcome::Advised, news));
    };

    Some(
        match carry_out(&node, change.change(), CHANGE_WITHIN).await {
            Ok(_) => (Outcome::Changed, news),
            Err(reason) => (Outcome::Failed, about_group(reason)),
        },
    )
}
