//! Streams that fail, on a connection that a proxy may share among many clients.

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::io::AsyncWriteExt as _;
use tokio::task::coop::unconstrained;
use tokio::task::yield_now;
use tokio::time::timeout;

use super::frames::{FrameClient, GET, HEADERS, PING, RESET, frame, request};

/// HTTP/2 forbids this header.
fn malformed(stream: u32) -> Vec<u8> {
    request(stream, &[GET, b"\x00\x0aconnection\x05close"].concat())
}

fn cancelled(stream: u32) -> Vec<u8> {
    let reset = frame(RESET, 0, stream, &8_u32.to_be_bytes());
    [request(stream, GET), reset].concat()
}

#[tokio::test(start_paused = true)]
async fn other_connections_are_served_between_a_few_failed_requests() {
    for failed in [malformed, cancelled] {
        let mut client = FrameClient::start().await;
        let requests = Vec::from_iter((1..4_000).step_by(2).flat_map(failed));
        client.send(&requests).await;
        client.send(&frame(PING, 0, 0, &[0; 8])).await;

        // A task that yields goes on when the runtime has looked at the sockets.
        let mut looks = 0;
        let mut answer = pin!(unconstrained(client.next_of(PING)));
        while answer.as_mut().now_or_never().is_none() {
            yield_now().await;
            looks += 1;
        }
        assert!(looks >= 10, "{looks}");
    }
}

#[tokio::test(start_paused = true)]
async fn malformed_requests_do_not_end_their_connection() {
    let mut client = FrameClient::start().await;
    for stream in (1..10_000).step_by(2) {
        client.send(&malformed(stream)).await;
        client.next_of(RESET).await;
    }

    client.send(&request(10_001, GET)).await;
    client.next_of(HEADERS).await;
}

#[tokio::test(start_paused = true)]
async fn cancelled_requests_do_not_end_their_connection() {
    let mut client = FrameClient::start().await;
    let frames = Vec::from_iter((1..4_000).step_by(2).flat_map(cancelled));
    client.send(&frames).await;

    client.send(&request(4_001, GET)).await;
    client.next_of(HEADERS).await;
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_read_its_resets_is_not_read_until_it_does() {
    let mut client = FrameClient::start().await;
    let mut sent = 0;
    loop {
        let next = malformed(2 * sent + 1);
        let Ok(written) = timeout(Duration::from_secs(1), client.stream.write_all(&next)).await
        else {
            break;
        };
        written.unwrap();
        sent += 1;
        assert!(sent < 30_000, "the server keeps any number of resets");
    }

    for _ in 0..sent {
        client.next_of(RESET).await;
    }
}
