//! Carries a name through `InspectOptions::group`, which was released as a number in an exhaustive struct.
//!
//! Each name has its own range of ids. The last id of that range stands for the name.

use std::collections::BTreeSet;

use crate::cli::failure::Failure;
use crate::cli::group_ref::{Candidate, GroupRef};
use crate::group_name::{ids_of, is_last_id_of_a_name};

/// The value of the field for the text of `--group`.
pub(super) fn encode(text: &str) -> Result<u64, &'static str> {
    Ok(match text.parse()? {
        GroupRef::Id(id) | GroupRef::Number { id, .. } => id,
        GroupRef::Name(name) => *ids_of(&name).end(),
    })
}

/// The group that the field refers to. Fails if it stands for a name that none of the `groups` has.
pub(super) fn decode<'a>(
    value: u64,
    groups: impl IntoIterator<Item = Candidate<'a>>,
) -> Result<GroupRef, Failure> {
    let mut names = BTreeSet::new();
    for group in groups {
        if group.id == value {
            return Ok(GroupRef::Id(value));
        }

        let is_meant = |name: &&str| *ids_of(name).end() == value || name.parse() == Ok(value);
        names.extend(group.name().filter(is_meant));
    }

    match names.first() {
        Some(_) if names.len() > 1 => Err(Failure::new(format!(
            "--group matches the names {names:?}: write name=TEXT, or give an id"
        ))),
        Some(&name) => Ok(GroupRef::Name(name.to_owned())),
        None if is_last_id_of_a_name(value) => Err(Failure::new(
            "no replica in this directory has the name in --group: `inspect` without --group shows its contents",
        )),
        None => Ok(GroupRef::Id(value)),
    }
}
