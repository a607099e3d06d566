//! Records which script creates and which removes each [`Fact`] of a schema, such as a column. With
//! it, an error about that column can be traced to a migration.

use std::collections::{BTreeMap, BTreeSet};

use crate::schema::facts::Fact;

/// The result of a program's scripts on an empty database.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    /// For each fact, the numbers of the scripts after which it begins and ceases to hold, in turn.
    changes: BTreeMap<Fact, Vec<i64>>,
    /// The first script that fails on an empty database. Nothing is known about it and the later
    /// ones.
    pub(crate) unknown_from: Option<i64>,
}

impl Timeline {
    /// Adds the facts that hold after the next script.
    pub(crate) fn add(&mut self, number: i64, facts: &BTreeSet<Fact>) {
        for fact in facts {
            self.changes.entry(fact.clone()).or_default();
        }

        for (fact, changes) in &mut self.changes {
            if facts.contains(fact) != holds_after(changes) {
                changes.push(number);
            }
        }
    }

    /// Those that hold at any time.
    pub(crate) fn facts(&self) -> impl Iterator<Item = &Fact> {
        self.changes.keys()
    }

    /// The numbers of the scripts that make the fact true, or that make it false.
    pub(crate) fn scripts_that_set(&self, fact: &Fact, is_true: bool) -> impl Iterator<Item = i64> {
        let changes = self.changes_of(fact).iter().copied();
        changes.skip(usize::from(!is_true)).step_by(2)
    }

    /// `None` if a script has failed.
    pub(crate) fn holds_in_the_end(&self, fact: &Fact) -> Option<bool> {
        let holds = holds_after(self.changes_of(fact));
        self.unknown_from.is_none().then_some(holds)
    }

    fn changes_of(&self, fact: &Fact) -> &[i64] {
        self.changes.get(fact).map_or(&[], Vec::as_slice)
    }
}

fn holds_after(changes: &[i64]) -> bool {
    changes.len() % 2 == 1
}
