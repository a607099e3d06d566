//! Joins and spawns work without its type.

use std::any::Any;
use std::pin::Pin;

use futures_util::future::{self, BoxFuture, MaybeDone};
use raft_core::internal::tasks;
use tokio::task::{self, JoinError, JoinHandle};

type AnyOutput = Box<dyn Any + Send>;

/// Hides the type of a future, for instance before it is spawned.
pub fn boxed<'a, T>(future: impl Future<Output = T> + Send + 'a) -> BoxFuture<'a, T> {
    Box::pin(future)
}

/// Runs all futures concurrently, and returns their outputs in the order of the futures.
pub fn join_all<'a, T: Send + 'a>(
    futures: impl IntoIterator<Item = impl Future<Output = T> + Send + 'a>,
) -> BoxFuture<'a, Vec<T>> {
    let mut slots = Vec::new();
    for future in futures {
        slots.push(MaybeDone::Future(boxed(future)));
    }
    Box::pin(outputs(slots))
}

async fn outputs<T: Send>(mut slots: Vec<MaybeDone<BoxFuture<'_, T>>>) -> Vec<T> {
    let mut untyped = Vec::new();
    for slot in &mut slots {
        untyped.push(boxed(slot));
    }
    future::join_all(untyped).await;

    let mut outputs = Vec::new();
    for slot in &mut slots {
        outputs.push(
            Pin::new(slot)
                .take_output()
                .expect("all futures have ended"),
        );
    }
    outputs
}

/// As [`tasks::keep_running`].
pub fn keep_running<F: Future<Output = ()> + Send + 'static>(
    task: &'static str,
    mut start: impl FnMut() -> F + Send + 'static,
    tell: impl FnMut(String) + Send + 'static,
) -> BoxFuture<'static, ()> {
    let start: Box<dyn FnMut() -> BoxFuture<'static, ()> + Send> = Box::new(move || boxed(start()));
    let tell: Box<dyn FnMut(String) + Send> = Box::new(tell);
    Box::pin(tasks::keep_running(task, start, tell))
}

/// As [`task::spawn_blocking`]: the work starts at once, and goes on if the future is dropped.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> BoxFuture<'static, Result<T, JoinError>> {
    let work: Box<dyn FnOnce() -> AnyOutput + Send> = Box::new(|| Box::new(work()));
    Box::pin(output(task::spawn_blocking(work)))
}

async fn output<T: 'static>(task: JoinHandle<AnyOutput>) -> Result<T, JoinError> {
    Ok(*task.await?.downcast().expect("the work returns this type"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::oneshot;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn joined_futures_overlap_and_keep_their_order() {
        let began = Instant::now();
        let waits = (0..100).map(|number| async move {
            sleep(Duration::from_secs(100 - number)).await;
            number
        });

        assert_eq!(join_all(waits).await, Vec::from_iter(0..100));
        assert_eq!(began.elapsed().as_secs(), 100);
    }

    #[tokio::test]
    async fn blocking_work_needs_no_poll_and_reports_its_output_or_panic() {
        let (sender, sent) = oneshot::channel();
        drop(spawn_blocking(|| sender.send(())));
        sent.await.unwrap();

        assert_eq!(spawn_blocking(|| 7).await.unwrap(), 7);
        let failed = spawn_blocking::<()>(|| panic!("on purpose")).await;
        assert!(failed.unwrap_err().is_panic());
    }
}
