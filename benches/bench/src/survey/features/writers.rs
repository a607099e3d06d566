//! Closed-loop callers, who call for a fixed time, so that a slow path cannot make the survey slow.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::TryStreamExt as _;
use futures_util::stream::FuturesUnordered;
use raft_admin::failure::{Failure, OrFail as _};
use raft_service::{Group, IdempotencyKey};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::tally::{Command, Counting, Tally};
use crate::survey::kind::{Trial, check};

/// How the writers call their group.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// `execute`, from a task for each writer.
    Plain,
    /// `execute`, from one task for all.
    OneTask,
    /// `execute_keyed`, with a new key each time.
    Keyed,
    /// `execute` of the command that has a fallback.
    WithFallback,
}

const CALLING: Duration = Duration::from_millis(400);
/// Long enough to open a session, which the measurement should not include.
const WARM_UP: Duration = Duration::from_millis(100);

/// The cost of one command, with as many writers as the trial's size. Checks that each was applied once.
pub(super) async fn cost_of_command<S: Counting>(
    trial: &Trial,
    group: &Group<S>,
    style: Style,
) -> Result<f64, Failure> {
    write_for(WARM_UP, trial, group, style).await?;
    let before = Tally::of(group).await?.total();

    let writing = write_for(calling_time(trial), trial, group, style);
    let (commands, cost) = trial.cost.with_result(writing).await?;

    let applied = Tally::of(group).await?.total() - before;
    check("the number of applied commands", &applied, &commands)?;
    Ok(cost / commands as f64)
}

/// The cost of one `call`, which a single caller repeats.
pub(super) async fn cost_of_call(
    trial: &Trial,
    mut call: impl AsyncFnMut() -> Result<(), Failure>,
) -> Result<f64, Failure> {
    // The first call fills the caches.
    call().await?;

    let deadline = Instant::now() + calling_time(trial);
    let calling = async {
        let mut calls = 0_u64;
        while calls == 0 || Instant::now() < deadline {
            call().await?;
            calls += 1;
        }
        Ok(calls)
    };
    let (calls, cost) = trial.cost.with_result(calling).await?;
    Ok(cost / calls as f64)
}

fn calling_time(trial: &Trial) -> Duration {
    if trial.is_quick {
        Duration::ZERO
    } else {
        CALLING
    }
}

/// Returns the number of commands.
async fn write_for<S: Counting>(
    time: Duration,
    trial: &Trial,
    group: &Group<S>,
    style: Style,
) -> Result<u64, Failure> {
    let deadline = Instant::now() + time;
    let writers = (0..trial.size).map(|_| write_until(deadline, group.clone(), style));

    let mut tasks = JoinSet::new();
    if style == Style::OneTask {
        let in_flight = FuturesUnordered::from_iter(writers);
        tasks.spawn(in_flight.try_fold(0, async |sum, commands| Ok(sum + commands)));
    } else {
        tasks.extend(writers);
    }

    let mut commands = 0;
    while let Some(ended) = tasks.join_next().await {
        commands += ended.or_fail(|| "a writer panicked".into())??;
    }
    Ok(commands)
}

/// Returns the number of commands, which is at least one.
async fn write_until<S: Counting>(
    deadline: Instant,
    group: Group<S>,
    style: Style,
) -> Result<u64, Failure> {
    let mut commands = 0;
    while commands == 0 || Instant::now() < deadline {
        let executed = match style {
            Style::Plain | Style::OneTask => group.execute(Command::Add(1)).await,
            Style::Keyed => group.execute_keyed(new_key(), Command::Add(1)).await,
            Style::WithFallback => group.execute(Command::AddChecked(1)).await,
        };
        executed.or_fail(|| "a command failed".into())?;
        commands += 1;
    }
    Ok(commands)
}

fn new_key() -> IdempotencyKey {
    static KEYS: AtomicU64 = AtomicU64::new(0);
    IdempotencyKey::new(KEYS.fetch_add(1, Ordering::Relaxed).to_le_bytes())
}
