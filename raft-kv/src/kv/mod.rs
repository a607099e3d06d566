//! The replicated key-value store: commands, the state they build, and the machine that Raft feeds.

mod command;
mod freshness;
mod history;
mod machine;
mod shared_state;
mod state;
mod transaction;
mod watchers;

pub use command::{Change, Command, CommandError, Condition, Done, Effect, KEY_BYTES_MAX};
pub use freshness::Freshness;
pub use history::HistoryGone;
pub(crate) use history::{News, PART_BYTES};
pub use machine::KvMachine;
pub use shared_state::SharedState;
pub(crate) use shared_state::Watch;
pub use state::{KvState, Stored};
pub(crate) use transaction::{Guard, Test, Transaction, describe};
pub(crate) use watchers::Passed;
#[cfg(test)]
pub(crate) use watchers::{PASSED_BYTES_MAX, PASSED_COMMANDS_MAX};
