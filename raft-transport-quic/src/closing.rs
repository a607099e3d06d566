//! Closes an endpoint gracefully: tells all peers, then ends quinn's tasks so that the port is
//! free.

use std::future::Future;
use std::time::Duration;

use quinn::{Endpoint, VarInt};
use raft_transport_stream::Tasks;
use tokio::time::timeout;

use crate::errors::STOPPED;

/// The time that the other ends have to react. They notice the end in any case, only later.
const GOODBYE: Duration = Duration::from_millis(300);

/// Ends the tasks of the QUIC stack when it is dropped, and so frees the port.
struct EndsTasks(Tasks);

/// Closes every connection at once. The returned future waits until the other ends were told, and
/// frees the port.
pub(crate) fn close(endpoint: Endpoint, drivers: Tasks) -> impl Future<Output = ()> + Send {
    // Connections that are still held are closed properly too, when they are dropped.
    let (code, reason) = STOPPED;
    endpoint.close(VarInt::from_u32(code), reason);
    let ends = EndsTasks(drivers);
    async move {
        let _ends = ends;
        // The endpoint is closed in any case.
        let _ = timeout(GOODBYE, endpoint.wait_idle()).await;
        drop(endpoint);
    }
}

impl Drop for EndsTasks {
    fn drop(&mut self) {
        self.0.stop();
    }
}
