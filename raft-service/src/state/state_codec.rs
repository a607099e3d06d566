//! [`StateCodec`]: the checked snapshots and the digest of a state in memory, for any state machine.

use std::any::{Any, type_name};
use std::fmt;
use std::io::Read;
use std::marker::PhantomData;
use std::sync::Arc;

use raft_core::id::GroupId;
use raft_core::internal::states::with_conversion;
use raft_core::state_machine::{DigestView, RestoreCheck};
use raft_core::{SnapshotView, StateMachineError};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::digest::{digest_of, digest_version};
use super::load_context::LoadContext;
use super::snapshot::{Encoder, encoded_view, streamed_view};
use super::state_type::{Decoded, Encoding, StateType};

/// Gives a [`TypedStateMachine`](raft_core::TypedStateMachine) or an
/// [`AsyncStateMachine`](raft_core::AsyncStateMachine) the checked snapshots and the digest of a
/// [`Replicated`](crate::Replicated) state, so that you need not write them. `T` is the part of the machine that is
/// stored.
///
/// Everything that `Replicated` says about snapshots holds: each one is loaded once before it is stored, and a program that would
/// [drop a stored value](crate::Replicated::RETIRED_FIELDS) is rejected at its start and by the command `check`.
///
/// Pass it to [`Group::of_checked_machine`](crate::Group::of_checked_machine) or its async form, and keep the codec that you get
/// back in the machine. Each of four methods of the machine then calls the one of the same name:
///
/// ```
/// use std::collections::BTreeSet;
/// use std::io::Read;
/// use std::sync::Arc;
///
/// use raft_core::state_machine::{DigestView, RestoreCheck};
/// use raft_core::{AsyncStateMachine, EntryMeta, SnapshotView, StateMachineError};
/// use raft_service::{Group, StateCodec};
/// use tokio::sync::RwLock;
///
/// struct Names {
///     taken: Arc<RwLock<BTreeSet<String>>>,
///     codec: StateCodec<BTreeSet<String>>,
/// }
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// enum Command {
///     Take(String),
/// }
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// enum Response {
///     Taken { is_new: bool },
/// }
///
/// impl AsyncStateMachine for Names {
///     type Command = Command;
///     type Response = Response;
///
///     async fn apply(&mut self, _: EntryMeta, command: Command) -> Response {
///         match command {
///             Command::Take(name) => Response::Taken { is_new: self.taken.write().await.insert(name) },
///         }
///     }
///
///     async fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
///         self.codec.snapshot(&*self.taken.read().await)
///     }
///
///     async fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
///         *self.taken.write().await = self.codec.restore(from)?;
///         Ok(())
///     }
///
///     async fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
///         self.codec.digest_view(&*self.taken.read().await)
///     }
///
///     fn restore_check(&self) -> Option<RestoreCheck> {
///         self.codec.restore_check()
///     }
/// }
///
/// let names = Group::of_checked_async_machine(StateCodec::new(), async |_, codec| {
///     let taken = Arc::default();
///     Ok((Names { taken: Arc::clone(&taken), codec }, taken))
/// });
/// ```
///
/// In a test or on a plain `Node`, give the machine a new codec directly. The configuration key `accept_loss` then does
/// not apply.
pub struct StateCodec<T> {
    pub(crate) state_type: StateType,
    pub(crate) loading: Arc<LoadContext>,
    group: GroupId,
    digest_version: u32,
    digest_ignores_order: bool,
    state: PhantomData<fn(T) -> T>,
}

impl<T: Serialize + DeserializeOwned + Send + 'static> StateCodec<T> {
    /// A codec without retired fields.
    pub fn new() -> Self {
        let state_type = StateType {
            list_of_retired: "StateCodec::retired_fields",
            ..StateType::of::<T>(Encoding::MessagePack, &[])
        };
        Self::of(state_type, Arc::new(LoadContext::new(type_name::<T>())))
    }

    pub(super) fn of(state_type: StateType, loading: Arc<LoadContext>) -> Self {
        Self {
            state_type,
            loading,
            group: GroupId::default(),
            digest_version: 0,
            digest_ignores_order: false,
            state: PhantomData,
        }
    }

    /// Sets the fields whose values may be dropped. See [`Replicated::RETIRED_FIELDS`](crate::Replicated::RETIRED_FIELDS), which
    /// also covers the commands.
    #[must_use]
    pub fn retired_fields(mut self, paths: &'static [&'static str]) -> Self {
        self.state_type.retired_fields = paths;
        self
    }

    /// See [`Replicated::DIGEST_VERSION`](crate::Replicated::DIGEST_VERSION). The default is 0.
    #[must_use]
    pub fn digest_version(mut self, version: u32) -> Self {
        self.digest_version = version;
        self
    }

    /// See [`Replicated::DIGEST_IGNORES_ORDER`](crate::Replicated::DIGEST_IGNORES_ORDER). The default is `false`.
    #[must_use]
    pub fn digest_ignores_order(mut self, ignores: bool) -> Self {
        self.digest_ignores_order = ignores;
        self
    }

    /// Sets the reader for the snapshots and backups that the machine has written before it had a codec. Without one, they are read
    /// as JSON. They must not begin with the byte `0xc1`, and nothing checks what `read` drops.
    ///
    /// The former program cannot read the new snapshots. So there is no rollback, and a member that needs a snapshot must be
    /// upgraded first.
    #[must_use]
    pub fn former_format(mut self, read: fn(&[u8]) -> Result<T, StateMachineError>) -> Self {
        let read = move |stored: &[u8]| -> Decoded { Ok(Box::new(read(stored)?)) };

        // Leaking one pointer keeps the type of a state `Copy`.
        self.state_type.read_former = Some(Box::leak(Box::new(read)));
        self
    }

    /// Encodes the state now, so commands wait meanwhile.
    ///
    /// # Errors
    /// [`StateMachineError`] if its `Serialize` fails.
    pub fn snapshot(&self, state: &T) -> Result<SnapshotView, StateMachineError> {
        self.snapshot_with(state, Box::new(|| None))
    }

    /// Encodes a [frozen copy](crate::Replicated::frozen_copy) later, on a different thread.
    pub fn snapshot_of_copy(&self, frozen: T) -> SnapshotView {
        self.loading.note_snapshot(self.group);
        streamed_view(Box::new(frozen), self.state_type, Arc::clone(&self.loading))
    }

    /// Reads a snapshot or a backup.
    ///
    /// # Errors
    /// [`StateMachineError`] if `T` cannot read it, or would drop a value. The message names the field and the remedy. Return the error
    /// unchanged, so that a running member waits for an upgrade.
    pub fn restore(&self, from: &mut dyn Read) -> Result<T, StateMachineError> {
        let group = Some(self.group);
        let state: Box<dyn Any> = self.state_type.load(&self.loading, group, from)?;
        Ok(*state.downcast().expect("it was decoded as this type"))
    }

    /// Hashes the state now, so commands wait meanwhile. The result is never `None`.
    ///
    /// # Errors
    /// [`StateMachineError`] if its `Serialize` fails.
    pub fn digest_view(&self, state: &T) -> Result<Option<DigestView>, StateMachineError> {
        let digest = digest_bytes(state, self.digest_ignores_order)?;
        let view = DigestView::new(move |hasher| hasher.add(&[&digest]));
        Ok(Some(self.versioned(view)))
    }

    /// Hashes a [frozen copy](crate::Replicated::frozen_copy) later, on a different thread.
    pub fn digest_view_of_copy(&self, frozen: T) -> DigestView {
        let ignores_order = self.digest_ignores_order;
        let view =
            DigestView::new(move |hasher| hasher.add(&[&digest_bytes(&frozen, ignores_order)?]));
        self.versioned(view)
    }

    /// Loads a backup before it is restored, and removes the fields that `T` lacks. The result is never `None`.
    pub fn restore_check(&self) -> Option<RestoreCheck> {
        Some(restore_check(self.state_type, &self.loading))
    }

    pub(super) fn snapshot_with(
        &self,
        state: &T,
        encode_again: Encoder,
    ) -> Result<SnapshotView, StateMachineError> {
        self.loading.note_snapshot(self.group);

        let encoded = self.state_type.encoded(state, &self.loading)?;
        let loading = Arc::clone(&self.loading);
        Ok(encoded_view(
            encoded,
            encode_again,
            self.state_type,
            loading,
        ))
    }

    fn versioned(&self, view: DigestView) -> DigestView {
        view.version(digest_version(
            self.digest_version,
            self.digest_ignores_order,
        ))
    }
}

impl<T> StateCodec<T> {
    /// The codec of one replica.
    pub(crate) fn for_group(&self, group: GroupId) -> Self {
        Self {
            group,
            loading: Arc::clone(&self.loading),
            ..*self
        }
    }
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Default for StateCodec<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Clone for StateCodec<T> {
    fn clone(&self) -> Self {
        self.for_group(self.group)
    }
}

impl<T> fmt::Debug for StateCodec<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("StateCodec")
            .field(&self.state_type.name)
            .finish()
    }
}

fn restore_check(state_type: StateType, loading: &Arc<LoadContext>) -> RestoreCheck {
    let for_check = Arc::clone(loading);
    let check = RestoreCheck::new(move |_, from| state_type.load(&for_check, None, from).map(drop));

    let loading = Arc::clone(loading);
    with_conversion(check, move |backup| {
        state_type.convert_backup(&loading, backup)
    })
}

fn digest_bytes<T: Serialize>(
    state: &T,
    ignores_order: bool,
) -> Result<[u8; 16], StateMachineError> {
    digest_of(state, ignores_order)
        .map(u128::to_le_bytes)
        .map_err(StateMachineError::new)
}
