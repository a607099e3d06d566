//! Holds back a command with a variant that a member of its group may not know. Every replica of the process calls this.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use bytes::Bytes;
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::program::{Admission, LastVersions, ProgramHooks, Variants};
use raft_core::node::ProposeError;
use raft_core::sessions::machine_command;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::program::Shape;
use super::record::Record;

pub(super) struct Gate {
    shape: Shape,
    /// Whether the process is a host. The groups of a host have different members, so a use in one says nothing about the others.
    is_host: bool,
    /// Without a held variant, a command costs only a look at this flag.
    holds_any: AtomicBool,
    known: RwLock<Known>,
    announcements: mpsc::Sender<(NodeId, Vec<u8>)>,
    first_uses: mpsc::Sender<FirstUse>,
    /// A caller may propose outside of any runtime.
    runtime: Handle,
}

/// The work that a [`Gate`] passes on.
pub(super) struct Inbox {
    pub(super) announcements: mpsc::Receiver<(NodeId, Vec<u8>)>,
    pub(super) first_uses: mpsc::Receiver<FirstUse>,
}

/// A command that waits at the gate.
pub(super) struct FirstUse {
    pub(super) group: GroupId,
    /// Its variants that were never used, or that a host lacks.
    pub(super) variants: Variants,
    /// All its variants. A comparison reaches a nested one only through those around it.
    pub(super) contained: Variants,
    pub(super) version: u16,
    pub(super) reply: oneshot::Sender<Result<(), ProposeError>>,
}

#[derive(Default)]
struct Known {
    /// The variants that need a decision.
    held: Variants,
    versions: Arc<LastVersions>,
    /// The peers that have announced a program, each with the used variants that it lacks.
    lacked: BTreeMap<NodeId, Variants>,
}

const QUEUED_MAX: usize = 256;

impl Gate {
    pub(super) fn new(record: &Record, is_host: bool) -> (Self, Inbox) {
        let (announcement_sender, announcements) = mpsc::channel(QUEUED_MAX);
        let (first_use_sender, first_uses) = mpsc::channel(QUEUED_MAX);
        let gate = Self {
            shape: record.own.program.shape.clone(),
            is_host,
            holds_any: AtomicBool::new(true),
            known: RwLock::default(),
            announcements: announcement_sender,
            first_uses: first_use_sender,
            runtime: Handle::current(),
        };

        gate.follow(record);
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
        let peers = record.peers.keys();
        let lacked = BTreeMap::from_iter(peers.map(|id| (*id, record.lacked_by(*id))));
        let mut held = &self.shape.0.command.variants() - &record.own.used;
        if self.is_host {
            held.extend(lacked.values().flatten());
        }

        let versions = record
            .peers
            .iter()
            .filter_map(|(id, program)| Some((*id, program.version?)))
            .collect();

        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        self.holds_any.store(!held.is_empty(), Ordering::Relaxed);
        *known = Known {
            held,
            versions: Arc::new(versions),
            lacked,
        };
    }

    /// The held variants of a payload, and all its variants. `None` if it has no held one.
    fn held_in(&self, payload: &Bytes) -> Option<(Variants, Variants)> {
        if !self.holds_any.load(Ordering::Relaxed) {
            return None;
        }
        let command = machine_command(payload).ok()??;

        let known = self.known();
        let mut found = Variants::new();
        self.shape.0.command.scan(&command, &mut |variant| {
            if known.held.contains(&variant) {
                found.insert(variant);
            }
        });
        if found.is_empty() {
            return None;
        }

        let mut contained = Variants::new();
        self.shape.0.command.scan(&command, &mut |variant| {
            contained.insert(variant);
        });
        Some((found, contained))
    }

    fn known(&self) -> RwLockReadGuard<'_, Known> {
        self.known.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ProgramHooks for Gate {
    fn hear(&self, from: NodeId, announcement: Vec<u8>) {
        // A question is repeated until its answer has arrived.
        drop(self.announcements.try_send((from, announcement)));
    }

    fn admit_to(
        &self,
        group: GroupId,
        payload: &Bytes,
        version: &dyn Fn() -> Option<u16>,
        within: Option<Duration>,
    ) -> Option<Admission> {
        let (variants, contained) = self.held_in(payload)?;
        let version = version()?;

        let queue = self.first_uses.clone();
        let decision = async move {
            let (reply, answer) = oneshot::channel();
            queue
                .send(FirstUse {
                    group,
                    variants,
                    contained,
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
        let known = self.known();
        let Some(lacked) = known.lacked.get(&process) else {
            // A release before 0.1.4 announces nothing.
            return command_version == 0;
        };

        let version = known.versions.get(&process);
        lacked.is_empty() && version.is_none_or(|version| *version >= command_version)
    }

    fn last_versions(&self) -> Arc<LastVersions> {
        Arc::clone(&self.known().versions)
    }
}
