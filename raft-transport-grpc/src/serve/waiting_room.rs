//! Bounds the number of callers that have not authenticated yet, and the time that they may take.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use raft_transport_stream::TransportConfig;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// When it is full, the oldest caller is evicted. A peer needs its place only for a handshake, so
/// idle clients cannot keep it out.
#[derive(Debug)]
pub(super) struct WaitingRoom {
    places: Mutex<VecDeque<oneshot::Sender<()>>>,
    places_max: usize,
    stay_max: Duration,
}

impl WaitingRoom {
    pub(super) fn new(config: &TransportConfig) -> Self {
        Self {
            places: Mutex::default(),
            places_max: config.inbound_connections_max,
            stay_max: config.handshake_timeout.0,
        }
    }

    /// Takes a place. The future resolves when the caller must leave, and dropping it frees the
    /// place.
    pub(super) fn enter(&self) -> impl Future<Output = ()> + use<> {
        let mut places = self.places.lock();
        places.retain(|place| !place.is_closed());
        if places.len() >= self.places_max {
            places.pop_front();
        }

        let (place, evicted) = oneshot::channel();
        places.push_back(place);
        let stay_max = self.stay_max;
        async move {
            // The caller leaves in either case.
            let _ = timeout(stay_max, evicted).await;
        }
    }
}
