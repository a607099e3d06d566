//! Finds the fields of a stored state that the running program does not read.
//!
//! Serde skips an unknown field silently, and fills in a missing one that has a default. So a renamed field would lose its data
//! without an error. The stored MessagePack is therefore compared with that which the program writes for the loaded state.
//!
//! A field that is not written again may still have been read, through an alias or a conversion. To tell, the state is loaded with
//! that field repeated: serde rejects the repetition of a field that it knows. Unlike a wrapper around the deserializer, this also
//! sees into tagged enums and flattened structs, which serde buffers.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};

use rmp::Marker;
use rmp::decode::{read_array_len, read_map_len};
use serde::Serialize;
use serde::de::IgnoredAny;

/// A stored field with data, which the program skips.
#[derive(Debug)]
pub(super) struct DroppedField {
    /// The keys that lead to its first occurrence, such as `orders.*.note`.
    pub(super) path: String,
    pub(super) name: String,
    /// A field of the same struct that is not stored, and could hold the data.
    pub(super) successor: Option<String>,
}

/// Compares the `stored` state with the one that was `loaded` from it. `loads` tells whether the program accepts a state.
pub(super) fn dropped_fields(
    stored: &[u8],
    loaded: &impl Serialize,
    loads: fn(&mut dyn Read) -> bool,
) -> Vec<DroppedField> {
    // Without an edit, only the order in hash collections differs. Counting shows that without a second buffer.
    let mut counts = ByteCounts::of(&[]);
    if rmp_serde::encode::write_named(&mut counts, loaded).is_ok()
        && counts == ByteCounts::of(stored)
    {
        return Vec::new();
    }

    // A state that cannot be written is reported at its next snapshot.
    let Ok(rewritten) = rmp_serde::to_vec_named(loaded) else {
        return Vec::new();
    };

    let mut comparison = Comparison::default();
    comparison.compare(stored, &rewritten);
    comparison
        .suspects
        .into_iter()
        .filter(|suspect| suspect.is_skipped(stored, loads))
        .map(|suspect| suspect.field)
        .collect()
}

/// Walks through two encoded values side by side.
#[derive(Default)]
struct Comparison<'a> {
    path: Vec<&'a str>,
    suspects: Vec<Suspect<'a>>,
}

/// A stored field that the program does not write.
struct Suspect<'a> {
    field: DroppedField,
    /// The encoded name.
    key: &'a [u8],
    /// The encoded struct, within the stored bytes.
    parent: &'a [u8],
}

/// The encoded keys and values of a map or struct.
type Entries<'a> = BTreeMap<&'a [u8], &'a [u8]>;

impl<'a> Comparison<'a> {
    fn compare(&mut self, stored: &'a [u8], rewritten: &'a [u8]) {
        if stored == rewritten || self.path.len() >= DEPTH_MAX {
            return;
        }

        if let (Some(old), Some(new)) = (entries(stored), entries(rewritten)) {
            self.compare_entries(stored, &old, &new);
        } else if let (Some(old), Some(new)) = (elements(stored), elements(rewritten)) {
            for (old, new) in old.zip(new) {
                self.descend("*", old, new);
            }
        }
    }

    fn compare_entries(&mut self, parent: &'a [u8], old: &Entries<'a>, new: &Entries<'a>) {
        for (key, value) in old {
            if let Some(rewritten) = new.get(key) {
                self.descend(text(key).unwrap_or("*"), value, rewritten);
            } else if let Some(name) = text(key)
                && !is_empty(value)
                && self.suspects.len() < SUSPECTS_MAX
            {
                let successor = new
                    .iter()
                    .find(|(key, default)| !old.contains_key(*key) && could_hold(default, value))
                    .and_then(|(key, _)| text(key));
                self.suspect(name, successor, key, parent);
            }
        }
    }

    fn descend(&mut self, step: &'a str, stored: &'a [u8], rewritten: &'a [u8]) {
        self.path.push(step);
        self.compare(stored, rewritten);
        self.path.pop();
    }

    fn suspect(&mut self, name: &str, successor: Option<&str>, key: &'a [u8], parent: &'a [u8]) {
        let is_known = self
            .suspects
            .iter()
            .any(|known| known.key == key && known.field.successor.as_deref() == successor);
        if is_known {
            return;
        }

        let field = DroppedField {
            path: [self.path.as_slice(), &[name]].concat().join("."),
            name: name.to_owned(),
            successor: successor.map(str::to_owned),
        };
        self.suspects.push(Suspect { field, key, parent });
    }
}

impl Suspect<'_> {
    /// Whether the state still loads if the struct has this field a second time.
    fn is_skipped(&self, stored: &[u8], loads: fn(&mut dyn Read) -> bool) -> bool {
        let offset = self.parent.as_ptr().addr() - stored.as_ptr().addr();
        let (before, mut after) = stored.split_at(offset);
        let fields = read_map_len(&mut after).expect("the parent was read as a map");

        let mut inserted = vec![Marker::Map32.to_u8()];
        inserted.extend(fields.saturating_add(1).to_be_bytes());
        inserted.extend(self.key);
        inserted.push(Marker::Null.to_u8());

        loads(&mut before.chain(inserted.as_slice()).chain(after))
    }
}

/// `None` if the value is not a map or struct.
fn entries(mut value: &[u8]) -> Option<Entries<'_>> {
    let count = read_map_len(&mut value).ok()?;
    (0..count)
        .map(|_| Some((take_value(&mut value)?, take_value(&mut value)?)))
        .collect()
}

/// `None` if the value is not a sequence.
fn elements(mut value: &[u8]) -> Option<impl Iterator<Item = &[u8]>> {
    let count = read_array_len(&mut value).ok()?;
    Some((0..count).map_while(move |_| take_value(&mut value)))
}

fn take_value<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let start = *rest;
    rmp_serde::from_read::<_, IgnoredAny>(&mut *rest).ok()?;
    start.get(..start.len() - rest.len())
}

fn text(value: &[u8]) -> Option<&str> {
    let (text, _) = rmp::decode::read_str_from_slice(value).ok()?;
    Some(text)
}

fn marker(value: &[u8]) -> Marker {
    value.first().copied().map_or(Marker::Null, Marker::from_u8)
}

fn is_empty(value: &[u8]) -> bool {
    matches!(
        marker(value),
        Marker::Null
            | Marker::False
            | Marker::FixPos(0)
            | Marker::FixStr(0)
            | Marker::FixArray(0)
            | Marker::FixMap(0)
    )
}

/// Whether a field with this default may have the type of `value`.
fn could_hold(default: &[u8], value: &[u8]) -> bool {
    #[derive(PartialEq)]
    enum Kind {
        /// The variants of one enum can be either.
        TextOrMap,
        Sequence,
        Boolean,
        Other,
    }

    let kind = |value| match marker(value) {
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
    marker(default) == Marker::Null || kind(default) == kind(value)
}

/// How often each byte has been written.
#[derive(PartialEq)]
struct ByteCounts([usize; 256]);

impl ByteCounts {
    fn of(bytes: &[u8]) -> Self {
        let mut counts = Self([0; 256]);
        counts.add(bytes);
        counts
    }

    fn add(&mut self, bytes: &[u8]) {
        for byte in bytes {
            let count = self.0.get_mut(usize::from(*byte));
            *count.expect("a count for each byte") += 1;
        }
    }
}

impl Write for ByteCounts {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.add(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Each level reads its part of the state again.
const DEPTH_MAX: usize = 32;
/// Each suspect loads the state again.
const SUSPECTS_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use serde::Deserialize;
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Job {
        #[serde(alias = "title")]
        name: String,
        #[serde(skip_serializing)]
        _retired: String,
    }

    /// Each dropped field as `path -> successor`.
    fn dropped<S: Serialize + DeserializeOwned>(stored: &Value) -> Vec<String> {
        let stored = rmp_serde::to_vec_named(stored).unwrap();
        let state: S = rmp_serde::from_slice(&stored).unwrap();

        dropped_fields(&stored, &state, |from| {
            rmp_serde::from_read::<_, S>(from).is_ok()
        })
        .into_iter()
        .map(|field| {
            format!(
                "{} -> {}",
                field.path,
                field.successor.as_deref().unwrap_or("none")
            )
        })
        .collect()
    }

    #[test]
    fn a_renamed_field_is_found_once_if_any_occurrence_has_data() {
        let stored = json!({"mail": [{"label": ""}, {"label": "a"}, {"label": "b"}]});
        assert_eq!(
            dropped::<BTreeMap<String, Vec<Job>>>(&stored),
            ["mail.*.label -> name"]
        );
        assert!(dropped::<Job>(&json!({"label": ""})).is_empty());
    }

    #[test]
    fn a_field_that_is_read_and_not_written_again_is_not_dropped() {
        assert!(dropped::<Job>(&json!({"title": "a"})).is_empty());
        assert!(dropped::<Job>(&json!({"_retired": "a"})).is_empty());
    }

    #[test]
    fn a_successor_is_a_new_field_of_a_similar_type() {
        assert_eq!(
            dropped::<Job>(&json!({"name": "a", "owner": "b"})),
            ["owner -> none"]
        );
        assert_eq!(dropped::<Job>(&json!({"tries": 3})), ["tries -> none"]);
    }
}
