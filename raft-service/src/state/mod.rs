//! The application's state: its traits, its snapshots and digests, and the state machine of each replica.

mod digest;
mod draining;
mod format;
mod in_memory;
mod load;
mod loading;
pub(crate) mod machines;
mod order;
mod replicated;
mod snapshot;
mod state_codec;
mod state_type;
mod typed;

pub use in_memory::InMemory;
pub(crate) use in_memory::state_type_of;
pub(crate) use loading::LoadContext;
pub use machines::Opening;
pub use replicated::Replicated;
#[cfg(test)]
pub(crate) use snapshot::encoded_view;
pub use state_codec::StateCodec;
pub(crate) use state_type::StateType;
pub use typed::{Machine, OnDisk, TypedState};
