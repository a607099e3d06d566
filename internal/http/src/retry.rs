//! Lets a request outlast a leader election: a deadline for retries, which a client can shorten
//! with a header.

use std::time::Duration;

use axum::extract::Request;
use axum::http::HeaderMap;
use axum::middleware::Next;
use axum::response::Response;
use futures_util::future::Either;
use tokio::time::{Instant, sleep};

/// The deadline until which one call is retried while its group has no leader.
///
/// Retry only an attempt that had no effect, or that is idempotent. The deadline decides whether a
/// further attempt begins; it does not cancel a running one.
#[derive(Clone, Copy, Debug)]
pub struct Retry {
    until: Instant,
}

tokio::task_local! {
    /// The end of the retries that the client of the current request prefers.
    static PREFERRED: Retry;
}

impl Retry {
    /// The default time for retries.
    pub const TIMEOUT: Duration = Duration::from_secs(10);
    /// The longest time for retries.
    #[doc(hidden)]
    pub const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

    /// Retries for `timeout` from now on, or for less if the current request
    /// [prefers](Retry::as_preferred) that.
    pub fn within(timeout: Duration) -> Self {
        let until = Self::end_by(Instant::now() + timeout.min(Self::TIMEOUT_MAX));
        Self { until }
    }

    /// The end of the retries of a call with this deadline. It is earlier if the current request
    /// prefers that.
    #[doc(hidden)]
    pub fn end_by(deadline: Instant) -> Instant {
        let preferred = PREFERRED.try_with(|preferred| preferred.until);
        deadline.min(preferred.unwrap_or(deadline))
    }

    /// The time that is left for retries.
    pub fn left(self) -> Duration {
        self.until.saturating_duration_since(Instant::now())
    }

    /// Pauses before the next attempt. Returns `false` at once if no time is left for one.
    pub async fn pause(self) -> bool {
        let has_time = self.left() > PAUSE;
        if has_time {
            sleep(PAUSE).await;
        }
        has_time
    }

    /// A middleware that lets a client shorten all retries of its request with
    /// `Prefer: wait=SECONDS` (RFC 7240). It does not reach the tasks that a handler spawns, or a
    /// streamed response.
    pub async fn as_preferred(request: Request, next: Next) -> Response {
        Self::scope(Self::preferred_by(request.headers()), next.run(request)).await
    }

    /// The retries that a request with these headers prefers, if it has a preference.
    #[doc(hidden)]
    pub fn preferred_by(headers: &HeaderMap) -> Option<Self> {
        preferred_wait(headers).map(Self::within)
    }

    /// Shortens all retries within `work` to the `preferred` ones.
    #[doc(hidden)]
    pub fn scope<F: Future>(preferred: Option<Self>, work: F) -> impl Future<Output = F::Output> {
        match preferred {
            Some(preferred) => Either::Left(PREFERRED.scope(preferred, work)),
            None => Either::Right(work),
        }
    }
}

fn preferred_wait(headers: &HeaderMap) -> Option<Duration> {
    let lines = headers.get_all("prefer").iter();
    let mut preferences = lines.flat_map(|line| line.to_str().unwrap_or_default().split(','));
    preferences.find_map(|preference| {
        let (name, seconds) = preference.split_once('=')?;
        let seconds = seconds.trim().parse().ok()?;
        (name.trim().eq_ignore_ascii_case("wait")).then(|| Duration::from_secs(seconds))
    })
}

/// The pause between two attempts. An election takes several times as long.
const PAUSE: Duration = Duration::from_millis(25);

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::middleware::from_fn;
    use axum::routing::get;
    use tower_service::Service as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_can_shorten_the_retries_and_cannot_extend_them() {
        let fails = get(async || {
            let retry = Retry::within(Retry::TIMEOUT);
            while retry.pause().await {}
        });
        let mut routes = Router::new()
            .route("/", fails)
            .layer(from_fn(Retry::as_preferred));
        for (prefer, seconds) in [
            ("", 10.0),
            ("wait=0", 0.0),
            ("respond-async, Wait = 3", 3.0),
            ("wait=soon", 10.0),
            ("wait=18446744073709551615", 10.0),
        ] {
            let (request, began) = (Request::get("/").header("prefer", prefer), Instant::now());
            routes
                .call(request.body(String::new()).unwrap())
                .await
                .unwrap();
            assert_eq!(began.elapsed().as_secs_f64().round(), seconds, "{prefer}");
        }
    }
}
