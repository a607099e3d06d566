//! Tells a node that is busy with a long request from one that is frozen.
//!
//! A membership change or a backup may take hours, so no timeout suits them. TCP does not help
//! either, because the kernel keeps a frozen process's connections alive. So the caller sends
//! health checks while the request lasts.

use std::collections::BTreeSet;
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
pub struct Frozen(String);

/// Waits for `work` as long as the admin API at `url` answers other requests.
///
/// # Errors
/// [`Frozen`] if it has stopped answering.
pub async fn while_alive<T>(
    client: &HttpClient,
    url: &str,
    work: impl Future<Output = T>,
) -> Result<T, Frozen> {
    tokio::select! {
        biased;
        done = work => Ok(done),
        () = freezes(client, url) => Err(Frozen(url.to_owned())),
    }
}

fn freezes<'a>(client: &'a HttpClient, url: &'a str) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let mut missed = 0;
        while missed < MISSED_MAX {
            let answer = timeout(ANSWER_WITHIN, next_answer(client, url)).await;
            missed = if answer.is_ok() { 0 } else { missed + 1 };
        }
    })
}

/// Becomes ready when a node should no longer be waited for.
pub type Silence = BoxFuture<'static, ()>;

/// Waits until `host` is among the `links_down`, and its admin API at `url` then fails to answer
/// `within` this time.
///
/// A refused connection does not count as silence: the node may be finishing its last requests, and
/// otherwise they fail by themselves.
pub fn silence(
    client: &HttpClient,
    url: &str,
    mut links_down: watch::Receiver<BTreeSet<u64>>,
    host: u64,
    within: Duration,
) -> Silence {
    let client = client.clone();
    let url = url.to_owned();

    Box::pin(async move {
        while links_down
            .wait_for(|down| down.contains(&host))
            .await
            .is_ok()
        {
            if within.is_zero() {
                return;
            }
            tokio::select! {
                biased;
                _ = Box::pin(answers(&client, &url)) => sleep(ASK_EVERY).await,
                () = sleep_in_steps(within) => return,
            }
        }
        std::future::pending::<()>().await;
    })
}

/// Sleeps in steps. A pause of this process ends only one step, and so is not mistaken for the
/// other node's silence.
async fn sleep_in_steps(time: Duration) {
    const STEPS: u32 = 10;
    for _ in 0..STEPS {
        sleep(time / STEPS).await;
    }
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

/// How long a suspected node has to answer a health check, while a stream or an operator's request
/// waits for it. It is below the connect timeout, whose error would not count as silence.
pub const SUSPECT_ANSWERS_WITHIN: Duration = Duration::from_millis(1500);
const ASK_EVERY: Duration = Duration::from_secs(2);
const ANSWER_WITHIN: Duration = Duration::from_secs(8);
/// One missed answer proves nothing, because this process itself may have paused.
const MISSED_MAX: u32 = 2;
/// The time after which a silent node counts as frozen.
pub const SILENCE_MAX: Duration = ANSWER_WITHIN.saturating_mul(MISSED_MAX);
