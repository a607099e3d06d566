//! Decides which stored fields a program may drop when it loads a state, and words the error if it may not.
//!
//! A field may be dropped if it holds no data, if the program has retired it, or if the operator has accepted its loss.
//! A rollback gets no exception, because it looks the same as a machine that was started with an old image by mistake.
//! [`Replicated::RETIRED_FIELDS`](crate::Replicated::RETIRED_FIELDS) has the rule for users.

use rmp::Marker;

use super::fields::{ends_path, is_path};
use super::loss::{DroppedField, Loss, Lost, Occurrence};
use crate::edits::message_pack::{is_empty, marker};

/// What a stored state says about the program that wrote it.
pub(crate) struct Author<'a> {
    /// The revision of the state's format. 0 if the state has no trailer.
    pub(crate) revision: u8,
    /// Identifies the program in the configuration key `accept_loss`.
    pub(crate) id: String,
    pub(crate) retired_fields: Vec<&'a str>,
}

/// The losses that the running program may cause in one stored state.
pub(crate) struct LossPolicy<'a> {
    author: Author<'a>,
    /// The entries of `RETIRED_FIELDS` that are new since the author. The author had already removed the fields of its own entries,
    /// so a stored field that matches one of those is a different field.
    retired: Vec<&'a str>,
    /// The item by which the program retires fields, for messages.
    list: &'static str,
    /// The configuration key `accept_loss`. `None` if the program reads no configuration.
    accepted: Option<Vec<String>>,
    /// `@` and the author's ID. Only entries of `accept_loss` with this suffix count, so a forgotten entry cannot permit the loss of
    /// a later release's data.
    suffix: String,
}

impl<'a> LossPolicy<'a> {
    pub(crate) fn new(
        author: Author<'a>,
        retired_fields: &[&'a str],
        list: &'static str,
        accepted: Option<Vec<String>>,
    ) -> Self {
        Self {
            retired: retired_fields
                .iter()
                .copied()
                .filter(|entry| !author.retired_fields.contains(entry))
                .collect(),
            list,
            accepted,
            suffix: format!("@{}", author.id),
            author,
        }
    }

    pub(crate) fn judge(&self, field: &Occurrence<'_>) -> Loss {
        // Older format revisions keep their laxer rules: a state must still load if its own release loaded it with the
        // same types.
        let revision = self.author.revision;
        if field.is_blank || (revision <= 2 && is_empty(field.value)) {
            return Loss::Harmless;
        }
        let did_load = revision == 0 || (revision == 1 && !has_successor(field));

        let is_retired = self
            .retired
            .iter()
            .any(|entry| ends_path(entry, field.parents, field.name));
        let is_accepted = self
            .accepted
            .iter()
            .flatten()
            .filter_map(|entry| entry.strip_suffix(&self.suffix))
            .any(|path| is_path(path, field.parents, field.name));

        if did_load || is_retired || is_accepted {
            Loss::Allowed
        } else {
            Loss::Forbidden
        }
    }

    /// The message for a program that drops these fields. `None` if it may.
    pub(crate) fn rejection(&self, dropped: &[DroppedField]) -> Option<String> {
        let forbidden = dropped.iter().filter(|field| !field.is_allowed);
        let field = forbidden.clone().next()?;
        let DroppedField { path, name, .. } = field;

        let remedy = match field.lost {
            Lost::SkippedField => format!(
                "To rename the field, give it #[serde(rename = {name:?})], or in protobuf a one-word name as its json_name"
            ),
            Lost::UnwrittenField => {
                "This one never writes the field: remove its #[serde(skip_serializing)], and hide it from clients with a different type"
                    .to_owned()
            }
            Lost::Variant => format!(
                "This one reads that variant as its #[serde(other)]. To rename the variant, give it #[serde(rename = {name:?})]"
            ),
        };
        let mut message = format!(
            "this program would lose the data in `{}` of the stored state. Start the program that wrote it. {remedy}. ",
            path.escape_debug()
        );
        message += &if self.author.retired_fields.contains(&path.as_str()) {
            format!(
                "The entry {path:?} of {} does not count, because the writer had it already",
                self.list
            )
        } else {
            format!("To delete its data, add {path:?} to {}", self.list)
        };

        if let Some(mut entries) = self.accepted.clone() {
            entries.extend(forbidden.map(|field| format!("{}{}", field.path, self.suffix)));
            message += &format!(
                ". To delete it in a rollback, take a backup and set accept_loss = {entries:?}"
            );
        }
        Some(message)
    }
}

/// Whether the program has a field in the same struct that is not stored, and whose type may be that of `field`.
/// States of revision 1 are judged by this rule, so it must not become stricter.
fn has_successor(field: &Occurrence<'_>) -> bool {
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
        .any(|default| marker(default) == Marker::Null || kind(default) == kind(field.value))
}
