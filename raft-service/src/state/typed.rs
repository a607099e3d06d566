//! Lets one `Group<S>` serve every kind of state: [`TypedState`] gives the types of its commands, responses and reads.

use std::any::Any;
use std::fmt;
use std::marker::PhantomData;

use parking_lot::RwLock;
use raft_core::{DurableStateMachine, TypedStateMachine};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::edits::shape::Shape;
use crate::state::Replicated;

/// The state of a [`Group`](crate::Group): any [`Replicated`] type, [`Machine`] or [`OnDisk`]. You cannot implement this
/// trait; it is a bound for code that works with all three.
pub trait TypedState: sealed::Sealed + 'static {
    /// The commands.
    type Command: Serialize + DeserializeOwned;
    /// The responses.
    type Response: DeserializeOwned;
    /// The argument of a [read](crate::Group::read): the [`Replicated`] state, or the reader that was opened with the machine.
    type View;

    /// The command version from which every member has sessions. `None` if the commands need none.
    #[doc(hidden)]
    const USES_SESSIONS_FROM: Option<u16>;

    /// The older command that may take the place of this one. A new variant needs no declared version, so both may have the same.
    #[doc(hidden)]
    fn older_command(command: Self::Command) -> Option<Self::Command>;

    #[doc(hidden)]
    fn with_view<T>(shared: &dyn Any, read: impl FnOnce(&Self::View) -> T) -> T;
}

/// The type parameter of a [`Group`](crate::Group) whose state is in the [`TypedStateMachine`] `M`. Reads get the
/// reader `R` that was opened with the machine. See [`Group::of_machine`](crate::Group::of_machine).
pub struct Machine<M, R>(PhantomData<fn() -> (M, R)>);

/// The type parameter of a [`Group`](crate::Group) whose state machine `M` keeps the state in a database. Reads get the
/// reader `R` that was opened with the machine, such as a connection pool. See
/// [`Group::on_disk`](crate::Group::on_disk).
pub struct OnDisk<M, R>(PhantomData<fn() -> (M, R)>);

impl Shape {
    /// The shape of the commands and responses of a [`Group<S>`](crate::Group).
    pub fn of_state<S: TypedState>() -> Self {
        Self::of::<S::Command, S::Response>()
    }
}

impl<S: Replicated> TypedState for S {
    type Command = S::Command;
    type Response = S::Response;
    type View = S;

    const USES_SESSIONS_FROM: Option<u16> = match S::IDEMPOTENT {
        true => None,
        false => Some(S::SESSIONS_SINCE),
    };

    fn older_command(command: S::Command) -> Option<S::Command> {
        let version = S::version_of(&command);
        S::fallback(command).filter(|older| S::version_of(older) <= version)
    }

    fn with_view<T>(shared: &dyn Any, read: impl FnOnce(&S) -> T) -> T {
        let state: &RwLock<S> = shared.downcast_ref().expect(SAME_TYPE);
        read(&state.read())
    }
}

impl<M: TypedStateMachine, R: 'static> TypedState for Machine<M, R> {
    type Command = M::Command;
    type Response = M::Response;
    type View = R;

    const USES_SESSIONS_FROM: Option<u16> = Some(0);

    fn older_command(_: M::Command) -> Option<M::Command> {
        None
    }

    fn with_view<T>(shared: &dyn Any, read: impl FnOnce(&R) -> T) -> T {
        read(shared.downcast_ref().expect(SAME_TYPE))
    }
}

impl<M: DurableStateMachine, R: 'static> TypedState for OnDisk<M, R> {
    type Command = M::Command;
    type Response = M::Response;
    type View = R;

    const USES_SESSIONS_FROM: Option<u16> = Some(0);

    fn older_command(_: M::Command) -> Option<M::Command> {
        None
    }

    fn with_view<T>(shared: &dyn Any, read: impl FnOnce(&R) -> T) -> T {
        read(shared.downcast_ref().expect(SAME_TYPE))
    }
}

impl<M, R> fmt::Debug for Machine<M, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Machine")
    }
}

impl<M, R> fmt::Debug for OnDisk<M, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OnDisk")
    }
}

const SAME_TYPE: &str = "the constructor of a handle has opened the state with the handle's type";

mod sealed {
    pub trait Sealed {}
}

impl<S: Replicated> sealed::Sealed for S {}
impl<M, R> sealed::Sealed for Machine<M, R> {}
impl<M, R> sealed::Sealed for OnDisk<M, R> {}
