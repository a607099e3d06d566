//! The application's state: the traits that define it, its snapshots and digests, and each replica's state machine.
//!
//! An application with a [`Replicated`] state writes only `apply`. This module derives the rest from serde, and checks
//! what serde does not promise: that a snapshot loads as the state that was saved, and that a different build loses
//! none of it.
//!
//! | module | job |
//! |---|---|
//! | `replicated`, `in_memory` | the trait, and the state machine around it |
//! | `typed` | the types of a handle, for each kind of state |
//! | `machines` | opens the state machine of each replica |
//! | `state_codec` | the snapshots and digests of one replica, also for an application's own machine |
//! | `state_type` | hides the state's type from the modules below |
//! | `format` | the bytes of a state |
//! | `snapshot`, `load` | write and read them, with the buffers of `draining` |
//! | `load_context` | what both need to know about the running program |
//! | `digest`, `order` | hash a state, so that replicas can be compared |

mod digest;
mod draining;
mod format;
mod in_memory;
mod load;
mod load_context;
pub(crate) mod machines;
mod order;
mod replicated;
mod snapshot;
mod state_codec;
mod state_type;
mod typed;

pub use in_memory::InMemory;
pub(crate) use in_memory::state_type_of;
pub(crate) use load_context::LoadContext;
pub use machines::Opening;
pub use replicated::Replicated;
#[cfg(test)]
pub(crate) use snapshot::encoded_view;
pub use state_codec::StateCodec;
pub(crate) use state_type::StateType;
pub use typed::{Machine, OnDisk, TypedState};
