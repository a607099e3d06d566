//! The loop that the tasks share.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::api::Problem;
use crate::cluster::local::{Inbox, Inboxes, Local};

/// The time after which a task wants its next round. With `None`, it waits for a signal.
pub(super) type Round = Result<Option<Duration>, Problem>;

pub(super) const SECOND: Duration = Duration::from_secs(1);

pub(super) trait Task: Send + 'static {
    /// The shortest time between two rounds. The changes in it are handled together.
    const PAUSE: Duration = Duration::from_millis(20);

    fn inbox(all: &Inboxes) -> &Inbox;

    /// After an error, the round is repeated within a second.
    fn round(&mut self, local: &Arc<Local>) -> impl Future<Output = Round> + Send;
}

/// The first round follows the first survey of the host.
pub(super) async fn run<T: Task>(local: Arc<Local>, mut task: T) {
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
