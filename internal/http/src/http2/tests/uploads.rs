//! Uploads that share a connection, as behind a proxy.

use std::future::poll_fn;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::routing::post;
use bytes::Bytes;
use futures_util::StreamExt as _;
use h2::SendStream;
use h2::client::{ResponseFuture, SendRequest};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::{DEADLINE, Server};

const WINDOW: usize = 1 << 20;
const SEND_BUFFER: usize = 256 << 10;

/// A connection to a server whose handlers of `/import` each need a permit before they read. They
/// return the bytes and the parts that they have read.
async fn connect() -> (Server, SendRequest<Bytes>, Arc<Semaphore>) {
    let permits = Arc::new(Semaphore::new(0));
    let awaited = Arc::clone(&permits);
    let import = post(async move |body: Body| {
        awaited.acquire().await.unwrap().forget();

        let lengths = body.into_data_stream().map(|part| part.unwrap().len());
        let lengths: Vec<usize> = lengths.collect().await;
        format!("{} {}", lengths.iter().sum::<usize>(), lengths.len())
    });

    let routes = Router::new().route("/import", import);
    let server = Server::with_routes(routes, |limits| limits.connections_max = 100).await;

    let stream = TcpStream::connect(server.address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    let mut client = h2::client::Builder::new();
    let handshake = client.max_send_buffer_size(SEND_BUFFER).handshake(stream);
    let (requests, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    (server, requests, permits)
}

fn begin(requests: &mut SendRequest<Bytes>, path: &str) -> (ResponseFuture, SendStream<Bytes>) {
    let request = Request::post(format!("http://acme.test{path}")).body(());
    requests.send_request(request.unwrap(), false).unwrap()
}

/// Sends one frame, as soon as the windows have room for it.
async fn send(upload: &mut SendStream<Bytes>, length: usize) {
    upload.reserve_capacity(length);
    while upload.capacity() < length {
        let room = timeout(DEADLINE, poll_fn(|context| upload.poll_capacity(context)));
        room.await.unwrap().unwrap().unwrap();
    }
    upload.send_data(vec![0; length].into(), false).unwrap();
}

async fn text_of(response: ResponseFuture) -> String {
    let mut body = response.await.unwrap().into_body();
    String::from_utf8(body.data().await.unwrap().unwrap().into()).unwrap()
}

async fn assert_peer_is_heard(requests: &mut SendRequest<Bytes>) {
    let (response, mut call) = begin(requests, "/lane?echo");
    call.send_data("vote".into(), true).unwrap();
    assert_eq!(timeout(DEADLINE, text_of(response)).await.unwrap(), "vote");
}

#[tokio::test]
async fn unread_uploads_are_bounded_and_leave_the_connection_to_a_peer() {
    let (_server, mut requests, _permits) = connect().await;

    let mut imports = Vec::new();
    for _ in 0..24 {
        let (response, mut upload) = begin(&mut requests, "/import");
        for _ in 0..64 {
            send(&mut upload, WINDOW / 64).await;
        }
        upload.reserve_capacity(1);
        imports.push((response, upload));
    }

    assert_peer_is_heard(&mut requests).await;
    assert!(imports.iter().all(|(_, upload)| upload.capacity() == 0));
}

#[tokio::test]
async fn tiny_rows_are_joined_and_do_not_end_their_connection() {
    // As frames, they would exceed the budget of `h2`.
    const ROWS: usize = 150_000;

    let (_server, mut requests, permits) = connect().await;
    let (response, mut upload) = begin(&mut requests, "/import");
    for _ in 0..ROWS {
        upload.send_data(Bytes::from_static(b"r"), false).unwrap();
    }

    // The client has room for this only when fewer than 100 rows wait in its buffer.
    send(&mut upload, SEND_BUFFER - 100).await;
    upload.send_data(Bytes::new(), true).unwrap();
    assert_peer_is_heard(&mut requests).await;

    permits.add_permits(1);
    let text = text_of(response).await;
    let (bytes, parts) = text.split_once(' ').unwrap();
    assert_eq!(bytes.parse(), Ok(ROWS + SEND_BUFFER - 100));
    assert!(parts.parse::<usize>().unwrap() < 1000, "{parts}");
}
