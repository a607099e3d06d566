//! Holds back a command with a variant that a member of its group may not know.
//!
//! Every proposal of the process passes this gate, so the usual case costs only a few atomic loads. A variant is *held*
//! until the cluster has recorded its first use. A command with a held variant waits while the
//! [exchange](super::exchange) asks the members.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::RwLock;
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::program::{Admission, LastVersions, ProgramHooks, Variants};
use raft_core::node::ProposeError;
use raft_core::sessions::machine_command;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::record::Record;
use super::types::Shape;
use crate::edits::by_name::{Encoded, has_marks, scan};

pub(super) struct Gate {
    /// Whether the process is a host. The groups of a host have different members, so a use in one says nothing about the others.
    is_host: bool,
    /// Whether any variant is held. If not, a command costs only a look at this flag.
    holds_any: AtomicBool,
    /// Whether an optional `ByName` field is held. Only then may a command need its default fields left out.
    holds_optional_field: AtomicBool,
    /// Whether a peer cannot read [marks](crate::edits::message_pack::Marks), so that commands with one must wait.
    holds_marks: AtomicBool,
    known: RwLock<GateRules>,
    announcements: mpsc::Sender<(NodeId, Vec<u8>)>,
    first_uses: mpsc::Sender<FirstUse>,
    /// A caller may propose outside of any runtime.
    runtime: Handle,
}

/// The announcements and the waiting commands that a [`Gate`] passes to the exchange.
pub(super) struct Inbox {
    pub(super) announcements: mpsc::Receiver<(NodeId, Vec<u8>)>,
    pub(super) first_uses: mpsc::Receiver<FirstUse>,
}

/// A command that waits at the gate.
pub(super) struct FirstUse {
    pub(super) group: GroupId,
    pub(super) shape: Shape,
    /// Its variants that were never used, or that a host lacks.
    pub(super) variants: Variants,
    /// All its variants. A comparison reaches a nested one only through those around it.
    pub(super) contained: Variants,
    pub(super) version: u16,
    pub(super) reply: oneshot::Sender<Result<(), ProposeError>>,
}

/// A command with held variants.
pub(super) struct HeldCommand {
    command: Bytes,
    shape: Shape,
    pub(super) variants: Variants,
}

/// What the gate derives from the node's [`Record`].
struct GateRules {
    shape: Shape,
    /// The variants that need a decision.
    held: Variants,
    versions: Arc<LastVersions>,
    /// The peers that have announced a program, each with the used variants that it lacks.
    lacked: BTreeMap<NodeId, Variants>,
    /// A peer whose last program cannot read a mark.
    without_marks: Option<NodeId>,
}

const QUEUED_MAX: usize = 256;

impl Gate {
    pub(super) fn new(record: &Record, is_host: bool) -> (Self, Inbox) {
        let (announcement_sender, announcements) = mpsc::channel(QUEUED_MAX);
        let (first_use_sender, first_uses) = mpsc::channel(QUEUED_MAX);
        let known = GateRules::of(record, is_host);
        let gate = Self {
            is_host,
            holds_any: AtomicBool::new(!known.held.is_empty()),
            holds_optional_field: AtomicBool::new(known.holds_optional_field()),
            holds_marks: AtomicBool::new(known.without_marks.is_some()),
            known: RwLock::new(known),
            announcements: announcement_sender,
            first_uses: first_use_sender,
            runtime: Handle::current(),
        };

        (
            gate,
            Inbox {
                announcements,
                first_uses,
            },
        )
    }

    /// Lets the used variants of `record` pass, unless a host lacks them.
    pub(super) fn follow(&self, record: &Record) {
        let next = GateRules::of(record, self.is_host);

        let mut known = self.known.write();
        self.holds_any
            .store(!next.held.is_empty(), Ordering::Relaxed);
        self.holds_optional_field
            .store(next.holds_optional_field(), Ordering::Relaxed);
        self.holds_marks
            .store(next.without_marks.is_some(), Ordering::Relaxed);
        *known = next;
    }

    /// `None` if the payload has no held variant.
    pub(super) fn held_in(&self, payload: &Bytes) -> Option<HeldCommand> {
        if !self.holds_any.load(Ordering::Relaxed) {
            return None;
        }
        let command = machine_command(payload).ok()??;

        let known = self.known.read();
        let mut variants = Variants::new();
        scan(&known.shape.0.command, &command, &mut |variant| {
            if known.held.contains(&variant) {
                variants.insert(variant);
            }
        });

        (!variants.is_empty()).then(|| HeldCommand {
            command,
            shape: known.shape.clone(),
            variants,
        })
    }
}

impl GateRules {
    fn of(record: &Record, is_host: bool) -> Self {
        let shape = record.own.program.shape.clone();
        let peers = record.peers.keys();
        let lacked = BTreeMap::from_iter(peers.map(|id| (*id, record.lacked_by(*id))));
        let mut held = &shape.0.command.variants() - &record.own.used;
        if is_host {
            held.extend(lacked.values().flatten());
        }

        let versions = record
            .peers
            .iter()
            .filter_map(|(id, program)| Some((*id, program.version?)))
            .collect();

        Self {
            shape,
            held,
            versions: Arc::new(versions),
            lacked,
            without_marks: record.peer_without_marks(),
        }
    }

    fn holds_optional_field(&self) -> bool {
        let commands = &self.shape.0.command;
        self.held
            .iter()
            .any(|id| commands.optional_field(*id).is_some())
    }
}

impl FirstUse {
    /// Whether one decision holds for both commands.
    pub(super) fn asks_as(&self, other: &Self) -> bool {
        (self.group, self.version) == (other.group, other.version)
            && (&self.variants, &self.contained) == (&other.variants, &other.contained)
            && self.shape == other.shape
    }
}

impl HeldCommand {
    /// All variants of the command.
    pub(super) fn contained(&self) -> Variants {
        let mut contained = Variants::new();
        scan(&self.shape.0.command, &self.command, &mut |variant| {
            contained.insert(variant);
        });
        contained
    }

    /// The `payload` of this command, without the held fields that have their defaults.
    fn without_defaults(&self, payload: &[u8]) -> Option<Bytes> {
        let command = Encoded {
            shape: &self.shape.0.command,
            reader: self.shape.0.reader()?,
            bytes: &self.command,
        };

        let adapted = command.without_defaults(&self.variants)?;
        let header = payload.strip_suffix(command.bytes)?;
        Some([header, &adapted].concat().into())
    }
}

impl ProgramHooks for Gate {
    fn hear(&self, from: NodeId, announcement: Vec<u8>) {
        // A question is repeated until its answer has arrived.
        drop(self.announcements.try_send((from, announcement)));
    }

    fn adapt(&self, payload: Bytes) -> Bytes {
        if !self.holds_optional_field.load(Ordering::Relaxed) {
            return payload;
        }

        self.held_in(&payload)
            .and_then(|held| held.without_defaults(&payload))
            .unwrap_or(payload)
    }

    fn objection(&self, payload: &Bytes) -> Option<ProposeError> {
        if !self.holds_marks.load(Ordering::Relaxed) {
            return None;
        }
        let command = machine_command(payload).ok()??;

        let known = self.known.read();
        let member = known.without_marks?;
        has_marks(&known.shape.0.command, &command).then(|| ProposeError::NewVariant {
            variant: "a `Some` around `None` or null in `ByName`".into(),
            member,
        })
    }

    fn admit_to(
        &self,
        group: GroupId,
        payload: &Bytes,
        version: &dyn Fn() -> Option<u16>,
        within: Option<Duration>,
    ) -> Option<Admission> {
        if let Some(objection) = self.objection(payload) {
            return Some(Box::pin(ready(Err(objection))));
        }

        let held = self.held_in(payload)?;
        let version = version()?;

        let queue = self.first_uses.clone();
        let decision = async move {
            let (reply, answer) = oneshot::channel();
            queue
                .send(FirstUse {
                    group,
                    contained: held.contained(),
                    shape: held.shape,
                    variants: held.variants,
                    version,
                    reply,
                })
                .await
                .ok()?;
            answer.await.ok()
        };

        let _timers = self.runtime.enter();
        let decision = timeout(within.unwrap_or(Duration::MAX), decision);
        Some(Box::pin(async {
            match decision.await {
                Ok(Some(decision)) => decision,
                // The service is stopping.
                Ok(None) => Err(ProposeError::NotLeader { leader: None }),
                Err(_) => Err(ProposeError::TimedOut { appended: None }),
            }
        }))
    }

    fn can_run_on(&self, process: NodeId, command_version: u16) -> bool {
        let known = self.known.read();
        let Some(lacked) = known.lacked.get(&process) else {
            // Nothing is known of a process that has not announced its program.
            return command_version == 0;
        };

        let version = known.versions.get(&process);
        lacked.is_empty() && version.is_none_or(|version| *version >= command_version)
    }

    fn last_versions(&self) -> Arc<LastVersions> {
        Arc::clone(&self.known.read().versions)
    }
}

#[cfg(test)]
mod tests {
    use raft_core::codec::encode_command;

    use super::super::program::Program;
    use super::*;
    use crate::ByName;

    #[tokio::test]
    async fn a_command_with_a_mark_waits_until_every_peer_reads_marks() {
        type Command = ByName<Option<Option<u8>>>;

        let current = Program::new(Shape::of::<Command, ()>(), Some(0));
        let mut former = current.clone();
        former.reads_marks = false;
        let mut record = Record::assume(current.clone());
        let peer = NodeId::new(2);

        for is_host in [false, true] {
            record.peers.insert(peer, former.clone());
            let (gate, _inbox) = Gate::new(&record, is_host);
            let admission = |limit| {
                let payload = encode_command::<Command>(&ByName::new(limit)).unwrap();
                gate.admit_to(GroupId::default(), &payload.into(), &|| Some(0), None)
            };

            assert!(admission(None).is_none());
            let held = admission(Some(None)).unwrap().await;
            assert!(matches!(held, Err(ProposeError::NewVariant { member, .. }) if member == peer));

            record.peers.insert(peer, current.clone());
            gate.follow(&record);
            assert!(admission(Some(None)).is_none());
        }
    }
}
