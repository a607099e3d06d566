//! Splits a batch so that the machine gets uniform stamps: in each part, all entries have the same
//! kind of [`Envelope`] and come from the same program. `state_machine/stamp.rs` explains stamps
//! and preparations.

use std::collections::BTreeMap;

use crate::state_machine::Committed;
use crate::state_machine::stamp::{Envelope, Stamps};

/// The parts of `batch`, each with its stamps. A preparation is always alone.
pub(super) fn split(batch: &[Committed]) -> impl Iterator<Item = (&[Committed], Stamps)> {
    batch
        .chunk_by(|first, second| {
            let first = Envelope::decode(&first.command);
            let second = Envelope::decode(&second.command);
            match (first, second) {
                (Envelope::Bare(_), Envelope::Bare(_)) => true,
                (Envelope::Stamped { .. }, Envelope::Stamped { .. }) => {
                    first.program() == second.program()
                }
                _ => false,
            }
        })
        .map(|part| (part, stamps_of(part)))
}

fn stamps_of(part: &[Committed]) -> Stamps {
    let mut stamps = BTreeMap::new();
    for entry in part {
        match Envelope::decode(&entry.command) {
            Envelope::Bare(_) => return Stamps::Absent,
            Envelope::Preparation(bytes) => {
                return Stamps::Preparation(entry.command.slice_ref(bytes));
            }
            Envelope::Stamped { stamp, .. } => {
                stamps.insert(entry.id, entry.command.slice_ref(stamp))
            }
        };
    }
    Stamps::OfEntries(stamps)
}
