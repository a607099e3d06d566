//! Exactly-once commands: a wrapper around any state machine, and the client that talks to it.
//!
//! A client that got no answer cannot know whether its command was applied. [`Sessions`] lets it
//! repeat the command: each command carries a session ID and a sequence number, and one that was
//! applied before is answered from a table instead of being applied again (thesis §6.3).
//!
//! ```text
//!  SessionClient -- {session, sequence, acknowledged below, command} --> log
//!                                                                         |
//!  response  <---  Sessions<M>: seen before? the kept response : M::apply <+
//! ```
//!
//! # Guarantees
//!
//! - A command is applied at most once for its session and sequence number, however often it is
//!   proposed, and under any leader. Each replica decides this when it applies the command, from
//!   replicated data alone, so all replicas decide alike.
//! - A session may have up to [`SessionLimits::window_max`] concurrent commands. They are applied
//!   in the order of the log, which may differ from that of their sequence numbers. Further callers
//!   wait, and are admitted in the order of their arrival.
//! - A session ends if it is not used for its [lifetime](SessionLimits::lifetime). This is measured
//!   in [the group's time](crate::time::ClusterTime), never by a local clock. A command of a
//!   session that has ended is rejected ([`SessionError::Expired`]). The client does not open
//!   another session by itself, because only the caller knows what the old one has done.
//! - A client with a single command needs no session of its own: [`execute_once`] takes one entry.
//! - The table is bounded: see [`SessionLimits`].
//! - The table is part of a snapshot, before the machine's own bytes, with a checksum. So a
//!   [restored](crate::node::Node::restore_backup) backup replaces the table: sessions that it does
//!   not contain have ended, and the others are back in their state at the time of the backup. A
//!   backup of a different group ends all sessions, because a session is named by the index of the
//!   entry that opened it, and the same index means something else there.
//!
//! # Named requests
//!
//! [`execute_named`] makes one command idempotent under a name that the caller chooses, such as a
//! hash of an HTTP request's `Idempotency-Key`. Any node may repeat the request until its lifetime
//! ends. On a member of the group, use
//! [`TypedNode::execute_named`](crate::typed::TypedNode::execute_named), which finds out the
//! group's time by itself.
//!
//! - Named requests have a table of their own, which is bounded in bytes: see [`NamedLimits`].
//!   [`Sessions::meter`] shows its size.
//! - A full table rejects only new names. Repetitions, sessions and plain commands continue.
//! - The same name with a different command is an error ([`SessionError::NameReused`]). Commands
//!   are compared by length and CRC. If a retry may be encoded differently, use
//!   [`execute_named_from`].
//!
//! # Commands without a session
//!
//! They are proposed with [`Node::propose`](crate::node::Node::propose) as usual, applied as often
//! as they are in the log, and answered by the machine itself. Use [`plain`] if the first bytes of
//! a command come from an untrusted client.
//!
//! # Adding sessions to a group that is in use
//!
//! Existing logs and snapshots stay valid: their commands have no session. Change the nodes one
//! after another:
//!
//! 1. Start each member, learners included, with its machine in [`Sessions`]. No program may open a
//!    session until all members have it. Meanwhile members with and without it apply the same
//!    commands, give the same responses, and read each other's snapshots.
//! 2. Open sessions. A member without [`Sessions`] would pass the commands of a session to its
//!    machine unchanged. A [`TypedAdapter`](crate::typed::TypedAdapter) then stops the node, and
//!    its error says what is missing. Any other machine has to deal with bytes that it does not
//!    know.
//!
//! To remove [`Sessions`] again, close every session, let each member take a snapshot after that,
//! and restart the members one after another without it. A snapshot that contains a session cannot
//! be read without it.
//!
//! # Machines that keep their state on disk
//!
//! Such a machine starts with the state that it has
//! [applied](crate::state_machine::StateMachine::last_applied) before, and earlier commands are not
//! applied again. A session table in memory would be lost. So the machine has to store the table in
//! the same transactions as its state. [`DurableStateMachine`](crate::typed::DurableStateMachine)
//! does that for typed commands. [`Sessions::new`] stops the node if the machine reports a stored
//! state.

mod answers;
mod batch;
pub(crate) mod client;
mod durable;
mod error;
pub(crate) mod exchange;
mod limits;
mod machine;
mod named;
pub(crate) mod named_call;
mod once;
mod origin;
mod proposer;
mod replay;
pub(crate) mod reply;
pub(crate) mod request;
mod room;
mod saved;
mod stamps;
mod table;
#[cfg(test)]
mod tests;
pub(crate) mod window;

pub use client::SessionClient;
#[doc(hidden)]
pub use durable::{DurableSessions, RecordsOf, SessionRecord};
pub use error::SessionError;
pub use limits::{InvalidLimits, NamedLimits, SessionLimits};
pub use machine::Sessions;
pub use once::{execute_named, execute_named_from, execute_named_with, execute_once};
pub use proposer::Proposer;
pub use request::plain;
pub(crate) use request::{Sequence, is_of_a_session};
#[doc(hidden)]
pub use request::{UnknownRequest, machine_command};
pub(crate) use saved::{reject_sessions, skip_sessions};

use std::fmt;

use crate::id::LogIndex;

/// Identifies a session by the index of the entry that opened it. Never reused within a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionId(LogIndex);

impl SessionId {
    /// The session that the entry at `index` opened.
    pub const fn new(index: LogIndex) -> Self {
        Self(index)
    }

    /// The index of the entry that opened it.
    pub const fn index(self) -> LogIndex {
        self.0
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}
