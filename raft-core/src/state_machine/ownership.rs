//! Keeps a replica from using or overwriting a database that is not its own (rule 408).
//!
//! A user's database may be older than its replica, may outlive it, or may be given to two nodes by
//! mistake. So the machine stores an [`Owner`] in the database, with the library's records. The
//! node compares it with its own identity, and then continues from the database, replaces it, or
//! stops. The machine and the node share one [`Ownership`] through the
//! [`Capabilities`](super::Capabilities).

use std::fmt;
use std::path::PathBuf;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::StateMachine;
use super::replaced::DatabaseCopy;
use crate::entry::first_state::BOOTSTRAP;
use crate::hard_state::Identity;
use crate::id::{ClusterId, FoundingId, GroupId, Incarnation, LogId, LogIndex, NodeId};
use crate::machine_error::StateMachineError;

/// What is known about the owner of a machine's database. The default describes a machine that
/// stores no owner.
#[derive(Debug, Default)]
pub struct Ownership(Mutex<OwnershipFacts>);

/// The replica that has written to a database. `typed/records.rs` has the stored format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Owner {
    pub(crate) cluster: ClusterId,
    pub(crate) group: GroupId,
    pub(crate) node: NodeId,
    pub(crate) incarnation: Incarnation,
    /// The group's bootstrap ID, which distinguishes two clusters of the same name. `None` until
    /// the replica has applied the group's bootstrap entry.
    pub(crate) founding: Option<FoundingId>,
}

/// What is known about the origin of a database that lacks the library's records. Members send this
/// value to each other, so add variants only at the end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Standing {
    /// The database may be older than its replica.
    #[default]
    Unknown,
    /// The replica's directory has no data. So the database is new, unless the machine keeps it
    /// elsewhere.
    Blank,
    /// The database was created with its replica, and has not changed since.
    New,
    /// The operator has chosen this database as the group's initial state, by naming this node as
    /// the only initial voter.
    Named,
}

/// What a starting replica tells [`Ownership::bind`].
#[derive(Debug)]
pub(crate) struct Binding {
    pub(crate) replica: Identity,
    /// Whether the replica's stores began empty.
    pub(crate) began_empty: bool,
    pub(crate) is_hosted: bool,
    /// Whether the operator has changed the initial membership so that this replica is the only
    /// voter.
    pub(crate) is_named_alone: bool,
    /// The directory of its stores, if they have one.
    pub(crate) data_directory: Option<PathBuf>,
}

#[derive(Debug, Default)]
struct OwnershipFacts {
    /// Whether the owner is stored in the library's records. It is not if they were created in
    /// format 1.
    is_stored: bool,
    /// The owner that the records named when they were read.
    found: Option<Owner>,
    /// The last applied entry in the records when they were read.
    found_at: LogId,
    /// The owner for the next transaction.
    current: Option<Owner>,
    /// Whether the database was left behind by an earlier replica of this node and group, and so
    /// counts as having no state.
    is_left_over: bool,
    /// The origin of the database. Never [`Standing::Named`], which `is_named_alone` records.
    standing: Standing,
    is_named_alone: bool,
    group: GroupId,
    is_hosted: bool,
    /// The directory that gets a copy of the database before a snapshot replaces it.
    data_directory: Option<PathBuf>,
}

/// The remedy for a database that the node neither uses nor replaces.
const NEW_DATABASE: &str = "Nothing in it has changed. Give this replica an empty database. To bootstrap a new group with this data \
                            instead, delete the library's records from it";

impl Ownership {
    /// For a database whose records name this owner and position, or for one without records.
    pub(crate) fn stored(found: Option<Owner>, found_at: LogId) -> Self {
        Self(Mutex::new(OwnershipFacts {
            is_stored: true,
            found,
            found_at,
            current: found,
            ..OwnershipFacts::default()
        }))
    }

    /// Records the data directory and the origin of a database that a service has just opened.
    pub(crate) fn place(&self, data_directory: PathBuf, standing: Standing) {
        let mut facts = self.0.lock();
        facts.data_directory = Some(data_directory);
        facts.standing = standing;
    }

    /// Makes this replica the owner from the next transaction on. Fails for the database of a
    /// different cluster, group or node.
    pub(crate) fn bind(&self, binding: Binding) -> Result<(), StateMachineError> {
        let replica = binding.replica;
        let mut facts = self.0.lock();
        facts.group = replica.group;
        facts.is_hosted = binding.is_hosted;
        facts.data_directory = facts.data_directory.take().or(binding.data_directory);
        facts.is_named_alone = binding.is_named_alone;

        if !facts.is_stored {
            return Ok(());
        }

        let own = Owner {
            cluster: replica.cluster,
            group: replica.group,
            node: replica.node,
            incarnation: replica.incarnation,
            founding: facts.found.and_then(|found| found.founding),
        };
        if let Some(found) = facts.found {
            if !found.has_place_of(own) {
                return Err(stranger(found, own));
            }
            facts.is_left_over = binding.began_empty && !found.is_same_replica(own);
        }
        facts.current = Some(own);
        Ok(())
    }

    /// The owner to store.
    pub(crate) fn current(&self) -> Option<Owner> {
        self.0.lock().current
    }

    /// Whether the database was left behind by an earlier replica of this node and group. Its
    /// stored applied index is then meaningless.
    pub(crate) fn is_left_over(&self) -> bool {
        self.0.lock().is_left_over
    }

    /// Fails if `stored`, the owner that the records name now, is a different replica. That replica
    /// has then taken the database since this one found it empty.
    pub(crate) fn check_stored(&self, stored: Option<Owner>) -> Result<(), StateMachineError> {
        match stored.zip(self.current()) {
            Some((stored, own)) if !stored.is_same_replica(own) => Err(stranger(stored, own)),
            Some(_) | None => Ok(()),
        }
    }

    /// Fails if the database belongs to a group with a different bootstrap ID than `founding`.
    /// `founding` is `None` before the group's first election. That proves nothing, so the database
    /// of an earlier replica then fails the check.
    pub(crate) fn check(&self, founding: Option<FoundingId>) -> Result<(), StateMachineError> {
        let facts = self.0.lock();
        let Some(found) = facts.found else {
            return Ok(());
        };

        let is_foreign = match (found.founding, founding) {
            (Some(own), Some(founding)) => own != founding,
            (None, _) | (_, None) => facts.is_left_over,
        };
        if is_foreign {
            return Err(StateMachineError::new(format!(
                "its database belongs to {found}, which was bootstrapped separately from this replica's group. {NEW_DATABASE}"
            )));
        }
        Ok(())
    }

    /// As [`Self::check`], and stores `founding` from the next transaction on.
    pub(crate) fn enter(&self, founding: Option<FoundingId>) -> Result<(), StateMachineError> {
        self.check(founding)?;
        if let Some(current) = &mut self.0.lock().current {
            current.founding = founding.or(current.founding);
        }
        Ok(())
    }

    /// Fails if the database may not become its group's initial state, because an earlier replica
    /// has left it behind.
    pub(crate) fn check_adoption(&self) -> Result<(), StateMachineError> {
        let facts = self.0.lock();
        match facts.found.filter(|_| facts.is_left_over) {
            Some(found) => Err(StateMachineError::new(format!(
                "its database has the records of an earlier replica of {found}, through entry {}, and no member has the state of \
                 the current group. {NEW_DATABASE}",
                facts.found_at
            ))),
            None => Ok(()),
        }
    }

    /// Records that a snapshot has replaced the state and the records.
    pub(crate) fn note_replaced(&self) {
        let mut facts = self.0.lock();
        facts.found = None;
        facts.is_left_over = false;
    }

    pub(crate) fn standing(&self) -> Standing {
        let facts = self.0.lock();
        if facts.is_named_alone {
            Standing::Named
        } else {
            facts.standing
        }
    }

    /// Saves a copy of the machine's database, unless the database holds this group's state. Called
    /// before a snapshot that ends at `replaced_at` replaces the database. Blocks.
    pub(crate) fn keep_copy(
        &self,
        machine: &mut dyn StateMachine,
        replaced_at: LogIndex,
    ) -> Result<(), StateMachineError> {
        let has_position = machine.last_applied().is_some();
        let facts = self.0.lock();
        // If an earlier replica applied no command, its database has only rows from before the
        // group existed. It may never have sent them to other members, so they need a copy.
        let is_of_group = has_position || (facts.is_left_over && facts.found_at.index > BOOTSTRAP);
        let Some(data_directory) = facts.data_directory.clone().filter(|_| !is_of_group) else {
            return Ok(());
        };

        let copy = DatabaseCopy {
            data_directory,
            group: facts.group,
            is_hosted: facts.is_hosted,
            is_new: facts.standing == Standing::New,
            is_blank: facts.standing == Standing::Blank,
        };
        drop(facts);
        copy.keep(machine.snapshot()?, replaced_at)
    }
}

impl Owner {
    /// Whether both name the same cluster, group and node, whatever their incarnations.
    fn has_place_of(self, other: Self) -> bool {
        (self.cluster, self.group, self.node) == (other.cluster, other.group, other.node)
    }

    fn is_same_replica(self, other: Self) -> bool {
        self.has_place_of(other) && self.incarnation == other.incarnation
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "node {} in group {} of cluster {}",
            self.node, self.group, self.cluster
        )
    }
}

/// The error for a database that belongs to `found`, and not to `own`.
fn stranger(found: Owner, own: Owner) -> StateMachineError {
    let found = match found.has_place_of(own) {
        true => format!("a different process that runs as {found}"),
        false => found.to_string(),
    };
    StateMachineError::new(format!(
        "its database belongs to {found}, and this is {own}. Each replica needs a database of its own. {NEW_DATABASE}"
    ))
}
