//! The read half of a call: strips the gRPC framing from an HTTP body, and yields a plain byte
//! stream.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use http_body::Body;
use http_body_util::combinators::UnsyncBoxBody;
use raft_transport_stream::CallCut;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::task::coop;
use tonic::Code;

use super::{PREFIX_BYTES, status};

/// Passes bytes on as they arrive, so the length that a message announces costs no memory.
pub(crate) struct Reader {
    body: UnsyncBoxBody<Bytes, BoxError>,
    chunk: Bytes,
    /// The part of the next message's prefix that has arrived.
    prefix: Vec<u8>,
    /// The unread bytes of the current message.
    left: usize,
    needs_status: bool,
    /// `None` once the body has ended.
    on_cut: Option<OnCut>,
}

pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;
type OnCut = Box<dyn FnOnce(&str) + Send>;

impl Reader {
    /// `on_cut` gets the reason if the body fails, or ends with a status other than `OK`.
    pub(crate) fn new(
        body: UnsyncBoxBody<Bytes, BoxError>,
        on_cut: impl FnOnce(&str) + Send + 'static,
    ) -> Self {
        Self {
            body,
            chunk: Bytes::new(),
            prefix: Vec::new(),
            left: 0,
            needs_status: false,
            on_cut: Some(Box::new(on_cut)),
        }
    }

    /// For a response, which is also cut if it ends without a status. HAProxy ends one like that.
    pub(crate) fn needing_status(mut self) -> Self {
        self.needs_status = true;
        self
    }

    /// Takes the body's next chunk, or its end.
    fn poll_body(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Otherwise a caller that sends without a pause would keep this task from its timeouts.
        let budget = ready!(coop::poll_proceed(cx));
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        budget.made_progress();

        let failure = match frame {
            None => self
                .needs_status
                .then(|| "it ended without a status".to_owned()),
            Some(Err(error)) => Some(error.to_string()),
            Some(Ok(frame)) => match frame.into_data() {
                Ok(chunk) => {
                    self.chunk = chunk;
                    return Poll::Ready(Ok(()));
                }
                Err(frame) => frame
                    .trailers_ref()
                    .and_then(status)
                    .filter(|code| *code != Code::Ok)
                    .map(|code| format!("gRPC status {code:?}")),
            },
        };

        let Some((on_cut, reason)) = self.on_cut.take().zip(failure) else {
            return Poll::Ready(Ok(()));
        };
        on_cut(&reason);
        Poll::Ready(Err(CallCut::error(&reason)))
    }

    fn read_prefix(&mut self) -> io::Result<()> {
        let count = self.chunk.len().min(PREFIX_BYTES - self.prefix.len());
        self.prefix.extend_from_slice(self.chunk.split_at(count).0);
        self.chunk.advance(count);
        if self.prefix.len() < PREFIX_BYTES {
            return Ok(());
        }

        let mut prefix = self.prefix.as_slice();
        if prefix.get_u8() != 0 {
            let text = "the call has something other than uncompressed gRPC messages";
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        self.left = usize::try_from(prefix.get_u32()).map_err(io::Error::other)?;
        self.prefix.clear();
        Ok(())
    }
}

impl AsyncRead for Reader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.on_cut.is_some() {
            if self.chunk.is_empty() {
                ready!(self.poll_body(cx))?;
            } else if self.left == 0 {
                self.read_prefix()?;
            } else {
                let count = self.left.min(self.chunk.len()).min(into.remaining());
                into.put_slice(self.chunk.split_at(count).0);
                self.chunk.advance(count);
                self.left -= count;
                break;
            }
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use http_body::Frame;
    use http_body_util::BodyExt;
    use tokio::io::AsyncReadExt;

    use super::*;

    struct Chunks(VecDeque<Bytes>);

    impl Body for Chunks {
        type Data = Bytes;
        type Error = BoxError;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
            Poll::Ready(self.0.pop_front().map(Frame::data).map(Ok))
        }
    }

    async fn read(body: &[u8], chunk_bytes: usize) -> io::Result<String> {
        let chunks = body.chunks(chunk_bytes).map(Bytes::copy_from_slice);
        let mut reader = Reader::new(Chunks(chunks.collect()).boxed_unsync(), |_| {});
        let mut text = String::new();
        reader.read_to_string(&mut text).await?;
        Ok(text)
    }

    #[tokio::test]
    async fn messages_are_read_however_they_are_split() {
        let body = b"\0\0\0\0\0\0\0\0\0\x03one\0\xff\xff\xff\xfftwo";
        for chunk_bytes in 1..=body.len() {
            assert_eq!(read(body, chunk_bytes).await.unwrap(), "onetwo");
        }
    }

    #[tokio::test]
    async fn a_compressed_message_is_rejected() {
        let error = read(b"\x01\0\0\0\x01x", 2).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    }

    #[tokio::test]
    async fn a_flood_of_empty_messages_lets_the_task_do_other_work() {
        tokio::select! {
            biased;
            _ = read(&[0; 5_000], PREFIX_BYTES) => panic!("the reader never yielded"),
            () = async {} => {}
        }
    }
}
