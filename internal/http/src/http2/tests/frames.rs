//! A client that reads and writes single frames. It has no socket, so the paused clock advances
//! only when all is quiet.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use raft_transport_stream::CredentialExpiry;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::HOUR;
use crate::server_state::{Client, ServerState};
use crate::{HttpLimits, PeerRoute};

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const RESET: u8 = 3;
pub(super) const SETTINGS: u8 = 4;
pub(super) const PING: u8 = 6;
pub(super) const GOAWAY: u8 = 7;
pub(super) const WINDOW_UPDATE: u8 = 8;

/// `GET http:///`, from the static table of HPACK.
pub(super) const GET: &[u8] = &[0x82, 0x86, 0x84];
pub(super) const RESPONSE_BYTES: usize = 60_000;
/// The buffer of each direction. It takes a whole response, as that of a socket does.
const BUFFER_BYTES: usize = 64 << 10;

pub(super) struct Frame {
    pub(super) kind: u8,
    pub(super) payload: Vec<u8>,
}

pub(super) struct FrameClient {
    pub(super) stream: DuplexStream,
    pub(super) server: Arc<ServerState>,
    /// Ends when the server drops the connection.
    pub(super) served: JoinHandle<io::Result<()>>,
}

pub(super) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// A request without a body.
pub(super) fn request(stream: u32, fields: &[u8]) -> Vec<u8> {
    frame(HEADERS, 5, stream, fields)
}

/// It has one slot.
pub(super) fn server() -> Arc<ServerState> {
    let limits = HttpLimits {
        connections_max: 1,
        idle_timeout: HOUR,
        ..HttpLimits::default()
    };
    let routes = Router::new().fallback(async || vec![0; RESPONSE_BYTES]);
    let limits = watch::channel(limits).1;
    ServerState::new(routes, PeerRoute::default(), None, limits, false)
}

/// The client's end of a new connection that buffers this many `bytes`, and the server's task.
pub(super) fn connect(
    server: &Arc<ServerState>,
    bytes: usize,
) -> (DuplexStream, JoinHandle<io::Result<()>>) {
    let (near, far) = duplex(bytes);
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
    let client = Client {
        address,
        connected_to: address.into(),
        certificate: None,
        renewals: CredentialExpiry::never(),
    };

    let slot = server.capacity.enter();
    let server = Arc::clone(server);
    let serve = async move { crate::http2::serve(&server, Box::new(far), client, slot).await };
    (near, tokio::spawn(serve))
}

impl FrameClient {
    /// The client of a server's only slot.
    pub(super) async fn start() -> Self {
        Self::of(server()).await
    }

    pub(super) async fn of(server: Arc<ServerState>) -> Self {
        let (stream, served) = connect(&server, BUFFER_BYTES);
        let mut client = Self {
            stream,
            server,
            served,
        };

        client.send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
        client.send(&frame(SETTINGS, 0, 0, &[])).await;
        client
    }

    /// Fails if the server has dropped the connection. A socket would then be reset, and lose its
    /// unsent data.
    pub(super) async fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.unwrap();
    }

    /// `None` at the end of the server's output.
    pub(super) async fn next(&mut self) -> Option<Frame> {
        let mut head = [0; 9];
        self.stream.read_exact(&mut head).await.ok()?;
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        let mut payload = vec![0; length as usize];
        self.stream.read_exact(&mut payload).await.unwrap();

        let kind = head[3];
        Some(Frame { kind, payload })
    }

    /// Skips the frames of other kinds.
    pub(super) async fn next_of(&mut self, kind: u8) -> Frame {
        loop {
            let frame = self.next().await.unwrap();
            if frame.kind == kind {
                return frame;
            }
        }
    }
}
