//! The application's state: its traits, its snapshots and digests, and the state machine of each replica.

mod digest;
mod draining;
mod format;
mod load;
mod loading;
pub(crate) mod machines;
mod order;
mod permission;
mod replicated;
mod snapshot;
mod state_codec;
mod state_type;
mod typed;

pub(crate) use loading::Loading;
pub use machines::Opening;
pub(crate) use replicated::state_type_of;
pub use replicated::{InMemory, Replicated};
#[cfg(test)]
pub(crate) use snapshot::encoded_view;
pub use state_codec::StateCodec;
pub(crate) use state_type::StateType;
pub use typed::{Machine, OnDisk, TypedState};
