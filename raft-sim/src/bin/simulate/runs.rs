//! `simulate run`: simulates consecutive seeds on all cores, until their simulated time adds up to
//! the requested hours.

use std::num::NonZero;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use indicatif::ProgressBar;
use parking_lot::Mutex;
use raft_sim::{Report, Violation};
use tokio::time::Instant;

use super::options::RunOptions;
use super::replay::violated;
use super::report::Figures;
use crate::terminal::{Failure, complain, progress, say};

/// Simulates the requested hours, and prints the figures.
pub(super) fn run(options: &RunOptions) -> Result<(), Failure> {
    let first = options.seed.unwrap_or_else(seed_of_today);
    let goal = Duration::try_from_secs_f64(options.hours * 3_600.0)
        .map_err(|error| Failure::because("cannot simulate so many hours", error))?;
    let workers = Workers::new(first, goal, options.clone());
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    complain(format_args!(
        "simulating {} cluster-hours on {threads} threads, from seed {first} on",
        options.hours
    ));

    let started = Instant::now();
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| workers.work());
        }
    });
    workers.bar.finish_and_clear();

    let (mut figures, mut violation) = workers.close(started.elapsed());
    if violation.is_none() && !options.hosts {
        match light(first) {
            Ok(ratio) => figures.light = Some(ratio),
            Err(found) => violation = Some(found),
        }
    }

    let text = if options.json {
        figures.json()?
    } else {
        figures.to_string()
    };
    say(format_args!("{text}"));
    match violation {
        Some(violation) => Err(violated(&violation, options.has_hosts(violation.seed))),
        None => figures.judge(),
    }
}

/// The simulated seconds per second of one core, for three nodes without faults under a light load.
fn light(seed: u64) -> Result<f64, Box<Violation>> {
    let started = Instant::now();
    let report = raft_sim::run_light(seed)?;
    Ok(report.time.as_secs_f64() / started.elapsed().as_secs_f64().max(1e-9))
}

/// The state that the worker threads share.
struct Workers {
    first: u64,
    next: AtomicU64,
    goal: Duration,
    options: RunOptions,
    is_over: AtomicBool,
    bar: ProgressBar,
    totals: Mutex<Totals>,
}

/// The results of all threads.
#[derive(Default)]
struct Totals {
    total: Report,
    seeds: u64,
    weak: u64,
    violations: u64,
    violation: Option<Box<Violation>>,
}

impl Workers {
    fn new(first: u64, goal: Duration, options: RunOptions) -> Self {
        Self {
            first,
            next: AtomicU64::new(first),
            goal,
            options,
            is_over: AtomicBool::new(false),
            bar: progress("simulated seconds", goal.as_secs()),
            totals: Mutex::default(),
        }
    }

    /// Simulates one seed after the other, until there are enough or one has a violation.
    fn work(&self) {
        while !self.is_over.load(Ordering::Relaxed) {
            let seed = self.next.fetch_add(1, Ordering::Relaxed);
            self.note(match self.options.has_hosts(seed) {
                true => raft_sim::run_hosts(seed),
                false => raft_sim::run_seed(seed),
            });
        }
    }

    fn note(&self, outcome: Result<Report, Box<Violation>>) {
        let mut totals = self.totals.lock();
        match outcome {
            Ok(report) if report.is_weak() => totals.weak += 1,
            Ok(report) => {
                totals.seeds += 1;
                let before = totals.total.time;
                totals.total.add(&report);
                self.tell_progress(before, totals.total.time);
            }
            Err(violation) => {
                totals.violations += 1;
                if self.options.violations > 1 {
                    self.mention(&violation);
                }
                // The lowest seed is reported, so that the same command always has the same result.
                let is_first = totals
                    .violation
                    .as_ref()
                    .is_none_or(|known| violation.seed < known.seed);
                if is_first {
                    totals.violation = Some(violation);
                }
            }
        }

        self.bar.set_position(totals.total.time.as_secs());
        if totals.total.time >= self.goal || totals.violations >= self.options.violations {
            self.is_over.store(true, Ordering::Relaxed);
        }
    }

    /// Prints a line for every ten simulated hours, if there is no terminal for a progress bar.
    fn tell_progress(&self, before: Duration, now: Duration) {
        let tens = |time: Duration| time.as_secs() / 36_000;
        if self.bar.is_hidden() && tens(now) > tens(before) {
            complain(format_args!(
                "{} of {} hours",
                10 * tens(now),
                self.options.hours
            ));
        }
    }

    fn mention(&self, violation: &Violation) {
        let Violation {
            seed, at, property, ..
        } = violation;
        let flag = if self.options.has_hosts(*seed) {
            " --hosts"
        } else {
            ""
        };
        let detail = violation.detail.lines().next().unwrap_or_default();
        self.bar.suspend(|| {
            complain(format_args!(
                "seed {seed}{flag} after {at:.1?}: {property}: {detail}"
            ));
        });
    }

    fn close(self, wall: Duration) -> (Figures, Option<Box<Violation>>) {
        let totals = self.totals.into_inner();
        let figures = Figures {
            first_seed: self.first,
            seeds: totals.seeds,
            weak: totals.weak,
            wall,
            total: totals.total,
            light: None,
            has_hosts: self.options.hosts,
        };
        (figures, totals.violation)
    }
}

/// The first seed of today. Each day has its own range of a billion seeds.
#[expect(
    clippy::disallowed_methods,
    reason = "the date only chooses where the seeds begin, and is printed"
)]
fn seed_of_today() -> u64 {
    const DAY: u64 = 86_400;
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_secs() / DAY * 1_000_000_000)
}
