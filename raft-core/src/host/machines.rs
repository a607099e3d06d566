//! [`StateMachines`], the factory from which a host gets a state machine for each group.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crate::id::GroupId;
use crate::replica::api::error::panic_message;
use crate::state_machine::{StateMachine, StateMachineError};

/// Opens and deletes the state machines of a host's groups.
///
/// Any `Fn(&GroupInfo) -> Result<M, StateMachineError>` implements it, for machines that keep
/// nothing on disk.
///
/// **Thread.** Four threads call it at once, or up to 512 if calls are slow,
/// never for the same group. Calls may block, unless
/// [`StateMachines::may_block`] says otherwise.
pub trait StateMachines: Send + Sync + 'static {
    /// Opens the state machine of a group, with the state that it has stored, if any. Called
    /// whenever a replica starts, after the group's earlier machine was dropped. Also called before
    /// a replica is [set aside](super::Host::copies), if the stores may lack a part of its state.
    ///
    /// # Errors
    /// Any error. A new replica is declined, and its leader asks again later.
    /// [`StateMachines::delete`] is not called then, because the files may be older than the
    /// replica: remove those that the failed call has created. A stored replica is
    /// [stopped](super::GroupState::Stopped), and the call is repeated after pauses that double
    /// from an election timeout to a minute.
    fn open(&self, group: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError>;

    /// Removes everything that the group's machine has stored, durably. Called when a replica is
    /// deleted, after its machine was dropped. A crash repeats the call, so it must be idempotent.
    /// Does nothing by default.
    ///
    /// # Errors
    /// Any error. The replica stays stopped, and the host repeats the call after pauses that double
    /// from a second to an hour.
    fn delete(&self, group: &GroupInfo) -> Result<(), StateMachineError> {
        let _ = group;
        Ok(())
    }

    /// Whether `open`, `delete`, or a new machine's `restore` may block. If not, and the store
    /// never blocks either, the host starts replicas on its event loop.
    fn may_block(&self) -> bool {
        true
    }
}

/// Identifies a group. A host knows this before it has any of the group's data.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupInfo {
    /// The group.
    pub id: GroupId,
    /// The [label](super::Create::label) that it was created with. It never changes. Empty if the
    /// group has none. It is also empty on a host that has taken over a lone node's data, until a
    /// member reports the label and the replica restarts.
    pub label: Arc<str>,
}

/// The largest size of a group's label, in bytes.
pub const LABEL_BYTES_MAX: usize = 256;

/// The label of the group that stores a cluster's directory. No caller can choose it, because it
/// has a control character. Such a group is hidden from the user's [`StateMachines`], and from the
/// host's lists, totals and events.
pub const INTERNAL_LABEL: &str = "\u{1}directory";

/// Opens each group with the machines that its label selects.
pub(super) struct AllMachines {
    pub(super) of_user: Box<dyn StateMachines>,
    pub(super) internal: Option<Box<dyn StateMachines>>,
}

impl StateMachines for AllMachines {
    fn open(&self, group: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        match &self.internal {
            _ if !group.is_internal() => self.of_user.open(group),
            Some(internal) => internal.open(group),
            None => Err(StateMachineError::new(
                "this group is the cluster's directory, and the program keeps none: start the host with DirectoryOptions",
            )),
        }
    }

    fn delete(&self, group: &GroupInfo) -> Result<(), StateMachineError> {
        match &self.internal {
            _ if !group.is_internal() => self.of_user.delete(group),
            Some(internal) => internal.delete(group),
            None => Ok(()),
        }
    }

    fn may_block(&self) -> bool {
        self.of_user.may_block()
    }
}

impl GroupInfo {
    pub(super) fn is_internal(&self) -> bool {
        &*self.label == INTERNAL_LABEL
    }

    /// A group with this label.
    pub fn new(id: GroupId, label: &str) -> Self {
        let label = label.into();
        Self { id, label }
    }
}

/// Whether a label is short enough, and safe to show in a terminal. The internal one is never
/// shown.
pub(super) fn is_valid_label(label: &str) -> bool {
    label == INTERNAL_LABEL || (label.len() <= LABEL_BYTES_MAX && !label.contains(char::is_control))
}

impl<F, M> StateMachines for F
where
    F: Fn(&GroupInfo) -> Result<M, StateMachineError> + Send + Sync + 'static,
    M: StateMachine,
{
    fn open(&self, group: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        Ok(Box::new(self(group)?))
    }
}

/// Turns a panic of the user's code into an error.
pub(super) fn guarded<T>(call: impl FnOnce() -> T) -> Result<T, StateMachineError> {
    // The values of the call are dropped with it, and never used again.
    catch_unwind(AssertUnwindSafe(call)).map_err(|panic| {
        StateMachineError::new(format!("it panicked: {}", panic_message(panic.as_ref())))
    })
}
