//! Begins each write when it is due, whatever has become of the earlier ones, and gives it up at its deadline.
//!
//! A write that cannot begin soon is left out. So the generator ends on time with bounded memory at any rate, and the
//! timeline shows what it has really offered.

use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::task::{JoinError, JoinSet, yield_now};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::schedule::{DEADLINE, Step};
use super::timeline::{Outcome, Timeline};

struct Ended {
    due: Duration,
    end: Duration,
    outcome: Outcome,
}

/// A write that is overdue by more than this is left out, because its latency would be that of the generator.
const LAG_MAX: Duration = Duration::from_millis(100);
/// After this many writes, the responses get their turn.
const BURST_MAX: u64 = 256;

/// Offers the writes of `steps`, and returns when the last one has ended. At most `waiting_max` wait at once.
///
/// Spawn it as a task. It then queues behind its writes, and cannot begin more than the thread can serve.
pub(super) async fn offer<F>(
    steps: Vec<Step>,
    began: Instant,
    waiting_max: usize,
    write: impl Fn() -> F,
) -> Result<Timeline, JoinError>
where
    F: Future<Output = Outcome> + Send + 'static,
{
    let mut timeline = Timeline::default();
    let mut waiting: JoinSet<Ended> = JoinSet::new();

    for step in steps {
        let mut next = 0;
        while next < step.due_before(step.time.end) {
            let due = began + step.due(next);
            if Instant::now() < due {
                sleep_until(due).await;
            } else {
                yield_now().await;
            }
            while let Some(ended) = waiting.try_join_next() {
                ended?.record(&mut timeline);
            }

            let now = began.elapsed();
            let first = next.max(step.due_before(now.saturating_sub(LAG_MAX)));
            let due_until_now = step.due_before(now + Duration::from_nanos(1));
            next = due_until_now.min(first + BURST_MAX);

            let room = waiting_max.saturating_sub(waiting.len());
            for number in (first..next).take(room) {
                waiting.spawn(until_deadline(write(), began, step.due(number)));
            }
        }
    }

    while let Some(ended) = waiting.join_next().await {
        ended?.record(&mut timeline);
    }
    Ok(timeline)
}

/// An `async fn` would hold the write twice: as its argument, and within the timeout.
fn until_deadline(
    write: impl Future<Output = Outcome>,
    began: Instant,
    due: Duration,
) -> impl Future<Output = Ended> {
    timeout_at(began + due + DEADLINE, write).map(move |outcome| Ended {
        due,
        end: began.elapsed(),
        outcome: outcome.unwrap_or(Outcome::TimedOut),
    })
}

impl Ended {
    fn record(self, timeline: &mut Timeline) {
        timeline.record(self.due, self.end, self.outcome);
    }
}
