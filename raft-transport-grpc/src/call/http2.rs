//! Adapts the send and receive streams of `h2` to HTTP bodies, with flow control.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::{Reason, RecvStream, SendStream};
use http::HeaderMap;
use http_body::{Body, Frame};
use http_body_util::BodyExt;

use super::reader::BoxError;
use super::writer::CallBody;

/// The limit of headers, with room for those that proxies add.
pub(crate) const HEADER_BYTES_MAX: u32 = 16 << 10;

/// A received body, whose window opens as it is read.
pub(crate) struct Received(pub(crate) RecvStream);

impl Body for Received {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if let Some(chunk) = ready!(self.0.poll_data(cx)?) {
            // If the stream has failed, the next read tells.
            let _ = self.0.flow_control().release_capacity(chunk.len());
            return Poll::Ready(Some(Ok(Frame::data(chunk))));
        }

        let trailers = ready!(self.0.poll_trailers(cx)?);
        Poll::Ready(trailers.map(Frame::trailers).map(Ok))
    }
}

/// Sends the data of `body` as fast as the receiver's window allows, and returns its trailers.
pub(crate) async fn send_data(
    mut body: CallBody,
    stream: &mut SendStream<Bytes>,
) -> Result<HeaderMap, h2::Error> {
    loop {
        let frame = tokio::select! {
            biased;
            frame = body.frame() => frame,
            reason = poll_fn(|cx| stream.poll_reset(cx)) => return Err(reason?.into()),
        };
        let Some(Ok(frame)) = frame else {
            return Ok(HeaderMap::new());
        };
        let chunk = match frame.into_data() {
            Ok(chunk) => chunk,
            Err(frame) => return Ok(frame.into_trailers().unwrap_or_default()),
        };

        // `h2` buffers whatever exceeds the window, so this lets it hold one chunk more.
        stream.reserve_capacity(chunk.len());
        while stream.capacity() == 0 {
            let capacity = poll_fn(|cx| stream.poll_capacity(cx)).await;
            capacity.ok_or(Reason::STREAM_CLOSED)??;
        }
        stream.send_data(chunk, false)?;
    }
}
