//! Slow state machines, and clients that arrive at a fixed rate and give up. Both need a paused clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raft_core::Stores;
use raft_core::state_machine::Committed;
use raft_core::typed::block_on;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::hooks::{LogWrite, before_log_write};
use crate::machines::{Altered, Book};

/// The time after which a client of [`offer`] leaves.
pub const CLIENT_TIMEOUT: Duration = Duration::from_secs(2);
/// Clients arrive in groups at this interval, because each step of the paused clock waits for all threads.
const ARRIVALS_EVERY: Duration = Duration::from_millis(50);

/// A machine on a thread of its own, for which a batch takes the time that `cost` returns.
pub fn slow_machine(cost: impl Fn(&[Committed]) -> Duration + Send + 'static) -> Altered {
    let runtime = Handle::current();
    let mut machine = Altered::new(Book::that_may_block());
    machine.before_apply = Box::new(move |batch| {
        let time = cost(batch);
        if !time.is_zero() {
            // Fails if the test has ended.
            let _ = block_on(&runtime, async { sleep(time).await });
        }
    });
    machine
}

/// A hook for stores whose log takes `millis` for each fsync, whatever its size.
pub fn slow_fsyncs(millis: &Arc<AtomicU64>) -> impl Fn(Stores) -> Stores + Send + Sync + use<> {
    let (runtime, millis) = (Handle::current(), Arc::clone(millis));
    move |stores| {
        let (runtime, millis) = (runtime.clone(), Arc::clone(&millis));
        before_log_write(stores, move |write| {
            let time = Duration::from_millis(millis.load(Ordering::Relaxed));
            if matches!(write, LogWrite::Sync) && !time.is_zero() {
                // Fails if the test has ended.
                let _ = block_on(&runtime, async { sleep(time).await });
            }
            Ok(())
        })
    }
}

/// The cost of a machine that takes this many milliseconds for each command.
pub fn each_takes(millis: u64) -> impl Fn(&[Committed]) -> Duration + Clone {
    move |batch| Duration::from_millis(millis * batch.len() as u64)
}

/// Starts clients for `phases` of seconds and clients a second, each on a task of its own. `call` gets the client's number.
///
/// Returns the latencies of the calls that have succeeded in time, for each second of their arrival.
pub async fn offer<F: Future<Output = bool> + Send + 'static>(
    phases: &[(u32, u32)],
    call: impl Fn(usize) -> F,
) -> Vec<Vec<Duration>> {
    offer_with_timeouts(phases, |_| CLIENT_TIMEOUT, call).await
}

/// As [`offer`], for clients that leave after the time that `timeout_of` returns for their number.
pub async fn offer_with_timeouts<F: Future<Output = bool> + Send + 'static>(
    phases: &[(u32, u32)],
    timeout_of: impl Fn(usize) -> Duration,
    call: impl Fn(usize) -> F,
) -> Vec<Vec<Duration>> {
    let rates = phases
        .iter()
        .flat_map(|(seconds, rate)| (0..*seconds).map(|_| *rate));
    let mut arrival = Instant::now();
    let mut clients = JoinSet::new();
    let mut seconds = Vec::new();

    for (second, rate) in rates.enumerate() {
        seconds.push(Vec::new());
        let mut started = 0;
        for tick in 1..=20 {
            sleep_until(arrival).await;
            while started < rate * tick / 20 {
                let call = timeout(timeout_of(clients.len()), call(clients.len()));
                clients.spawn(async move { (second, call.await, arrival.elapsed()) });
                started += 1;
            }
            arrival += ARRIVALS_EVERY;
        }
    }

    for (second, outcome, latency) in clients.join_all().await {
        seconds[second].extend((outcome == Ok(true)).then_some(latency));
    }
    seconds
}

/// The number of successes in these seconds of [`offer`].
pub fn successes(seconds: &[Vec<Duration>]) -> usize {
    seconds.iter().map(Vec::len).sum()
}
