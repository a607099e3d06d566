//! Counts request bodies against the server's memory budget.
//!
//! A part of a body counts while the handler holds it. So a handler that streams an upload of any size needs little,
//! and one that collects the body is stopped when the budget is exhausted.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, BodyDataStream, HttpBody as _};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_LENGTH, EXPECT};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use super::buffers::{Budget, Buffers};
use super::limits::HttpLimits;
use crate::api::Problem;

/// The time that a client has to notice the response to a request that it is still sending.
const DISCARD_WITHIN: Duration = Duration::from_secs(5);

/// Gives all requests to `router` one budget.
pub(super) fn metered(router: Router, limits: watch::Receiver<HttpLimits>) -> Router {
    router.layer(from_fn_with_state(Budget::new(limits), meter))
}

async fn meter(State(budget): State<Arc<Budget>>, mut request: Request, next: Next) -> Response {
    let buffers = budget.buffers();
    request.extensions_mut().insert(buffers.clone());
    if request.body().is_end_stream() {
        return next.run(request).await;
    }
    let exceeded = Arc::new(OnceLock::new());
    let is_sending = !request.headers().contains_key(EXPECT);
    let request = request.map(|body| {
        Body::from_stream(Metered {
            parts: Some(body.into_data_stream()),
            buffers: buffers.clone(),
            exceeded: Arc::clone(&exceeded),
            is_sending,
        })
    });
    let mut response = next.run(request).await;
    buffers.release_body();
    // Axum's extractors report every failure of a body as 400.
    if let (Some(problem), StatusCode::BAD_REQUEST) = (exceeded.get(), response.status()) {
        let (head, body) = problem.clone().into_response().into_parts();
        *response.status_mut() = head.status;
        *response.body_mut() = body;
        response.headers_mut().remove(CONTENT_LENGTH);
        response.headers_mut().extend(head.headers);
    }
    response
}

/// The body of a request.
struct Metered {
    /// `None` after the end.
    parts: Option<BodyDataStream>,
    buffers: Buffers,
    /// The limit that has ended the body.
    exceeded: Arc<OnceLock<Problem>>,
    /// False while the client waits for `100 Continue`.
    is_sending: bool,
}

impl Metered {
    fn exceed(&self, problem: Problem) -> axum::Error {
        axum::Error::new(self.exceeded.get_or_init(|| problem).clone())
    }
}

impl Stream for Metered {
    type Item = Result<Bytes, axum::Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.is_sending = true;
        let Some(parts) = &mut self.parts else {
            return Poll::Ready(None);
        };
        Poll::Ready(match ready!(parts.poll_next_unpin(context)) {
            // The part is copied, because even one byte would keep a whole read buffer in memory.
            Some(Ok(part)) => {
                let held = self.buffers.hold(part.to_vec());
                Some(held.map_err(|problem| self.exceed(problem)))
            }
            Some(Err(error)) => {
                self.parts = None;
                Some(Err(match is_timeout(&error) {
                    true => self.exceed(paused()),
                    false => error,
                }))
            }
            None => {
                self.parts = None;
                self.buffers.retain_body();
                None
            }
        })
    }
}

impl Drop for Metered {
    /// Discards the rest of a rejected body for a while. If the connection were closed, a client that is still sending
    /// would get a broken pipe instead of the response.
    fn drop(&mut self) {
        if let Some(mut parts) = self.parts.take().filter(|_| self.is_sending)
            && let Ok(runtime) = Handle::try_current()
        {
            let discard = async move { while let Some(Ok(_)) = parts.next().await {} };
            runtime.spawn(timeout(DISCARD_WITHIN, discard));
        }
    }
}

fn is_timeout(error: &(dyn Error + 'static)) -> bool {
    let mut causes = std::iter::successors(Some(error), |error| (*error).source());
    causes.any(|cause| cause.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::TimedOut))
}

fn paused() -> Problem {
    let text = "the request body paused for longer than idle_timeout: send the request again";
    Problem::new(StatusCode::REQUEST_TIMEOUT, "unavailable", &text)
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use axum::http::header::RETRY_AFTER;
    use axum::routing::post;
    use futures_util::FutureExt as _;
    use futures_util::stream::{iter, pending};
    use raft_core::units::ByteSize;
    use tower_service::Service as _;

    use super::*;

    const KIB: usize = 1 << 10;

    /// A server with a budget of 256 KiB.
    fn server() -> Router {
        let limits = HttpLimits {
            buffer_bytes_max: ByteSize(256 << 10),
            ..HttpLimits::default()
        };
        let collect = async |_: Bytes| ();
        let wait = async |body: Bytes| {
            drop(body);
            std::future::pending::<()>().await;
        };
        let stream = async |body: Body| {
            let mut parts = body.into_data_stream();
            while let Some(part) = parts.next().await {
                part.unwrap();
            }
        };
        let large = async |buffers: Buffers| buffers.hold(vec![0; 300 * KIB]);
        let router = Router::new()
            .route("/collect", post(collect))
            .route("/wait", post(wait))
            .route("/stream", post(stream))
            .route("/large", post(large));
        metered(router, watch::channel(limits).1)
    }

    fn parts(kib: usize) -> impl Stream<Item = io::Result<Vec<u8>>> {
        iter((0..kib / 4).map(|_| Ok(vec![0; 4 * KIB])))
    }

    async fn send(
        server: &Router,
        path: &str,
        parts: impl Stream<Item = io::Result<Vec<u8>>> + Send + 'static,
    ) -> Response {
        let request = Request::post(path).body(Body::from_stream(parts));
        server.clone().call(request.unwrap()).await.unwrap()
    }

    async fn text(response: Response) -> String {
        let body = to_bytes(response.into_body(), KIB).await.unwrap();
        String::from_utf8(body.into()).unwrap()
    }

    /// While the budget is exhausted, only requests that need little memory succeed.
    async fn assert_exhausted(server: &Router) {
        let rejected = send(server, "/collect", parts(200)).await;
        assert_eq!(rejected.status(), 429);
        assert_eq!(rejected.headers()[RETRY_AFTER], "1");
        assert!(text(rejected).await.contains("buffer_bytes_max = 256KiB"));
        assert_eq!(send(server, "/large", parts(0)).await.status(), 429);
        assert_eq!(send(server, "/collect", parts(60)).await.status(), 200);
        assert_eq!(send(server, "/stream", parts(4000)).await.status(), 200);
    }

    #[tokio::test]
    async fn paused_uploads_waiting_handlers_and_unread_responses_share_the_budget() {
        let server = server();
        let is_free = async || send(&server, "/collect", parts(1000)).await.status() == 200;
        assert!(is_free().await, "one request may exceed the budget alone");

        let mut paused = Box::pin(send(&server, "/collect", parts(300).chain(pending())));
        assert!((&mut paused).now_or_never().is_none());
        assert_exhausted(&server).await;
        drop(paused);
        assert!(is_free().await);

        let mut waiting = Box::pin(send(&server, "/wait", parts(300)));
        assert!((&mut waiting).now_or_never().is_none());
        assert_exhausted(&server).await;
        drop(waiting);
        assert!(is_free().await);

        let unread = send(&server, "/large", parts(0)).await;
        assert_exhausted(&server).await;
        drop(unread);
        assert!(is_free().await);
    }

    #[tokio::test]
    async fn a_body_that_times_out_names_the_limit() {
        let timed_out = iter([Err(io::ErrorKind::TimedOut.into())]);
        let response = send(&server(), "/collect", timed_out).await;
        assert_eq!(response.status(), 408);
        assert!(text(response).await.contains("idle_timeout"));
    }

    #[tokio::test]
    async fn the_rest_of_a_rejected_body_is_read() {
        let (ended, end) = tokio::sync::oneshot::channel();
        let last =
            futures_util::stream::once(async { Ok(ended.send(()).map(|()| vec![0]).unwrap()) });
        let response = send(&server(), "/collect", parts(3000).chain(last)).await;
        assert_eq!(response.status(), 413);
        end.await.unwrap();
    }
}
