//! Streams that fail, on a connection that a proxy may share among many clients.

use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::time::timeout;

use super::frames::{FrameClient, GET, HEADERS, RESET, frame, request};

/// HTTP/2 forbids this header.
fn malformed(stream: u32) -> Vec<u8> {
    request(stream, &[GET, b"\x00\x0aconnection\x05close"].concat())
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
    let mut frames = Vec::new();
    for stream in (1..4_000).step_by(2) {
        frames.extend(request(stream, GET));
        frames.extend(frame(RESET, 0, stream, &8_u32.to_be_bytes()));
    }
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
