//! Decides whether a program may drop a stored field (rule 266).
//!
//! | the state was written by | the field may be dropped |
//! |---|---|
//! | any build | if the program has retired it |
//! | a build that has run after this one: a rollback | unless the writer has moved a field of this program into it |
//! | release 0.1.4 | if that release dropped it |
//! | release 0.1.3 or an earlier one | always |

use raft_core::internal::cluster::BuildId;
use rmp::Marker;

use super::dropped_fields::Occurrence;
use super::format::Writer;
use super::message_pack::marker;

pub(super) fn may_drop(
    field: &Occurrence<'_>,
    retired_fields: &[&str],
    writer: &Writer,
    own: BuildId,
) -> bool {
    let is_retired = |entry: &&str| names(entry, field.parents, field.name);
    if retired_fields.iter().any(is_retired) {
        return true;
    }

    match writer {
        Writer::BeforeRevisions => true,
        Writer::Revision1 => !has_successor(field, &[]),
        // The writer has dropped only what it has retired. If a different field is missing, it has that data under a new name.
        Writer::Known(Some(origin)) if origin.earlier.contains(&own) => {
            !has_successor(field, &origin.retired_fields)
        }
        Writer::Known(_) => false,
    }
}

/// Whether an entry of `RETIRED_FIELDS` is the end of this path.
fn names(entry: &str, parents: &[&str], name: &str) -> bool {
    let Some(outer) = entry.strip_suffix(name) else {
        return false;
    };
    let Some(outer) = outer.strip_suffix('.') else {
        return outer.is_empty();
    };

    let mut parents = parents.iter().rev();
    outer
        .rsplit('.')
        .all(|step| parents.next().is_some_and(|it| step == "*" || step == *it))
}

/// Whether the program has a field in the same struct that is neither stored nor `retired`, and whose type may be that of `field`.
/// Release 0.1.4 rejects a state by this rule, so it must not become stricter.
fn has_successor(field: &Occurrence<'_>, retired: &[String]) -> bool {
    #[derive(PartialEq)]
    enum Kind {
        /// The variants of one enum can be either.
        TextOrMap,
        Sequence,
        Boolean,
        Other,
    }

    if matches!(marker(field.value), Marker::False | Marker::FixPos(0)) {
        return false;
    }

    let kind = |value: &[u8]| match marker(value) {
        Marker::FixStr(_)
        | Marker::Str8
        | Marker::Str16
        | Marker::Str32
        | Marker::FixMap(_)
        | Marker::Map16
        | Marker::Map32 => Kind::TextOrMap,
        Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => Kind::Sequence,
        Marker::True | Marker::False => Kind::Boolean,
        _ => Kind::Other,
    };
    field
        .unstored
        .iter()
        .filter(|(name, _)| !retired.iter().any(|it| names(it, field.parents, name)))
        .any(|(_, default)| marker(default) == Marker::Null || kind(default) == kind(field.value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_names_the_end_of_a_path() {
        let is_named = |entry| names(entry, &["orders", "17", "details"], "note");

        for entry in ["note", "details.note", "orders.*.details.note"] {
            assert!(is_named(entry), "{entry}");
        }
        for entry in ["footnote", "details", "orders.note", "*.*.*.*.note"] {
            assert!(!is_named(entry), "{entry}");
        }
    }
}
