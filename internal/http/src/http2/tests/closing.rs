//! The stages in which a connection closes.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::frames::{
    DATA, FrameClient, GET, GOAWAY, HEADERS, PING, RESPONSE_BYTES, WINDOW_UPDATE, frame, request,
    server,
};
use crate::HttpLimits;
use crate::capacity::IDLE_MIN;

fn unread_timeout() -> Duration {
    HttpLimits::default().unread_timeout.0
}

/// Its whole response is in the buffer.
async fn begin_download() -> FrameClient {
    let mut client = FrameClient::start().await;
    client.send(&request(1, GET)).await;
    client.next_of(HEADERS).await;
    client
}

fn window_update() -> Vec<u8> {
    frame(WINDOW_UPDATE, 0, 0, &1_u32.to_be_bytes())
}

#[tokio::test(start_paused = true)]
async fn a_stop_or_a_full_server_cuts_no_response_to_a_slow_client() {
    for is_stop in [true, false] {
        let mut client = begin_download().await;
        client.server.stopping.send_replace(is_stop);
        let _newcomer = (!is_stop).then(|| client.server.capacity.enter());

        let mut received = 0;
        while received < RESPONSE_BYTES {
            sleep(unread_timeout() / 2).await;
            received += client.next_of(DATA).await.payload.len();
            client.send(&window_update()).await;
        }

        let ping = client.next_of(PING).await;
        client.send(&frame(PING, 1, 0, &ping.payload)).await;
        client.next_of(GOAWAY).await;

        // The end of the output may be far ahead of what a client has read.
        sleep(unread_timeout() / 2).await;
        client.send(&window_update()).await;

        let closed_at = Instant::now();
        drop(client.stream);
        client.served.await.unwrap().unwrap();
        assert_eq!(closed_at.elapsed(), Duration::ZERO);
    }
}

#[tokio::test(start_paused = true)]
async fn a_closing_connection_waits_for_a_silent_client_until_the_unread_timeout_while_output_is_unsent()
 {
    let client = begin_download().await;
    let answered_at = Instant::now();
    client.server.stopping.send_replace(true);

    client.served.await.unwrap().unwrap();
    assert_eq!(answered_at.elapsed(), unread_timeout());
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn an_idle_client_that_does_not_read_its_socket_holds_up_no_stop() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let server = super::Server::start(|_| ()).await;
    let mut client = tokio::net::TcpStream::connect(server.address)
        .await
        .unwrap();
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    let settings = frame(super::frames::SETTINGS, 0, 0, &[]);
    let head = request(1, b"\x02\x04HEAD\x86\x04\x06/large");
    let frames = [preface, settings, head].concat();
    client.write_all(&frames).await.unwrap();
    client.read_u8().await.unwrap();

    drop(server.stop);
    let stopped = timeout(super::DEADLINE, server.served).await;
    stopped.unwrap().unwrap();
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_socket_stays_open_for_a_silent_client_exactly_while_output_is_unsent() {
    use tokio::io::AsyncReadExt as _;
    use tokio::net::{TcpListener, TcpStream};

    use crate::http2::closing::linger;
    use crate::http2::exchange::NOTICE_WITHIN;

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut client = TcpStream::connect(address).await.unwrap();
    let (mut socket, _) = listener.accept().await.unwrap();

    socket.writable().await.unwrap();
    let mut written = 0;
    while let Ok(length) = socket.try_write(&[0; 4096]) {
        written += length;
    }

    let closed = linger(&mut socket, Instant::now(), super::HOUR.0);
    let mut closed = std::pin::pin!(closed);
    assert!(timeout(2 * NOTICE_WITHIN, &mut closed).await.is_err());

    let mut rest = Vec::new();
    let both = async { tokio::try_join!(closed, client.read_to_end(&mut rest)) };
    timeout(super::DEADLINE, both).await.unwrap().unwrap();
    assert_eq!(rest.len(), written);
}

#[tokio::test(start_paused = true)]
async fn a_closing_connection_leaves_a_reserve_that_overflows() {
    let server = server();
    let _occupant = server.capacity.enter();
    let mut probe = FrameClient::of(Arc::clone(&server)).await;
    let fields = [&GET[..2], b"\x04\x08/healthz"].concat();
    probe.send(&request(1, &fields)).await;
    probe.next_of(GOAWAY).await;

    let _crowd = Vec::from_iter((0..31).map(|_| server.capacity.enter()));
    let room = timeout(unread_timeout() / 2, server.capacity.make_room(false));
    assert!(room.await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_connection_with_short_pauses_makes_room_after_a_response() {
    let mut client = FrameClient::start().await;
    let capacity = Arc::clone(&client.server.capacity);
    let _crowd = Vec::from_iter((0..16).map(|_| capacity.enter()));
    let asked_at = Instant::now();

    client.send(&request(1, GET)).await;
    client.next_of(GOAWAY).await;
    assert!(asked_at.elapsed() < IDLE_MIN);
}
