//! A state machine and a transport that behave like the usual ones, except where a test says otherwise.

use std::io::{self, Read};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use raft_core::Identity;
use raft_core::address::AddressForm;
use raft_core::membership::Peer;
use raft_core::memory::NetworkTransport;
use raft_core::message::Message;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{
    CommandVersions, Committed, RestoreCheck, SnapshotView, StateMachine, StateMachineError,
};
use raft_core::transport::{Envelope, HostIdentity, Inbox, OutboundSnapshot, Transport};

type BeforeApply = dyn Fn(&[Committed]) + Send;
type Restore = dyn FnMut(&SnapshotMeta, &mut dyn Read) -> Result<(), StateMachineError> + Send;

/// Passes commands and snapshots to another machine. Its backups are of a kind of their own.
pub(crate) struct Altered {
    machine: Box<dyn StateMachine>,
    pub(crate) before_apply: Box<BeforeApply>,
    /// Is called instead of the other machine's `restore`.
    pub(crate) restore: Option<Box<Restore>>,
    pub(crate) check: Option<RestoreCheck>,
    pub(crate) versions: CommandVersions,
}

impl Altered {
    pub(crate) fn new(machine: impl StateMachine) -> Self {
        Self {
            machine: Box::new(machine),
            before_apply: Box::new(|_| {}),
            restore: None,
            check: None,
            versions: CommandVersions::default(),
        }
    }
}

impl StateMachine for Altered {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        (self.before_apply)(batch);
        self.machine.apply(batch)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.machine.snapshot()
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        match &mut self.restore {
            Some(restore) => restore(meta, from),
            None => self.machine.restore(meta, from),
        }
    }

    fn restore_check(&self) -> Option<RestoreCheck> {
        self.check.clone()
    }

    fn command_versions(&self) -> CommandVersions {
        self.versions.clone()
    }

    fn may_block(&self) -> bool {
        self.machine.may_block()
    }
}

/// Passes messages to a network in memory.
pub(crate) struct AlteredTransport {
    transport: NetworkTransport,
    pub(crate) form: AddressForm,
    pub(crate) bytes_max: Option<usize>,
    pub(crate) stated_address: Option<String>,
    /// The inbox of the host that has started it.
    pub(crate) inbox: Arc<OnceLock<Inbox>>,
}

impl AlteredTransport {
    pub(crate) fn new(transport: NetworkTransport) -> Self {
        Self {
            form: transport.address_form(),
            transport,
            bytes_max: None,
            stated_address: None,
            inbox: Arc::default(),
        }
    }
}

impl Transport for AlteredTransport {
    fn start(&self, local: Identity, inbox: Inbox) -> io::Result<()> {
        self.transport.start(local, inbox)
    }

    fn start_host(&self, local: HostIdentity, inbox: Inbox) -> io::Result<()> {
        self.inbox.get_or_init(|| inbox.clone());
        self.transport.start_host(local, inbox)
    }

    fn send_envelope(&self, to: &Peer, envelope: Envelope) {
        self.transport.send_envelope(to, envelope);
    }

    fn send(&self, to: &Peer, message: Message) {
        self.transport.send(to, message);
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
