//! Callers, and the measurements of their calls.
//!
//! The program that measures the peers compiles this file, too, so that every contender gets the same load.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use hdrhistogram::Histogram;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep};

use super::usage::Usage;

/// The work of a caller, for example one write.
pub(crate) trait Operation: Send + Sync + 'static {
    /// Does it once, and waits for the answer.
    fn call(&self) -> impl Future<Output = Result<(), CallError>> + Send;

    /// The number of commands in a call. Each counts as a call in the throughput and the costs.
    fn batch(&self) -> u16 {
        1
    }

    /// The counters of the nodes, if they have any.
    fn counts(&self) -> impl Future<Output = Result<Counts, String>> + Send {
        async { Ok(Counts::default()) }
    }
}

/// The reason why a call failed.
#[derive(Debug)]
pub(crate) enum CallError {
    /// Another attempt may succeed.
    Retryable(String),
    /// No later attempt can succeed.
    Final(String),
}

/// Counters of all nodes together.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Counts {
    /// Syncs of logs.
    pub(crate) syncs: u64,
    /// Messages between the nodes.
    pub(crate) messages: u64,
    /// The costs of nodes that have processes of their own.
    pub(crate) other_processes: Usage,
}

/// When calls begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Load {
    /// So many callers call again as soon as they have their answer. This shows the capacity.
    Callers(u16),
    /// So many calls begin each second, whether earlier ones are answered or not. This shows the latency:
    /// it counts from the intended start of a call, so a pause delays every call that is due meanwhile.
    Rate(u32),
}

/// One measurement.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Measured {
    pub(crate) took: Duration,
    /// The number of calls that have succeeded within `took`.
    pub(crate) calls: u64,
    /// The number of failed calls, for instance because the leader changed.
    pub(crate) failed: u64,
    pub(crate) p50: Duration,
    pub(crate) p99: Duration,
    pub(crate) p99_9: Duration,
    #[serde(default)]
    pub(crate) longest: Duration,
    /// The costs of all nodes and all callers.
    pub(crate) usage: Usage,
    #[serde(default)]
    pub(crate) counts: Counts,
}

/// The state that the callers share.
struct Shared<O> {
    operation: O,
    phase: AtomicU8,
    answered: AtomicU64,
    failed: AtomicU64,
    last_failure: Mutex<String>,
    /// The latency of each call, in nanoseconds.
    latency: Mutex<Histogram<u64>>,
}

/// Calls `operation` for `time`, after half as long to warm up, and measures.
///
/// # Errors
/// The reason why a call cannot succeed.
pub(crate) async fn measure(
    operation: impl Operation,
    load: Load,
    time: Duration,
) -> Result<Measured, String> {
    // A `Sleep` counts from its creation, so it must not exist during the warm-up.
    let measuring = async move { sleep(time).await };
    let (measured, ()) = measure_during(operation, load, time / 2, measuring).await?;
    Ok(measured)
}

/// Calls `operation` until `work` is done, which begins after `warm_up`, and measures meanwhile. If no call has
/// succeeded by then, the measurement continues until one does.
///
/// # Errors
/// The reason why a call cannot succeed.
pub(crate) async fn measure_during<T>(
    operation: impl Operation,
    load: Load,
    warm_up: Duration,
    work: impl Future<Output = T>,
) -> Result<(Measured, T), String> {
    let latency = Histogram::new_with_bounds(1, LATENCY_MAX_NANOS, 3);
    let shared = Arc::new(Shared {
        operation,
        phase: AtomicU8::new(WARMING_UP),
        answered: AtomicU64::new(0),
        failed: AtomicU64::new(0),
        last_failure: Mutex::default(),
        latency: Mutex::new(latency.map_err(|error| error.to_string())?),
    });

    let mut callers = JoinSet::new();
    match load {
        Load::Callers(count) => {
            for _ in 0..count {
                callers.spawn(call_again(Arc::clone(&shared)));
            }
        }
        Load::Rate(rate) => {
            let bursts = bursts(rate).map_err(|error| error.to_string())?;
            callers.spawn(call_at_rate(Arc::clone(&shared), bursts));
        }
    }

    sleep(warm_up).await;
    let counts = shared.operation.counts().await?;
    // With many threads it takes long to read the usage.
    let (usage, started) = (Usage::now(), Instant::now());
    shared.phase.store(MEASURING, Ordering::Relaxed);
    let done = work.await;

    // A machine may pause for the whole of a short measurement. That is a slow run, not a failed one.
    let give_up = Instant::now() + FIRST_CALL_WITHIN;
    while shared.latency.lock().is_empty() && Instant::now() < give_up {
        match callers.try_join_next() {
            Some(caller) => caller.map_err(|error| error.to_string())??,
            None => sleep(RETRY_PAUSE).await,
        }
    }

    shared.phase.store(DONE, Ordering::Relaxed);
    let (took, usage) = (started.elapsed(), Usage::now().since(usage));
    let counts = shared.operation.counts().await?.since(counts);
    while let Some(caller) = callers.join_next().await {
        caller.map_err(|error| error.to_string())??;
    }

    let measured = shared.measured(took, usage.with(counts.other_processes), counts);
    if measured.calls == 0 {
        let last = shared.last_failure.lock();
        return Err(format!("no call succeeded; the last failure: {last:?}"));
    }
    Ok((measured, done))
}

impl<O: Operation> Shared<O> {
    fn measured(&self, took: Duration, usage: Usage, counts: Counts) -> Measured {
        let latency = self.latency.lock();
        let at = |quantile| Duration::from_nanos(latency.value_at_quantile(quantile));
        Measured {
            took,
            calls: self.answered.load(Ordering::Relaxed) * u64::from(self.operation.batch()),
            failed: self.failed.load(Ordering::Relaxed),
            p50: at(0.5),
            p99: at(0.99),
            p99_9: at(0.999),
            longest: at(1.0),
            usage,
            counts,
        }
    }

    fn is_done(&self) -> bool {
        self.phase.load(Ordering::Relaxed) == DONE
    }

    /// Calls once. The latency counts from `due`. It is recorded if the call begins during the measurement, so that
    /// calls which a pause delays until after its end are not left out. The throughput counts the calls that end in time.
    async fn call(&self, due: Instant) -> Result<(), CallError> {
        let is_measured = self.phase.load(Ordering::Relaxed) == MEASURING;
        let answer = self.operation.call().await;
        if answer.is_ok() && self.phase.load(Ordering::Relaxed) == MEASURING {
            self.answered.fetch_add(1, Ordering::Relaxed);
        }
        match &answer {
            Ok(()) if is_measured => {
                let nanos = u64::try_from(due.elapsed().as_nanos()).unwrap_or(u64::MAX);
                self.latency.lock().saturating_record(nanos);
            }
            Err(CallError::Retryable(error)) if is_measured => {
                self.failed.fetch_add(1, Ordering::Relaxed);
                self.last_failure.lock().clone_from(error);
            }
            Ok(()) | Err(_) => {}
        }
        answer
    }
}

/// One caller in a closed loop.
async fn call_again(shared: Arc<Shared<impl Operation>>) -> Result<(), String> {
    while !shared.is_done() {
        match shared.call(Instant::now()).await {
            Ok(()) => {}
            Err(CallError::Retryable(_)) => sleep(RETRY_PAUSE).await,
            Err(CallError::Final(error)) => return Err(error),
        }
    }
    Ok(())
}

/// Begins a call whenever one is due.
async fn call_at_rate(
    shared: Arc<Shared<impl Operation>>,
    mut bursts: mpsc::UnboundedReceiver<Burst>,
) -> Result<(), String> {
    let mut calls = JoinSet::new();
    while let Some(burst) = bursts.recv().await {
        if shared.is_done() {
            break;
        }
        for _ in 0..burst.calls {
            let shared = Arc::clone(&shared);
            calls.spawn(async move { shared.call(burst.due).await });
        }
        while let Some(ended) = calls.try_join_next() {
            check(ended)?;
        }
        if calls.len() > WAITING_MAX {
            return Err(format!(
                "{} calls wait for their answers: the nodes cannot keep up with this rate",
                calls.len()
            ));
        }
    }
    while let Some(ended) = calls.join_next().await {
        check(ended)?;
    }
    Ok(())
}

fn check(ended: Result<Result<(), CallError>, JoinError>) -> Result<(), String> {
    match ended {
        Ok(Err(CallError::Final(error))) => Err(error),
        Ok(Ok(()) | Err(CallError::Retryable(_))) => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}

/// Calls that are due at the same time.
struct Burst {
    due: Instant,
    calls: u64,
}

/// Tells when calls are due. The timers of the runtime are too coarse for this, so a thread waits.
fn bursts(rate: u32) -> std::io::Result<mpsc::UnboundedReceiver<Burst>> {
    let (sender, bursts) = mpsc::unbounded_channel();
    let pace = move || {
        let begin = Instant::now();
        let (mut due, mut begun) = (begin, 0);
        while !sender.is_closed() {
            due += BURST_INTERVAL;
            let mut now = Instant::now();
            while now < due {
                thread::park_timeout(due - now);
                now = Instant::now();
            }
            let elapsed = u64::try_from((due - begin).as_micros()).unwrap_or(u64::MAX);
            let total = elapsed.saturating_mul(rate.into()) / 1_000_000;
            let calls = total - begun;
            begun = total;
            // Fails if the measurement has ended, which the loop sees.
            let _ = sender.send(Burst { due, calls });
        }
    };
    thread::Builder::new().name("pace".into()).spawn(pace)?;
    Ok(bursts)
}

impl Counts {
    fn since(self, earlier: Self) -> Self {
        Self {
            syncs: self.syncs.saturating_sub(earlier.syncs),
            messages: self.messages.saturating_sub(earlier.messages),
            other_processes: self.other_processes.since(earlier.other_processes),
        }
    }
}

const WARMING_UP: u8 = 0;
const MEASURING: u8 = 1;
const DONE: u8 = 2;
const RETRY_PAUSE: Duration = Duration::from_millis(5);
const FIRST_CALL_WITHIN: Duration = Duration::from_secs(30);
const LATENCY_MAX_NANOS: u64 = 120_000_000_000;
/// With a fixed rate, calls begin in bursts, so that the thread that begins them does not take a core.
const BURST_INTERVAL: Duration = Duration::from_micros(500);
/// So many calls without an answer mean that the rate is too high.
const WAITING_MAX: usize = 200_000;

#[cfg(test)]
mod tests {
    use super::*;

    /// A call that succeeds after this time.
    struct Slow(Duration);

    impl Operation for Slow {
        async fn call(&self) -> Result<(), CallError> {
            sleep(self.0).await;
            Ok(())
        }
    }

    /// Four commands in each call.
    struct Batch(Slow);

    impl Operation for Batch {
        async fn call(&self) -> Result<(), CallError> {
            self.0.call().await
        }

        fn batch(&self) -> u16 {
            4
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_command_of_a_batch_counts_and_the_latency_is_that_of_the_call() {
        let slow = || Slow(Duration::from_millis(70));
        let time = Duration::from_secs(1);
        let single = measure(slow(), Load::Callers(1), time).await.unwrap();
        let batch = measure(Batch(slow()), Load::Callers(1), time)
            .await
            .unwrap();
        assert_eq!((batch.calls, batch.p50), (4 * single.calls, single.p50));
    }

    #[tokio::test(start_paused = true)]
    async fn the_warm_up_does_not_shorten_the_measurement() {
        let time = Duration::from_secs(1);
        let measured = measure(Slow(time / 10), Load::Callers(1), time).await;
        assert!(measured.unwrap().took >= time);
    }

    #[tokio::test(start_paused = true)]
    async fn a_measurement_waits_for_its_first_call_for_a_limited_time() {
        let second = Duration::from_secs(1);
        let measured = measure(Slow(5 * second), Load::Callers(1), second).await;
        let measured = measured.unwrap();
        assert!(measured.p50 >= 4 * second && measured.took >= 5 * second);
        let measured = measure(Slow(2 * FIRST_CALL_WITHIN), Load::Callers(1), second).await;
        assert!(measured.unwrap_err().starts_with("no call succeeded"));
    }
}
