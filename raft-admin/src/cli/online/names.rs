//! Replaces group ids with names in the messages of hosts.
//!
//! A host's advice, events and errors contain only ids, because they come from code that knows no
//! names. The id of a named group has 16 digits, so it cannot be mistaken for another number.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::{GroupRecord, RecordState};
use crate::group_name::may_be_named;
use crate::group_ref::{Candidate, GroupRef};

/// The names of some groups, by id.
#[derive(Clone, Default)]
pub(super) struct Names(BTreeMap<u64, GroupRef>);

impl Names {
    /// Remembers a group's name, unless the group has lost it. A suggested command with that name
    /// would reach a different group.
    pub(super) fn note(&mut self, record: &GroupRecord) {
        if let Some(name) = &record.name
            && record.state == RecordState::Live
        {
            self.0
                .insert(record.id, Candidate::new(record.id, name).reference());
        }
    }

    /// The name of a group if it is known, or else its id.
    pub(super) fn of(&self, id: u64) -> GroupRef {
        self.0.get(&id).cloned().unwrap_or(GroupRef::Id(id))
    }

    /// The message with each known name in place of its id. URLs and paths stay as they are.
    pub(super) fn replace_ids(&self, message: &str) -> String {
        message
            .split_inclusive(char::is_whitespace)
            .map(|word| match id_in(word) {
                Some(id) => word.replace(&id.to_string(), &self.of(id).to_string()),
                None => word.to_owned(),
            })
            .collect()
    }
}

/// The numbers in these messages that may be the ids of named groups.
pub(super) fn ids_in(messages: &[&mut String]) -> BTreeSet<u64> {
    messages
        .iter()
        .flat_map(|message| message.split_whitespace())
        .filter_map(id_in)
        .collect()
}

fn id_in(word: &str) -> Option<u64> {
    let digits = word
        .trim()
        .trim_matches(['(', ')', ',', '.', ':', ';', '`']);
    digits.parse().ok().filter(|id| may_be_named(*id))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use crate::group_name::ids_of;

    #[test]
    fn a_name_replaces_only_the_id_that_it_stands_for_now() {
        let old = *ids_of("acme").start();
        let id = old + 1;
        let mut names = Names::default();
        for (id, state) in [(old, RecordState::Destroyed), (id, RecordState::Live)] {
            let record = json!({ "id": id, "name": "acme", "state": state });
            names.note(&from_value(record).unwrap());
        }

        assert_eq!(
            names.replace_ids(&format!("groups ({id}, {old}, 7):\nsee `copies {id}`.")),
            format!("groups (acme, {old}, 7):\nsee `copies acme`.")
        );
        let places = format!("http://a/groups/{id} set-aside/{id}-1 label \"{id}\"");
        assert_eq!(names.replace_ids(&places), places);
    }
}
