//! The replicated key-value store: commands, the state they build, and the machine that Raft feeds.

mod command;
mod freshness;
mod history;
mod machine;
mod state;
mod transaction;

pub use command::{Change, Command, CommandError, Condition, Done, Effect, KEY_BYTES_MAX};
pub use freshness::Freshness;
pub use history::HistoryGone;
pub(crate) use history::PART_BYTES;
pub use machine::KvMachine;
pub use state::{KvState, SharedState, Stored};
pub(crate) use transaction::{Guard, Test, Transaction, describe};
