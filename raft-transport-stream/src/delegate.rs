//! A macro with which the TCP, QUIC and gRPC transports forward every `Transport` method to their
//! [`StreamTransport`](crate::StreamTransport).

/// Implements `Transport` for a type whose field `shared` is a `StreamTransport`, and whose
/// addresses are `host:port`. For the transports of this workspace.
#[doc(hidden)]
#[macro_export]
macro_rules! delegate_transport {
    ($transport:ty) => {
        const _: () = {
            use raft_core::Identity;
            use raft_core::address::AddressForm;
            use raft_core::membership::Peer;
            use raft_core::message::Message;
            use raft_core::transport::{
                AddressProbe, Envelope, HostIdentity, Inbox, OutboundSnapshot, Transport,
            };

            impl Transport for $transport {
                fn start(&self, local: Identity, inbox: Inbox) -> std::io::Result<()> {
                    self.shared.start(local, inbox)
                }

                fn start_host(&self, local: HostIdentity, inbox: Inbox) -> std::io::Result<()> {
                    self.shared.start_host(local, inbox)
                }

                fn send_envelope(&self, to: &Peer, envelope: Envelope) {
                    self.shared.send_envelope(to, envelope);
                }

                fn send(&self, to: &Peer, message: Message) {
                    self.shared.send(to, message);
                }

                fn connect(&self, to: &Peer) {
                    self.shared.connect(to);
                }

                fn set_members(&self, members: &[Peer]) {
                    self.shared.set_members(members);
                }

                fn set_fallback_addresses(&self, configured: &[Peer]) {
                    self.shared.set_fallback_addresses(configured);
                }

                fn probe_address(&self, probe: AddressProbe) {
                    self.shared.probe_address(probe);
                }

                fn address_form(&self) -> AddressForm {
                    AddressForm::HostPort
                }

                fn send_snapshot(&self, to: &Peer, snapshot: OutboundSnapshot) {
                    self.shared.send_snapshot(to, snapshot);
                }

                fn set_snapshot_rate(&self, bytes_per_second: Option<u64>) {
                    self.shared.set_snapshot_rate(bytes_per_second);
                }

                fn stop(&self) {
                    self.shared.stop();
                }

                fn message_bytes_max(&self) -> Option<usize> {
                    self.shared.message_bytes_max()
                }

                fn local_address(&self) -> Option<String> {
                    self.shared.local_address()
                }

                fn stated_address(&self) -> Option<String> {
                    self.shared.stated_address()
                }

                fn connections(&self) -> Option<u64> {
                    self.shared.connections()
                }
            }
        };
    };
}
