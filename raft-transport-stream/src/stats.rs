//! The transport's metrics: atomic counters that its tasks update, and the [`TransportStats`] copy
//! that users read.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::auth_failure::{AuthFailure, HandshakeFailed};
use raft_core::wire::{Refusal, RefusalReason};

/// The metrics of a [`crate::StreamTransport`]: counters since its creation, and gauges of open
/// connections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransportStats {
    /// Incoming connections that are open now.
    pub inbound_open: u64,
    /// Outgoing connections that are open now.
    pub outbound_open: u64,
    /// Successful handshakes of incoming connections.
    pub accepted: u64,
    /// Incoming connections whose network handshake failed, for instance because of a missing
    /// certificate.
    pub handshakes_failed: u64,
    /// Successful handshakes of outgoing connections. More than one for each peer and lane are
    /// reconnections.
    pub dialed: u64,
    /// Dials that failed.
    pub dials_failed: u64,
    /// Outgoing connections that were closed only to be replaced, because one of the ends has
    /// reloaded its certificates.
    pub renewed: u64,
    /// Messages written to a connection.
    pub messages_sent: u64,
    /// Messages given to the node.
    pub messages_received: u64,
    /// Bytes written.
    pub bytes_sent: u64,
    /// Bytes read.
    pub bytes_received: u64,
    /// Messages dropped because a queue was full.
    pub dropped_full: u64,
    /// Messages dropped because the peer could not be reached, or the connection broke.
    pub dropped_unreachable: u64,
    /// Messages dropped because they are over `frame_max`.
    pub dropped_too_large: u64,
    /// Snapshots that were sent, and are durable at their receiver.
    pub snapshots_sent: u64,
    /// Snapshots that were received, and are durable.
    pub snapshots_received: u64,
    /// Snapshots, sent or received, whose transfer resumed after the bytes that the receiver had
    /// kept.
    pub snapshots_resumed: u64,
    /// Frames and messages that a newer version has added, and that this one has ignored.
    pub unknown: u64,
    /// Connections that this node has refused, by reason.
    pub refused: BTreeMap<RefusalReason, u64>,
    /// Connections that other nodes have refused, by reason.
    pub refused_by_peers: BTreeMap<RefusalReason, u64>,
    /// TLS handshakes in which this node rejected the peer, by reason.
    #[doc(alias = "auth_failures")]
    pub distrusted: BTreeMap<AuthFailure, u64>,
    /// TLS handshakes in which the peer rejected this node, by reason.
    pub distrusted_by_peers: BTreeMap<AuthFailure, u64>,
    /// Successful reloads of the certificates, CAs and revocation lists.
    pub reloads: u64,
    /// Failed reloads of the certificates, after which the current ones stayed in use.
    pub reloads_failed: u64,
}

/// The live form of [`TransportStats`].
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) inbound_open: Counter,
    pub(crate) outbound_open: Counter,
    pub(crate) accepted: Counter,
    pub(crate) handshakes_failed: Counter,
    pub(crate) dialed: Counter,
    pub(crate) dials_failed: Counter,
    pub(crate) renewed: Counter,
    pub(crate) messages_sent: Counter,
    pub(crate) messages_received: Counter,
    pub(crate) bytes_sent: Counter,
    pub(crate) bytes_received: Counter,
    pub(crate) dropped_full: Counter,
    pub(crate) dropped_unreachable: Counter,
    pub(crate) dropped_too_large: Counter,
    pub(crate) snapshots_sent: Counter,
    pub(crate) snapshots_received: Counter,
    pub(crate) snapshots_resumed: Counter,
    pub(crate) unknown: Counter,
    /// The counts by reason. The other fields stay zero.
    by_reason: Mutex<TransportStats>,
}

/// A number that tasks of one node increase. It is exact, and not ordered with other memory.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

/// Keeps a counter one higher as long as it exists.
#[derive(Debug)]
pub(crate) struct Raised<'a>(&'a Counter);

impl Counter {
    pub(crate) fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Ordering::Relaxed);
    }

    pub(crate) fn raise(&self) -> Raised<'_> {
        self.add(1);
        Raised(self)
    }

    fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Drop for Raised<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Counters {
    pub(crate) fn refused(&self, refusal: &Refusal) {
        *self
            .by_reason
            .lock()
            .refused
            .entry(refusal.reason)
            .or_default() += 1;
    }

    pub(crate) fn refused_by_peer(&self, refusal: &Refusal) {
        // All unknown reasons count as one. Otherwise a hostile peer could fill the map.
        let reason = match refusal.reason {
            RefusalReason::Other(_) => RefusalReason::Other(0),
            known => known,
        };
        *self
            .by_reason
            .lock()
            .refused_by_peers
            .entry(reason)
            .or_default() += 1;
    }

    /// Counts a stream's error if it is an authentication failure.
    pub(crate) fn auth_failure(&self, error: &io::Error) {
        let Some(failed) = HandshakeFailed::within(error) else {
            return;
        };
        let mut counts = self.by_reason.lock();
        let side = if failed.by_peer {
            &mut counts.distrusted_by_peers
        } else {
            &mut counts.distrusted
        };
        *side.entry(failed.reason).or_default() += 1;
    }

    /// The number of connections that are open now.
    pub(crate) fn connections(&self) -> u64 {
        self.inbound_open.value() + self.outbound_open.value()
    }

    pub(crate) fn snapshot(&self) -> TransportStats {
        let by_reason = self.by_reason.lock().clone();
        TransportStats {
            inbound_open: self.inbound_open.value(),
            outbound_open: self.outbound_open.value(),
            accepted: self.accepted.value(),
            handshakes_failed: self.handshakes_failed.value(),
            dialed: self.dialed.value(),
            dials_failed: self.dials_failed.value(),
            renewed: self.renewed.value(),
            messages_sent: self.messages_sent.value(),
            messages_received: self.messages_received.value(),
            bytes_sent: self.bytes_sent.value(),
            bytes_received: self.bytes_received.value(),
            dropped_full: self.dropped_full.value(),
            dropped_unreachable: self.dropped_unreachable.value(),
            dropped_too_large: self.dropped_too_large.value(),
            snapshots_sent: self.snapshots_sent.value(),
            snapshots_received: self.snapshots_received.value(),
            snapshots_resumed: self.snapshots_resumed.value(),
            unknown: self.unknown.value(),
            ..by_reason
        }
    }
}
