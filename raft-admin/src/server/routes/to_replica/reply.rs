//! Returns another host's response to the client, whether it is a whole body, a stream, or an
//! upgraded connection.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use futures_util::future::{Fuse, FutureExt as _, try_join};
use futures_util::stream::empty;
use hyper::body::{Frame, SizeHint};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::copy_bidirectional;

use super::attempt::is_safe;
use super::hop_by_hop;
use crate::api::Problem;
use crate::erased::boxed;
use crate::http::watchdog::Silence;
use crate::http::{OpenStream, Streams, TooManyStreams};

/// The way back to the client of a request.
pub(super) struct Reply {
    streams: Streams,
    upgrade: Option<OnUpgrade>,
    is_head: bool,
    is_safe: bool,
}

/// A response body that fails when its sender falls silent. If it merely ended, the client would
/// take it as complete.
struct Relayed {
    body: Body,
    silence: Fuse<Silence>,
    _stream: Option<OpenStream>,
}

impl Reply {
    pub(super) fn to(request: &Request) -> Self {
        let extensions = request.extensions();
        Self {
            streams: extensions.get().cloned().unwrap_or_default(),
            upgrade: extensions.get().cloned(),
            is_head: request.method() == Method::HEAD,
            is_safe: is_safe(request),
        }
    }

    pub(super) fn relay(
        self,
        mut response: Response,
        silence: Silence,
    ) -> Result<Response, Problem> {
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            return self.switch_protocols(response, silence);
        }

        let headers = response.headers_mut();
        hop_by_hop::remove(headers);
        // The client's version of HTTP may have no chunks.
        if headers
            .get(TRANSFER_ENCODING)
            .is_some_and(|it| it == "chunked")
        {
            headers.remove(TRANSFER_ENCODING);
        }
        if self.is_head && !headers.contains_key(CONTENT_LENGTH) {
            // Axum would announce the length of the empty body.
            return Ok(response.map(|_| Body::from_stream(empty::<Result<Bytes, Problem>>())));
        }

        let stream = match response.body().size_hint().exact() {
            Some(_) => None,
            None => self.begin_stream()?,
        };
        Ok(response.map(|body| {
            Body::new(Relayed {
                body,
                silence: silence.fuse(),
                _stream: stream,
            })
        }))
    }

    fn switch_protocols(
        self,
        mut response: Response,
        silence: Silence,
    ) -> Result<Response, Problem> {
        let unknown = |text: &str| Problem::new(StatusCode::BAD_GATEWAY, "unknown", &text);
        // A tunnel does not count as one of the server's connections, so only the stream limit
        // bounds it.
        let Some(stream) = self.begin_stream()? else {
            return Err(unknown(&TooManyStreams.to_string()));
        };
        let Some(client) = self.upgrade else {
            return Err(unknown(
                "the handler has switched protocols, but this connection cannot be upgraded",
            ));
        };

        let host = hyper::upgrade::on(&mut response);
        tokio::spawn(boxed(async move {
            tokio::select! {
                () = tunnel(client, host) => {}
                () = silence => {}
                () = stream.server_stops() => {}
            }
        }));
        Ok(response)
    }

    /// Takes a slot for a stream. At the limit, a safe request fails. Any other gets `None` and
    /// proceeds, because its client must learn the outcome.
    fn begin_stream(&self) -> Result<Option<OpenStream>, Problem> {
        match self.streams.begin() {
            Err(error) if self.is_safe => Err(Problem::unavailable(&error)),
            stream => Ok(stream.ok()),
        }
    }
}

async fn tunnel(client: OnUpgrade, host: OnUpgrade) {
    // After any error, both ends see their connection close.
    if let Ok((client, host)) = try_join(client, host).await {
        let _ = copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(host)).await;
    }
}

impl HttpBody for Relayed {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let next = Pin::new(&mut self.body).poll_frame(context);
        if next.is_pending() && self.silence.poll_unpin(context).is_ready() {
            let error = axum::Error::new("the host that sends the response has fallen silent");
            return Poll::Ready(Some(Err(error)));
        }
        next
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
