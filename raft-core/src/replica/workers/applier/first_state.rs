//! Handles a state machine whose database may hold data from before the group. *Measuring* computes
//! the size, checksum and digest by which the voters compare their databases. If the group chooses
//! this one, the replica *adopts* it as the first state. `replica/handlers/first_state.rs` has the
//! protocol.

use std::sync::atomic::AtomicBool;

use super::{Applier, failed};
use crate::entry::first_state::BOOTSTRAP;
use crate::id::FoundingId;
use crate::replica::api::error::StopReason;
use crate::replica::verification::first_state::Database;
use crate::replica::workers::jobs::Progress;
use crate::state_machine::ownership::{Ownership, Standing};
use crate::state_machine::{Body, StateMachine};

impl Applier {
    /// Reports the facts by which the voters compare their databases. May block.
    #[cold]
    pub(super) fn measure(
        &mut self,
        founding: Option<FoundingId>,
        progress: &mut Progress,
    ) -> Result<(), StopReason> {
        let ownership = self.ownership.as_deref();
        if let Some(ownership) = ownership.filter(|ownership| ownership.is_left_over()) {
            ownership.check(founding).map_err(failed)?;
            let reason = "it has the records of an earlier replica".to_owned();
            progress.measured = Some(Box::new(Err(reason)));
            return Ok(());
        }
        let standing = ownership.map_or(Standing::Unknown, Ownership::standing);

        let view = self.call(StateMachine::snapshot)?;
        let measured = match view.body() {
            Body::Declined(_) => Ok(None),
            _ => self.call(|_| Ok(view.measure().map(Some)))?,
        };
        let database = match measured {
            Ok(snapshot) => {
                let job = self.digest_job(self.position.last.id)?;
                Ok(Database {
                    snapshot,
                    digest: job.perform(&AtomicBool::new(false)).digest(),
                    standing,
                })
            }
            Err(error) => Err(error.to_string()),
        };

        progress.measured = Some(Box::new(database));
        Ok(())
    }

    /// Accepts the database as the group's state before the first command. Requests a snapshot of
    /// it at [`BOOTSTRAP`], before a backup restore could block snapshots.
    #[cold]
    pub(super) fn adopt(&mut self) -> Result<(), StopReason> {
        if let Some(ownership) = &self.ownership {
            ownership.check_adoption().map_err(failed)?;
        }

        self.is_delayed = true;
        self.is_for_purge = false;
        self.first_snapshot = BOOTSTRAP;
        Ok(())
    }
}
