//! Tells a node that works for long from one that is frozen.
//!
//! A change of the membership or a backup may take hours, so no time limit suits them. And the system keeps the
//! connections of a frozen process alive. So the node gets health checks while the work lasts.

use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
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

/// Becomes ready when a node should no longer be waited for.
pub(crate) type Silence = BoxFuture<'static, ()>;

/// Waits until Raft's `evidence` makes a node suspect, and its admin API at `url` then fails to answer `within` this time.
///
/// A refused connection is no silence: the node may be finishing its last requests, and otherwise they fail by themselves.
pub(crate) fn silence<T: Send + Sync + 'static>(
    client: &HttpClient,
    url: &str,
    mut evidence: watch::Receiver<T>,
    is_suspect: impl Fn(&T) -> bool + Send + Sync + 'static,
    within: Duration,
) -> Silence {
    let client = client.clone();
    let url = url.to_owned();

    Box::pin(async move {
        while evidence.wait_for(&is_suspect).await.is_ok() {
            let check = Box::pin(answers(&client, &url));
            if within.is_zero() || timeout(within, check).await.is_err() {
                return;
            }
            sleep(ASK_EVERY).await;
        }
        std::future::pending().await
    })
}

/// Asks until there is an answer.
async fn next_answer(client: &HttpClient, url: &str) {
    loop {
        sleep(ASK_EVERY).await;
        if answers(client, url).await {
            return;
        }
    }
}

/// Sends one health check. A response with any status is an answer.
async fn answers(client: &HttpClient, url: &str) -> bool {
    let url = format!("{}/healthz", url.trim_end_matches('/'));
    match Request::get(url).body(Body::empty()) {
        Ok(request) => client.send(request).await.is_ok(),
        Err(_) => false,
    }
}

/// The time for a suspect's answer when a stream or an operator's request is at stake. It is below the timeout of a connection,
/// which would count as a refusal.
pub(crate) const SUSPECT_ANSWERS_WITHIN: Duration = Duration::from_millis(1500);
const ASK_EVERY: Duration = Duration::from_secs(2);
const ANSWER_WITHIN: Duration = Duration::from_secs(8);
/// One missed answer proves nothing, because this process itself may have paused.
const MISSED_MAX: u32 = 2;
pub(crate) const SILENCE_MAX: Duration = ANSWER_WITHIN.saturating_mul(MISSED_MAX);
