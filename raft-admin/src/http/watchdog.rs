//! Tells a node that works for long from one that is frozen.
//!
//! A change of the membership or a backup may take hours, so no time limit suits them. And the system keeps the
//! connections of a frozen process alive. So the node gets health checks while the work lasts.

use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use tokio::time::{sleep, timeout};

use super::client::HttpClient;

/// The admin API at this URL has stopped answering.
#[derive(Debug, thiserror::Error)]
#[error("{0} has not responded to health checks for {SILENCE_MAX:?}")]
pub(crate) struct Frozen(String);

/// Waits for `work` as long as the admin API at `url` answers other requests.
pub(crate) async fn while_alive<T>(
    client: &HttpClient,
    url: &str,
    work: impl Future<Output = T>,
) -> Result<T, Frozen> {
    let silence = async {
        let mut missed = 0;
        while missed < MISSED_MAX {
            let answer = timeout(ANSWER_WITHIN, next_answer(client, url)).await;
            missed = if answer.is_ok() { 0 } else { missed + 1 };
        }
    };
    tokio::select! {
        biased;
        done = work => Ok(done),
        () = Box::pin(silence) => Err(Frozen(url.to_owned())),
    }
}

/// Asks until there is an answer. A refusal is an answer, too.
async fn next_answer(client: &HttpClient, url: &str) {
    let url = format!("{}/healthz", url.trim_end_matches('/'));
    loop {
        sleep(ASK_EVERY).await;
        if let Ok(request) = Request::get(&url).body(Body::empty())
            && client.send(request).await.is_ok()
        {
            return;
        }
    }
}

const ASK_EVERY: Duration = Duration::from_secs(2);
const ANSWER_WITHIN: Duration = Duration::from_secs(8);
/// One missed answer proves nothing, because this process itself may have paused.
const MISSED_MAX: u32 = 2;
pub(crate) const SILENCE_MAX: Duration = ANSWER_WITHIN.saturating_mul(MISSED_MAX);
