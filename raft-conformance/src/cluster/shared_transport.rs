//! A transport wrapper that forwards every call. A node takes ownership of its transport, and the
//! wrapper lets a test still stop that transport to isolate the node.

use std::io;
use std::sync::Arc;

use raft_core::Identity;
use raft_core::address::AddressForm;
use raft_core::membership::Peer;
use raft_core::message::Message;
use raft_core::transport::{
    AddressProbe, Envelope, HostIdentity, Inbox, OutboundSnapshot, Transport,
};

pub(super) struct SharedTransport(pub(super) Arc<dyn Transport>);

impl Transport for SharedTransport {
    fn start(&self, local: Identity, inbox: Inbox) -> io::Result<()> {
        self.0.start(local, inbox)
    }

    fn start_host(&self, local: HostIdentity, inbox: Inbox) -> io::Result<()> {
        self.0.start_host(local, inbox)
    }

    fn send_envelope(&self, to: &Peer, envelope: Envelope) {
        self.0.send_envelope(to, envelope);
    }

    fn send(&self, to: &Peer, message: Message) {
        self.0.send(to, message);
    }

    fn connect(&self, to: &Peer) {
        self.0.connect(to);
    }

    fn set_members(&self, members: &[Peer]) {
        self.0.set_members(members);
    }

    fn set_fallback_addresses(&self, configured: &[Peer]) {
        self.0.set_fallback_addresses(configured);
    }

    fn address_form(&self) -> AddressForm {
        self.0.address_form()
    }

    fn probe_address(&self, probe: AddressProbe) {
        self.0.probe_address(probe);
    }

    fn send_snapshot(&self, to: &Peer, snapshot: OutboundSnapshot) {
        self.0.send_snapshot(to, snapshot);
    }

    fn set_snapshot_rate(&self, bytes_per_second: Option<u64>) {
        self.0.set_snapshot_rate(bytes_per_second);
    }

    fn stop(&self) {
        self.0.stop();
    }

    fn message_bytes_max(&self) -> Option<usize> {
        self.0.message_bytes_max()
    }

    fn local_address(&self) -> Option<String> {
        self.0.local_address()
    }

    fn stated_address(&self) -> Option<String> {
        self.0.stated_address()
    }

    fn connections(&self) -> Option<u64> {
        self.0.connections()
    }
}
