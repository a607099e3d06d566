//! Sessions for a machine that keeps its state on disk. After a crash the session table must match
//! the state, so the machine stores both in the same transactions.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;

use super::SessionId;
use crate::id::LogId;
use crate::snapshot::SnapshotMeta;
use crate::state_machine::ownership::Ownership;
use crate::state_machine::stamp::Stamps;
use crate::state_machine::{Committed, StateMachine, StateMachineError};

/// A machine that keeps its own state on disk, and the session table with it.
///
/// For each [`SessionRecord`] the machine replaces the stored record of that session, or removes it
/// if the new one has no state. It stores all records of one call in one transaction with the
/// call's effect. Otherwise a crash between the two could apply a command twice or never.
///
/// [`StateMachine::last_applied`] must return the `through` of the last transaction, even if that
/// entry changed only the table, or nothing. The node calls it before each transaction, and stops
/// if it has advanced unexpectedly, because a different replica then writes to the same database.
/// So a machine on a database server should read it from the server each time.
///
/// If it returns `None`, the machine [begins from a
/// snapshot](crate::typed::DurableStateMachine#an-existing-database).
pub trait DurableSessions: StateMachine {
    /// As [`StateMachine::apply`], in one transaction with `through` and with the records that
    /// `sessions` returns for the responses. The batch may be empty.
    ///
    /// # Errors
    /// [`StateMachineError`] stops the node. Return the errors of `sessions` unchanged.
    fn apply_with_sessions(
        &mut self,
        batch: &[Committed],
        through: LogId,
        sessions: &mut RecordsOf<'_>,
    ) -> Result<Vec<Bytes>, StateMachineError>;

    /// As [`StateMachine::restore`], and replaces every record by `sessions`.
    ///
    /// # Errors
    /// [`StateMachineError`] stops the node.
    fn restore_with_sessions(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
        sessions: &[SessionRecord],
    ) -> Result<(), StateMachineError>;

    /// Every record that is stored.
    ///
    /// # Errors
    /// [`StateMachineError`] if they cannot be read.
    fn sessions(&self) -> Result<Vec<SessionRecord>, StateMachineError>;

    /// Gives the machine the stamps of its next batch.
    #[doc(hidden)]
    fn set_stamps(&mut self, stamps: Stamps) {
        drop(stamps);
    }

    /// `None` if the machine is known to begin empty.
    #[doc(hidden)]
    fn ownership(&self) -> Option<Arc<Ownership>> {
        Some(Arc::default())
    }
}

/// Returns the records that change with these responses of the machine.
pub type RecordsOf<'a> = dyn FnMut(&[Bytes]) -> Result<Vec<SessionRecord>, StateMachineError> + 'a;

/// One session of the table, as a durable machine stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionRecord {
    /// The session.
    pub session: SessionId,
    /// Its state, opaque and with a checksum; `None` if the session has ended.
    pub state: Option<Vec<u8>>,
}
