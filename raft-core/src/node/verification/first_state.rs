//! The records and messages by which a group chooses its first state. `replica/first_state.rs` acts on them.

use serde::{Deserialize, Serialize};

use crate::id::Term;
use crate::snapshot::ContentDigest;

/// Marks a request for a snapshot as that of a new replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offer {
    pub(crate) term: Term,
    /// The snapshot of its database. `None` until it has heard that the leader has no state.
    pub(crate) database: Option<ContentDigest>,
}

/// The database with which the group begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Choice {
    pub(crate) term: Term,
    pub(crate) database: ContentDigest,
    /// Whether several members have it.
    pub(crate) is_shared: bool,
    pub(crate) is_of_leader: bool,
}

#[derive(Debug, Default)]
pub(crate) struct FirstState {
    pub(crate) database: Database,
    /// Whether it has logged that it cannot measure its database.
    pub(crate) has_warned: bool,
    /// The term of its last request.
    pub(crate) asked_in: Option<Term>,
    /// Whether it alone has adopted its database, and has not sent it to a member yet.
    pub(crate) is_only_copy: bool,
    /// Its last choice as a leader.
    chosen: Option<Choice>,
}

/// A replica's knowledge of its own database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Database {
    #[default]
    Unknown,
    Measuring,
    Measured(ContentDigest),
}

impl Database {
    pub(crate) fn measured(self) -> Option<ContentDigest> {
        match self {
            Self::Measured(digest) => Some(digest),
            Self::Unknown | Self::Measuring => None,
        }
    }
}

impl FirstState {
    /// Chooses among the databases of all voters. The last one is the leader's.
    ///
    /// A choice of this term stands while a member offers it, because its message may still be under way. Otherwise two members could
    /// adopt different databases, if one has restarted and measured a different size.
    pub(crate) fn choose(&mut self, term: Term, databases: &[ContentDigest]) -> Choice {
        let earlier = self.chosen.filter(|it| it.term == term);
        let earlier = earlier.map(|it| it.database);
        // Among equal sizes the last one wins, which saves a transfer of the leadership.
        let largest = databases.iter().max_by_key(|it| it.size).copied();
        let database = earlier
            .filter(|it| databases.contains(it))
            .or(largest)
            .unwrap_or_default();

        let choice = Choice {
            term,
            database,
            is_shared: databases.iter().filter(|it| **it == database).count() > 1,
            is_of_leader: databases.last() == Some(&database),
        };
        self.chosen = Some(choice);
        choice
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_size(size: u64) -> ContentDigest {
        ContentDigest { size, checksum: 0 }
    }

    #[test]
    fn the_largest_database_is_chosen_unless_an_earlier_choice_of_the_term_is_on_offer() {
        let mut first_state = FirstState::default();
        let mut choose = |term, sizes: [u64; 3]| {
            let choice = first_state.choose(Term::new(term), &sizes.map(of_size));
            (choice.database.size, choice.is_shared, choice.is_of_leader)
        };

        assert_eq!(choose(2, [1, 7, 1]), (7, false, false));
        assert_eq!(choose(2, [9, 7, 1]), (7, false, false));
        assert_eq!(choose(2, [9, 6, 1]), (9, false, false));
        assert_eq!(choose(3, [9, 10, 10]), (10, true, true));
    }
}
