//! Protects the server from large or stalled request bodies. Each body counts against the memory
//! budget (see `buffers`), and fails if it pauses for too long.
//!
//! A chunk of a body counts while the handler holds it. So a handler that streams an upload of any
//! size needs little, and one that collects the body is stopped when the budget is exhausted. Most
//! bodies are small and arrive with their headers. They can exceed neither limit, so they are
//! passed on as plain bytes.
//!
//! Each chunk costs over 100 bytes besides its content. So small chunks are joined for a handler
//! that collects the body, while a streaming handler gets each at once.

use std::error::Error;
use std::io;
use std::mem::take;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use axum::body::{Body, BodyDataStream, HttpBody};
use axum::extract::Request;
use axum::http::header::{CONTENT_LENGTH, EXPECT};
use axum::http::{StatusCode, Version};
use axum::response::{IntoResponse as _, Response};
use axum::{BoxError, Router};
use bytes::Bytes;
use futures_util::stream::{iter, unfold};
use futures_util::{Stream, StreamExt as _};
use raft_base::Problem;
use raft_base::erased::boxed;
use tokio::runtime::Handle;
use tokio::time::{Sleep, sleep, timeout};
use tower_service::Service as _;

use super::buffers::{ALLOWANCE_BYTES, Buffers};

/// The time that a client has to notice the response to a request that it is still sending.
pub(crate) const DISCARD_WITHIN: Duration = Duration::from_secs(5);
/// The largest body that is passed on uncounted if it has arrived already.
const SMALL_BYTES_MAX: u64 = ALLOWANCE_BYTES as u64 / 4;
/// The size up to which small chunks are joined.
const JOINED_BYTES: usize = 16 << 10;
/// The longest wait for that size. A handler that keeps its chunks may still have to act on each.
const JOIN_WITHIN: Duration = Duration::from_millis(250);

/// Answers a request. Its body counts against `buffers`, and fails if it pauses for longer than
/// `idle_timeout`.
pub(crate) async fn respond<B>(
    mut router: Router,
    request: Request<B>,
    buffers: Buffers,
    idle_timeout: Duration,
) -> Response
where
    B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static,
{
    let (mut head, mut body) = request.into_parts();
    head.extensions.insert(buffers.clone());
    // A read would send `100 Continue` before the client's permission is checked.
    let first = match head.headers.contains_key(EXPECT) {
        true => None,
        false => arrived_part(&mut body),
    };
    let whole = match first {
        None if body.is_end_stream() => Body::empty(),
        // Copied, because even one byte would keep a whole read buffer in memory.
        Some(Ok(part)) if body.is_end_stream() => Body::from(part.to_vec()),
        first => {
            let parts = iter(first).chain(Body::new(body).into_data_stream());
            let request = Request::from_parts(head, with_timeout(parts, idle_timeout));
            return Box::pin(meter(router, request, buffers)).await;
        }
    };
    let Ok(response) = router.call(Request::from_parts(head, whole)).await;
    response
}

/// The first part of a small body, if it needs no waiting.
fn arrived_part<B>(body: &mut B) -> Option<Result<Bytes, axum::Error>>
where
    B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Unpin,
{
    if !(1..=SMALL_BYTES_MAX).contains(&body.size_hint().exact()?) {
        return None;
    }
    match Pin::new(body).poll_frame(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(Some(Ok(frame))) => frame.into_data().ok().map(Ok),
        Poll::Ready(Some(Err(error))) => Some(Err(axum::Error::new(error))),
        Poll::Ready(None) | Poll::Pending => None,
    }
}

/// Ends a body with an error if the client pauses for too long within it.
fn with_timeout(
    parts: impl Stream<Item = Result<Bytes, axum::Error>> + Send + Unpin + 'static,
    within: Duration,
) -> Body {
    Body::from_stream(unfold(parts, move |mut parts| async move {
        let part = match timeout(within, parts.next()).await {
            Ok(part) => part?.map_err(io::Error::other),
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        };
        Some((part, parts))
    }))
}

async fn meter(mut router: Router, request: Request, buffers: Buffers) -> Response {
    let exceeded = Arc::new(OnceLock::new());
    let is_sending = !request.headers().contains_key(EXPECT);
    let is_http2 = request.version() == Version::HTTP_2;
    let request = request.map(|body| {
        Body::from_stream(Metered {
            parts: Some(body.into_data_stream()),
            joined: Vec::new(),
            join_deadline: None,
            buffers: buffers.clone(),
            exceeded: Arc::clone(&exceeded),
            is_sending,
            is_http2,
        })
    });
    let Ok(mut response) = router.call(request).await;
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

/// A request body whose chunks count against the memory budget.
struct Metered {
    /// `None` after the end.
    parts: Option<BodyDataStream>,
    /// The bytes that have arrived and are not passed on yet.
    joined: Vec<u8>,
    /// Set while `joined` waits for more.
    join_deadline: Option<Pin<Box<Sleep>>>,
    buffers: Buffers,
    /// The limit that has ended the body.
    exceeded: Arc<OnceLock<Problem>>,
    /// False while the client waits for `100 Continue`.
    is_sending: bool,
    /// HTTP/2 discards the rest of an unread body by itself.
    is_http2: bool,
}

impl Metered {
    fn exceed(&self, problem: Problem) -> axum::Error {
        axum::Error::new(self.exceeded.get_or_init(|| problem).clone())
    }

    fn pass_on(&mut self) -> Result<Bytes, axum::Error> {
        self.join_deadline = None;
        let held = self.buffers.hold(take(&mut self.joined));
        held.map_err(|problem| self.exceed(problem))
    }
}

impl Stream for Metered {
    type Item = Result<Bytes, axum::Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.is_sending = true;
        while let Some(parts) = &mut self.parts {
            match parts.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(part))) => {
                    // The part is copied, because even one byte would keep a whole read buffer in
                    // memory.
                    self.joined.extend_from_slice(&part);
                    if self.joined.len() >= JOINED_BYTES || !self.buffers.is_beyond_allowance() {
                        return Poll::Ready(Some(self.pass_on()));
                    }
                }
                Poll::Ready(Some(Err(error))) => {
                    self.parts = None;
                    return Poll::Ready(Some(Err(match is_timeout(&error) {
                        true => self.exceed(paused()),
                        false => error,
                    })));
                }
                Poll::Ready(None) => {
                    self.parts = None;
                    let last = (!self.joined.is_empty()).then(|| self.pass_on());
                    self.buffers.retain_body();
                    return Poll::Ready(last);
                }
                Poll::Pending if self.joined.is_empty() => return Poll::Pending,
                Poll::Pending => {
                    let start = || Box::pin(sleep(JOIN_WITHIN));
                    let deadline = self.join_deadline.get_or_insert_with(start);
                    ready!(deadline.as_mut().poll(context));
                    return Poll::Ready(Some(self.pass_on()));
                }
            }
        }
        Poll::Ready(None)
    }
}

impl Drop for Metered {
    /// Discards the rest of a rejected body for a while. If the connection were closed, a client
    /// that is still sending would get a broken pipe instead of the response.
    fn drop(&mut self) {
        if let Some(mut parts) = self
            .parts
            .take()
            .filter(|_| self.is_sending && !self.is_http2)
            && let Ok(runtime) = Handle::try_current()
        {
            let discard = async move { while let Some(Ok(_)) = parts.next().await {} };
            let in_time = timeout(DISCARD_WITHIN, discard);
            runtime.spawn(boxed(async { drop(in_time.await) }));
        }
    }
}

fn is_timeout(error: &(dyn Error + 'static)) -> bool {
    let mut causes = std::iter::successors(Some(error), |error| (*error).source());
    causes.any(|cause| cause.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::TimedOut))
}

pub(crate) fn paused() -> Problem {
    let text = "the request body paused for longer than idle_timeout: send the request again";
    Problem::new(StatusCode::REQUEST_TIMEOUT, "unavailable", &text)
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use axum::extract::FromRequest as _;
    use axum::http::header::RETRY_AFTER;
    use axum::routing::post;
    use futures_util::FutureExt as _;
    use futures_util::stream::pending;
    use hyper::body::{Frame, SizeHint};
    use raft_core::units::ByteSize;
    use tokio::sync::watch;

    use super::*;
    use crate::HttpLimits;
    use crate::buffers::Budget;

    const KIB: usize = 1 << 10;

    struct Server {
        router: Router,
        budget: Arc<Budget>,
    }

    impl Server {
        async fn respond(&self, request: Request) -> Response {
            let idle_timeout = Duration::from_secs(600);
            respond(
                self.router.clone(),
                request,
                self.budget.buffers(),
                idle_timeout,
            )
            .await
        }
    }

    /// A body with a `Content-Length`, whose client pauses after these parts.
    struct Declared {
        left: usize,
        parts: std::slice::Iter<'static, &'static str>,
    }

    impl HttpBody for Declared {
        type Data = Bytes;
        type Error = io::Error;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
            match self.parts.next() {
                Some(part) => {
                    self.left -= part.len();
                    Poll::Ready(Some(Ok(Frame::data(Bytes::from(*part)))))
                }
                None if self.is_end_stream() => Poll::Ready(None),
                None => Poll::Pending,
            }
        }

        fn is_end_stream(&self) -> bool {
            self.left == 0
        }

        fn size_hint(&self) -> SizeHint {
            SizeHint::with_exact(self.left as u64)
        }
    }

    /// A request to `/echo` that declares four bytes.
    fn four_bytes(parts: &'static [&'static str]) -> Request {
        let body = Declared {
            left: 4,
            parts: parts.iter(),
        };
        Request::post("/echo").body(Body::new(body)).unwrap()
    }

    /// A server with a budget of 256 KiB.
    fn server() -> Server {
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
        let echo = async |request: Request| {
            // A permission that ends stops only a body of unknown size.
            let size = request.body().size_hint().exact();
            let text = String::from_request(request, &()).await;
            text.map(|text| format!("{text} {size:?}"))
        };

        let router = Router::new()
            .route("/echo", post(echo))
            .route("/collect", post(collect))
            .route("/wait", post(wait))
            .route("/stream", post(stream))
            .route("/large", post(large));

        let budget = Budget::new(watch::channel(limits).1);
        Server { router, budget }
    }

    fn parts(kib: usize) -> impl Stream<Item = io::Result<Vec<u8>>> {
        iter((0..kib / 4).map(|_| Ok(vec![0; 4 * KIB])))
    }

    async fn send(
        server: &Server,
        path: &str,
        parts: impl Stream<Item = io::Result<Vec<u8>>> + Send + 'static,
    ) -> Response {
        let request = Request::post(path).body(Body::from_stream(parts));
        server.respond(request.unwrap()).await
    }

    async fn text(response: Response) -> String {
        let body = to_bytes(response.into_body(), KIB).await.unwrap();
        String::from_utf8(body.into()).unwrap()
    }

    /// While the budget is exhausted, only requests that need little memory succeed.
    async fn assert_exhausted(server: &Server) {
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

    #[tokio::test(start_paused = true)]
    async fn a_body_in_tiny_parts_costs_about_its_size() {
        let server = server();
        // Otherwise a request may exceed the budget.
        let other = server.budget.buffers().hold(vec![0; 65 * KIB]).unwrap();
        let text = "0123456789".repeat(20 * KIB);

        for pause in [Duration::ZERO, Duration::from_millis(20)] {
            let digits = iter(text.clone().into_bytes().into_iter().enumerate());
            let digits = digits.then(move |(number, digit)| async move {
                if number % 100 == 0 {
                    sleep(pause).await;
                }
                Ok(vec![digit])
            });

            let response = send(&server, "/echo", digits).await;
            assert_eq!(response.status(), 200);
            let echo = to_bytes(response.into_body(), usize::MAX).await.unwrap();
            assert!(echo == format!("{text} None"));
        }
        drop(other);
    }

    #[tokio::test(start_paused = true)]
    async fn a_small_part_waits_only_briefly_and_only_for_a_handler_that_collects() {
        for (is_collecting, delay) in [(false, Duration::ZERO), (true, JOIN_WITHIN)] {
            let handler = move |body: Body| async move {
                let (mut parts, began) = (body.into_data_stream(), tokio::time::Instant::now());
                let _kept = parts.next().await.filter(|_| is_collecting);
                assert_eq!(parts.next().await.unwrap().unwrap().len(), 1);
                assert_eq!(began.elapsed(), delay);
            };
            let mut server = server();
            server.router = Router::new().route("/", post(handler));

            let body = iter([Ok(vec![0; 100 * KIB]), Ok(vec![0])]).chain(pending());
            assert_eq!(send(&server, "/", body).await.status(), 200);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_that_times_out_names_the_limit() {
        for parts in [&[][..], &["ab"]] {
            let response = server().respond(four_bytes(parts)).await;
            assert_eq!(response.status(), 408);
            assert!(text(response).await.contains("idle_timeout"));
        }
    }

    #[tokio::test]
    async fn only_a_body_that_has_arrived_whole_and_unasked_is_not_a_stream() {
        let echo = async |request| text(server().respond(request).await).await;
        assert_eq!(echo(four_bytes(&["abcd"])).await, "abcd Some(4)");
        assert_eq!(echo(four_bytes(&["ab", "cd"])).await, "abcd None");
        let mut asks = four_bytes(&["abcd"]);
        asks.headers_mut()
            .insert(EXPECT, "100-continue".parse().unwrap());
        assert_eq!(echo(asks).await, "abcd None");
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
