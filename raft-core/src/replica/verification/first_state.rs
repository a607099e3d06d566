//! Chooses the first state of a new group whose members each bring a database. It chooses only if
//! no data can be lost, and otherwise waits for the operator. `replica/handlers/first_state.rs` has
//! the protocol.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::digest::Digest;
use crate::id::{NodeId, Term};
use crate::snapshot::ContentDigest;
use crate::state_machine::ownership::Standing;
use crate::time::Timestamp;

/// The known facts about a database that has no state of its group yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Database {
    /// The size and checksum of the database's snapshot. `None` if the state machine has declined
    /// to take one.
    pub(crate) snapshot: Option<ContentDigest>,
    pub(crate) digest: Option<Digest>,
    /// Whether the database is new, may be older than its replica, or was chosen by the operator.
    pub(crate) standing: Standing,
}

/// Accompanies a new replica's request for a snapshot, and offers its database as the group's first
/// state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offer {
    pub(crate) term: Term,
    /// The size and checksum of the database's snapshot. Used if the sender has left out
    /// `database`.
    snapshot: Option<ContentDigest>,
    /// `None` until the replica has heard that the leader has no state.
    database: Option<Database>,
}

/// The database with which the group begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Choice {
    pub(crate) term: Term,
    /// The size and checksum of the database's snapshot. Used if the sender has left out
    /// `database`.
    snapshot: ContentDigest,
    /// Unused, but part of the encoding.
    is_shared: bool,
    /// Whether the leader's own database counts as the chosen one.
    pub(crate) is_of_leader: bool,
    database: Option<Database>,
}

/// The reason why a leader cannot choose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Undecided {
    /// These voters have made no offer. One of them may have a state.
    Awaits(Vec<NodeId>),
    /// The voters have these databases, and nothing shows which one is right.
    Differ(Vec<(NodeId, Database)>),
}

/// A new replica's progress towards its first state.
#[derive(Debug, Default)]
pub(crate) struct FirstState {
    /// The last size, checksum and digest of this replica's database. Computing them is called
    /// *measuring*.
    pub(crate) database: Option<Database>,
    pub(crate) is_measuring: bool,
    /// Whether this replica has logged that it cannot measure its database.
    pub(crate) has_warned: bool,
    /// Whether a leader has announced that the group begins with a different database.
    pub(crate) has_heard_choice: bool,
    /// The term in which this replica has last requested a snapshot.
    pub(crate) asked_in: Option<Term>,
    /// On a leader: its term, and the time since which it has been unable to choose in that term.
    pub(crate) chooses_since: Option<(Term, Timestamp)>,
    /// The reason for that delay that was last logged in that term.
    pub(crate) undecided: Option<Undecided>,
    /// This replica's last choice as a leader.
    chosen: Option<Choice>,
}

impl Database {
    /// Whether a voter may keep this database if the group begins with `chosen`. Any other one gets a snapshot.
    pub(crate) fn is_same_as(self, chosen: Self) -> bool {
        match (self.snapshot, chosen.snapshot, self.has_digest_of(chosen)) {
            (Some(own), Some(other), _) if own == other => true,
            (Some(own), Some(other), Some(is_equal)) => is_equal && own.size == other.size,
            (_, _, Some(is_equal)) => is_equal,
            // Both decline snapshots, as during a first bulk load, so neither could replace the other.
            (None, None, None) => self.is_new() == chosen.is_new(),
            (_, _, None) => false,
        }
    }

    /// Whether two databases are equal: by their digests, or without digests by their snapshots'
    /// bytes. Two that have neither cannot be compared, and count as equal so that their group can
    /// begin.
    fn is_equal_to(self, other: Self) -> bool {
        let has_same_bytes = self.snapshot == other.snapshot;
        match self.has_digest_of(other) {
            // The digests differ, but if the snapshots are identical, sending one would change
            // nothing.
            Some(false) => has_same_bytes && self.snapshot.is_some(),
            Some(true) => true,
            None => has_same_bytes,
        }
    }

    fn is_new(self) -> bool {
        matches!(self.standing, Standing::New | Standing::Blank)
    }

    /// Whether the digests are equal. `None` unless both have digests that can be compared.
    fn has_digest_of(self, other: Self) -> Option<bool> {
        let (own, other) = self.digest.zip(other.digest)?;
        (own == other || own.contradicts(other)).then_some(own == other)
    }

    fn size(self) -> Option<u64> {
        self.snapshot.map(|snapshot| snapshot.size)
    }

    fn of_snapshot(snapshot: ContentDigest) -> Self {
        Self {
            snapshot: Some(snapshot),
            ..Self::default()
        }
    }
}

impl Offer {
    pub(crate) fn new(term: Term, database: Option<Database>) -> Self {
        Self {
            term,
            snapshot: database.and_then(|database| database.snapshot),
            database,
        }
    }

    pub(crate) fn database(self) -> Option<Database> {
        self.database.or(self.snapshot.map(Database::of_snapshot))
    }
}

impl Choice {
    pub(crate) fn database(self) -> Database {
        self.database
            .unwrap_or(Database::of_snapshot(self.snapshot))
    }
}

impl FirstState {
    /// Chooses among the databases of the leader and the other voters. Fails if they differ and
    /// nothing shows which one is right. `is_tenant` says that the group is one of many on a host.
    pub(crate) fn choose(
        &mut self,
        term: Term,
        leader: (NodeId, Database),
        mut voters: Vec<(NodeId, Database)>,
        is_tenant: bool,
    ) -> Result<Choice, Undecided> {
        voters.push(leader);
        let databases = Vec::from_iter(voters.iter().map(|(_, database)| *database));
        let Some(best) = first_of_group(&databases, is_tenant) else {
            voters.sort_unstable_by_key(|(voter, _)| *voter);
            return Err(Undecided::Differ(voters));
        };

        // The message of an earlier choice may still be in flight. So that choice stands while a voter could act on it.
        let earlier = self.chosen.filter(|choice| choice.term == term);
        let database = earlier
            .map(Choice::database)
            .filter(|earlier| databases.iter().any(|offered| offered.is_same_as(*earlier)))
            .unwrap_or(best);

        let choice = Choice {
            term,
            snapshot: database.snapshot.unwrap_or_default(),
            is_shared: true,
            is_of_leader: leader.1.is_same_as(database),
            database: Some(database),
        };
        self.chosen = Some(choice);
        Ok(choice)
    }
}

/// The database with which a group begins. The leader's is the last of `databases`. `None` if the
/// group must wait for its operator. A *tenant* is a group on a host.
///
/// | the databases | the group begins with |
/// |---|---|
/// | are equal | any of them |
/// | that were there before are equal, and the others are new | the former |
/// | are all new, and are a tenant's or have snapshots of one size | the leader's |
///
/// The operator ends a wait by making them equal, or by naming one.
fn first_of_group(databases: &[Database], is_tenant: bool) -> Option<Database> {
    let those = |holds: fn(&Database) -> bool| {
        let found = Vec::from_iter(databases.iter().copied().filter(holds));
        Some(found).filter(|found| !found.is_empty())
    };
    let are_equal = |some: &[Database]| {
        let equals_all = |one: &Database| some.iter().all(|other| one.is_equal_to(*other));
        some.iter().all(equals_all)
    };

    let named = those(|database| database.standing == Standing::Named);
    if let Some(former) = named.or_else(|| those(|database| !database.is_new())) {
        // Prefer the last one, which may be the leader's, because that avoids a leadership
        // transfer.
        return former.last().copied().filter(|_| are_equal(&former));
    }

    // A replica with an empty directory may still have an old database elsewhere. So such a
    // database counts as new only if its size and digest do not contradict the leader's.
    let of_leader = *databases.last()?;
    let are_known_new = databases
        .iter()
        .all(|database| database.standing == Standing::New);
    let is_like_it = |other: &Database| {
        let has_its_size = other.size().is_some() && other.size() == of_leader.size();
        has_its_size && (are_known_new || other.has_digest_of(of_leader) != Some(false))
    };

    let is_new_tenant = is_tenant && are_known_new;
    (is_new_tenant || are_equal(databases) || databases.iter().all(is_like_it)).then_some(of_leader)
}

impl Undecided {
    /// The reason and the remedies, as text.
    pub(crate) fn describe(&self, is_hosted: bool) -> String {
        match self {
            Self::Awaits(voters) => {
                let each = Vec::from_iter(voters.iter().map(|voter| format!("node {voter}")));
                format!(
                    "the group has no state to serve, and waits for the database of {}, which may be the only copy. Start a node \
                     that is down. One that runs still reads its database, or its log says why it cannot",
                    each.join(" and ")
                )
            }
            Self::Differ(voters) => {
                let describe = |(voter, database): &_| format!("node {voter}: {database}");
                let each = Vec::from_iter(voters.iter().map(describe));
                let begin_alone = match is_hosted {
                    true => "",
                    false => {
                        ". Or begin on its node alone: restart that node with only itself in `peers`, its initial membership. \
                         The others then join it, and keep copies of their databases"
                    }
                };
                format!(
                    "the group does not begin, because the databases of its voters differ ({}), and the largest may be the \
                     oldest. All are unchanged. Give the other nodes a copy of the right database, one at a time: stop the node, copy, and \
                     start it{begin_alone}. If only the snapshots of equal rows differ, give the state machine a digest",
                    each.join("; ")
                )
            }
        }
    }
}

impl fmt::Display for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.snapshot {
            Some(ContentDigest { size, checksum }) => {
                write!(f, "a snapshot of {size} bytes with CRC {checksum:08x}")?;
            }
            None => f.write_str("declines its snapshot")?,
        }
        if self.is_new() {
            f.write_str(", new")?;
        }
        match self.digest {
            Some(digest) => write!(f, ", digest {:08x}", digest.sum >> 96),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    const TERM: Term = Term::new(2);

    fn bytes(size: u64, checksum: u32) -> Database {
        Database::of_snapshot(ContentDigest { size, checksum })
    }

    fn declined() -> Database {
        Database::default()
    }

    impl Database {
        fn with_digest(self, version: u32, sum: u128) -> Self {
            let digest = Some(Digest {
                command_version: 0,
                version,
                sum,
            });
            Self { digest, ..self }
        }

        fn with(self, standing: Standing) -> Self {
            Self { standing, ..self }
        }
    }

    /// Whether each voter keeps its database, or `None` if the group does not begin. The last one leads.
    fn kept_by(
        first_state: &mut FirstState,
        databases: [Database; 3],
        is_tenant: bool,
    ) -> Option<[bool; 3]> {
        let mut voters = Vec::from_iter((1..).map(NodeId::new).zip(databases));
        let leader = voters.pop().unwrap();
        let choice = first_state.choose(TERM, leader, voters, is_tenant).ok()?;

        let kept = databases.map(|database| database.is_same_as(choice.database()));
        assert_eq!(choice.is_of_leader, kept[2]);
        Some(kept)
    }

    fn kept(databases: [Database; 3]) -> Option<[bool; 3]> {
        kept_by(&mut FirstState::default(), databases, false)
    }

    fn kept_by_tenant(databases: [Database; 3]) -> Option<[bool; 3]> {
        kept_by(&mut FirstState::default(), databases, true)
    }

    #[test]
    fn neither_a_size_nor_a_majority_decides() {
        assert_eq!(kept([bytes(9, 1), bytes(7, 2), bytes(7, 2)]), None);
        assert_eq!(kept([bytes(9, 1), bytes(9, 1), bytes(7, 2)]), None);
        assert_eq!(kept([declined(), bytes(7, 2), bytes(7, 2)]), None);
    }

    #[test]
    fn without_digests_the_bytes_decide() {
        assert_eq!(kept([bytes(7, 2); 3]), Some([true; 3]));

        let of_one_size = [bytes(7, 1), bytes(7, 2), bytes(7, 2)];
        assert_eq!(kept(of_one_size), None);
        assert_eq!(kept_by_tenant(of_one_size), None);
    }

    #[test]
    fn digests_of_one_version_decide() {
        let of_leader = bytes(7, 0).with_digest(1, 5);
        let beside = |other: Database| kept([other, of_leader, of_leader]).map(|kept| kept[0]);

        assert_eq!(beside(bytes(7, 1).with_digest(1, 6)), None);
        assert_eq!(beside(declined().with_digest(1, 6)), None);
        assert_eq!(beside(bytes(7, 1).with_digest(1, 5)), Some(true));
        assert_eq!(beside(declined().with_digest(1, 5)), Some(true));
        assert_eq!(beside(bytes(8, 1).with_digest(1, 5)), Some(false));
        assert_eq!(beside(bytes(7, 1).with_digest(2, 6)), None);
        assert_eq!(beside(bytes(7, 0).with_digest(2, 6)), Some(true));
        assert_eq!(beside(bytes(8, 1).with_digest(2, 5)), None);
    }

    #[test]
    fn a_new_database_counts_for_nothing() {
        let [new, blank] = [Standing::New, Standing::Blank];
        let beside_new = |old| [old, bytes(9, 0).with(new), declined().with(blank)];
        for kept in [kept, kept_by_tenant] {
            assert_eq!(kept(beside_new(bytes(7, 0))), Some([true, false, false]));
            assert_eq!(kept(beside_new(declined())), Some([true, false, false]));
            assert_eq!(
                kept([bytes(7, 0), bytes(7, 1), bytes(7, 1).with(new)]),
                None
            );
        }
    }

    #[test]
    fn new_databases_begin_with_the_leaders_if_they_are_a_tenants_or_have_one_size() {
        let seeded = |size, seed: u8| {
            let database = bytes(size, seed.into()).with_digest(1, seed.into());
            database.with(Standing::New)
        };
        let of_leader = Some([false, false, true]);

        assert_eq!(kept([1, 2, 3].map(|seed| seeded(7, seed))), of_leader);
        let of_three_sizes = [seeded(7, 1), seeded(8, 2), seeded(9, 3)];
        assert_eq!(kept(of_three_sizes), None);
        assert_eq!(kept_by_tenant(of_three_sizes), of_leader);
        assert_eq!(kept([7, 8, 9].map(|size| seeded(size, 1))), of_leader);

        let declining = [1, 2, 3].map(|sum| declined().with_digest(1, sum).with(Standing::New));
        assert_eq!(kept(declining), None);
    }

    #[test]
    fn an_empty_directory_does_not_let_a_database_elsewhere_be_replaced() {
        let blank = |size, sum: u8| {
            bytes(size, sum.into())
                .with_digest(1, sum.into())
                .with(Standing::Blank)
        };

        for kept in [kept, kept_by_tenant] {
            assert_eq!(kept([blank(9, 1), blank(7, 2), blank(7, 2)]), None);
            assert_eq!(kept([blank(7, 1), blank(7, 2), blank(7, 2)]), None);
            assert_eq!(kept([blank(7, 2); 3]), Some([true; 3]));
        }
    }

    #[test]
    fn voters_that_all_decline_keep_their_databases() {
        assert_eq!(kept([declined(); 3]), Some([true; 3]));
    }

    #[test]
    fn the_operator_can_name_one_database() {
        let named = |size| bytes(size, 0).with(Standing::Named);
        let others = bytes(9, 0);
        assert_eq!(kept([named(7), others, others]), Some([true, false, false]));
        assert_eq!(kept([named(7), named(8), others]), None);
    }

    #[test]
    fn an_earlier_choice_of_the_term_stands_while_it_is_on_offer() {
        let mut first_state = FirstState::default();
        let mut choose = |sums: [u32; 3]| {
            let databases = sums.map(|sum| bytes(7, sum).with(Standing::New));
            kept_by(&mut first_state, databases, false)
        };

        assert_eq!(choose([1, 2, 2]), Some([false, true, true]));
        assert_eq!(choose([1, 2, 3]), Some([false, true, false]));
        assert_eq!(choose([1, 4, 3]), Some([false, false, true]));
    }

    /// The tenants of a host begin also during a rolling upgrade.
    #[test]
    fn release_0_1_7_and_this_one_read_each_other() {
        let snapshot = ContentDigest {
            size: 7,
            checksum: 1,
        };
        let old = Database::of_snapshot(snapshot);
        let new = old.with_digest(1, 5).with(Standing::New);

        let released = codec::encode("offer", &(TERM, Some(snapshot))).unwrap();
        let offer: Offer = codec::decode_grown("offer", &released).unwrap();
        assert_eq!(offer.database(), Some(old));
        let sent = codec::encode("offer", &Offer::new(TERM, Some(new))).unwrap();
        assert!(sent.starts_with(&released));

        let released = codec::encode("choice", &(TERM, snapshot, true, true)).unwrap();
        let choice: Choice = codec::decode_grown("choice", &released).unwrap();
        assert!(new.is_same_as(choice.database()));
        let choice = FirstState::default().choose(TERM, (NodeId::new(1), new), Vec::new(), true);
        let sent = codec::encode("choice", &choice.unwrap()).unwrap();
        assert!(sent.starts_with(&released));
    }
}
