//! Tracks the tasks that quinn spawns. Any of them may hold the UDP socket, so the port is free
//! only when all have been stopped and awaited.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime};
use raft_transport_stream::Tasks;

/// Tokio's runtime for quinn, which spawns into a [`Tasks`].
#[derive(Debug)]
pub(crate) struct ListedRuntime(pub(crate) Tasks);

impl Runtime for ListedRuntime {
    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        TokioRuntime.new_timer(at)
    }

    fn spawn(&self, future: Pin<Box<dyn Future<Output = ()> + Send>>) {
        self.0.spawn(future);
    }

    fn wrap_udp_socket(&self, socket: std::net::UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        TokioRuntime.wrap_udp_socket(socket)
    }

    fn now(&self) -> Instant {
        TokioRuntime.now()
    }
}
