//! Counts streaming calls among the server's [`Streams`], and ends those beyond the limit.
//!
//! No header says whether a method is streaming. So a body counts as a stream if it has a second
//! message, or pauses between messages. A slow unary call does neither, because its response begins
//! only with its message.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::BoxError;
use axum::body::HttpBody;
use bytes::Bytes;
use hyper::body::Frame;
use tokio::time::{Sleep, sleep};

use super::framing::Framing;
use super::status::{ended_because, trailers_of};
use crate::streams::{OpenStream, Streams, TooManyStreams};

/// The time for which a body may look like a stream before it counts. The frames of a unary call
/// may arrive apart, and a stream that ends this soon holds its slot no longer than a unary call.
const COUNTS_AFTER: Duration = Duration::from_secs(1);

/// One of the two bodies of a call.
pub(super) struct Counted<B> {
    body: B,
    direction: Direction,
    framing: Framing,
    streams: Streams,
    /// Set while the body looks like a stream, and does not count yet.
    grace: Option<Pin<Box<Sleep>>>,
    open: Option<OpenStream>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Request,
    Response,
}

impl<B> Counted<B> {
    pub(super) fn new(body: B, direction: Direction, streams: Streams) -> Self {
        Self {
            body,
            direction,
            framing: Framing::default(),
            streams,
            grace: None,
            open: None,
        }
    }

    /// Counts the body as a stream after [`COUNTS_AFTER`]. Call it while the body looks like one.
    /// If the limit is reached, returns the frame that ends the body.
    fn poll_limit(&mut self, context: &mut Context<'_>) -> Poll<Result<Frame<Bytes>, BoxError>> {
        if self.open.is_some() {
            return Poll::Pending;
        }

        let grace = self
            .grace
            .get_or_insert_with(|| Box::pin(sleep(COUNTS_AFTER)));
        ready!(grace.as_mut().poll(context));

        self.open = self.streams.begin().ok();
        if self.open.is_some() {
            return Poll::Pending;
        }

        let status = ended_because(&TooManyStreams.to_string());
        Poll::Ready(match self.direction {
            Direction::Request => Err(status.into()),
            Direction::Response => Ok(Frame::trailers(trailers_of(&status))),
        })
    }
}

impl<B> HttpBody for Counted<B>
where
    B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Unpin,
{
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let is_between_messages = self.framing.is_between_messages();

        // A client would report half a message instead of the status.
        let may_end = is_between_messages || self.direction == Direction::Request;
        if self.framing.has_second_message
            && may_end
            && let Poll::Ready(last) = self.poll_limit(context)
        {
            return Poll::Ready(Some(last));
        }

        let Poll::Ready(next) = Pin::new(&mut self.body).poll_frame(context) else {
            if is_between_messages {
                return self.poll_limit(context).map(Some);
            }
            return Poll::Pending;
        };

        if let Some(Ok(frame)) = &next
            && let Some(part) = frame.data_ref()
        {
            self.framing.advance(part);
        }
        if !self.framing.has_second_message {
            self.grace = None;
        }
        Poll::Ready(next.map(|frame| frame.map_err(Into::into)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use axum::body::Body;
    use futures_util::StreamExt as _;
    use futures_util::stream::iter;
    use tokio::sync::watch;
    use tokio::time::timeout;
    use tonic::{Code, Status};

    use super::*;
    use crate::HttpLimits;

    const MESSAGE: &[u8] = &[0, 0, 0, 0, 2, 7, 7];
    const HOUR: u64 = 3_600_000;

    /// Each part of a body follows a pause in milliseconds.
    type Parts = &'static [(u64, &'static [u8])];

    /// A server with room for one stream.
    fn streams() -> Streams {
        let limits = HttpLimits {
            connections_max: 1,
            ..HttpLimits::default()
        };
        Streams::new(watch::channel(false).1, watch::channel(limits).1)
    }

    /// Reads a body to its end, and returns the code with which the server has ended it.
    async fn read(parts: Parts, direction: Direction, streams: Streams) -> Option<Code> {
        let parts = iter(parts).then(async |(pause, part)| {
            sleep(Duration::from_millis(*pause)).await;
            Ok::<_, Status>(*part)
        });
        let mut body = Counted::new(Body::from_stream(parts), direction, streams);

        loop {
            match poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await? {
                Ok(frame) if frame.is_data() => {}
                Ok(frame) => return Some(Status::from_header_map(frame.trailers_ref()?)?.code()),
                Err(error) => return Some(Status::from_error(error).code()),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_lasting_stream_is_ended_beyond_the_limit() {
        let bodies: [(Parts, bool); 6] = [
            (&[(HOUR, MESSAGE)], true),
            (&[(0, MESSAGE), (HOUR, MESSAGE)], true),
            (&[(100, MESSAGE); 50], true),
            (&[(100, MESSAGE); 5], false),
            (&[(900, MESSAGE), (900, &[])], false),
            (&[(900, &[0, 0, 0]), (HOUR, &[0, 1, 7]), (900, &[])], false),
        ];

        let streams = streams();
        for (parts, is_stream) in bodies {
            for direction in [Direction::Request, Direction::Response] {
                assert_eq!(read(parts, direction, streams.for_call()).await, None);

                let _other = streams.begin().unwrap();
                let code = read(parts, direction, streams.for_call()).await;
                assert_eq!(code, is_stream.then_some(Code::Unavailable), "{parts:?}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_counts_once_with_both_bodies_and_its_handler() {
        let streams = streams();
        let call = streams.for_call();
        let of_handler = call.begin().unwrap();

        let request = read(&[(HOUR, MESSAGE)], Direction::Request, call.clone());
        let response = read(&[(HOUR, MESSAGE)], Direction::Response, call);
        let mut both = Box::pin(async { tokio::join!(request, response) });
        assert!(timeout(2 * COUNTS_AFTER, &mut both).await.is_err());

        drop(of_handler);
        assert_eq!(streams.begin().err(), Some(TooManyStreams));
        assert_eq!(both.await, (None, None));

        let counts = streams.counts();
        assert_eq!((counts.open, counts.rejected), (0, 1));
    }
}
