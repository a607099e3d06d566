//! A transport that behaves like the usual one, except where a test says otherwise.

use std::collections::BTreeSet;
use std::io::{self};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use raft_core::Identity;
use raft_core::address::AddressForm;
use raft_core::membership::Peer;
use raft_core::memory::NetworkTransport;
use raft_core::message::Message;
use raft_core::transport::{
    AddressProbe, Envelope, HostIdentity, Inbox, OutboundSnapshot, Transport,
};

/// Passes messages to a network in memory.
pub struct AlteredTransport {
    transport: NetworkTransport,
    pub form: AddressForm,
    pub bytes_max: Option<usize>,
    pub stated_address: Option<String>,
    /// The inbox of the node or host that has started it.
    pub inbox: Arc<OnceLock<Inbox>>,
    /// The addresses to which a host has sent messages of its groups.
    pub addressed: Arc<Mutex<BTreeSet<String>>>,
}

impl AlteredTransport {
    pub fn new(transport: NetworkTransport) -> Self {
        Self {
            form: transport.address_form(),
            transport,
            bytes_max: None,
            stated_address: None,
            inbox: Arc::default(),
            addressed: Arc::default(),
        }
    }
}

impl Transport for AlteredTransport {
    fn start(&self, local: Identity, inbox: Inbox) -> io::Result<()> {
        self.inbox.get_or_init(|| inbox.clone());
        self.transport.start(local, inbox)
    }

    fn start_host(&self, local: HostIdentity, inbox: Inbox) -> io::Result<()> {
        self.inbox.get_or_init(|| inbox.clone());
        self.transport.start_host(local, inbox)
    }

    fn send_envelope(&self, to: &Peer, envelope: Envelope) {
        if matches!(envelope, Envelope::Message { .. }) {
            self.addressed.lock().insert(to.address.clone());
        }
        self.transport.send_envelope(to, envelope);
    }

    fn send(&self, to: &Peer, message: Message) {
        self.transport.send(to, message);
    }

    fn probe_address(&self, probe: AddressProbe) {
        self.transport.probe_address(probe);
    }

    fn send_snapshot(&self, to: &Peer, snapshot: OutboundSnapshot) {
        self.transport.send_snapshot(to, snapshot);
    }

    fn stop(&self) {
        self.transport.stop();
    }

    fn address_form(&self) -> AddressForm {
        self.form
    }

    fn message_bytes_max(&self) -> Option<usize> {
        self.bytes_max
    }

    fn stated_address(&self) -> Option<String> {
        self.stated_address.clone()
    }
}
