//! Sends the response of one HTTP/2 stream. It respects flow control, and resets the stream of a
//! client that stops reading, so that such a client cannot hold memory and a slot indefinitely.

use std::future::poll_fn;
use std::pin::Pin;
use std::time::{Duration, SystemTime};

use axum::body::{Body, HttpBody as _};
use axum::http::header::{CONNECTION, DATE, TE, TRANSFER_ENCODING, UPGRADE};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use tokio::task::coop::consume_budget;
use tokio::time::timeout;
use tonic::Status;

use crate::grpc;
use crate::streams::{OpenStream, Streams};

/// A handler may set these, and HTTP/2 forbids them.
const OF_CONNECTION: [HeaderName; 6] = [
    CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    TE,
    TRANSFER_ENCODING,
    UPGRADE,
];

/// The sending half of a stream.
pub(super) struct Reply {
    head: SendResponse<Bytes>,
    /// Set once the head of a response with a body is sent.
    body: Option<BodySender>,
    /// Set for the gRPC call of a client.
    pub(super) streams: Option<Streams>,
}

impl Reply {
    pub(super) fn new(head: SendResponse<Bytes>) -> Self {
        Self {
            head,
            body: None,
            streams: None,
        }
    }

    /// The result of `work`, which is cancelled if the client resets the stream first.
    pub(super) async fn unless_reset<T>(
        &mut self,
        work: impl Future<Output = T> + Unpin,
    ) -> Option<T> {
        tokio::select! {
            // In this order, a request that has waited too long for the runtime costs nothing more.
            biased;
            _ = poll_fn(|context| self.head.poll_reset(context)) => None,
            done = work => Some(done),
        }
    }

    pub(super) fn send_continue(&mut self) {
        let mut proceed = Response::new(());
        *proceed.status_mut() = StatusCode::CONTINUE;
        // A failure of the stream shows again in the response.
        let _ = self.head.send_informational(proceed);
    }

    /// Sends the response. Resets the stream if the body fails, or if the client reads nothing for
    /// `unread_timeout`. A gRPC call waits without a timeout, as long as it fits within the limit
    /// of open streams.
    pub(super) async fn send(&mut self, response: Response, unread_timeout: Duration) {
        let (mut head, body) = response.into_parts();
        complete_headers(&mut head.headers);
        let is_grpc = grpc::has_messages(&head.headers);

        let is_empty = body.is_end_stream();
        let sent = match self
            .head
            .send_response(Response::from_parts(head, ()), is_empty)
        {
            Ok(_) if is_empty => Ok(()),
            Ok(stream) => {
                let sender = BodySender {
                    stream,
                    is_grpc,
                    unread_timeout,
                    streams: self.streams.take().filter(|_| is_grpc),
                    open: None,
                };
                self.body.insert(sender).send(body).await
            }
            Err(error) => Err(error),
        };

        if let Err(error) = sent {
            tracing::debug!(%error, "an HTTP/2 stream failed");
            self.head.send_reset(Reason::INTERNAL_ERROR);
        }
    }

    /// Ends a gRPC call, whether or not its response has begun.
    pub(super) fn end_call(mut self, status: Status) {
        // Either fails only if the client has left.
        if let Some(body) = &mut self.body {
            let _ = body.stream.send_trailers(grpc::trailers_of(&status));
        } else {
            let _ = self.head.send_response(status.into_http(), true);
        }
    }
}

fn complete_headers(headers: &mut HeaderMap) {
    for name in OF_CONNECTION {
        headers.remove(name);
    }

    #[expect(clippy::disallowed_methods, reason = "HTTP requires the date")]
    let now = SystemTime::now();
    if let Ok(date) = httpdate::fmt_http_date(now).try_into() {
        headers.entry(DATE).or_insert(date);
    }
}

struct BodySender {
    stream: SendStream<Bytes>,
    is_grpc: bool,
    unread_timeout: Duration,
    streams: Option<Streams>,
    /// Set once the client has taken nothing for `unread_timeout`.
    open: Option<OpenStream>,
}

impl BodySender {
    async fn send(&mut self, mut body: Body) -> Result<(), h2::Error> {
        loop {
            let read = poll_fn(|context| Pin::new(&mut body).poll_frame(context));
            let next = tokio::select! {
                biased;
                next = read => next,
                reset = poll_fn(|context| self.stream.poll_reset(context)) => return Err(reset?.into()),
            };
            let frame = match next {
                Some(Ok(frame)) => frame,
                Some(Err(error)) if self.is_grpc => {
                    return self.stream.send_trailers(grpc::trailers_after(&error));
                }
                Some(Err(_)) => return Err(Reason::INTERNAL_ERROR.into()),
                None => return self.stream.send_data(Bytes::new(), true),
            };

            match frame.into_data() {
                Ok(part) if body.is_end_stream() => return self.send_part(part, true).await,
                Ok(part) if part.is_empty() => {}
                Ok(part) => self.send_part(part, false).await?,
                Err(frame) => {
                    return self
                        .stream
                        .send_trailers(frame.into_trailers().unwrap_or_default());
                }
            }
            consume_budget().await;
        }
    }

    /// Hands over only as much as the client has room for, because `h2` would keep the rest for any
    /// time.
    async fn send_part(&mut self, mut part: Bytes, is_last: bool) -> Result<(), h2::Error> {
        loop {
            self.stream.reserve_capacity(part.len());
            let room = self.stream.capacity();
            if room >= part.len() {
                return self.stream.send_data(part, is_last);
            }

            if room > 0 {
                self.stream.send_data(part.split_to(room), false)?;
            } else {
                self.wait_for_room().await?;
            }
        }
    }

    async fn wait_for_room(&mut self) -> Result<(), h2::Error> {
        let more = poll_fn(|context| self.stream.poll_capacity(context));
        if let Ok(more) = timeout(self.unread_timeout, more).await {
            return more.ok_or(Reason::CANCEL)?.map(drop);
        }

        // A gRPC client opens its window in steps of up to megabytes, so one that reads steadily
        // may be silent for hours.
        self.open = self
            .streams
            .as_ref()
            .and_then(|streams| streams.begin().ok());
        if self.open.is_none() {
            return Err(Reason::CANCEL.into());
        }

        let more = poll_fn(|context| self.stream.poll_capacity(context)).await;
        more.ok_or(Reason::CANCEL)?.map(drop)
    }
}
