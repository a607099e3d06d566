//! Turns each kind of state machine into one function that opens it, whatever its types.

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

/// Makes the machine of a replica, at each of its starts.
#[derive(Clone)]
pub(crate) struct Opener {
    pub(super) open: Arc<Open>,
    /// Whether the application opens the machine. It may then create files, and the view is a reader of its own.
    pub(super) is_custom: bool,
    /// Whether the machine continues from its own files after a restart.
    pub(crate) is_on_disk: bool,
    /// Whether opening blocks until the service's runtime has completed a future.
    pub(super) is_async: bool,
    pub(crate) program: Program,
    pub(crate) sampler: Arc<Sampler>,
    pub(crate) lost_fields: LostFields,
    /// Set if the state is `Replicated`, or has a `StateCodec`.
    pub(crate) replicated: Option<(StateType, Arc<LoadContext>)>,
}

pub(super) type Open = dyn Fn(Opening<'_>) -> Result<Opened, StateMachineError> + Send + Sync;

/// Without the check, every replica would reject a restored backup that has a dropped field.
const NO_RESTORE_CHECK: &str =
    "the state machine has a StateCodec and no `restore_check`: return that of the codec";

impl Opener {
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
