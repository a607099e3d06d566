//! Ranks the groups that a host leads by size and by load. It measures only on request, so idle groups cost nothing.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_core::host::{GroupQuery, GroupState, Host};
use raft_core::id::GroupId;
use raft_core::node::StopReason;
use serde::Serialize;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::endpoint::Endpoint;
use super::options::StateBytes;

/// The length of each ranking.
const RANKED_MAX: usize = 10;
/// Requests within this time share one measurement.
const REPORT_LASTS: Duration = Duration::from_secs(4);
/// A rate is measured since the last request, unless that is longer ago than this.
const RATE_PERIOD_MAX: Duration = Duration::from_secs(30);
/// The period of a rate otherwise.
const RATE_PERIOD_MIN: Duration = Duration::from_secs(1);

pub(super) struct UsageMeter {
    state_bytes: Option<StateBytes>,
    /// The last result of that function for each group. It serves while a slow disk delays the next one.
    sizes: Arc<Mutex<BTreeMap<u64, u64>>>,
    last: Mutex<Option<(Progress, UsageReport)>>,
}

/// The response to `GET /usage`.
#[derive(Clone, Debug, Serialize)]
pub(super) struct UsageReport {
    node: u64,
    /// The size of the host's files. `None` if it is not known.
    stored_bytes: Option<u64>,
    largest: Vec<GroupUsage>,
    /// Without idle groups.
    busiest: Vec<GroupUsage>,
}

#[derive(Clone, Debug, Serialize)]
struct GroupUsage {
    id: u64,
    label: String,
    leader: u64,
    size_bytes: u64,
    committed: u64,
    entries_per_second: f64,
}

/// The commit index of each led group at one time.
struct Progress {
    at: Instant,
    committed: BTreeMap<u64, u64>,
}

impl UsageMeter {
    pub(super) fn new(state_bytes: Option<StateBytes>) -> Self {
        Self {
            state_bytes,
            sizes: Arc::default(),
            last: Mutex::default(),
        }
    }

    pub(super) async fn report(
        &self,
        host: &Host,
        endpoint: &Endpoint,
    ) -> Result<UsageReport, StopReason> {
        let mut last = self.last.lock().await;
        if let Some((progress, report)) = &*last
            && progress.at.elapsed() < REPORT_LASTS
        {
            return Ok(report.clone());
        }

        let before = match last.take() {
            Some((progress, _)) if progress.at.elapsed() < RATE_PERIOD_MAX => progress,
            Some(_) | None => {
                let progress = Progress::of(&led_groups(host).await?);
                sleep(RATE_PERIOD_MIN).await;
                progress
            }
        };

        let mut groups = led_groups(host).await?;
        let progress = Progress::of(&groups);
        let seconds = (progress.at - before.at).as_secs_f64();

        let stored_bytes = self.measure_files(host, endpoint, &groups).await;
        let sizes = self.sizes.lock().await;
        for group in &mut groups {
            let earlier = before.committed.get(&group.id).unwrap_or(&group.committed);
            group.entries_per_second = group.committed.saturating_sub(*earlier) as f64 / seconds;
            group.size_bytes = group
                .size_bytes
                .max(sizes.get(&group.id).copied().unwrap_or(0));
        }

        groups.sort_by_key(|group| Reverse(group.size_bytes));
        let largest = groups.iter().take(RANKED_MAX).cloned().collect();
        groups.retain(|group| group.entries_per_second > 0.0);
        groups.sort_by(|one, other| other.entries_per_second.total_cmp(&one.entries_per_second));
        groups.truncate(RANKED_MAX);

        let report = UsageReport {
            node: host.id().get(),
            stored_bytes,
            largest,
            busiest: groups,
        };
        *last = Some((progress, report.clone()));
        Ok(report)
    }

    /// Updates the sizes of the groups' states, and returns that of the host's files.
    async fn measure_files(
        &self,
        host: &Host,
        endpoint: &Endpoint,
        groups: &[GroupUsage],
    ) -> Option<u64> {
        let host = host.clone();
        let state_bytes = self.state_bytes.clone();
        let sizes = Arc::clone(&self.sizes);
        let ids = Vec::from_iter(groups.iter().map(|group| group.id));
        let measure = move || {
            if let Some(StateBytes(size_of)) = state_bytes {
                let measured = ids
                    .into_iter()
                    .map(|id| (id, size_of(GroupId::new(id))))
                    .collect();
                *sizes.blocking_lock() = measured;
            }
            host.stored_bytes()
        };
        endpoint.measure_files(measure).await
    }
}

impl Progress {
    fn of(groups: &[GroupUsage]) -> Self {
        Self {
            at: Instant::now(),
            committed: groups
                .iter()
                .map(|group| (group.id, group.committed))
                .collect(),
        }
    }
}

/// The rates are zero.
async fn led_groups(host: &Host) -> Result<Vec<GroupUsage>, StopReason> {
    let mut query = GroupQuery::default();
    query.state = Some(GroupState::Leader);
    let mut groups = Vec::new();
    loop {
        let page = host.groups(query.clone()).await?;
        groups.extend(page.groups.iter().map(|group| GroupUsage {
            id: group.info.id.get(),
            label: group.info.label.to_string(),
            leader: host.id().get(),
            size_bytes: group.size_bytes,
            committed: group.committed.get(),
            entries_per_second: 0.0,
        }));
        query.after = page.next;
        if query.after.is_none() {
            return Ok(groups);
        }
    }
}
