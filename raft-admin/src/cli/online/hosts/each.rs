//! Runs a step for each of many groups, a few at a time and with retries, and records the outcomes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use tokio::time::sleep;

use super::fleet::Fleet;
use super::inventory::{Group, Inventory, Leader};
use crate::cli::bulk::{Outcome, Summary, Tally};
use crate::cli::failure::Failure;
use crate::cli::online::client::{Miss, PAUSE, Retries, Session};
use crate::cli::online::options::DryRun;

/// A [transient](Miss::is_transient) error makes the group wait for the next round. Any other one is final.
pub(crate) type Attempt = Result<Outcome, Miss>;

/// How long a group must wait before that is reported. A shorter wait, such as for an election, is
/// not worth a message.
pub(crate) const TELL_AFTER: Duration = Duration::from_secs(3);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Runs the idempotent `step` until each group has an outcome.
///
/// A group that has to wait frees its slot, and is tried again in the next round. So all waits
/// overlap, and any number of unavailable groups costs one timeout.
pub(crate) async fn for_each<T>(
    session: &Session<'_>,
    fleet: &Fleet,
    tally: &Tally,
    groups: impl IntoIterator<Item = (u64, T)>,
    step: impl AsyncFn(&Fleet, &T) -> Attempt,
) {
    let mut pending = Vec::new();
    for (id, item) in groups {
        pending.push(Pending {
            id,
            job: Box::new((&step, item)),
            retries: Retries::of_long_work(session.wait_max()),
        });
    }
    in_rounds(session, fleet, tally, pending).await;
}

async fn in_rounds(
    session: &Session<'_>,
    fleet: &Fleet,
    tally: &Tally,
    mut pending: Vec<Pending<'_>>,
) {
    let mut newer_fleet = None;
    let mut pause = PAUSE;

    loop {
        let fleet = newer_fleet.as_ref().unwrap_or(fleet);
        let attempts = stream::iter(pending).map(async |group| {
            let attempt = group.job.attempt(fleet).await;
            group.after(attempt, tally)
        });
        let left: Vec<_> = attempts
            .buffer_unordered(session.concurrency)
            .collect()
            .await;
        pending = left.into_iter().flatten().collect();
        if pending.is_empty() {
            return;
        }

        sleep(pause).await;
        pause = PAUSE_MAX.min(2 * pause);
        newer_fleet = Fleet::survey(session).await.ok().or(newer_fleet);
    }
}

/// Runs a `step` that is not safe to repeat, once for each group, and prints the summary.
pub(super) async fn once_each<T>(
    session: &Session<'_>,
    tally: Tally,
    groups: BTreeMap<u64, T>,
    step: impl AsyncFn(T) -> Result<Outcome, Failure>,
) -> Result<(), Failure> {
    let record = async |id, item| tally.record(id, step(item).await);
    stream::iter(groups)
        .for_each_concurrent(session.concurrency, |(id, item)| {
            record(id, item).boxed_local()
        })
        .await;
    tally.finish().conclude(session.is_for_program())
}

/// Runs `step` at the leader of each group. A dry run finds the leaders, and reports `work` for each.
pub(crate) async fn at_leaders(
    inventory: &Inventory<'_>,
    dry_run: DryRun,
    tally: Tally,
    work: &str,
    step: impl AsyncFn(&Fleet, &Group, Leader) -> Attempt,
) -> Summary {
    let session = inventory.session;
    let at_leader = async |fleet: &Fleet, group: &&Group| match group.leader(session, fleet).await {
        Ok(_) if dry_run.is_set => Ok(Outcome::Planned(work.to_owned())),
        Ok(leader) => step(fleet, group, leader).await,
        Err(_) if inventory.is_destroyed(group.id).await => Ok(Outcome::Already),
        Err(miss) if dry_run.is_set => Err(Miss::Rejected(miss.failure())),
        Err(miss) => Err(miss),
    };
    let groups = inventory.groups.values().map(|group| (group.id, group));
    for_each(session, &inventory.fleet, &tally, groups, at_leader).await;
    tally.finish()
}

/// A step with its item. It hides their types, so that the rounds are compiled once.
trait Job {
    fn attempt<'a>(&'a self, fleet: &'a Fleet) -> LocalBoxFuture<'a, Attempt>;
}

impl<T, F: AsyncFn(&Fleet, &T) -> Attempt> Job for (&F, T) {
    fn attempt<'a>(&'a self, fleet: &'a Fleet) -> LocalBoxFuture<'a, Attempt> {
        let (step, item) = self;
        Box::pin(step(fleet, item))
    }
}

struct Pending<'a> {
    id: u64,
    job: Box<dyn Job + 'a>,
    retries: Retries,
}

impl Pending<'_> {
    /// Records the outcome, or returns the group for the next round.
    fn after(mut self, attempt: Attempt, tally: &Tally) -> Option<Self> {
        match attempt {
            Err(miss) if miss.is_transient() && self.retries.admit_next() => {
                if self.retries.waited() >= TELL_AFTER {
                    tally.waits(self.id, &miss.failure().to_string());
                }
                Some(self)
            }
            outcome => {
                tally.record(self.id, outcome.map_err(Miss::failure));
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;
    use crate::cli::online::client::{AdminClient, ClientProof};

    #[tokio::test(start_paused = true)]
    async fn all_groups_that_wait_share_one_timeout() {
        let timeout = Duration::from_secs(30);
        let client = AdminClient::new(Vec::new(), ClientProof::default(), timeout);
        let tally = Tally::new("groups", 3_000);
        let began = Instant::now();
        let step = async |_: &Fleet, id: &u64| match id % 3 {
            0 if began.elapsed() > timeout / 2 => Ok(Outcome::Done),
            1 => Err(Miss::Rejected(Failure::new(format!(
                "{:?}",
                began.elapsed()
            )))),
            _ => Err(Miss::Elsewhere(Failure::new("no leader"))),
        };
        let groups = (0..3_000).map(|id| (id, id));
        for_each(
            &client.open().unwrap(),
            &Fleet(Vec::new()),
            &tally,
            groups,
            step,
        )
        .await;
        assert!(began.elapsed() <= timeout + PAUSE_MAX);
        let summary = tally.finish();
        assert_eq!(summary.done, 1_000);
        assert_eq!(summary.failed[&2_998], "0ns", "a rejection is final");
        assert_eq!(summary.failed[&2_999], "no leader");
    }
}
