//! An outgoing HTTP/2 connection that carries one call. Each lane has its own, so that flow control
//! on one cannot block a different one.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use h2::SendStream;
use h2::client::{Builder, Connection, SendRequest};
use http::response::Parts;
use http::{HeaderValue, Request};
use raft_transport_stream::{ByteStream, Tasks};
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};
use tonic::Code;

use crate::call::http2::{HEADER_BYTES_MAX, Received, send_data};
use crate::call::{CallBody, INSTANCE, LINGER, MESSAGE, Writer, pipe, status};

/// A call that a transport has answered.
pub(super) struct Call {
    pub(super) writer: Writer,
    pub(super) response: Received,
    pub(super) instance: HeaderValue,
    pub(super) local: Option<SocketAddr>,
    /// Becomes true when the call should end, because the server has sent GOAWAY and is waiting.
    pub(super) retired: watch::Receiver<bool>,
}

/// The reason why no transport has answered.
pub(super) enum CallFailure {
    /// The server or proxy has understood the call, but the node does not run.
    Unavailable(String),
    Other(String),
}

/// Responses have little data, but `h2` derives from the window how many small frames may be
/// unread.
const WINDOW_BYTES: u32 = 1 << 20;
/// How long a call goes on after a GOAWAY. A server that stops needs Raft to finish its clients'
/// requests.
const DRAIN: Duration = Duration::from_secs(1);
/// The time that a retired call gets to end gracefully.
const RETIRE_WITHIN: Duration = Duration::from_secs(2);

impl Call {
    /// Sends the request, and waits for the response's headers.
    pub(super) async fn open(
        stream: Box<dyn ByteStream>,
        local: Option<SocketAddr>,
        request: Request<()>,
        tasks: &Tasks,
    ) -> Result<Self, CallFailure> {
        let (mut requests, connection) = Builder::new()
            .enable_push(false)
            .max_header_list_size(HEADER_BYTES_MAX)
            .initial_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .handshake(stream)
            .await?;
        let (mut response, sending) = requests.send_request(request, false)?;

        let (alive, dropped) = oneshot::channel::<()>();
        let (writer, body) = pipe(alive);
        let (retire, retired) = watch::channel(false);
        let abandoned = async {
            let _ = dropped.await;
            sleep(LINGER).await;
        };
        let mut task = Box::pin(async {
            tokio::select! {
                // In this order, one turn of the task takes a write to the socket.
                biased;
                Err(_) = send(body, sending) => {}
                () = drive(connection, requests, retire) => {}
                () = abandoned => {}
            }
        });

        // The task is spawned only for a call that is answered, so a failed dial leaves nothing
        // behind.
        let (response, task) = tokio::select! {
            response = &mut response => (response, Some(task)),
            () = &mut task => (response.await, None),
        };
        let (head, response) = response?.into_parts();
        let instance = head
            .headers
            .get(INSTANCE)
            .ok_or_else(|| CallFailure::of(&head))?;
        if let Some(task) = task {
            tasks.spawn(task);
        }

        Ok(Self {
            writer,
            response: Received(response),
            instance: instance.clone(),
            local,
            retired,
        })
    }
}

/// Sends the request's body, and then waits for a reset. Dropping the stream earlier could discard
/// its last bytes.
async fn send(body: CallBody, mut stream: SendStream<Bytes>) -> Result<(), h2::Error> {
    send_data(body, &mut stream).await?;
    stream.send_data(Bytes::new(), true)?;
    Err(poll_fn(|cx| stream.poll_reset(cx)).await?.into())
}

/// Runs the connection until it ends. A server that stops or reloads sends GOAWAY, and then waits
/// for the call.
async fn drive(
    mut connection: Connection<Box<dyn ByteStream>>,
    mut requests: SendRequest<Bytes>,
    retire: watch::Sender<bool>,
) {
    let goes_away = poll_fn(|cx| {
        if Pin::new(&mut connection).poll(cx).is_ready() {
            return Poll::Ready(false);
        }
        // `h2` shows a GOAWAY only by rejecting further requests.
        match requests.poll_ready(cx) {
            Poll::Ready(Err(_)) => Poll::Ready(true),
            Poll::Ready(Ok(())) | Poll::Pending => Poll::Pending,
        }
    });

    if goes_away.await && timeout(DRAIN, &mut connection).await.is_err() {
        retire.send_replace(true);
        // The connection is over in any case.
        let _ = timeout(RETIRE_WITHIN, connection).await;
    }
}

impl CallFailure {
    /// For a response that does not come from a running transport.
    fn of(head: &Parts) -> Self {
        let code = status(&head.headers);
        let answer = match (code, head.headers.get(MESSAGE)) {
            (Some(code), Some(message)) => format!("gRPC status {code:?}, {message:?}"),
            (Some(code), None) => format!("gRPC status {code:?}"),
            (None, _) => format!("HTTP status {}", head.status),
        };

        if code == Some(Code::Unavailable) || matches!(head.status.as_u16(), 502..=504) {
            Self::Unavailable(format!("its server or proxy answers with {answer}"))
        } else {
            Self::Other(answer)
        }
    }
}

impl<E: std::error::Error> From<E> for CallFailure {
    fn from(error: E) -> Self {
        Self::Other(error.to_string())
    }
}
