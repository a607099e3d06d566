//! Applies the server's limits to gRPC calls, and converts HTTP errors into gRPC statuses.
//!
//! A streaming call may last for any time and carry any amount of data. So the memory budget and
//! the idle timeout apply to its current message, and not to its whole body.

mod framing;
mod status;
mod streaming;

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode, Version};
use axum::response::Response;
use bytes::Bytes;
use hyper::body::Frame;
use raft_base::Problem;
use tokio::time::{Sleep, sleep};
use tonic::{Code, Status};
use tower_service::Service as _;

use self::framing::Framing;
use self::status::interrupted;
pub(super) use self::status::{ended_because, trailers_after, trailers_of};
use self::streaming::{Counted, Direction};
use super::body::paused;
use super::buffers::Buffers;
use super::streams::Streams;

/// Whether a request is a gRPC call. gRPC-Web counts as an ordinary request.
pub fn is_call<B>(request: &Request<B>) -> bool {
    request.version() == Version::HTTP_2 && has_messages(request.headers())
}

/// Whether a call has failed with this code before its first message.
pub fn has_failed_with(response: &Response, code: Code) -> bool {
    let status = response.headers().get(Status::GRPC_STATUS);
    status.is_some_and(|status| Code::from_bytes(status.as_bytes()) == code)
}

/// Turns an HTTP error into a gRPC status. Otherwise the client would take every 503 for
/// `UNAVAILABLE`, and retry it.
pub fn complete(mut response: Response) -> Response {
    let status = match (
        response.extensions_mut().remove::<Problem>(),
        response.status(),
    ) {
        (Some(problem), _) => problem.into(),
        (None, StatusCode::OK) => return response,
        (None, StatusCode::NOT_FOUND) => Status::unimplemented("this server has no such method"),
        (None, status) if status.is_client_error() => {
            let code = Status::from(Problem::new(status, "refused", &"")).code();
            Status::new(code, status.to_string())
        }
        (None, status) => Problem::new(status, "unknown", &status).into(),
    };

    let mut headers = std::mem::take(response.headers_mut());
    headers.remove(CONTENT_LENGTH);
    headers.remove(CONTENT_ENCODING);

    let mut completed: Response = status.into_http();
    headers.extend(completed.headers_mut().drain());
    *completed.headers_mut() = headers;
    completed
}

pub(super) fn has_messages(headers: &HeaderMap) -> bool {
    headers
        .get(CONTENT_TYPE)
        .and_then(|kind| kind.as_bytes().strip_prefix(b"application/grpc"))
        .is_some_and(|rest| matches!(rest.first(), None | Some(b'+' | b';')))
}

/// Answers a call. Its current message counts against `buffers`. It may pause for `idle_timeout`,
/// and once its response has begun, for any time between two messages.
pub(super) async fn respond(
    mut router: Router,
    mut request: Request,
    buffers: Buffers,
    streams: Streams,
    idle_timeout: Duration,
) -> Response {
    let has_response = Arc::new(AtomicBool::new(false));
    request.extensions_mut().insert(buffers.clone());
    request.extensions_mut().insert(streams.clone());
    let request = request.map(|body| {
        let messages = Messages {
            body,
            framing: Framing::default(),
            buffers: buffers.clone(),
            has_response: Arc::clone(&has_response),
            idle_timeout,
            pause: None,
        };
        Body::new(Counted::new(messages, Direction::Request, streams.clone()))
    });

    let Ok(response) = router.call(request).await;
    has_response.store(true, Ordering::Relaxed);

    let response = complete(response);
    if !has_messages(response.headers()) {
        return response;
    }
    response.map(|body| Body::new(Counted::new(body, Direction::Response, streams)))
}

/// The body of a call. tonic passes a [`Status`] among its errors on to the handler.
struct Messages {
    body: Body,
    framing: Framing,
    buffers: Buffers,
    has_response: Arc<AtomicBool>,
    idle_timeout: Duration,
    /// Set while a read waits.
    pause: Option<Pin<Box<Sleep>>>,
}

impl Messages {
    /// Becomes ready when the client has paused for too long.
    fn poll_pause(&mut self, context: &mut Context<'_>) -> Poll<Status> {
        if self.framing.is_between_messages() && self.has_response.load(Ordering::Relaxed) {
            self.buffers.release_body();
            return Poll::Pending;
        }

        let within = self.idle_timeout;
        let pause = self.pause.get_or_insert_with(|| Box::pin(sleep(within)));
        ready!(pause.as_mut().poll(context));
        Poll::Ready(self.status_of(paused()))
    }

    fn count(&mut self, part: &[u8]) -> Result<(), Status> {
        // The decoder collects a message in a buffer of its own.
        let counted = self.buffers.count_copy(self.framing.arrived + part.len());
        counted.map_err(|problem| self.status_of(problem))?;

        self.framing.advance(part);
        Ok(())
    }

    fn status_of(&self, mut problem: Problem) -> Status {
        // The handler may have acted on an earlier message.
        if self.framing.has_whole_message {
            problem.code = "unknown".into();
        }
        problem.into()
    }
}

impl HttpBody for Messages {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Poll::Ready(next) = Pin::new(&mut self.body).poll_frame(context) else {
            return self.poll_pause(context).map(|status| Some(Err(status)));
        };
        self.pause = None;

        Poll::Ready(next.map(|frame| {
            // tonic would take a cancellation for the regular end of the messages.
            let frame = frame.map_err(|error| interrupted(&error))?;
            if let Some(part) = frame.data_ref() {
                self.count(part)?;
            }
            Ok(frame)
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use futures_util::stream::{iter, pending};
    use futures_util::{FutureExt as _, StreamExt as _};
    use raft_core::units::ByteSize;
    use tokio::sync::watch;
    use tokio::time::timeout;

    use super::*;
    use crate::HttpLimits;
    use crate::buffers::Budget;

    const IDLE: Duration = Duration::from_secs(60);

    fn message(length: u32) -> Vec<u8> {
        [&[1][..], &length.to_be_bytes(), &vec![7; length as usize]].concat()
    }

    /// A call that pauses after these bytes. Like tonic, its handler keeps none of their buffers.
    async fn call(path: &str, bytes: &[u8], buffers: Buffers) -> Response {
        let read = async |body: Body| {
            let mut parts = body.into_data_stream();
            loop {
                if let Err(error) = parts.next().await.unwrap() {
                    return Status::from_error(error.into()).into_http::<Body>();
                }
            }
        };
        let router = Router::new()
            .route("/read", axum::routing::post(read))
            .fallback(async |body: Body| body);

        let parts = Vec::from_iter(bytes.chunks(3).map(|it| Ok::<_, Status>(it.to_vec())));
        let body = Body::from_stream(iter(parts).chain(pending()));
        respond(
            router,
            Request::post(path).body(body).unwrap(),
            buffers,
            Streams::default(),
            IDLE,
        )
        .await
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_may_rest_only_between_messages_and_after_its_response_has_begun() {
        let two = [message(0), message(300)].concat();
        for (sent, may_rest) in [(0, true), (2, false), (5, true), (309, false), (310, true)] {
            let echo = call("/echo", &two[..sent], Buffers::default()).await;
            let ended = timeout(IDLE * 9, to_bytes(echo.into_body(), 999)).await;
            assert_eq!(ended.is_err(), may_rest, "{sent}");
        }

        for (sent, code) in [(2, Code::Unavailable), (5, Code::Unknown)] {
            let response = call("/read", &two[..sent], Buffers::default()).await;
            assert!(has_failed_with(&response, code), "{response:?}");
        }
    }

    #[tokio::test]
    async fn only_the_current_message_counts_against_the_budget() {
        let limits = HttpLimits {
            buffer_bytes_max: ByteSize(1),
            ..HttpLimits::default()
        };
        let budget = Budget::new(watch::channel(limits).1);
        let large = message(70_000);

        let mut first = Box::pin(call("/read", &large[..69_000], budget.buffers()));
        assert!((&mut first).now_or_never().is_none());
        let second = call("/read", &large, budget.buffers()).await;
        assert!(has_failed_with(&second, Code::ResourceExhausted));

        let many = message(1000).repeat(100);
        assert!(
            call("/read", &many, budget.buffers())
                .now_or_never()
                .is_none()
        );
    }
}
