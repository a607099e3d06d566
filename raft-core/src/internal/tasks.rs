//! Helpers for background tasks, above all to restart one that panics.
//!
//! Nobody awaits such a task. So a panic would end its job until the process restarts, while all
//! else looks healthy.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::Poll;
use std::time::Duration;

use tokio::time::sleep;

use crate::replica::api::error::panic_message;

/// The pause before a task is restarted. The cause of its panic may persist, so an immediate
/// restart could spin.
const RESTART_AFTER: Duration = Duration::from_secs(5);
/// The length to which a panic message is cut. It may quote a value of any size, and is repeated in
/// every report of the node.
const MESSAGE_CHARS_MAX: usize = 500;

/// Lets the other ready tasks of this thread run. [`tokio::task::yield_now`] would add a system
/// call.
pub async fn go_to_end_of_queue() {
    let mut has_yielded = false;
    let once = poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    });
    once.await;
}

/// Runs the future that `start` makes until it returns. After a panic, `tell` gets a text for
/// operators, and a new future starts after a pause.
pub async fn keep_running<F: Future<Output = ()>>(
    task: &'static str,
    mut start: impl FnMut() -> F,
    mut tell: impl FnMut(String),
) {
    loop {
        let mut work = Box::pin(start());
        let ended =
            poll_fn(
                move |context| match catch_panic(task, || work.as_mut().poll(context)) {
                    Ok(poll) => poll.map(Ok),
                    Err(text) => Poll::Ready(Err(text)),
                },
            );
        let Err(text) = ended.await else {
            return;
        };

        tell(text);
        sleep(RESTART_AFTER).await;
    }
}

/// Runs one step of a task. A thread that works in rounds calls this for each round.
///
/// # Errors
/// A text for operators if the step has panicked. It is logged too.
pub fn catch_panic<T>(task: &str, step: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(step)).map_err(|panic| {
        let message: String = panic_message(panic.as_ref())
            .chars()
            .take(MESSAGE_CHARS_MAX)
            .collect();
        let text = format!("the task {task:?} has panicked: {message}");
        tracing::error!("{text}. It starts again; report this bug");
        text
    })
}

#[cfg(test)]
mod tests {
    use tokio::task::yield_now;
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_task_starts_again_after_each_panic_until_it_returns() {
        let began = Instant::now();
        let mut starts = 0;
        let start = || {
            starts += 1;
            let number = starts;
            async move {
                yield_now().await;
                assert!(number > 2, "start {number}");
            }
        };

        let mut told = Vec::new();
        keep_running("sweeps", start, |text| told.push(text)).await;

        let expected =
            [1, 2].map(|round| format!("the task \"sweeps\" has panicked: start {round}"));
        assert_eq!(told, expected);
        assert_eq!(starts, 3);
        assert_eq!(began.elapsed(), 2 * RESTART_AFTER);
    }
}
