//! Lets a service hold back commands that an older member could not apply, during a rolling
//! upgrade.
//!
//! Only the service knows which program each member runs, and it stores that once for the whole
//! process. Replicas reach it through [`ProgramHooks`]. A node without a service has no hooks.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;

use super::api::error::ProposeError;
use crate::id::{GroupId, NodeId};

/// The calls that a replica makes to its service. None may block.
pub trait ProgramHooks: Send + Sync {
    /// A member has sent an announcement. Called on the event loop.
    fn hear(&self, from: NodeId, announcement: Vec<u8>);

    /// Rewrites a command into an equivalent form that more programs can read, if there is one.
    /// Called before [`ProgramHooks::admit_to`], on the caller's thread. Idempotent.
    fn adapt(&self, payload: Bytes) -> Bytes {
        payload
    }

    /// The reason why a command must wait, if a different process with an older program would
    /// propose it without noticing that reason.
    fn objection(&self, _payload: &Bytes) -> Option<ProposeError> {
        None
    }

    /// Called for each command of `group` before it is proposed, on the caller's thread. `None` lets it pass at once.
    ///
    /// `version` decodes the command, and returns `None` if it is unknown. `within` is the caller's time limit.
    fn admit_to(
        &self,
        _group: GroupId,
        payload: &Bytes,
        version: &dyn Fn() -> Option<u16>,
        within: Option<Duration>,
    ) -> Option<Admission> {
        self.admit(payload, version, within)
    }

    /// As [`ProgramHooks::admit_to`], for hooks that treat all groups alike.
    fn admit(
        &self,
        _payload: &Bytes,
        _version: &dyn Fn() -> Option<u16>,
        _within: Option<Duration>,
    ) -> Option<Admission> {
        None
    }

    /// Whether the program of a different process knows the commands of a log with this version.
    fn can_run_on(&self, _process: NodeId, _command_version: u16) -> bool {
        true
    }

    /// The command version that each other process has last announced. Called on the event loop.
    fn last_versions(&self) -> Arc<LastVersions>;
}

/// The latest command version of each of some nodes.
pub type LastVersions = BTreeMap<NodeId, u16>;

/// The decision on a command that has to wait.
pub type Admission = Pin<Box<dyn Future<Output = Result<(), ProposeError>> + Send + Sync>>;

/// The hooks of a process, once its service has set them. Clones share them.
#[derive(Clone, Default)]
pub struct HookSlot(Arc<OnceLock<Arc<dyn ProgramHooks>>>);

impl HookSlot {
    /// Only the first call has an effect.
    pub fn set(&self, hooks: Arc<dyn ProgramHooks>) {
        self.0.get_or_init(|| hooks);
    }

    /// See [`ProgramHooks::adapt`]. A node does this for each attempt, and the result may change between two. So do it beforehand
    /// for a named request, whose attempts must have the same bytes.
    #[inline]
    pub fn adapt(&self, payload: Bytes) -> Bytes {
        match self.get() {
            Some(hooks) => hooks.adapt(payload),
            None => payload,
        }
    }

    /// See [`ProgramHooks::objection`]. Ask before a different process gets the command to propose.
    pub fn objection(&self, payload: &Bytes) -> Option<ProposeError> {
        self.get()?.objection(payload)
    }

    pub(crate) fn get(&self) -> Option<&dyn ProgramHooks> {
        self.0.get().map(Arc::as_ref)
    }
}

impl fmt::Debug for HookSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HookSlot").finish_non_exhaustive()
    }
}
