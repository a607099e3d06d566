//! The demo's write load: many concurrent writers. It measures throughput, latency and the outage
//! after the leader is killed, and signals when it is time to kill and to restart it.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hdrhistogram::Histogram;
use indicatif::ProgressBar;
use parking_lot::Mutex;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::say;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::input::Input;
use crate::client::Client;

/// The running stream. Its writers share it.
#[derive(Debug)]
pub(super) struct Stream {
    input: Arc<Input>,
    client: Arc<Client>,
    bar: ProgressBar,
    next: AtomicU64,
    acknowledged: AtomicU64,
    half: Notify,
    three_quarters: Notify,
    outage: Mutex<Option<Outage>>,
    /// The length of the outage, once a new leader has acknowledged a write.
    recovered: OnceLock<Duration>,
    latency: Mutex<Histogram<u64>>,
}

/// The measurements.
#[derive(Debug)]
pub(super) struct Measured {
    /// The time of the whole stream.
    pub(super) took: Duration,
    /// The latency of each write in microseconds, including repetitions.
    pub(super) latency: Histogram<u64>,
    /// The time from the kill to the first acknowledgement by another leader.
    pub(super) outage: Option<Duration>,
}

/// The outage that began when the leader was killed.
#[derive(Debug)]
struct Outage {
    began: Instant,
    /// The last term in which a write was acknowledged before the kill.
    term: u64,
}

impl Stream {
    pub(super) fn new(
        input: Arc<Input>,
        client: Arc<Client>,
        bar: ProgressBar,
    ) -> Result<Arc<Self>, Failure> {
        // In microseconds, up to two minutes, with three significant digits.
        let latency = Histogram::new_with_bounds(1, 120_000_000, 3);
        Ok(Arc::new(Self {
            input,
            client,
            bar,
            next: AtomicU64::new(0),
            acknowledged: AtomicU64::new(0),
            half: Notify::new(),
            three_quarters: Notify::new(),
            outage: Mutex::new(None),
            recovered: OnceLock::new(),
            latency: Mutex::new(latency.or_fail(|| "latencies".into())?),
        }))
    }

    /// Writes everything with `writers` concurrent writers.
    pub(super) async fn run(self: Arc<Self>, writers: u16) -> Result<Measured, Failure> {
        let started = Instant::now();
        let mut tasks = JoinSet::new();
        for _ in 0..writers {
            tasks.spawn(Arc::clone(&self).write());
        }
        while let Some(writer) = tasks.join_next().await {
            writer.or_fail(|| "a writer failed".into())??;
        }
        let took = started.elapsed();
        self.bar.finish_and_clear();
        Ok(Measured {
            took,
            latency: self.latency.lock().clone(),
            outage: self.recovered.get().copied(),
        })
    }

    /// Prints a line without disturbing the progress bar.
    pub(super) fn tell(&self, words: fmt::Arguments<'_>) {
        self.bar.suspend(|| say(words));
    }

    /// Waits until half of the entries are acknowledged.
    pub(super) async fn half_done(&self) {
        self.half.notified().await;
    }

    /// Waits until three quarters of the entries are acknowledged.
    pub(super) async fn three_quarters_done(&self) {
        self.three_quarters.notified().await;
    }

    /// The number of acknowledged entries.
    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Records that the leader is killed now.
    pub(super) fn leader_killed(&self) {
        let (began, term) = (Instant::now(), self.client.acknowledged_term());
        *self.outage.lock() = Some(Outage { began, term });
    }

    /// One writer: takes the next entry, writes it, waits for the answer, and repeats this.
    async fn write(self: Arc<Self>) -> Result<(), Failure> {
        loop {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            let Some((key, value)) = self.input.entry(number) else {
                return Ok(());
            };
            let asked = Instant::now();
            let changed = self.client.put(&key, &value, WRITE_WITHIN).await;
            changed.or_fail(|| format!("entry {number} could not be written"))?;
            self.count(asked.elapsed(), self.client.acknowledged_term());
        }
    }

    fn count(&self, took: Duration, term: u64) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.latency.lock().saturating_record(micros);
        let acknowledged = self.acknowledged.fetch_add(1, Ordering::Relaxed) + 1;
        let entries = self.input.entries();
        if acknowledged == entries / 2 {
            self.half.notify_one();
        }
        if acknowledged == entries - entries / 4 {
            self.three_quarters.notify_one();
        }
        self.bar.inc(1);
        if self.recovered.get().is_none() {
            let outage = self.outage.lock();
            // Only a later term ends the outage, because answers from the killed leader may still
            // arrive.
            if let Some(outage) = outage.as_ref().filter(|outage| outage.term < term) {
                // Only the first such write sets the value. Later attempts fail, which is harmless.
                let _ = self.recovered.set(outage.began.elapsed());
            }
        }
    }
}

/// The timeout of a write. An election takes well below a second, so half a minute shows a fault.
const WRITE_WITHIN: Duration = Duration::from_secs(30);
