//! The loop that drives each background task: wait for a signal or a timeout, then run one round.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::api::Problem;
use crate::cluster::inbox::{Inbox, Inboxes};
use crate::cluster::local::LocalContext;

/// The result of a round: the delay until the next one, or `None` to wait for a signal.
pub(super) type Round = Result<Option<Duration>, Problem>;

pub(super) const SECOND: Duration = Duration::from_secs(1);

pub(super) trait Task: Send + 'static {
    /// The minimum time between two rounds. Changes that arrive meanwhile are handled in one batch.
    const PAUSE: Duration = Duration::from_millis(20);

    fn inbox(all: &Inboxes) -> &Inbox;

    /// After an error, the round is repeated within a second.
    fn round(&mut self, local: &Arc<LocalContext>) -> impl Future<Output = Round> + Send;
}

/// Runs the task until it is dropped. The first round waits until the `watch` task has examined the
/// host and sent its first signal.
pub(super) async fn run<T: Task>(local: Arc<LocalContext>, mut task: T) {
    let signal = &T::inbox(&local.inboxes).signal;
    let mut next = None;
    loop {
        match next {
            Some(after) => drop(timeout(after, signal.notified()).await),
            None => signal.notified().await,
        }
        next = task.round(&local).await.unwrap_or_else(|problem| {
            tracing::debug!(
                node = local.id,
                task = std::any::type_name::<T>(),
                %problem,
                "a task of the directory waits"
            );
            Some(SECOND)
        });
        sleep(T::PAUSE).await;
    }
}
