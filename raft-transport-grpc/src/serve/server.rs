//! The HTTP/2 server of a transport that has a port of its own. A connection stays open only while
//! it has a place in the waiting room, or carries an authenticated peer's call.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use h2::RecvStream;
use h2::server::{Builder, SendResponse};
use http::{Request, Response};
use http_body::Body;
use parking_lot::Mutex;
use raft_transport_stream::tcp::{PlainStreams, SocketOptions};
use raft_transport_stream::{Streams, TransportConfig};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use super::service::RaftService;
use super::waiting_room::WaitingRoom;
use crate::call::http2::{HEADER_BYTES_MAX, Received, send_data};
use crate::call::{BoxError, CallBody, LINGER};

/// The listening socket, and its unauthenticated connections.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) tcp: PlainStreams,
    options: SocketOptions,
    unproven: WaitingRoom,
    /// Each connection has a receiver.
    stopped: watch::Sender<bool>,
}

struct Connection {
    /// Shared with the calls of peers, so that it is dropped after their last write.
    http2: Arc<Mutex<Http2>>,
    from: SocketAddr,
    service: RaftService,
    /// Changes when a call proves to be a peer's. Each such call then has a receiver.
    peers: watch::Sender<()>,
}

struct Http2 {
    connection: h2::server::Connection<TcpStream, Bytes>,
    responses: Vec<Sending>,
}

type Sending = Pin<Box<dyn Future<Output = Result<(), h2::Error>> + Send>>;

/// The unread bytes of one call: as many as Linux lets a TCP connection have in flight.
const CALL_WINDOW_BYTES: u32 = 4 << 20;
/// The window of a peer's connection, on which a proxy may put several calls. An unauthenticated
/// connection has 64 KiB.
const CONNECTION_WINDOW_BYTES: u32 = 16 * CALL_WINDOW_BYTES;
/// More than one write of TLS.
const FRAME_BYTES_MAX: u32 = 128 << 10;
/// The calls on one connection: the least that HTTP/2 recommends.
const CALLS_MAX: u32 = 100;

impl Server {
    pub(crate) fn bind(listen: &str, config: &TransportConfig) -> io::Result<Self> {
        Ok(Self {
            tcp: PlainStreams::bind(listen, config)?,
            options: SocketOptions::new(config),
            unproven: WaitingRoom::new(config),
            stopped: watch::Sender::new(false),
        })
    }

    /// Accepts connections until that fails. The future may be dropped while it waits, and the
    /// function called again.
    pub(crate) async fn run(&self, service: &RaftService) -> io::Error {
        loop {
            match self.tcp.incoming().await {
                Ok((tcp, from)) => self.spawn(tcp, from, service.clone()),
                Err(error) => return error,
            }
        }
    }

    fn spawn(&self, tcp: TcpStream, from: SocketAddr, service: RaftService) {
        let evicted = self.unproven.enter();
        let options = self.options;
        let mut stopped = self.stopped.subscribe();

        // A stop does not abort this task, because it still has to tell the peer.
        tokio::spawn(async move {
            let opened = tokio::select! {
                biased;
                () = evicted => return,
                _ = stopped.wait_for(|stopped| *stopped) => return,
                opened = Connection::of_peer(tcp, from, options, service) => opened,
            };
            match opened {
                Ok(connection) => connection.serve_peers().await,
                Err(error) => tracing::debug!(%from, "an incoming connection closed: {error}"),
            }
        });
    }

    pub(crate) fn stop(&self) {
        self.tcp.stop();
        self.stopped.send_replace(true);
    }

    /// Waits until all connections are closed.
    pub(crate) async fn ended(&self) {
        self.stopped.closed().await;
    }
}

impl Connection {
    /// Serves a new connection until one of its calls proves to be a peer's.
    async fn of_peer(
        tcp: TcpStream,
        from: SocketAddr,
        options: SocketOptions,
        service: RaftService,
    ) -> Result<Self, BoxError> {
        options.apply(&tcp)?;
        let connection = Builder::new()
            .initial_window_size(CALL_WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES_MAX)
            .max_concurrent_streams(CALLS_MAX)
            .max_header_list_size(HEADER_BYTES_MAX)
            .handshake(tcp)
            .await?;

        let (peers, mut proven) = watch::channel(());
        let connection = Self {
            http2: Arc::new(Mutex::new(Http2 {
                connection,
                responses: Vec::new(),
            })),
            from,
            service,
            peers,
        };
        tokio::select! {
            biased;
            _ = proven.changed() => Ok(connection),
            () = connection.serve() => Err("no peer has called".into()),
        }
    }

    /// Serves the connection until the last call of a peer has ended.
    async fn serve_peers(self) {
        self.http2
            .lock()
            .connection
            .set_target_window_size(CONNECTION_WINDOW_BYTES);
        tokio::select! {
            () = self.serve() => return,
            () = self.peers.closed() => {}
        }

        self.http2.lock().connection.graceful_shutdown();
        // The connection is over in any case.
        let _ = timeout(LINGER, self.serve()).await;
    }

    /// Answers calls until the connection ends. The future may be dropped while it waits, and the
    /// function called again.
    async fn serve(&self) {
        while let Some((mut request, respond)) = poll_fn(|cx| self.http2.lock().poll_call(cx)).await
        {
            let http2 = Arc::downgrade(&self.http2);
            let peers = self.peers.clone();
            let on_peer = move || {
                let open = peers.subscribe();
                peers.send_replace(());
                (open, http2.upgrade())
            };
            request.extensions_mut().insert(self.from);
            let response = self.service.answer(request.map(Received), on_peer);

            self.http2
                .lock()
                .responses
                .push(Box::pin(send(response, respond)));
            // A flood of calls must not outrun the tasks that end them.
            tokio::task::yield_now().await;
        }
    }
}

impl Http2 {
    /// Sends and receives until there is a new call. `None` at the end of the connection.
    fn poll_call(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<(Request<RecvStream>, SendResponse<Bytes>)>> {
        self.responses
            .retain_mut(|response| response.as_mut().poll(cx).is_pending());
        self.connection.poll_accept(cx).map(|call| call?.ok())
    }
}

impl Drop for Http2 {
    /// Sends what it can without waiting. A node ends its runtime right after the transport, so no
    /// task would tell the peers.
    fn drop(&mut self) {
        let _ = self.poll_call(&mut Context::from_waker(Waker::noop()));
    }
}

async fn send(
    response: Response<CallBody>,
    mut respond: SendResponse<Bytes>,
) -> Result<(), h2::Error> {
    let (head, body) = response.into_parts();
    let mut stream = respond.send_response(Response::from_parts(head, ()), body.is_end_stream())?;
    if body.is_end_stream() {
        return Ok(());
    }

    let trailers = send_data(body, &mut stream).await?;
    stream.send_trailers(trailers)
}
