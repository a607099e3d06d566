//! The measurement of one cluster: its capacity, and then the steps.

use std::sync::Arc;
use std::time::Duration;

use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::{complain, thousands};
use serde::Serialize;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::client::Client;
use super::cluster::{Cluster, Setup};
use super::figures::{Recovery, Second, StepFigures};
use super::generator::offer;
use super::schedule::{self, Step};
use super::subject::Subject;
use super::timeline::{Outcome, SLOT};
use crate::load::{self, CallError, Load, Operation};

/// The figures of one subject.
#[derive(Debug, Serialize)]
pub(super) struct Run {
    pub(super) subject: Subject,
    pub(super) protocol: &'static str,
    pub(super) one_port: bool,
    pub(super) capacity_a_second: f64,
    /// The capacity of `kv`, if the multiples refer to that instead of the subject's own.
    pub(super) base_rate_a_second: Option<f64>,
    pub(super) steps: Vec<StepFigures>,
    #[serde(flatten)]
    pub(super) recovery: Recovery,
    /// Includes those while the capacity was measured. `None` if no server has answered at the end.
    pub(super) elections: Option<u64>,
    pub(super) timeline: Vec<Second>,
}

/// A write of a closed-loop client.
struct PatientWrite(Arc<Client>);

/// The timeout of a closed-loop client, and of the question for the elections before and after the steps.
const ANSWER_WITHIN: Duration = Duration::from_secs(15);
/// The timeout of that question between two steps. A later answer would include too much of the next step.
const ANSWER_BETWEEN_STEPS_WITHIN: Duration = Duration::from_secs(1);

/// The steps have `multiples` of `base_rate`, or without one of the capacity.
pub(super) async fn measure(
    setup: &Setup,
    cluster: &Cluster,
    multiples: &[f64],
    seconds: u32,
    base_rate: Option<f64>,
) -> Result<Run, Failure> {
    let subject = setup.subject;
    let elections_now = async || {
        let elections = cluster.elections(ANSWER_WITHIN).await;
        elections.ok_or_else(|| Failure::new("no server reports its metrics"))
    };

    let at_start = elections_now().await?;
    let capacity = measure_capacity(subject, cluster, seconds).await?;
    let before_steps = elections_now().await?;

    let steps = schedule::steps(base_rate.unwrap_or(capacity), multiples, seconds);
    let client = Arc::clone(&cluster.client);
    let waiting_max = client.waiting_max();
    let write = move || {
        let client = Arc::clone(&client);
        async move { client.write().await }
    };

    let began = Instant::now();
    let (offered, elections, memory, ()) = tokio::join!(
        tokio::spawn(offer(steps.clone(), began, waiting_max, write)),
        count_elections(cluster, &steps, began, before_steps),
        sample_memory(cluster, &steps, began),
        show_progress(subject, &steps, began),
    );

    let failed = || "the load generator has failed".into();
    let mut timeline = offered.or_fail(failed)?.or_fail(failed)?;
    for (time, kib) in memory {
        timeline.at(time).memory_kib = kib;
    }

    let in_steps: u64 = elections.iter().flatten().sum();
    let is_complete = elections.last().is_some_and(Option::is_some);
    let figures = steps
        .iter()
        .zip(elections)
        .map(|(step, elections)| StepFigures::of(&timeline, step, capacity, elections));

    Ok(Run {
        subject,
        protocol: cluster.client.protocol(),
        one_port: setup.plan.has_one_port,
        capacity_a_second: capacity,
        base_rate_a_second: base_rate,
        steps: figures.collect(),
        recovery: Recovery::of(&timeline, &steps),
        elections: is_complete.then_some(before_steps.saturating_sub(at_start) + in_steps),
        timeline: Second::all(&timeline, &steps),
    })
}

/// The writes per second of closed-loop clients, over half the time of a step.
async fn measure_capacity(
    subject: Subject,
    cluster: &Cluster,
    seconds: u32,
) -> Result<f64, Failure> {
    complain(format_args!(
        "{}: measuring the capacity ...",
        subject.name()
    ));

    let write = PatientWrite(Arc::clone(&cluster.client));
    let time = Duration::from_secs(seconds.into()) / 2;
    let measured = load::measure(write, Load::Callers(subject.clients()), time).await;
    let measured = measured.map_err(Failure::new)?;
    Ok(measured.calls as f64 / measured.took.as_secs_f64())
}

/// The elections in each step. `known` is their number before the first.
async fn count_elections(
    cluster: &Cluster,
    steps: &[Step],
    began: Instant,
    mut known: u64,
) -> Vec<Option<u64>> {
    let mut counts = Vec::new();
    for (number, step) in (1..).zip(steps) {
        let (time, within) = if number == steps.len() {
            (step.time.end, ANSWER_WITHIN)
        } else {
            // A little early, so that the question does not meet the load of the next step.
            (
                step.time.end.saturating_sub(SLOT),
                ANSWER_BETWEEN_STEPS_WITHIN,
            )
        };
        sleep_until(began + time).await;

        let count = cluster.elections(within).await;
        let count = count.map(|now| now.saturating_sub(known));
        known += count.unwrap_or_default();
        counts.push(count);
    }
    counts
}

/// The memory of the largest server in KiB, about once in each slot.
async fn sample_memory(cluster: &Cluster, steps: &[Step], began: Instant) -> Vec<(Duration, u64)> {
    let end = steps.last().map(|step| step.time.end).unwrap_or_default();

    let mut samples = Vec::new();
    while began.elapsed() < end {
        samples.push((began.elapsed(), cluster.servers.memory_kib()));
        sleep(SLOT).await;
    }
    samples
}

async fn show_progress(subject: Subject, steps: &[Step], began: Instant) {
    for (number, step) in (1..).zip(steps) {
        sleep_until(began + step.time.start).await;
        complain(format_args!(
            "{}: step {number} of {}, multiple {}, {} writes per second ...",
            subject.name(),
            steps.len(),
            step.multiple,
            thousands(step.rate())
        ));
    }
}

impl Operation for PatientWrite {
    async fn call(&self) -> Result<(), CallError> {
        let outcome = timeout(ANSWER_WITHIN, self.0.write()).await;
        match outcome.unwrap_or(Outcome::TimedOut) {
            Outcome::InTime => Ok(()),
            outcome => Err(CallError::Retryable(format!("{outcome:?}"))),
        }
    }
}
