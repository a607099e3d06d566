//! Tasks that keep many calls in flight, and the check of what the group has applied.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use raft_service::{EntryMeta, Group, IdempotencyKey, Outcome, Replicated};
use rand_core::{Rng as _, SeedableRng as _};
use rand_pcg::Pcg64;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Longer than any fault of a test lasts.
pub(super) const PATIENCE: Duration = Duration::from_secs(200);

/// The numbers that each writer has had applied.
#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
pub(super) struct Journal(pub(super) BTreeMap<u64, Vec<u64>>);

impl Replicated for Journal {
    /// A writer and its number.
    type Command = (u64, u64);
    type Response = u64;

    fn apply(&mut self, _: EntryMeta, (writer, number): (u64, u64)) -> u64 {
        self.0.entry(writer).or_default().push(number);
        number
    }
}

pub(super) struct Chance(Pcg64);

impl Chance {
    pub(super) fn new(seed: u64) -> Self {
        Self(Pcg64::seed_from_u64(seed))
    }

    pub(super) fn below(&mut self, end: u64) -> u64 {
        self.0.next_u64() % end
    }
}

/// For each number of a writer, whether its command was applied. `None` if the writer cannot know.
type Reports = BTreeMap<u64, Option<bool>>;

pub(super) struct Writers {
    seed: u64,
    tasks: JoinSet<(u64, Reports)>,
    /// The number of calls that have succeeded.
    successes: watch::Sender<u64>,
    stops: watch::Sender<bool>,
}

impl Writers {
    /// Starts a writer for each width at each handle. It keeps that many calls in flight.
    pub(super) fn start(seed: u64, groups: &[Group<Journal>], widths: &[usize]) -> Self {
        let mut writers = Self {
            seed,
            tasks: JoinSet::new(),
            successes: watch::Sender::new(0),
            stops: watch::Sender::new(false),
        };

        let all = groups
            .iter()
            .flat_map(|group| widths.iter().map(move |width| (group, *width)));
        for (writer, (group, width)) in (0..).zip(all) {
            let (group, chance) = (
                group.with_timeout(PATIENCE),
                Chance::new(100 * seed + writer),
            );
            let (successes, stops) = (writers.successes.clone(), writers.stops.subscribe());
            let work = write(writer, group, width, chance, successes, stops);
            writers.tasks.spawn(async move { (writer, work.await) });
        }
        writers
    }

    /// Waits until this many further calls have succeeded.
    pub(super) async fn succeed(&self, count: u64) {
        let wanted = *self.successes.borrow() + count;
        let mut successes = self.successes.subscribe();
        let reached = timeout(PATIENCE, successes.wait_for(|now| *now >= wanted)).await;
        assert!(
            reached.is_ok(),
            "seed {}: the calls do not go on",
            self.seed
        );
    }

    /// Ends the writers, and compares their reports with the state.
    pub(super) async fn check(self, journal: impl Future<Output = Journal>) {
        self.stops.send_replace(true);
        let reports = self.tasks.join_all().await;
        let journal = journal.await;

        for (writer, reports) in reports {
            let case = format!("seed {}, writer {writer}", self.seed);
            let applied = journal.0.get(&writer).cloned().unwrap_or_default();
            let wrong = applied
                .iter()
                .zip(applied.iter().skip(1))
                .find(|(earlier, later)| earlier >= later);
            assert_eq!(wrong, None, "{case}: applied twice or out of order");

            for (number, is_applied) in reports {
                let found = applied.binary_search(&number).is_ok();
                assert!(
                    is_applied.is_none_or(|told| told == found),
                    "{case}: call {number}"
                );
            }
        }
    }
}

async fn write(
    writer: u64,
    group: Group<Journal>,
    width: usize,
    mut chance: Chance,
    successes: watch::Sender<u64>,
    stops: watch::Receiver<bool>,
) -> Reports {
    let (mut calls, mut reports) = (FuturesUnordered::new(), Reports::new());
    let mut numbers = 0..;
    loop {
        while calls.len() < width && !*stops.borrow() {
            let (kind, wait) = (chance.below(40), Duration::from_millis(chance.below(60)));
            calls.push(call(&group, (writer, numbers.next().unwrap()), kind, wait));
        }

        let Some((number, is_applied)) = calls.next().await else {
            return reports;
        };
        reports.insert(number, is_applied);
        successes.send_modify(|count| *count += u64::from(is_applied == Some(true)));
    }
}

/// Some calls are dropped after `wait`, or have that timeout. All others must succeed.
async fn call(
    group: &Group<Journal>,
    command: (u64, u64),
    kind: u64,
    wait: Duration,
) -> (u64, Option<bool>) {
    let (_, number) = command;
    let result = match kind {
        0 | 1 => match timeout(wait, group.execute(command)).await {
            Ok(result) => result,
            Err(_) => return (number, None),
        },
        2 => match group.with_timeout(wait).execute(command).await {
            Err(problem) if problem.outcome() == Outcome::Unknown => return (number, None),
            Err(_) => return (number, Some(false)),
            applied => applied,
        },
        3..8 => {
            let key = IdempotencyKey::new(format!("{command:?}"));
            group.execute_keyed(key, command).await
        }
        _ => group.execute(command).await,
    };

    assert_eq!(result, Ok(number), "{command:?}");
    (number, Some(true))
}
