//! Ranks the groups that a host leads by size and by load. It measures only on request, so idle groups cost nothing.

mod sizes;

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

use self::sizes::{GroupSizes, TotalSize};
use super::endpoint::Endpoint;
use super::options::StateBytes;
use crate::erased::{IntoTree as _, sort_by, sort_by_key};

/// The length of each ranking.
const RANKED_MAX: usize = 10;
/// Requests within this time share one measurement.
const REPORT_LASTS: Duration = Duration::from_secs(4);
/// A rate is measured since the last request, unless that was longer ago than this.
const RATE_PERIOD_MAX: Duration = Duration::from_secs(30);
/// The period over which a rate is measured otherwise.
const RATE_PERIOD_MIN: Duration = Duration::from_secs(1);

pub(super) struct UsageMeter {
    state_bytes: Option<StateBytes>,
    /// The last result of `state_bytes` for each group. It is used while a slow disk delays the
    /// next one.
    sizes: Arc<Mutex<Arc<GroupSizes>>>,
    total: Arc<Mutex<TotalSize>>,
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
            total: Arc::default(),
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

        let replicas = host.status().await?.groups.total();
        self.measure_states(endpoint, &progress).await;
        let stored_bytes = self.stored_bytes(host, endpoint, replicas).await;

        let sizes = self.sizes.lock().await;
        for group in &mut groups {
            let earlier = before.committed.get(&group.id).unwrap_or(&group.committed);
            group.entries_per_second = group.committed.saturating_sub(*earlier) as f64 / seconds;
            group.size_bytes = group.size_bytes.max(sizes.of(group.id));
        }

        sort_by_key(&mut groups, |group| Reverse(group.size_bytes));
        let largest = groups.iter().take(RANKED_MAX).cloned().collect();
        groups.retain(|group| group.entries_per_second > 0.0);
        sort_by(&mut groups, |one, other| {
            other.entries_per_second.total_cmp(&one.entries_per_second)
        });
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

    /// The size of the files of a host with this many replicas. `None` if it is not known.
    pub(super) async fn stored_bytes(
        &self,
        host: &Host,
        endpoint: &Endpoint,
        replicas: usize,
    ) -> Option<u64> {
        let host = host.clone();
        let total = Arc::clone(&self.total);
        let now = Instant::now();

        let measure = move || {
            total
                .blocking_lock()
                .get(replicas, now, || host.stored_bytes())
        };
        endpoint.measure_files(measure).await
    }

    async fn measure_states(&self, endpoint: &Endpoint, progress: &Progress) {
        let Some(StateBytes(size_of)) = self.state_bytes.clone() else {
            return;
        };
        let sizes = Arc::clone(&self.sizes);
        let committed = progress.committed.clone();
        let now = progress.at;

        let measure = move || {
            let known = Arc::clone(&sizes.blocking_lock());
            let updated = known.updated(&committed, now, |group| size_of(GroupId::new(group)));
            *sizes.blocking_lock() = Arc::new(updated);
            Ok(None)
        };
        endpoint.measure_files(measure).await;
    }
}

impl Progress {
    fn of(groups: &[GroupUsage]) -> Self {
        Self {
            at: Instant::now(),
            committed: groups
                .iter()
                .map(|group| (group.id, group.committed))
                .into_map(),
        }
    }
}

/// The usage of each group that the host leads, with all rates set to zero.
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
