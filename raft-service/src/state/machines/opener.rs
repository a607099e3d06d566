//! Hides the type of an application's state machine behind one function that opens it.
//!
//! An application's state machine may be in memory or on disk, synchronous or async, and has its own command and
//! response types. The code that starts replicas should not be generic over all that. So each constructor of `Group`
//! and `Groups` builds an [`Opener`], whose function returns two type-erased values:
//!
//! - the state machine, wrapped so that it decodes commands and applies a retried command only once;
//! - its *view*: the value from which the application reads, such as the shared state or a database reader.
//!
//! The types are known only here, so the constructors also record the [`Shape`]: the encoded layout of the commands
//! and responses, by which a node detects an incompatible build.

use std::sync::Arc;

use raft_core::host::GroupInfo;
use raft_core::internal::states::with_stored_first_state;
use raft_core::typed::{Durable, DurableError};
use raft_core::{
    Async, AsyncDurableStateMachine, AsyncStateMachine, DurableStateMachine, StateMachineError,
    TypedAdapter, TypedStateMachine,
};
use tokio::runtime::Handle;

use super::opening::{Opened, Opening};
use crate::edits::by_name::LostFields;
use crate::edits::shape::{Program, Sampler, Shape};
use crate::state::{InMemory, LoadContext, Replicated, StateCodec, StateType, state_type_of};

/// Opens a replica's state machine each time the replica starts, and describes that machine.
#[derive(Clone)]
pub(crate) struct Opener {
    pub(super) open: Arc<Open>,
    /// Whether the application's own function opens the machine. That function may create files, and returns a separate
    /// reader as the view. If `false`, the view is the `Replicated` state itself.
    pub(super) is_custom: bool,
    /// Whether the machine continues from its own files after a restart.
    pub(crate) is_on_disk: bool,
    /// Whether opening blocks until the service's runtime has completed a future.
    pub(super) is_async: bool,
    /// The shape and command version of this build, which the node records and announces to its peers.
    pub(crate) program: Program,
    /// Collects real values from applied commands, for the parts of the shape that the types alone do not reveal.
    pub(crate) sampler: Arc<Sampler>,
    /// The `ByName` fields that the application has removed on purpose, and that old log entries may still have.
    pub(crate) lost_fields: LostFields,
    /// What the library needs to check and load the state's snapshots. `None` unless the state is `Replicated`, or has
    /// a [`StateCodec`].
    pub(crate) replicated: Option<(StateType, Arc<LoadContext>)>,
}

/// Opens the state machine of one replica, and returns it with its view.
pub(super) type Open = dyn Fn(Opening<'_>) -> Result<Opened, StateMachineError> + Send + Sync;

/// The error for a machine that has a codec and no `restore_check`. Without that check, a backup with a field that
/// this build lacks would be restored, and then rejected by every replica.
const NO_RESTORE_CHECK: &str =
    "the state machine has a StateCodec and no `restore_check`: return that of the codec";

impl Opener {
    /// For a [`Replicated`] state. `initial` returns the state of a new group.
    pub(crate) fn in_memory<S: Replicated>(
        initial: impl Fn(&GroupInfo) -> S + Send + Sync + 'static,
    ) -> Self {
        let state_type = state_type_of::<S>();
        let loading = Arc::new(LoadContext::new(state_type.name));
        let replicated = Some((state_type, Arc::clone(&loading)));

        let open: Arc<Open> = Arc::new(move |opening| {
            let state = InMemory::of_service(
                initial(opening.group),
                Arc::clone(&loading),
                opening.group.id,
            );
            let view = state.view();
            Ok((Box::new(with_stored_first_state(TypedAdapter(state))), view))
        });
        let shape = Shape::of_program::<S::Command, S::Response>(S::RETIRED_FIELDS);

        Self {
            is_custom: false,
            replicated,
            ..Self::custom(open, shape, S::COMMAND_VERSION)
        }
    }

    /// For a machine in memory that writes its own snapshots. `open` returns the machine and its view.
    pub(crate) fn of_machine<M: TypedStateMachine, R: Send + Sync + 'static>(
        retired_fields: &'static [&'static str],
        open: impl Fn(Opening<'_>) -> Result<(M, R), DurableError> + Send + Sync + 'static,
    ) -> Self {
        let open: Arc<Open> = Arc::new(move |opening| {
            let (machine, reader) = open(opening).map_err(StateMachineError::new)?;
            let machine = with_stored_first_state(TypedAdapter(machine));
            Ok((Box::new(machine), Arc::new(reader)))
        });
        let shape = Shape::of_program::<M::Command, M::Response>(retired_fields);

        Self::custom(open, shape, M::COMMAND_VERSION)
    }

    /// For a machine that keeps its state in its own database. `open` returns the machine and its view.
    pub(crate) fn on_disk<M: DurableStateMachine, R: Send + Sync + 'static>(
        open: impl Fn(Opening<'_>) -> Result<(M, R), DurableError> + Send + Sync + 'static,
    ) -> Self {
        let open: Arc<Open> = Arc::new(move |opening| {
            let (machine, reader) = open(opening).map_err(StateMachineError::new)?;
            let machine = Durable::open(machine)?;
            Ok((Box::new(machine), Arc::new(reader)))
        });
        let shape = Shape::of_program::<M::Command, M::Response>(&[]);

        Self {
            is_on_disk: true,
            ..Self::custom(open, shape, M::COMMAND_VERSION)
        }
    }

    /// As [`Self::of_machine`], for an async machine.
    pub(crate) fn of_async_machine<M: AsyncStateMachine, R: Send + Sync + 'static>(
        retired_fields: &'static [&'static str],
        open: impl AsyncFn(Opening<'_>) -> Result<(M, R), DurableError> + Send + Sync + 'static,
    ) -> Self {
        let open: Arc<Open> = Arc::new(move |opening| {
            opening.block_on(async {
                let (machine, reader) = open(opening).await.map_err(StateMachineError::new)?;
                let machine = TypedAdapter(Async::new(machine, &Handle::current()));
                let machine = with_stored_first_state(machine);
                Ok::<Opened, _>((Box::new(machine), Arc::new(reader)))
            })
        });
        let shape = Shape::of_program::<M::Command, M::Response>(retired_fields);

        Self {
            is_async: true,
            ..Self::custom(open, shape, M::COMMAND_VERSION)
        }
    }

    /// As [`Self::on_disk`], for an async machine.
    pub(crate) fn on_disk_async<M: AsyncDurableStateMachine, R: Send + Sync + 'static>(
        open: impl AsyncFn(Opening<'_>) -> Result<(M, R), DurableError> + Send + Sync + 'static,
    ) -> Self {
        let open: Arc<Open> = Arc::new(move |opening| {
            opening.block_on(async {
                let (machine, reader) = open(opening).await.map_err(StateMachineError::new)?;
                let machine = Durable::open_async(machine).await?;
                Ok::<Opened, _>((Box::new(machine), Arc::new(reader)))
            })
        });
        let shape = Shape::of_program::<M::Command, M::Response>(&[]);

        Self {
            is_on_disk: true,
            is_async: true,
            ..Self::custom(open, shape, M::COMMAND_VERSION)
        }
    }

    /// As [`Self::of_machine`], for a machine that encodes its snapshots with `codec`. The library then checks that
    /// loading a snapshot drops no data.
    pub(crate) fn of_checked_machine<T: 'static, M: TypedStateMachine, R: Send + Sync + 'static>(
        codec: StateCodec<T>,
        open: impl Fn(Opening<'_>, StateCodec<T>) -> Result<(M, R), DurableError>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        let state_type = codec.state_type;
        let replicated = Some((state_type, Arc::clone(&codec.loading)));

        let opener = Self::of_machine(state_type.retired_fields, move |opening| {
            let (machine, reader) = open(opening, codec.for_group(opening.group.id))?;
            machine.restore_check().ok_or(NO_RESTORE_CHECK)?;
            Ok((machine, reader))
        });

        Self {
            replicated,
            ..opener
        }
    }

    /// As [`Self::of_checked_machine`], for an async machine.
    pub(crate) fn of_checked_async_machine<
        T: 'static,
        M: AsyncStateMachine,
        R: Send + Sync + 'static,
    >(
        codec: StateCodec<T>,
        open: impl AsyncFn(Opening<'_>, StateCodec<T>) -> Result<(M, R), DurableError>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        let state_type = codec.state_type;
        let replicated = Some((state_type, Arc::clone(&codec.loading)));

        let opener = Self::of_async_machine(state_type.retired_fields, async move |opening| {
            let (machine, reader) = open(opening, codec.for_group(opening.group.id)).await?;
            machine.restore_check().ok_or(NO_RESTORE_CHECK)?;
            Ok((machine, reader))
        });

        Self {
            replicated,
            ..opener
        }
    }

    /// The defaults that the other constructors adjust: a synchronous machine in memory, opened by the application.
    pub(super) fn custom(open: Arc<Open>, shape: Shape, command_version: u16) -> Self {
        Self {
            open,
            is_custom: true,
            is_on_disk: false,
            is_async: false,
            sampler: Arc::new(Sampler::new(shape.clone())),
            lost_fields: LostFields::default(),
            program: Program::new(shape, Some(command_version)),
            replicated: None,
        }
    }
}
