//! Holds back a command that contains a variant for the first time. Every replica of the process calls this.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use bytes::Bytes;
use raft_core::id::NodeId;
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
    /// Without an unused variant, a command costs only a look at this flag.
    has_unused: AtomicBool,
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
    /// Its variants that were never used.
    pub(super) variants: Variants,
    pub(super) version: u16,
    pub(super) reply: oneshot::Sender<Result<(), ProposeError>>,
}

#[derive(Default)]
struct Known {
    unused: Variants,
    versions: Arc<LastVersions>,
}

const QUEUED_MAX: usize = 256;

impl Gate {
    pub(super) fn new(record: &Record) -> (Self, Inbox) {
        let (announcement_sender, announcements) = mpsc::channel(QUEUED_MAX);
        let (first_use_sender, first_uses) = mpsc::channel(QUEUED_MAX);
        let gate = Self {
            shape: record.own.program.shape.clone(),
            has_unused: AtomicBool::new(true),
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

    /// Lets the used variants of `record` pass.
    pub(super) fn follow(&self, record: &Record) {
        let unused = &self.shape.0.command.variants() - &record.own.used;
        let versions = record
            .peers
            .iter()
            .filter_map(|(id, program)| Some((*id, program.version?)))
            .collect();

        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        self.has_unused.store(!unused.is_empty(), Ordering::Relaxed);
        *known = Known {
            unused,
            versions: Arc::new(versions),
        };
    }

    /// `None` if the payload has no unused variant.
    fn unused_in(&self, payload: &Bytes) -> Option<Variants> {
        if !self.has_unused.load(Ordering::Relaxed) {
            return None;
        }
        let command = machine_command(payload).ok()??;

        let known = self.known();
        let mut found = Variants::new();
        self.shape.0.command.scan(&command, &mut |variant| {
            if known.unused.contains(&variant) {
                found.insert(variant);
            }
        });
        (!found.is_empty()).then_some(found)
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

    fn admit(
        &self,
        payload: &Bytes,
        version: &dyn Fn() -> Option<u16>,
        within: Option<Duration>,
    ) -> Option<Admission> {
        let variants = self.unused_in(payload)?;
        let version = version()?;

        let queue = self.first_uses.clone();
        let decision = async move {
            let (reply, answer) = oneshot::channel();
            queue
                .send(FirstUse {
                    variants,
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

    fn last_versions(&self) -> Arc<LastVersions> {
        Arc::clone(&self.known().versions)
    }
}
